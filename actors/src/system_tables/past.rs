//! The tables that end in `_history`: streams the records of all nodes, and turns them into the rows of the tables that
//! show the present. Conditions on their time and their query limit what is read.

use std::sync::Arc;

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

use super::{audited, observed};
use crate::{
    NodeCtx,
    audit::describe_record,
    history::{Attempt, ChainLine, QueryRecord, Record, SQL_CHARS_MAX},
    ports::planner::ScanConditions,
    recorder::scan_records,
};

/// Events of one scan. All are in memory together, because those that several nodes have seen are one row.
const EVENTS_MAX: usize = 200_000;

pub fn scan_table(
    ctx: &Arc<NodeCtx>,
    table: &str,
    reader: &Principal,
    conditions: &ScanConditions,
) -> Result<BatchStream> {
    let select = |time: &str| Selection {
        span: conditions.times.get(time).copied().unwrap_or(Span::ALL),
        query: conditions.texts.get("query").and_then(|query| query.parse().ok()),
    };
    let scan = Scan { ctx: ctx.clone(), table: table.to_owned(), reader: reader.clone() };
    Ok(match table {
        "query_history" => scan.map_records(select("started"), |table, records: Vec<QueryRecord>, reader| {
            observed::queries(table, records.into_iter().map(|record| record.show_to(reader, SQL_CHARS_MAX)).collect())
        }),
        "subquery_history" => scan.map_records(select("started"), |table, records: Vec<Attempt>, reader| {
            let rows = records.into_iter().filter_map(|record| record.show_to(reader, SQL_CHARS_MAX));
            observed::subqueries(table, rows.collect())
        }),
        "audit_history" => scan.map_records(select("at"), |table, lines: Vec<ChainLine>, reader| {
            let rows = lines.iter().filter_map(|line| describe_record(line.node?, line.sequence, &line.record));
            audited::audit(table, rows.collect(), reader)
        }),
        "usage_history" => scan.map_records(select("since"), observed::usage),
        "load_history" => scan.map_records(select("at"), observed::list_load),
        "event_history" => stream::once(scan.merge_events(select("at"))).boxed(),
        _ => return Err(MeshError::new(ErrorCode::UnknownTable, format!("unknown table `system.{table}`"))),
    })
}

struct Scan {
    ctx: Arc<NodeCtx>,
    table: String,
    reader: Principal,
}

impl Scan {
    fn map_records<R: Record>(
        self,
        selection: Selection,
        build: fn(&str, Vec<R>, &Principal) -> Result<RecordBatch>,
    ) -> BatchStream {
        let Self { ctx, table, reader } = self;
        scan_records(ctx, selection).and_then(move |records| future::ready(build(&table, records, &reader))).boxed()
    }

    async fn merge_events(self, Selection { span, query }: Selection) -> Result<RecordBatch> {
        let near = observed::SAME_EVENT_MS;
        let span = Span { first: span.first.saturating_sub(near), last: span.last.saturating_add(near) };
        let (mut scan, mut all) = (scan_records::<EventRow>(self.ctx, Selection { span, query }), Vec::new());
        while let Some(events) = scan.try_next().await? {
            all.extend(events);
            if all.len() > EVENTS_MAX {
                let message = format!("there are more than {EVENTS_MAX} events: add a condition on `at`");
                return Err(MeshError::new(ErrorCode::Memory, message));
            }
        }
        all.sort_by_key(|row| std::cmp::Reverse(row.at_unix_ms));
        observed::events(&self.table, all)
    }
}
