//! The state machine: applies committed entries with `state::apply`, publishes the state to its watchers, and builds
//! and installs snapshots. The state itself is in memory; after a restart it is rebuilt from the last snapshot and the
//! committed entries after it.
//!
//! INVARIANT: a proposer gets its reply only after the resulting state was published. A snapshot is durable before
//! anything learns of it, since the entries that it replaces are purged next. The reply to a revocation, or to another
//! change that policy decisions depend on, is sent only after this node has durably recorded that it is committed: a
//! restarted node that reaches no leader still applies it.

use std::{io, sync::Arc};

use futures::{Stream, StreamExt};
use greylag_protocol::{
    Result,
    state::{ControlState, Outcome},
    wire,
};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{
    database::{Change, META_BYTES_MAX, check_snapshot},
    types::{Entry, LogId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, TypeConfig, Written, to_io},
    writer::{Done, Writer},
};
use crate::state::{apply, decode_snapshot, encode_snapshot};

/// Entries applied between two publications of the state.
const APPLY_ENTRIES_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Machine {
    shared: Arc<Shared>,
}

struct Shared {
    inner: Mutex<Inner>,
    published: watch::Sender<Arc<ControlState>>,
    /// Index of the last entry in the published state. Updated after the state is published.
    applied: watch::Sender<u64>,
    writer: Writer,
    /// Serializes storing of snapshots: a built one must not replace a newer one that is being installed.
    keeping: tokio::sync::Mutex<()>,
}

pub(super) struct Inner {
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    pub state: Arc<ControlState>,
    snapshot: Option<(SnapshotMeta, SnapshotData)>,
}

impl Machine {
    /// Starts from the snapshot in the log file, if there is one.
    pub fn new(snapshot: Option<(SnapshotMeta, SnapshotData)>, writer: Writer) -> Result<Self> {
        let inner = Inner::from_snapshot(snapshot)?;
        let published = watch::Sender::new(inner.state.clone());
        let applied = watch::Sender::new(inner.applied.map_or(0, |id| id.index));
        let inner = Mutex::new(inner);
        let keeping = tokio::sync::Mutex::default();
        Ok(Self { shared: Arc::new(Shared { inner, published, applied, writer, keeping }) })
    }

    /// The state once this node has applied the log at least up to `index`.
    pub async fn state_at(&self, index: u64) -> Arc<ControlState> {
        let mut applied = self.shared.applied.subscribe();
        // `self` owns the sender, so it cannot be closed.
        let _ = applied.wait_for(|applied| *applied >= index).await;
        self.state()
    }

    /// Whether an entry after `index` has been applied, published or not.
    pub fn has_applied_after(&self, index: u64) -> bool {
        self.shared.inner.lock().applied.is_some_and(|applied| applied.index > index)
    }

    pub fn state(&self) -> Arc<ControlState> {
        self.shared.published.borrow().clone()
    }

    pub fn watch(&self) -> watch::Receiver<Arc<ControlState>> {
        self.shared.published.subscribe()
    }

    /// Publishes the state; notifies watchers only if the epoch has changed.
    fn publish(&self, state: Arc<ControlState>, applied: Option<LogId>) {
        self.shared.published.send_if_modified(|published| {
            let changed = published.epoch != state.epoch;
            *published = state;
            changed
        });
        self.shared.applied.send_replace(applied.map_or(0, |id| id.index));
    }

    /// Queues a durable record that the entries up to `applied` are committed. The receiver resolves once it is
    /// durable, or fails once the log is closed.
    async fn note_committed(&self, applied: LogId) -> io::Result<oneshot::Receiver<io::Result<()>>> {
        let (done, noted) = oneshot::channel();
        let committed = wire::encode(&applied, META_BYTES_MAX).map_err(to_io)?;
        let _ = self.shared.writer.queue(Change::Committed(committed), Done::Caller(done)).await;
        Ok(noted)
    }

    /// Makes a snapshot durable, unless a newer one exists.
    async fn keep(&self, meta: SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        let _one = self.shared.keeping.lock().await;
        if self.shared.inner.lock().snapshot.as_ref().is_some_and(|(known, _)| known.last_log_id > meta.last_log_id) {
            return Ok(());
        }
        check_snapshot(&data).map_err(to_io)?;
        let described = wire::encode(&meta, META_BYTES_MAX).map_err(to_io)?;
        self.shared.writer.write(Change::Snapshot { meta: described, data: data.clone() }).await?;
        self.shared.inner.lock().snapshot = Some((meta, data));
        Ok(())
    }
}

impl Inner {
    pub fn from_snapshot(snapshot: Option<(SnapshotMeta, SnapshotData)>) -> Result<Self> {
        let (applied, membership, state) = match &snapshot {
            Some((meta, data)) => (meta.last_log_id, meta.last_membership.clone(), decode_snapshot(data)?),
            None => (None, StoredMembership::default(), ControlState::default()),
        };
        Ok(Self { applied, membership, state: Arc::new(state), snapshot })
    }

    pub fn apply(&mut self, entry: Entry) -> Outcome {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            // Clones the state once after each publication, because watchers share the published one.
            EntryPayload::Normal(Written::Command(command)) => {
                return apply(Arc::make_mut(&mut self.state), &command);
            }
            // A new leader may have applied less than the previous one had when it sent its part, so ignore older
            // parts.
            EntryPayload::Normal(Written::Part(part)) => {
                if part.epoch >= self.state.epoch {
                    self.state = Arc::new(*part);
                }
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
        }
        Outcome::Done { epoch: self.state.epoch }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (meta, state) = {
            let inner = self.shared.inner.lock();
            let meta = SnapshotMeta { last_log_id: inner.applied, last_membership: inner.membership.clone() };
            (meta, inner.state.clone())
        };
        let data = encode_snapshot(&state).map_err(to_io)?;
        self.keep(meta.clone(), data.clone()).await?;
        Ok(Snapshot { meta, snapshot: data })
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let inner = self.shared.inner.lock();
        Ok((inner.applied, inner.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut groups = entries.ready_chunks(APPLY_ENTRIES_MAX);
        while let Some(group) = groups.next().await {
            let mut answers = Vec::with_capacity(group.len());
            let (state, applied, decides) = {
                let mut inner = self.shared.inner.lock();
                let since = inner.state.governance.decided_since;
                for item in group {
                    let (entry, responder) = item?;
                    let outcome = inner.apply(entry);
                    answers.extend(responder.map(|responder| (responder, outcome)));
                }
                let decides = inner.state.governance.decided_since != since;
                (inner.state.clone(), inner.applied, decides)
            };
            self.publish(state, applied);
            let answer = move || answers.into_iter().for_each(|(responder, outcome)| responder.send(outcome));
            match applied.filter(|_| decides) {
                None => answer(),
                // Only the reply waits for the disk. Later entries are applied meanwhile, since they may contain
                // revocations.
                Some(applied) => {
                    let noted = self.note_committed(applied).await?;
                    tokio::spawn(async move {
                        // An error means that the log is closed, so nothing waits for replies.
                        let _ = noted.await;
                        answer();
                    });
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        let state = Arc::new(decode_snapshot(&data).map_err(to_io)?);
        self.keep(meta.clone(), data).await?;
        {
            let mut inner = self.shared.inner.lock();
            inner.applied = meta.last_log_id;
            inner.membership = meta.last_membership.clone();
            inner.state = state.clone();
        }
        self.publish(state, meta.last_log_id);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.shared.inner.lock().snapshot.clone().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}
