//! Runs the tasks of one plan whose output is kept: tells the schedule what has happened, and does what it decides.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, messages::observed::RepeatedTask};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{
    core::{Effect, Event, Schedule, Start},
    ledger::{Ledger, News},
    remote::Remote,
};
use crate::{
    NodeCtx,
    coordinator::subquery::LostEdges,
    exchange::{Assignment, Content, DigestScope, Location, Outcome, Share, TaskAttempt, node_lost},
    kept::{Attempts, OutputReader},
    ports::worker::{KeptTask, TaskId},
    stage_store::StoreLease,
};

/// The schedule looks for slow attempts at least this often.
const TICK: Duration = Duration::from_millis(250);

/// How much later than a stream the link to its node is seen to be lost.
const DEATH_NOTICED_MAX: Duration = Duration::from_millis(100);

/// What all plans of a run need to keep their output.
pub struct Means {
    pub ledger: Arc<Ledger>,
    pub remotes: BTreeMap<NodeId, Arc<Remote>>,
    /// The attempts of this node.
    pub own: Attempts,
    pub reader: Arc<OutputReader>,
    /// Set if the output goes to the object store.
    pub store: Option<StoreLease>,
}

/// Dropping a driver cancels the attempts that still run.
pub struct Driver {
    means: Arc<Means>,
    tasks: BTreeMap<TaskId, KeptTask>,
    schedule: Schedule,
    news: mpsc::UnboundedReceiver<News>,
    began: Instant,
    /// The nodes that were lost while they ran each task.
    victims: BTreeMap<TaskId, LostEdges>,
    /// The node of the latest attempt at each task.
    latest_nodes: BTreeMap<TaskId, NodeId>,
}

impl Driver {
    /// A worker that is lost already shows when it gets its first order.
    pub fn new(means: Arc<Means>, workers: &[NodeId], tasks: Vec<KeptTask>) -> Result<Self> {
        let mut schedule = Schedule::new(means.ledger.ctx().node, workers, &tasks, means.store.is_some())?;
        let restricted = means.remotes.iter().filter(|(_, remote)| remote.is_restricted);
        restricted.for_each(|(node, _)| schedule.restrict_worker(*node));
        Ok(Self {
            news: means.ledger.listen(),
            means,
            tasks: tasks.into_iter().map(|task| (task.id, task)).collect(),
            schedule,
            began: Instant::now(),
            victims: BTreeMap::new(),
            latest_nodes: BTreeMap::new(),
        })
    }

    /// Returns the attempt at the last task that has the plan's rows, on this node's disk.
    pub async fn drive(mut self) -> Result<TaskAttempt> {
        let mut events = VecDeque::from([Event::Tick]);
        loop {
            let event = match events.pop_front() {
                Some(event) => event,
                None => self.await_event().await,
            };
            for effect in self.schedule.on(self.began.elapsed(), event) {
                match effect {
                    Effect::Start(start) => events.extend(self.start_attempt(start)?),
                    Effect::Cancel { attempt, node } => self.cancel_attempt(attempt, node),
                    Effect::Suspect { task, cause } => self.suspect_task(task, cause).await?,
                    Effect::Adapt { stage, reason } => self.means.ledger.note_adapted(stage, reason),
                    Effect::Finish(last) => return Ok(last),
                    Effect::Fail(error) => return Err(error),
                }
            }
        }
    }

    async fn await_event(&mut self) -> Event {
        match timeout(TICK, self.news.recv()).await {
            Ok(Some(News::Ended(outcome))) => self.read_outcome(*outcome),
            Ok(Some(News::WorkerLost { node, cause })) => Event::WorkerLost { node, cause },
            Ok(None) | Err(_) => Event::Tick,
        }
    }

    fn read_outcome(&self, Outcome { attempt, result }: Outcome) -> Event {
        match result {
            Ok(receipt) => {
                if self.schedule.list_running().any(|(running, _)| running == attempt) {
                    self.means.ledger.note_kept(receipt.figures);
                }
                Event::Finished { attempt, digest: receipt.digest, sizes: receipt.sizes }
            }
            Err(error) => Event::Failed { attempt, error },
        }
    }

    /// Returns the loss of the worker if the order cannot reach it.
    fn start_attempt(&mut self, Start { node, output, inputs, share, cause }: Start) -> Result<Option<Event>> {
        let id = output.attempt.task;
        let former_node = self.latest_nodes.insert(id, node);
        let task = self.tasks.get(&id).ok_or_else(|| MeshError::internal(format!("{id} is not in the plan")))?;
        let assignment = self.write_assignment(task, output, inputs, share);
        match self.means.remotes.get(&node) {
            Some(remote) => match remote.send_order(Content::Start(Box::new(assignment)), &task.plan) {
                Err(cause) if cause.code == ErrorCode::WorkerLost => {
                    return Ok(Some(Event::WorkerLost { node, cause }));
                }
                sent => sent?,
            },
            None => self.means.own.start(assignment, task.plan.clone()),
        }
        self.means.ledger.count_task(node);
        if let Some(cause) = cause {
            let mut repeated = RepeatedTask::new(id.stage, id.task, node, cause.name());
            repeated.former_node = former_node;
            self.means.ledger.note_repeated(repeated);
        }
        Ok(None)
    }

    fn write_assignment(&self, task: &KeptTask, output: Location, inputs: Vec<Location>, share: Share) -> Assignment {
        let scope = if task.is_shuffled { DigestScope::RowsOfEachPartition } else { DigestScope::AllRows };
        // Output in the store is never lost, and nothing reads that of the last task twice.
        let may_be_replaced = output.node.is_some() && task.id != self.schedule.get_last_task();
        let digest = (may_be_replaced && !task.is_repeatable).then_some(scope);
        let store = self.means.store.as_ref().map(|lease| lease.access.clone());
        Assignment { output, inputs, store, digest, share }
    }

    fn cancel_attempt(&self, attempt: TaskAttempt, node: NodeId) {
        match self.means.remotes.get(&node) {
            // A worker that is lost or dismissed ends its attempts by itself.
            Some(remote) => drop(remote.send_order(Content::Cancel(attempt), &[])),
            None => self.means.own.cancel(attempt),
        }
    }

    /// GL4017 if the task may be what ends nodes. Other losses are not held against a statement, however many they are.
    async fn suspect_task(&mut self, task: TaskId, cause: MeshError) -> Result<()> {
        let error = blame_worker(self.means.ledger.ctx(), self.victims.entry(task).or_default(), cause).await;
        if error.code == ErrorCode::WorkerLost { Ok(()) } else { Err(error) }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.schedule.list_running().for_each(|(attempt, node)| self.cancel_attempt(attempt, node));
    }
}

/// Adds a lost worker to the `victims` of a piece of work if its node has gone. Returns `cause`, or GL4017 if that work
/// is not to be tried again.
pub async fn blame_worker(ctx: &NodeCtx, victims: &LostEdges, cause: MeshError) -> MeshError {
    match cause.node {
        Some(node) if timeout(DEATH_NOTICED_MAX, node_lost(ctx, node)).await.is_ok() => {
            victims.record_loss(&ctx.mesh, node, cause).await
        }
        _ => cause,
    }
}
