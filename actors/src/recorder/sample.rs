//! Records load and usage at intervals, and takes up events and usage again after a restart.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{
    Result,
    messages::control::{EventRow, LoadRow, UsageRow},
};

use super::{scan::parse_lines, use_journal};
use crate::{
    NodeCtx,
    events::EVENTS_MAX,
    history::{Journal, Record, block::split_blocks},
};

/// The counters at the last sample.
pub struct Sampler {
    at_unix_ms: u64,
    cpu_ms: Option<u64>,
    ended: [u64; 2],
}

impl Sampler {
    pub fn new(ctx: &NodeCtx) -> Self {
        let (history, at_unix_ms) = (&ctx.history, ctx.environment.clock.unix_ms());
        Self { at_unix_ms, cpu_ms: (history.parts.measure_process)().cpu_ms, ended: history.live.count_ended() }
    }

    pub fn record_sample(&mut self, ctx: &NodeCtx) {
        let before = std::mem::replace(self, Self::new(ctx));
        let bounds = ctx.bounds.rows(ctx.node);
        let sum_used = |name: &str| bounds.iter().filter(|bound| bound.name == name).map(|bound| bound.used).sum();
        ctx.history.journal.add(Arc::new(LoadRow {
            node: ctx.node,
            at_unix_ms: self.at_unix_ms,
            interval_ms: self.at_unix_ms.saturating_sub(before.at_unix_ms),
            cpu_ms: self.cpu_ms.zip(before.cpu_ms).map(|(now, before)| now.saturating_sub(before)),
            memory_bytes: (ctx.history.parts.measure_process)().resident_bytes,
            spill_bytes: sum_used("limits.spill_bytes_max"),
            running: sum_used("limits.running_statements_max"),
            queued: sum_used("limits.queue_statements_max"),
            subqueries: sum_used("limits.edge_subqueries_max"),
            statements: self.ended[0] - before.ended[0],
            failed: self.ended[1] - before.ended[1],
        }));
        record_usage(ctx, before.at_unix_ms);
    }
}

pub fn record_usage(ctx: &NodeCtx, since_unix_ms: u64) {
    ctx.quota.take_usage(since_unix_ms).into_iter().for_each(|row| ctx.history.journal.add(Arc::new(row)));
}

/// Does nothing when only the task has restarted.
pub async fn restore(ctx: &NodeCtx) {
    let started = ctx.history.started_unix_ms;
    let read = use_journal(ctx, move |journal| Ok((read_events(journal, started)?, sum_usage(journal)?)));
    let read: Result<_> = read.await;
    let (events, usage) =
        read.inspect_err(|error| tracing::warn!(%error, "history cannot be read")).unwrap_or_default();
    if ctx.events.rows().iter().all(|event| event.at_unix_ms >= started) {
        ctx.events.restore(events);
    }
    ctx.quota.restore_usage(&usage);
}

/// Visits the records of each file, the latest file first, for as long as `visit` returns true.
fn visit_files<R: Record>(journal: &Journal, mut visit: impl FnMut(Vec<R>) -> bool) -> std::io::Result<()> {
    for (name, _) in journal.list_files()?.into_iter().rev().filter(|(name, _)| name.kind == R::KIND) {
        let content = journal.read_file(name)?;
        let lines = split_blocks(&content).filter_map(|block| block.inflate());
        if !visit(lines.flat_map(|lines| parse_lines(&lines, None)).collect()) {
            break;
        }
    }
    Ok(())
}

/// The latest ones from before this time, the oldest first.
fn read_events(journal: &Journal, before_unix_ms: u64) -> std::io::Result<Vec<EventRow>> {
    let mut events = Vec::new();
    visit_files(journal, |rows: Vec<EventRow>| {
        events.splice(..0, rows.into_iter().filter(|row| row.at_unix_ms < before_unix_ms));
        events.len() < EVENTS_MAX
    })?;
    Ok(events)
}

/// One row for each organisation and agent.
fn sum_usage(journal: &Journal) -> std::io::Result<Vec<UsageRow>> {
    let mut sums: BTreeMap<_, UsageRow> = BTreeMap::new();
    visit_files(journal, |rows: Vec<UsageRow>| {
        for row in rows {
            sums.entry((row.organisation.clone(), row.agent.clone())).and_modify(|sum| sum.add(&row)).or_insert(row);
        }
        true
    })?;
    Ok(sums.into_values().collect())
}
