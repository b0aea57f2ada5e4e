//! The log of an edge-only member: one that may serve sources and do nothing else. Its entries have the same positions
//! as on other nodes, so Raft's rules hold for it; but commands are replaced by the part of the state that it may know.
//!
//! INVARIANT: it receives an entry only after the leader has applied it, so everything it learns is committed. It does
//! not vote, so nothing waits for it.

use std::sync::Arc;

use greylag_protocol::{NodeId, Result, state::ControlState};
use openraft::{EntryPayload, raft::AppendEntriesRequest};

use super::{
    machine::Machine,
    types::{SnapshotData, SnapshotMeta, TypeConfig, Written},
};
use crate::state::{encode_snapshot, part_for};

type Request = AppendEntriesRequest<TypeConfig>;

/// What one edge-only member has received.
pub(super) struct Parts {
    to: NodeId,
    machine: Machine,
    last: Option<Arc<ControlState>>,
}

impl Parts {
    pub fn new(to: NodeId, machine: Machine) -> Self {
        Self { to, machine, last: None }
    }

    /// Returns the same entries without commands, once they are applied here. If the member's part has changed, it
    /// replaces the last command, and is returned too if the member is sure to have it once it accepts the entries.
    pub async fn instead_of(&self, mut request: Request) -> (Request, Option<Arc<ControlState>>) {
        let Some(last) = request.entries.last().map(|entry| entry.log_id) else { return (request, None) };
        let part = Arc::new(part_for(self.to, &*self.machine.state_at(last.index).await));
        request.leader_commit = request.leader_commit.max(Some(last));
        // A new leader's blank entry counts too, so that a part from an earlier release is replaced without a command.
        let mut commands =
            request.entries.iter_mut().filter(|entry| !matches!(entry.payload, EntryPayload::Membership(_)));
        let changed = (self.last.as_ref() != Some(&part)).then_some(part);
        let reported = commands.next_back().and_then(|entry| {
            let written = changed.as_ref().map(|part| Written::Part(Box::new((**part).clone())));
            entry.payload = written.map_or(EntryPayload::Blank, EntryPayload::Normal);
            changed
        });
        commands.for_each(|entry| entry.payload = EntryPayload::Blank);
        // After a lost reply the member has these entries already, and keeps the part that they had then. What later
        // entries have changed must therefore be sent with those too.
        (request, reported.filter(|_| !self.machine.has_applied_after(last.index)))
    }

    /// Records that the member has accepted this part, if one was sent.
    pub fn reported(&mut self, part: Option<Arc<ControlState>>) {
        self.last = part.or(self.last.take());
    }

    /// Replaces a snapshot of this node by the member's part, as of the snapshot or later.
    pub async fn snapshot(&self, of: &SnapshotMeta) -> Result<SnapshotData> {
        let index = of.last_log_id.map_or(0, |id| id.index);
        encode_snapshot(&part_for(self.to, &*self.machine.state_at(index).await))
    }
}
