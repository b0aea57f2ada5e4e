//! The leader's work for the mesh: it detects lost and returning members, adds members to the log, maintains the voters
//! and places the roles. Every node runs this loop, but it acts only while the node leads. `leader_tasks` decides what
//! to do.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use greylag_config::Timing;
use greylag_protocol::{
    Backoff, ErrorCode, MeshError, NodeId, Result,
    state::{Command, MemberStatus, Outcome},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    LinkState, ProposeError, RaftNode,
    cluster_view::ClusterView,
    contacts::Contacts,
    leader_tasks::{LeaderTask, leader_tasks},
};
use crate::environment::Clock;

/// Shortest time between two rounds of leader tasks.
const ROUND_TIME_MIN: Duration = Duration::from_millis(10);
/// Time without any task after which the leader looks at the spread of voters and roles, and the time between two
/// such looks. In it, the role that it has moved last can start, and a new voter gets the mesh's keys.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// Pauses after failed rounds.
const RETRY: Backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_secs(1) };

/// Runs until the node's Raft has stopped. Dropping the future is safe at any point.
pub async fn lead(
    raft: RaftNode,
    links: watch::Receiver<BTreeMap<NodeId, LinkState>>,
    clock: Arc<dyn Clock>,
    timing: Timing,
) {
    let leader = Leader {
        contacts: Contacts::new(Duration::from_millis(2 * timing.idle_timeout_ms)),
        tick: Duration::from_millis(timing.heartbeat_ms),
        voter_grace: Duration::from_millis(timing.voter_grace_ms),
        drain_grace_ms: timing.drain_grace_ms,
        start: Instant::now(),
        sure_of_term: None,
        quiet_since: Instant::now(),
        raft: raft.clone(),
        links,
        clock,
    };
    tokio::select! {
        _ = raft.stopped() => {}
        () = leader.run() => {}
    }
}

struct Leader {
    raft: RaftNode,
    links: watch::Receiver<BTreeMap<NodeId, LinkState>>,
    clock: Arc<dyn Clock>,
    contacts: Contacts,
    /// Interval of checks for changes without a notification, such as a learner that has caught up.
    tick: Duration,
    /// A voter out of contact for this long is replaced by another member.
    voter_grace: Duration,
    drain_grace_ms: u64,
    start: Instant,
    /// The term in which this node has confirmed its leadership with a majority.
    sure_of_term: Option<u64>,
    /// When this node last performed a task, or looked at the spread.
    quiet_since: Instant,
}

impl Leader {
    async fn run(mut self) {
        let mut state = self.raft.watch();
        let mut failures = 0;
        loop {
            let pause = match self.round().await {
                Ok(false) => None,
                Ok(true) => Some(ROUND_TIME_MIN),
                // The state has changed in the meantime: compute the tasks again.
                Err(e) if e.code == ErrorCode::VersionConflict => Some(ROUND_TIME_MIN),
                Err(e) => {
                    tracing::info!(error = %e, "a leader task failed; retrying");
                    failures += 1;
                    Some(RETRY.delay(failures))
                }
            };
            if let Some(pause) = pause {
                self.meanwhile(sleep(pause)).await;
                continue;
            }
            failures = 0;
            let now = self.start.elapsed();
            let wake = self.contacts.next_gone(now).map_or(self.tick, |at| (at - now).min(self.tick));
            tokio::select! {
                biased;
                changed = state.changed() => if changed.is_err() { return },
                () = linked(&mut self.links) => {}
                () = sleep(wake) => {}
            }
        }
    }

    /// Runs `work` while observing the links, so that a grace period starts when the link is lost and not at the next
    /// round.
    async fn meanwhile<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = linked(&mut self.links) => self.observe(),
            }
        }
    }

    fn observe(&mut self) {
        let (state, me) = (self.raft.state(), self.raft.id());
        let others = state.members.keys().copied().filter(|node| *node != me);
        self.contacts.observe(others, &self.links.borrow_and_update(), self.start.elapsed());
    }

    /// Performs the due tasks. Returns `true` if there were any.
    async fn round(&mut self) -> Result<bool> {
        self.observe();
        let (leader, term) = self.raft.leader();
        if leader != Some(self.raft.id()) {
            self.sure_of_term = None;
            return Ok(false);
        }
        let raft = self.raft.clone();
        if self.sure_of_term != Some(term) {
            // This is also required before the first change of the log's membership: openraft returns `InProgress`
            // until the entry that made this node leader is committed.
            self.meanwhile(async move { raft.ensure_linearizable().await }).await?;
            self.sure_of_term = Some(term);
            self.quiet_since = Instant::now();
            return Ok(true);
        }
        let is_quiet = self.quiet_since.elapsed() >= QUIET_TIME;
        let due = self.due(is_quiet);
        let any = !due.is_empty();
        let performing = async move {
            for task in due {
                perform(&raft, task).await?;
            }
            Ok(any)
        };
        let performed = self.meanwhile(performing).await;
        if any || is_quiet {
            self.quiet_since = Instant::now();
        }
        performed
    }

    fn due(&self, is_quiet: bool) -> Vec<LeaderTask> {
        let now = self.start.elapsed();
        let view = ClusterView {
            me: self.raft.id(),
            state: &self.raft.state(),
            log: &self.raft.log_membership(),
            connected: &self.contacts.connected(),
            gone: &self.contacts.gone(now),
            lost: &self.contacts.lost(now, self.voter_grace),
            now_unix_ms: self.clock.unix_ms(),
            drain_grace_ms: self.drain_grace_ms,
            disk_refuses: self.raft.disk().is_refusing(),
            is_quiet,
        };
        leader_tasks(&view)
    }
}

async fn perform(raft: &RaftNode, task: LeaderTask) -> Result<()> {
    match task {
        LeaderTask::Propose(command) => propose(raft, command).await,
        LeaderTask::AddLearner { node, reader } => {
            tracing::info!(%node, "adding a member to the log");
            raft.add_learner(node, reader).await
        }
        LeaderTask::ChangeVoters(voters) => {
            tracing::info!(?voters, "changing the voters");
            raft.change_voters(voters).await
        }
        LeaderTask::RemoveFromLog(node) => {
            tracing::info!(%node, "removing a former member from the log");
            raft.remove(node).await
        }
        LeaderTask::HandOver => {
            tracing::info!("handing leadership over to another voter");
            raft.transfer_leadership().await;
            Ok(())
        }
    }
}

async fn propose(raft: &RaftNode, command: Command) -> Result<()> {
    match &command {
        Command::SetStatus { node, to: MemberStatus::Down, .. } => tracing::warn!(%node, "a member is lost"),
        Command::SetStatus { node, .. } => tracing::info!(%node, "a member is back"),
        _ => {}
    }
    match raft.propose(command).await {
        Ok(Outcome::Refused(e)) | Err(ProposeError::Failed(e)) => Err(e),
        Ok(_) => Ok(()),
        Err(ProposeError::Forward(_)) => Err(MeshError::new(ErrorCode::NoLeader, "this node is no longer the leader")),
    }
}

/// Resolves at the next change of the links; never resolves once nothing reports them any more.
async fn linked(links: &mut watch::Receiver<BTreeMap<NodeId, LinkState>>) {
    if links.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}
