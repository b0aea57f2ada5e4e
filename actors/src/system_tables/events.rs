//! Makes the rows of `system.events` and its history. An event that several nodes have reported becomes one row.

use std::collections::BTreeSet;

use arrow::array::RecordBatch;
use greylag_protocol::{NodeId, Result, messages::control::EventRow};

use super::lists::join_items;
use crate::system_catalog::{Table, UnixMs, mesh::EventsRow};

/// Equal reports of two nodes count as one event if they are at most this far apart.
pub const SAME_EVENT_MS: u64 = 10_000;

/// Merges the reports, which begin with the latest. An event has the time of its first report.
pub fn list_events(table: &Table<EventsRow>, reports: Vec<EventRow>) -> Result<RecordBatch> {
    let mut events: Vec<MergedEvent> = Vec::new();
    for report in reports {
        let mut near = events.iter_mut().rev().take_while(|event| event.is_near(&report));
        if let Some(event) = near.find(|event| event.is_confirmed_by(&report)) {
            event.first.at_unix_ms = report.at_unix_ms;
            event.seen_by.insert(report.seen_by);
        } else {
            let seen_by = BTreeSet::from([report.seen_by]);
            events.push(MergedEvent { first: report, seen_by });
        }
    }
    table.build_batch(events.into_iter().map(|MergedEvent { first, seen_by }| EventsRow {
        at: UnixMs(first.at_unix_ms),
        event: first.event,
        subject: first.subject,
        detail: first.detail,
        seen_by: join_items(seen_by),
    }))
}

/// An event, with all nodes that have reported it.
struct MergedEvent {
    /// The event, with the time of the earliest report so far.
    first: EventRow,
    seen_by: BTreeSet<NodeId>,
}

impl MergedEvent {
    fn is_near(&self, report: &EventRow) -> bool {
        self.first.at_unix_ms.abs_diff(report.at_unix_ms) <= SAME_EVENT_MS
    }

    /// Whether a further node reports the same. A second report of the same node is another event.
    fn is_confirmed_by(&self, report: &EventRow) -> bool {
        self.first.event == report.event
            && self.first.subject == report.subject
            && self.first.detail == report.detail
            && !self.seen_by.contains(&report.seen_by)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::AsArray;

    use super::*;
    use crate::system_catalog::mesh::EVENTS;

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
        let batch = list_events(&EVENTS, rows).unwrap();
        let seen_by: Vec<_> = batch.column(4).as_string::<i32>().iter().flatten().collect();
        assert_eq!(seen_by, ["n1", "n1,n2", "n2", "n1"]);
    }
}
