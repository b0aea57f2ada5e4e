//! One node of the replicated log. Cheap to clone.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    sync::Arc,
    time::Duration,
};

use greylag_config::Timing;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, authorization,
    frame::FORWARD_BYTES_MAX,
    state::{Command, ControlState, Outcome},
    wire,
};
use openraft::{
    Raft, RaftMetrics, ReadPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError},
};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};

use super::{
    DiskWatch, RaftLink,
    ballot::Ballot,
    database::{self, FILE},
    log::LogStore,
    machine::Machine,
    network,
    network::Network,
    settings::settings,
    types::{Reader, TypeConfig, Written},
    writer::{Place, Writer},
};
use crate::environment::Environment;

/// Largest state that can be restored, bytes. It is never forwarded, but must fit into the founder's file of 16 MB.
pub(crate) const RESTORE_BYTES_MAX: usize = 15_000_000;
/// Time limit for processing a peer's call; longer than any peer waits.
const SERVE_TIME_MAX: Duration = Duration::from_secs(30);

/// Why a proposal was not committed by this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposeError {
    /// This node does not lead and nothing was written: send the request to the given node, or find the leader if there
    /// is none.
    Forward(Option<NodeId>),
    /// The proposal failed, or its outcome is unknown (GL4007). Every command may be proposed again.
    Failed(MeshError),
}

#[derive(Clone)]
pub struct RaftNode {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub id: NodeId,
    pub raft: Raft<TypeConfig, Machine>,
    ballot: Ballot,
    machine: Machine,
    writer: Writer,
    watch: Arc<DiskWatch>,
    /// Time limit of any call.
    pub limit: Duration,
}

impl RaftNode {
    /// Opens the log in `raft.redb` and starts Raft. The node stays passive until it is initialized or a leader adds
    /// it.
    pub async fn open(
        id: NodeId,
        environment: &Environment,
        timing: &Timing,
        mesh_name: &str,
        link: Arc<dyn RaftLink>,
    ) -> Result<Self> {
        let settings = settings(timing, mesh_name)?;
        let (done, opened) = oneshot::channel();
        let disk = environment.disk.clone();
        environment
            .blocking
            .run(Box::new(move || {
                let _ = done.send(database::open(disk.as_ref(), FILE, id));
            }))
            .await;
        let (database, mut content) = opened.await.map_err(|_| internal("opening the log was cancelled"))??;

        let watch = DiskWatch::new(Duration::from_millis(timing.slow_disk_ms));
        let (disk, blocking) = (environment.disk.clone(), environment.blocking.clone());
        let writer = Writer::start(database, Place { disk, name: FILE, blocking, watch: watch.clone() });
        let machine = Machine::new(content.snapshot.take(), writer.clone())?;
        let ballot = Ballot::new(content.vote.as_ref());
        let store = LogStore::new(content, writer.clone());
        let network = Network { me: id, link, machine: machine.clone() };
        let raft = Raft::new(id.0, settings, network, store, machine.clone()).await.map_err(internal)?;
        let limit = Duration::from_millis(timing.call_timeout_ms);
        let node = Self { inner: Arc::new(Inner { id, raft, ballot, machine, writer, watch, limit }) };
        node.settle().await?;
        Ok(node)
    }

    /// Waits until this handle reports the membership from the log. If this node is the only voter, it also starts an
    /// election at once.
    async fn settle(&self) -> Result<()> {
        let raft = &self.inner.raft;
        let membership = raft.with_raft_state(|state| state.membership_state.effective().clone()).await;
        let membership = membership.map_err(internal)?;
        let reported = |m: &RaftMetrics<TypeConfig>| m.membership_config == membership;
        raft.wait(Some(self.inner.limit)).metrics(reported, "the log's membership").await.map_err(internal)?;
        if self.membership().0 == BTreeSet::from([self.inner.id]) {
            raft.trigger().elect(false).await.map_err(internal)?;
            self.wait_leader(self.inner.limit).await?;
        }
        Ok(())
    }

    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// Whether this node leads, or a leader has called it within this time.
    pub(crate) async fn hears_leader(&self, within: Duration) -> bool {
        let heard =
            self.inner.raft.with_raft_state(|state| state.vote_last_modified().filter(|_| state.vote_ref().committed));
        self.is_leader() || matches!(heard.await, Ok(Some(at)) if openraft::Instant::elapsed(&at) < within)
    }

    /// The state of the disk with the log.
    pub(crate) fn disk(&self) -> &Arc<DiskWatch> {
        &self.inner.watch
    }

    /// Whether the log contains anything.
    pub async fn is_initialized(&self) -> Result<bool> {
        self.inner.raft.is_initialized().await.map_err(internal)
    }

    /// Initializes the log with these voters. Only the founder does this, once.
    pub async fn initialize(&self, voters: BTreeSet<NodeId>) -> Result<()> {
        let voters: BTreeMap<u64, Reader> = voters.into_iter().map(|id| (id.0, Reader::Whole)).collect();
        self.inner.raft.initialize(voters).await.map_err(internal)
    }

    /// Commits a command on behalf of a member (or of this node itself), if that member may propose it: see
    /// [`authorization::check_proposal`].
    pub async fn propose_for(&self, member: NodeId, command: Command) -> Result<Outcome, ProposeError> {
        if let (leader, _) = self.leader()
            && leader != Some(self.inner.id)
        {
            return Err(ProposeError::Forward(leader));
        }
        authorization::check_proposal(&self.state(), member, &command).map_err(ProposeError::Failed)?;
        self.propose(command).await
    }

    /// Commits a command of the leader itself. `Outcome::Refused` is an `Ok`: the command was committed and changed
    /// nothing.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        let limit = if matches!(command, Command::Restore { .. }) { RESTORE_BYTES_MAX } else { FORWARD_BYTES_MAX };
        wire::encode(&command, limit).map_err(ProposeError::Failed)?;
        if command.level() > self.state().level {
            // A new leader may not have applied the last raise yet.
            self.ensure_linearizable().await.map_err(ProposeError::Failed)?;
            self.state().check_command_level(&command).map_err(ProposeError::Failed)?;
        }
        match timeout(self.inner.limit, self.inner.raft.client_write(Written::Command(command))).await {
            Err(_) => Err(ProposeError::Failed(outcome_unknown("no majority replied in time"))),
            Ok(Ok(written)) => Ok(written.data),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => Err(self.forward(&to)),
            Ok(Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)))) => {
                Err(ProposeError::Failed(outcome_unknown("another leader has taken over")))
            }
            Ok(Err(e)) => Err(ProposeError::Failed(stopped(e))),
        }
    }

    /// Handles one call of a peer's [`RaftLink`]. The peer must have been checked against the membership.
    pub async fn serve(&self, request: &[u8]) -> Result<Vec<u8>> {
        timeout(SERVE_TIME_MAX, network::serve(&self.inner.raft, &self.inner.ballot, request))
            .await
            .unwrap_or_else(|_| Err(MeshError::new(ErrorCode::Deadline, "a raft call timed out on this node")))
    }

    /// Notifies at every change of the state.
    pub fn watch(&self) -> watch::Receiver<Arc<ControlState>> {
        self.inner.machine.watch()
    }

    /// The state as applied by this node.
    pub fn state(&self) -> Arc<ControlState> {
        self.inner.machine.watch().borrow().clone()
    }

    /// The leader, as far as this node knows, and the term.
    pub fn leader(&self) -> (Option<NodeId>, u64) {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        (leader_in(&metrics), metrics.current_term)
    }

    pub fn is_leader(&self) -> bool {
        self.leader().0 == Some(self.inner.id)
    }

    /// Waits until this node knows of a leader. GL4007 after `limit`.
    pub async fn wait_leader(&self, limit: Duration) -> Result<NodeId> {
        let known = self.inner.raft.wait(Some(limit)).metrics(|m| leader_in(m).is_some(), "a leader is known").await;
        known.ok().and_then(|metrics| leader_in(&metrics)).ok_or_else(|| no_leader("no leader is known"))
    }

    /// Returns once a majority has confirmed this node as leader and it has applied everything committed before the
    /// call.
    pub async fn ensure_linearizable(&self) -> Result<()> {
        let sure = timeout(self.inner.limit, self.inner.raft.ensure_linearizable(ReadPolicy::ReadIndex)).await;
        match sure {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::Fatal(e))) => Err(stopped(e)),
            Ok(Err(e)) => Err(no_leader(format!("cannot confirm that this node leads: {e}"))),
            Err(_) => Err(no_leader("cannot confirm that this node leads: no majority replied in time")),
        }
    }

    /// On the leader: the log index that a node must have applied to have seen everything committed before the call.
    pub async fn read_index(&self) -> Result<u64, ProposeError> {
        let read = timeout(self.inner.limit, self.inner.raft.get_read_log_id(ReadPolicy::ReadIndex)).await;
        match read {
            Ok(Ok((read, _))) => Ok(read.index()),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to)))) => Err(self.forward(&to)),
            Ok(Err(RaftError::APIError(_))) | Err(_) => {
                Err(ProposeError::Failed(no_leader("no majority replied in time")))
            }
            Ok(Err(e)) => Err(ProposeError::Failed(stopped(e))),
        }
    }

    /// Waits until this node has applied the log up to `index`. GL4007 after `limit`.
    pub async fn wait_applied(&self, index: u64, limit: Duration) -> Result<()> {
        let wait = self.inner.raft.wait(Some(limit));
        match wait.applied_index_at_least(Some(index), "applied").await {
            Ok(_) => Ok(()),
            Err(_) => Err(no_leader(format!("this node did not apply the log up to entry {index} in time"))),
        }
    }

    /// Resolves once this node's Raft has stopped, with the reason: a disk failure or a shutdown. Nothing is applied,
    /// committed or served here after that.
    pub async fn stopped(&self) -> MeshError {
        let mut metrics = self.inner.raft.metrics();
        loop {
            if let Err(e) = &metrics.borrow_watched().running_state {
                return stopped(e);
            }
            if metrics.changed().await.is_err() {
                return stopped("the node was dropped");
            }
        }
    }

    /// Stops Raft, then syncs and closes the log; its file can be opened again.
    pub async fn shutdown(&self) {
        if let Err(e) = self.inner.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
        self.inner.writer.close().await;
    }

    fn forward(&self, to: &ForwardToLeader<TypeConfig>) -> ProposeError {
        ProposeError::Forward(to.leader_id.map(NodeId).filter(|leader| *leader != self.inner.id))
    }
}

/// After a restart, the vote on disk still names this node as leader although it no longer leads.
fn leader_in(metrics: &RaftMetrics<TypeConfig>) -> Option<NodeId> {
    metrics.current_leader.filter(|leader| *leader != metrics.id || metrics.state.is_leader()).map(NodeId)
}

fn internal(e: impl Display) -> MeshError {
    MeshError::internal(format!("raft: {e}"))
}

pub(super) fn stopped(e: impl Display) -> MeshError {
    MeshError::new(ErrorCode::ShuttingDown, format!("raft has stopped on this node: {e}"))
}

pub(super) fn no_leader(message: impl Into<String>) -> MeshError {
    MeshError::new(ErrorCode::NoLeader, message)
}

pub(super) fn outcome_unknown(why: &str) -> MeshError {
    no_leader(format!("{why}; the change may still be made"))
}
