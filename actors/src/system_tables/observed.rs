//! Rows that nodes report about their statements, actors, limits, circuits and resource use. Only administrators see
//! the errors of sources, which contain host and file names, and what statements read, even if policies let others see
//! these tables.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::RecordBatch;
use greylag_protocol::{
    NodeId, Result,
    messages::{
        control::{ActorRow, BoundRow, CircuitRow, EventRow, LoadRow, QueryRow, SubqueryRow, UsageRow, WorkerProgress},
        health::{HealthReport, PeerHealth},
    },
    principal::Principal,
    step::Step,
};
use serde_json::json;

use super::cells::{Cell, batch};

/// What two coordinators report within this time may be one event, milliseconds.
pub const SAME_EVENT_MS: u64 = 10_000;

pub fn queries(table: &str, rows: Vec<QueryRow>) -> Result<RecordBatch> {
    batch(
        table,
        rows.into_iter().map(|row| {
            let mut cells: Vec<Cell> = vec![
                row.query.to_string().into(),
                row.coordinator.to_string().into(),
                row.principal.into(),
                row.organisation.into(),
                row.agent.into(),
                row.priority.as_str().into(),
                row.gateway.into(),
                row.state.into(),
                row.sql.into(),
                Cell::Time(row.started_unix_ms),
                row.queue_position.into(),
                row.epoch.map(|epoch| epoch.0).into(),
            ];
            cells.extend(Step::ALL.iter().map(|step| Cell::from(row.times.map(|times| times.get(*step)))));
            cells.extend([row.rows.into(), row.bytes.into(), row.cost.into(), row.restarts.into(), row.error.into()]);
            cells.extend([row.own.into(), Cell::from_time(row.ended_unix_ms), row.plan.into()]);
            cells.push(write_workers(&row.workers).into());
            cells.push((!row.missing_sources.is_empty()).then(|| row.missing_sources.join(", ")).into());
            cells.extend([row.cache.into(), row.cache_age_ms.into()]);
            cells
        }),
    )
}

pub fn subqueries(table: &str, rows: Vec<SubqueryRow>) -> Result<RecordBatch> {
    batch(
        table,
        rows.into_iter().map(|row| {
            vec![
                row.query.to_string().into(),
                row.ordinal.into(),
                row.attempt.into(),
                row.source.into(),
                row.edge.to_string().into(),
                row.rule.into(),
                row.state.into(),
                row.sql.into(),
                row.rows.into(),
                row.bytes.into(),
                row.elapsed_us.into(),
                row.error.into(),
                row.own.into(),
                row.node.map(|node| node.to_string()).into(),
                Cell::from_time(row.started_unix_ms),
                row.rows_expected.into(),
            ]
        }),
    )
}

/// As JSON.
fn write_workers(workers: &[WorkerProgress]) -> Option<String> {
    let write = |worker: &WorkerProgress| json!({ "node": worker.node.to_string(), "tasks": worker.tasks, "cpu_ms": worker.cpu_ms });
    (!workers.is_empty()).then(|| json!(workers.iter().map(write).collect::<Vec<_>>()).to_string())
}

pub fn list_links(reports: BTreeMap<NodeId, HealthReport>) -> Result<RecordBatch> {
    let rows = reports.values().flat_map(|report| {
        report.peers.iter().map(|(peer, health)| {
            let state = match health {
                PeerHealth::Linked => "connected",
                PeerHealth::Heard { .. } => "heard",
                PeerHealth::Silent => "lost",
            };
            let round_trip = report.round_trips_us.get(peer).copied();
            vec![report.node.to_string().into(), peer.to_string().into(), state.into(), round_trip.into()]
        })
    });
    batch("links", rows)
}

/// What a node uses depends on what statements read, so only administrators see that.
pub fn list_load(table: &str, rows: Vec<LoadRow>, reader: &Principal) -> Result<RecordBatch> {
    let used = |figure: Option<u64>| Cell::from(figure.filter(|_| reader.is_admin()));
    let rows = rows.into_iter().map(|row| {
        vec![
            row.node.to_string().into(),
            Cell::Time(row.at_unix_ms),
            row.interval_ms.into(),
            used(row.cpu_ms),
            used(row.memory_bytes),
            used(Some(row.spill_bytes)),
            row.running.into(),
            row.queued.into(),
            used(Some(row.subqueries)),
            row.statements.into(),
            row.failed.into(),
        ]
    });
    batch(table, rows)
}

pub fn actors(rows: Vec<ActorRow>) -> Result<RecordBatch> {
    batch(
        "actors",
        rows.into_iter().map(|row| {
            vec![
                row.node.to_string().into(),
                row.name.into(),
                row.supervisor.into(),
                row.state.into(),
                row.restarts.into(),
                row.last_failure.into(),
            ]
        }),
    )
}

pub fn bounds(rows: Vec<BoundRow>, reader: &Principal) -> Result<RecordBatch> {
    let held = |figure: u64| Cell::from(reader.is_admin().then_some(figure));
    batch(
        "bounds",
        rows.into_iter().map(|row| {
            vec![
                row.node.to_string().into(),
                row.name.into(),
                row.of.into(),
                row.max.into(),
                held(row.used),
                held(row.peak),
                row.refused.into(),
            ]
        }),
    )
}

pub fn circuits(rows: Vec<CircuitRow>, reader: &Principal) -> Result<RecordBatch> {
    batch(
        "circuits",
        rows.into_iter().map(|row| {
            vec![
                row.coordinator.to_string().into(),
                row.source.into(),
                row.edge.to_string().into(),
                row.state.into(),
                row.failures.into(),
                row.failing_ms.into(),
                row.next_try_ms.into(),
                reader.is_admin().then_some(row.error).into(),
            ]
        }),
    )
}

pub fn usage(table: &str, rows: Vec<UsageRow>, reader: &Principal) -> Result<RecordBatch> {
    let read = |figure: u64| Cell::from(reader.is_admin().then_some(figure));
    batch(
        table,
        rows.into_iter().map(|row| {
            vec![
                row.coordinator.to_string().into(),
                Cell::Time(row.since_unix_ms),
                row.organisation.into(),
                row.agent.into(),
                row.statements.into(),
                row.refused.into(),
                row.rows_returned.into(),
                row.bytes_returned.into(),
                read(row.rows_scanned),
                read(row.bytes_scanned),
                read(row.source_ms),
                read(row.cpu_ms),
                read(row.microcredits),
            ]
        }),
    )
}

/// Coordinators that have seen the same thing share a row, with the time of the first of them. `rows` begins with the
/// latest.
pub fn events(table: &str, rows: Vec<EventRow>) -> Result<RecordBatch> {
    let mut shared: Vec<(EventRow, BTreeSet<NodeId>)> = Vec::new();
    for row in rows {
        let is_same = |(other, seen_by): &(EventRow, BTreeSet<NodeId>)| {
            (&other.event, &other.subject, &other.detail) == (&row.event, &row.subject, &row.detail)
                && !seen_by.contains(&row.seen_by)
        };
        let is_near = |(other, _): &&mut (EventRow, _)| other.at_unix_ms.abs_diff(row.at_unix_ms) <= SAME_EVENT_MS;
        match shared.iter_mut().rev().take_while(is_near).find(|known| is_same(known)) {
            Some((other, seen_by)) => {
                other.at_unix_ms = row.at_unix_ms;
                seen_by.insert(row.seen_by);
            }
            None => {
                let seen_by = [row.seen_by].into();
                shared.push((row, seen_by));
            }
        }
    }
    let rows = shared.into_iter().map(|(EventRow { at_unix_ms, event, subject, detail, .. }, seen_by)| {
        let seen_by = seen_by.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        vec![Cell::Time(at_unix_ms), event.into(), subject.into(), detail.into(), seen_by.into()]
    });
    batch(table, rows.collect::<Vec<_>>())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::AsArray;

    use super::*;

    #[test]
    fn what_several_coordinators_have_seen_is_one_event() {
        let row = |at_unix_ms, event: &str, seen_by| EventRow {
            at_unix_ms,
            event: event.into(),
            subject: "n3".into(),
            detail: String::new(),
            seen_by: NodeId(seen_by),
        };
        let rows = vec![
            row(90_000, "node lost", 1),
            row(2_000, "node lost", 2),
            row(1_900, "node is back", 2),
            row(1_500, "node lost", 1),
            row(1_400, "node lost", 1),
        ];
        let batch = events("events", rows).unwrap();
        let seen_by: Vec<_> = batch.column(4).as_string::<i32>().iter().flatten().collect();
        assert_eq!(seen_by, ["n1", "n1,n2", "n2", "n1"]);
    }
}
