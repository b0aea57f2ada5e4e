//! The latest events of the mesh as this node has seen them, for `system.events`: what an operator asks for first when
//! something was slow or failed. They also go to the journal.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use greylag_protocol::{
    NodeId,
    messages::control::EventRow,
    state::{ControlState, MemberStatus, Role},
};
use parking_lot::Mutex;

use crate::history::{History, Journal};

/// Events that are kept in memory.
pub(crate) const EVENTS_MAX: usize = 1_000;

pub struct Events {
    journal: Arc<Journal>,
    node: NodeId,
    latest: Mutex<VecDeque<EventRow>>,
}

impl Events {
    pub fn new(node: NodeId, history: &History) -> Self {
        Self { journal: history.journal.clone(), node, latest: Mutex::default() }
    }

    /// Puts those of earlier processes before the others. They begin with the oldest.
    pub(crate) fn restore(&self, earlier: Vec<EventRow>) {
        let mut latest = self.latest.lock();
        let room = EVENTS_MAX.saturating_sub(latest.len());
        earlier.into_iter().rev().take(room).for_each(|row| latest.push_front(row));
    }

    pub fn note(&self, at_unix_ms: u64, event: &str, subject: impl ToString, detail: impl Into<String>) {
        let mut latest = self.latest.lock();
        if latest.len() >= EVENTS_MAX {
            latest.pop_front();
        }
        let (event, subject, detail) = (event.to_owned(), subject.to_string(), detail.into());
        let row = EventRow { at_unix_ms, event, subject, detail, seen_by: self.node };
        self.journal.add(Arc::new(row.clone()));
        latest.push_back(row);
    }

    /// The latest first.
    pub fn rows(&self) -> Vec<EventRow> {
        self.latest.lock().iter().rev().cloned().collect()
    }

    /// Notes what has happened to nodes and roles between two states.
    pub fn compare(&self, before: &ControlState, after: &ControlState, now_unix_ms: u64) {
        if before.epoch == after.epoch {
            return;
        }
        for (node, member) in &after.members {
            let was = before.members.get(node).map(|member| member.status);
            let event = match (was, member.status) {
                (None, _) => "node joined",
                (Some(was), is) if was == is => continue,
                (_, MemberStatus::Down) => "node lost",
                (_, MemberStatus::Draining) => "node drains",
                (_, MemberStatus::Up) => "node is back",
            };
            self.note(now_unix_ms, event, node, member.name.clone());
        }
        for (node, member) in before.members.iter().filter(|(node, _)| !after.members.contains_key(node)) {
            self.note(now_unix_ms, "node removed", node, member.name.clone());
        }
        let roles: BTreeSet<&Role> = before.held.keys().chain(after.held.keys()).collect();
        for role in roles {
            let holders = |state: &ControlState| state.held.get(role).cloned().unwrap_or_default();
            let (was, is) = (holders(before), holders(after));
            if was != is {
                self.note(now_unix_ms, "role moved", role, format!("{} -> {}", names(&was), names(&is)));
            }
        }
    }
}

fn names(nodes: &BTreeSet<NodeId>) -> String {
    match nodes.is_empty() {
        true => "nobody".to_owned(),
        false => nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
    }
}

#[cfg(test)]
mod tests {
    use greylag_protocol::Epoch;

    use super::*;
    use crate::history::HistoryParts;

    #[test]
    fn the_latest_are_kept() {
        let events = Events::new(NodeId(1), &History::new(&HistoryParts::off(), NodeId(1), 0));
        for at in 0..EVENTS_MAX as u64 + 5 {
            events.note(at, "node lost", NodeId(at), "");
        }
        let listed = events.rows();
        assert_eq!((listed.len(), listed[0].at_unix_ms), (EVENTS_MAX, EVENTS_MAX as u64 + 4));
    }

    #[test]
    fn a_role_that_moves_is_noted_with_its_holders() {
        let (before, mut after) =
            (ControlState::default(), ControlState { epoch: Epoch(1), ..ControlState::default() });
        after.held.insert(Role::Policy, [NodeId(2)].into());
        let events = Events::new(NodeId(1), &History::new(&HistoryParts::off(), NodeId(1), 0));
        events.compare(&before, &after, 7);
        events.compare(&after, &after, 8);
        let expected = EventRow {
            at_unix_ms: 7,
            event: "role moved".into(),
            subject: "policy".into(),
            detail: "nobody -> n2".into(),
            seen_by: NodeId(1),
        };
        assert_eq!(events.rows(), [expected]);
    }
}
