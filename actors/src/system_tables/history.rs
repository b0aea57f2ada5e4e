//! Scans the tables whose names end in `_history`. It streams the records of all nodes, and turns them into the rows of
//! the tables that show the present. Conditions on a record's time and on its query limit what is read.

use std::{cmp::Reverse, sync::Arc};

use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt, future, stream};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::{
        control::EventRow,
        history::{Selection, Span},
    },
    principal::Principal,
    statement::BatchStream,
};

use super::{
    audit,
    events::{self, SAME_EVENT_MS},
    mesh, statements, usage,
};
use crate::{
    NodeCtx,
    audit::describe_record,
    history::{Attempt, ChainLine, QueryRecord, Record, SQL_CHARS_MAX},
    ports::planner::ScanConditions,
    recorder::scan_records,
    system_catalog::{
        audit::AUDIT_HISTORY,
        mesh::EVENT_HISTORY,
        statements::{QUERY_HISTORY, SUBQUERY_HISTORY},
        usage::USAGE_HISTORY,
    },
};

/// The most events that one scan reads. All are in memory together, because the reports of several nodes are merged.
const EVENTS_MAX: usize = 200_000;

/// One scan of a history table.
pub struct HistoryScan<'a> {
    pub ctx: &'a Arc<NodeCtx>,
    pub reader: &'a Principal,
    pub conditions: &'a ScanConditions,
}

impl HistoryScan<'_> {
    pub fn scan_queries(&self) -> BatchStream {
        self.scan("started", |records: Vec<QueryRecord>, reader| {
            let queries = records.into_iter().map(|record| record.show_to(reader, SQL_CHARS_MAX));
            statements::list_queries(&QUERY_HISTORY, queries.collect())
        })
    }

    pub fn scan_subqueries(&self) -> BatchStream {
        self.scan("started", |records: Vec<Attempt>, reader| {
            let attempts = records.into_iter().filter_map(|record| record.show_to(reader, SQL_CHARS_MAX));
            statements::list_subqueries(&SUBQUERY_HISTORY, attempts.collect())
        })
    }

    pub fn scan_audit(&self) -> BatchStream {
        self.scan("at", |lines: Vec<ChainLine>, reader| {
            let records = lines.iter().filter_map(|line| describe_record(line.node?, line.sequence, &line.record));
            audit::list_records(&AUDIT_HISTORY, records.collect(), reader)
        })
    }

    pub fn scan_usage(&self) -> BatchStream {
        self.scan("since", |records, reader| usage::list_usage(&USAGE_HISTORY, records, reader))
    }

    pub fn scan_load(&self) -> BatchStream {
        self.scan("at", mesh::list_load)
    }

    /// Reads a wider span than the conditions select, so that an event at its border has the reports of all nodes.
    pub fn scan_events(&self) -> BatchStream {
        let mut selection = self.select("at");
        selection.span.first = selection.span.first.saturating_sub(SAME_EVENT_MS);
        selection.span.last = selection.span.last.saturating_add(SAME_EVENT_MS);
        stream::once(read_events(self.ctx.clone(), selection)).boxed()
    }

    /// Streams the selected records, and builds one batch from each page of them.
    fn scan<R: Record>(
        &self,
        time_column: &str,
        build_batch: fn(Vec<R>, &Principal) -> Result<RecordBatch>,
    ) -> BatchStream {
        let reader = self.reader.clone();
        let pages = scan_records(self.ctx.clone(), self.select(time_column));
        pages.and_then(move |records| future::ready(build_batch(records, &reader))).boxed()
    }

    fn select(&self, time_column: &str) -> Selection {
        Selection {
            span: self.conditions.times.get(time_column).copied().unwrap_or(Span::ALL),
            query: self.conditions.texts.get("query").and_then(|query| query.parse().ok()),
        }
    }
}

async fn read_events(ctx: Arc<NodeCtx>, selection: Selection) -> Result<RecordBatch> {
    let mut pages = scan_records::<EventRow>(ctx, selection);
    let mut reports = Vec::new();
    while let Some(page) = pages.try_next().await? {
        reports.extend(page);
        if reports.len() > EVENTS_MAX {
            let message = format!("there are more than {EVENTS_MAX} events: add a condition on `at`");
            return Err(MeshError::new(ErrorCode::Memory, message));
        }
    }
    reports.sort_by_key(|report| Reverse(report.at_unix_ms));
    events::list_events(&EVENT_HISTORY, reports)
}
