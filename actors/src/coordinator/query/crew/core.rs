//! The schedule of the tasks of one plan whose output is kept. It is pure: told what has happened and when, it returns
//! what to do.
//!
//! A task starts once the stages that it reads are complete, at a worker that has no other task of the plan. It starts
//! again if its attempt or its output is lost, but only if a task that has not finished still needs that output. The
//! last task runs on the coordinator.
//!
//! INVARIANT: all output that reaches the last task was computed from the same rows of each task before. If a repeated
//! task returns other rows than its earlier attempt, everything that may have used those is computed again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result};

use super::deal::{Deal, Produced, deal_inputs};
use crate::{
    exchange::{Location, Share, TaskAttempt, lose_worker},
    ports::worker::{FreeJoin, KeptTask, TaskId},
};

/// Most attempts at one task that may fail because its sub-queries lose rows. Every other failure takes a worker away.
const ROWS_LOST_MAX: u32 = 4;
/// An attempt is slow if it has taken so many times as long as the median of the finished tasks of its stage.
const SLOW_FACTOR: u32 = 3;
/// No attempt is slow before this time, which a busy machine may add to any task.
const SLOW_MIN: Duration = Duration::from_secs(3);

#[derive(Debug, Clone)]
pub enum Event {
    Finished {
        attempt: TaskAttempt,
        digest: Option<u128>,
        /// The bytes of each partition of its output.
        sizes: Vec<u64>,
    },
    Failed {
        attempt: TaskAttempt,
        error: MeshError,
    },
    WorkerLost {
        node: NodeId,
        cause: MeshError,
    },
    /// Only time has passed.
    Tick,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    Start(Start),
    Cancel {
        attempt: TaskAttempt,
        node: NodeId,
    },
    /// A worker was lost while it ran this task.
    Suspect {
        task: TaskId,
        cause: MeshError,
    },
    /// The inputs of a stage have been divided anew.
    Adapt {
        stage: u32,
        reason: String,
    },
    /// The last task has finished with this attempt.
    Finish(TaskAttempt),
    Fail(MeshError),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Start {
    pub node: NodeId,
    pub output: Location,
    pub inputs: Vec<Location>,
    pub share: Share,
    /// Why the task runs again. Its first attempt has no cause.
    pub cause: Option<Cause>,
}

/// Why a task runs again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    WorkerLost,
    OutputLost,
    InputLost,
    InputChanged,
    SlowWorker,
    NoRoom,
    RowsLost,
}

impl Cause {
    pub fn name(self) -> &'static str {
        match self {
            Self::WorkerLost => "worker_lost",
            Self::OutputLost => "output_lost",
            Self::InputLost => "input_lost",
            Self::InputChanged => "input_changed",
            Self::SlowWorker => "slow_worker",
            Self::NoRoom => "no_room",
            Self::RowsLost => "rows_lost",
        }
    }
}

pub struct Schedule {
    own: NodeId,
    uses_store: bool,
    /// The workers that are not lost.
    workers: BTreeMap<NodeId, Worker>,
    tasks: BTreeMap<TaskId, Task>,
    /// The joins whose inputs may be divided anew, by their stages.
    joins: BTreeMap<u32, FreeJoin>,
    /// What has been decided for them. It holds for all attempts, until their inputs have other rows.
    deals: BTreeMap<u32, Option<Deal>>,
    last: TaskId,
    /// Why the latest worker has become useless. It is the plan's error if no other one is left.
    setback: Option<MeshError>,
    effects: Vec<Effect>,
}

#[derive(Default)]
struct Worker {
    standing: Standing,
    /// Whether it may get only tasks that need no trust.
    is_restricted: bool,
    /// The number of attempts that it has been given.
    started: u32,
}

/// Only the workers of the best standing get tasks.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    #[default]
    Good,
    /// A later attempt has overtaken one of this worker's.
    Slow,
    /// It has no room for output, but still serves the output that it has.
    Full,
}

struct Task {
    inputs: Vec<u32>,
    near: Vec<NodeId>,
    is_repeatable: bool,
    needs_trust: bool,
    attempts: u32,
    rows_lost: u32,
    /// A slow attempt and its copy run at the same time.
    running: Vec<Running>,
    output: Option<Location>,
    /// The bytes of each partition of the latest output.
    sizes: Vec<u64>,
    /// The attempt whose rows other tasks may have used. It is remembered after its output is lost.
    accepted: Option<Accepted>,
    /// Why it has to run again.
    cause: Option<Cause>,
}

#[derive(Clone, Copy)]
struct Running {
    output: Location,
    node: NodeId,
    since: Duration,
}

#[derive(Clone, Copy)]
struct Accepted {
    digest: Option<u128>,
    took: Duration,
}

impl Schedule {
    /// `own` is the coordinator's node, which need not be among the `workers`.
    pub fn new(own: NodeId, workers: &[NodeId], tasks: &[KeptTask], uses_store: bool) -> Result<Self> {
        let last = tasks.iter().map(|task| task.id).max().ok_or_else(|| MeshError::internal("a plan has no tasks"))?;
        let open = |task: &KeptTask| Task {
            inputs: task.inputs.clone(),
            near: task.near.clone(),
            is_repeatable: task.is_repeatable,
            needs_trust: task.needs_trust,
            attempts: 0,
            rows_lost: 0,
            running: Vec::new(),
            output: None,
            sizes: Vec::new(),
            accepted: None,
            cause: None,
        };
        Ok(Self {
            own,
            uses_store,
            workers: workers.iter().map(|node| (*node, Worker::default())).collect(),
            tasks: tasks.iter().map(|task| (task.id, open(task))).collect(),
            joins: tasks.iter().filter_map(|task| Some((task.id.stage, task.join.clone()?))).collect(),
            deals: BTreeMap::new(),
            last,
            setback: None,
            effects: Vec::new(),
        })
    }

    pub fn restrict_worker(&mut self, node: NodeId) {
        self.workers.entry(node).and_modify(|worker| worker.is_restricted = true);
    }

    pub fn get_last_task(&self) -> TaskId {
        self.last
    }

    /// Lists the attempts that have neither ended nor been cancelled, with their nodes.
    pub fn list_running(&self) -> impl Iterator<Item = (TaskAttempt, NodeId)> {
        self.tasks.values().flat_map(|task| &task.running).map(|running| (running.output.attempt, running.node))
    }

    /// Events about attempts that do not run, such as those of other plans, only let time pass.
    pub fn on(&mut self, now: Duration, event: Event) -> Vec<Effect> {
        match event {
            Event::Finished { attempt, digest, sizes } => self.accept_output(attempt, digest, sizes, now),
            Event::Failed { attempt, error } => self.recover_attempt(attempt, error),
            Event::WorkerLost { node, cause } => self.drop_worker(node, cause),
            Event::Tick => {}
        }
        if !matches!(self.effects.last(), Some(Effect::Finish(_) | Effect::Fail(_))) {
            self.start_attempts(now);
        }
        std::mem::take(&mut self.effects)
    }

    fn take_running(&mut self, attempt: TaskAttempt) -> Option<Running> {
        let running = &mut self.tasks.get_mut(&attempt.task)?.running;
        let position = running.iter().position(|running| running.output.attempt == attempt)?;
        Some(running.remove(position))
    }

    fn accept_output(&mut self, attempt: TaskAttempt, digest: Option<u128>, sizes: Vec<u64>, now: Duration) {
        let Some(winner) = self.take_running(attempt) else { return };
        let Some(task) = self.tasks.get_mut(&attempt.task) else { return };
        task.output = Some(winner.output);
        task.sizes = sizes;
        let earlier = task.accepted.replace(Accepted { digest, took: now - winner.since });
        let differs = |earlier: Accepted| digest.is_none() || earlier.digest != digest;
        let has_changed = !task.is_repeatable && earlier.is_some_and(differs);
        for loser in std::mem::take(&mut task.running) {
            self.effects.push(loser.cancel());
            if loser.since < winner.since {
                self.demote(loser.node, Standing::Slow);
            }
        }
        if has_changed {
            self.void_readers(attempt.task.stage);
        }
        if attempt.task == self.last {
            self.effects.push(Effect::Finish(attempt));
        }
    }

    /// Forgets all work that depends on a stage.
    fn void_readers(&mut self, stage: u32) {
        let mut changed = BTreeSet::from([stage]);
        // A stage comes after those that it reads.
        for (id, task) in &mut self.tasks {
            if task.inputs.iter().any(|input| changed.contains(input)) {
                changed.insert(id.stage);
                self.deals.remove(&id.stage);
                self.effects.extend(task.running.drain(..).map(Running::cancel));
                task.output = None;
                task.accepted = None;
                task.cause = Some(Cause::InputChanged);
            }
        }
    }

    fn recover_attempt(&mut self, attempt: TaskAttempt, error: MeshError) {
        let Some(Running { node, .. }) = self.take_running(attempt) else { return };
        match self.remove_obstacle(attempt.task, node, error) {
            Ok(cause) => drop(self.tasks.entry(attempt.task).and_modify(|task| task.cause = Some(cause))),
            Err(error) => self.effects.push(Effect::Fail(error)),
        }
    }

    /// Makes sure that the next attempt does not fail like the one at `node`. Returns the error if any attempt would.
    fn remove_obstacle(&mut self, id: TaskId, node: NodeId, error: MeshError) -> Result<Cause> {
        let is_own = node == self.own;
        match (error.code, error.node) {
            (ErrorCode::WorkerLost, Some(holder)) if holder != self.own => {
                self.drop_worker(holder, error);
                Ok(Cause::InputLost)
            }
            // The run cannot do without its coordinator, so it does without the worker that does not reach it.
            (ErrorCode::WorkerLost | ErrorCode::Cancelled | ErrorCode::ShuttingDown, _) if !is_own => {
                self.drop_worker(node, lose_worker(node, &error));
                Ok(Cause::WorkerLost)
            }
            (ErrorCode::DiskFull, _) if id != self.last => {
                self.demote(node, Standing::Full);
                self.setback = Some(error.at_node(node));
                Ok(Cause::NoRoom)
            }
            (ErrorCode::SubqueryLost, _) if self.count_lost_rows(id) < ROWS_LOST_MAX => Ok(Cause::RowsLost),
            (_, None) => Err(error.at_node(node)),
            (_, Some(_)) => Err(error),
        }
    }

    /// Counts a loss of rows, and returns how many the task has had.
    fn count_lost_rows(&mut self, id: TaskId) -> u32 {
        let Some(task) = self.tasks.get_mut(&id) else { return 0 };
        task.rows_lost += 1;
        task.rows_lost
    }

    fn demote(&mut self, node: NodeId, standing: Standing) {
        if let Some(worker) = self.workers.get_mut(&node) {
            worker.standing = worker.standing.max(standing);
        }
    }

    /// Does without a worker, its attempts and the output on its disk.
    fn drop_worker(&mut self, node: NodeId, cause: MeshError) {
        if self.workers.remove(&node).is_none() {
            return;
        }
        for (id, task) in &mut self.tasks {
            for running in task.running.extract_if(.., |running| running.node == node) {
                // The worker may be cut off from another worker only, and go on computing.
                self.effects.push(running.cancel());
                self.effects.push(Effect::Suspect { task: *id, cause: cause.clone() });
                task.cause = Some(Cause::WorkerLost);
            }
            if task.output.take_if(|output| output.node == Some(node)).is_some() {
                task.cause = Some(Cause::OutputLost);
            }
        }
        self.setback = Some(cause);
    }

    fn start_attempts(&mut self, now: Duration) {
        let unfinished = self.tasks.iter().filter(|(_, task)| task.output.is_none());
        let incomplete: BTreeSet<u32> = unfinished.map(|(id, _)| id.stage).collect();
        let is_ready = |task: &Task| task.inputs.iter().all(|input| !incomplete.contains(input));
        let all = self.list_usable_workers(|_| true);
        self.deal_joins(&incomplete, all.len());
        let trusted = self.list_usable_workers(|worker| !worker.is_restricted);
        let get_usable = |task: &Task| if task.needs_trust { &trusted } else { &all };
        let mut busy: BTreeSet<NodeId> = self.list_running().map(|(_, node)| node).collect();
        for id in self.list_needed() {
            let Some(task) = self.tasks.get(&id).filter(|task| is_ready(task)) else { continue };
            let usable = get_usable(task);
            if id == self.last {
                self.start_attempt(id, self.own, now);
            } else if usable.is_empty() {
                let none = || MeshError::new(ErrorCode::WorkerLost, "the statement has no worker left");
                return self.effects.push(Effect::Fail(self.setback.take().unwrap_or_else(none)));
            } else if let Some(node) = choose_worker(usable, self.get_near(id, task), &busy) {
                busy.insert(node);
                self.start_attempt(id, node, now);
            }
        }
        for id in self.list_slow(now) {
            let Some(task) = self.tasks.get_mut(&id).filter(|task| is_ready(task)) else { continue };
            // The copy may read through the edge of another node, if no idle worker has one.
            let idle: Vec<NodeId> = get_usable(task).iter().copied().filter(|node| !busy.contains(node)).collect();
            if let Some(node) = choose_worker(&idle, &task.near, &busy) {
                busy.insert(node);
                task.cause = Some(Cause::SlowWorker);
                self.start_attempt(id, node, now);
            }
        }
    }

    /// Decides about the joins whose shuffles are complete for the first time.
    fn deal_joins(&mut self, incomplete: &BTreeSet<u32>, workers: usize) {
        for (stage, join) in &self.joins {
            let shuffles: Vec<u32> = join.builds.iter().copied().chain([join.probe]).collect();
            if self.deals.contains_key(stage) || shuffles.iter().any(|shuffle| incomplete.contains(shuffle)) {
                continue;
            }
            let describe = |task: &Task| {
                let output = task.output?;
                Some(Produced { task: output.attempt.task, node: output.node, sizes: task.sizes.clone() })
            };
            let produced: Vec<Produced> =
                shuffles.iter().flat_map(|shuffle| self.list_stage(*shuffle)).filter_map(describe).collect();
            let deal = deal_inputs(join, &produced, self.list_stage(*stage).count() as u32, workers);
            self.effects.extend(deal.iter().map(|deal| Effect::Adapt { stage: *stage, reason: deal.reason.clone() }));
            self.deals.insert(*stage, deal);
        }
    }

    fn get_deal(&self, stage: u32) -> Option<&Deal> {
        self.deals.get(&stage)?.as_ref()
    }

    /// Returns the workers that have most of what a task reads.
    fn get_near<'a>(&'a self, id: TaskId, task: &'a Task) -> &'a [NodeId] {
        self.get_deal(id.stage).and_then(|deal| deal.near.get(&id.task)).map_or(&task.near, std::slice::from_ref)
    }

    /// Lists those of the eligible workers that may get tasks. The ones that have had the fewest come first.
    fn list_usable_workers(&self, is_eligible: fn(&Worker) -> bool) -> Vec<NodeId> {
        let eligible = self.workers.iter().filter(|(_, worker)| is_eligible(worker));
        let best = eligible.clone().map(|(_, worker)| worker.standing).min().filter(|best| *best != Standing::Full);
        let mut usable: Vec<_> = eligible.filter(|(_, worker)| Some(worker.standing) == best).collect();
        usable.sort_by_key(|(_, worker)| worker.started);
        usable.into_iter().map(|(node, _)| *node).collect()
    }

    /// Lists the tasks that neither run nor have output, but that the last task waits for. Earlier stages come first.
    fn list_needed(&self) -> Vec<TaskId> {
        let mut stages = BTreeSet::from([self.last.stage]);
        let mut needed = Vec::new();
        for (id, task) in self.tasks.iter().rev() {
            if stages.contains(&id.stage) && task.output.is_none() && task.running.is_empty() {
                stages.extend(&task.inputs);
                needed.push(*id);
            }
        }
        needed.reverse();
        needed
    }

    /// Lists the tasks whose only attempt takes far longer than those of the finished half of their stage did.
    fn list_slow(&self, now: Duration) -> Vec<TaskId> {
        let is_slow = |id: TaskId, task: &Task| {
            let [only] = task.running[..] else { return false };
            let elapsed = now - only.since;
            elapsed >= SLOW_MIN && self.find_median(id.stage).is_some_and(|median| elapsed >= median * SLOW_FACTOR)
        };
        self.tasks.iter().filter(|(id, task)| is_slow(**id, task)).map(|(id, _)| *id).collect()
    }

    /// Returns the median time of the finished tasks of a stage, once at least half of its tasks have finished.
    fn find_median(&self, stage: u32) -> Option<Duration> {
        let tasks = self.list_stage(stage);
        let mut times: Vec<Duration> = tasks.clone().filter_map(|task| Some(task.accepted?.took)).collect();
        if times.len() * 2 < tasks.count() {
            return None;
        }
        times.sort();
        times.get(times.len() / 2).copied()
    }

    fn list_stage(&self, stage: u32) -> impl Iterator<Item = &Task> + Clone {
        self.tasks.range(TaskId { stage, task: 0 }..=TaskId { stage, task: u32::MAX }).map(|(_, task)| task)
    }

    fn start_attempt(&mut self, id: TaskId, node: NodeId, now: Duration) {
        let stages = self.tasks.get(&id).map_or(&[][..], |task| &task.inputs);
        let inputs = stages.iter().flat_map(|stage| self.list_stage(*stage)).filter_map(|task| task.output).collect();
        let share =
            self.get_deal(id.stage).and_then(|deal| deal.shares.get(id.task as usize)).cloned().unwrap_or_default();
        let is_on_disk = !self.uses_store || id == self.last;
        let Some(task) = self.tasks.get_mut(&id) else { return };
        task.attempts += 1;
        let attempt = TaskAttempt { task: id, number: task.attempts };
        let output = Location { attempt, node: is_on_disk.then_some(node) };
        task.running.push(Running { output, node, since: now });
        let cause = if attempt.number > 1 { task.cause } else { None };
        self.workers.entry(node).and_modify(|worker| worker.started += 1);
        self.effects.push(Effect::Start(Start { node, output, inputs, share, cause }));
    }
}

impl Running {
    fn cancel(self) -> Effect {
        Effect::Cancel { attempt: self.output.attempt, node: self.node }
    }
}

/// Returns the first idle worker that is `near` a task's source. Any other will do only if no candidate is near.
fn choose_worker(candidates: &[NodeId], near: &[NodeId], busy: &BTreeSet<NodeId>) -> Option<NodeId> {
    let must_be_near = candidates.iter().any(|worker| near.contains(worker));
    let mut idle = candidates.iter().copied().filter(|worker| !busy.contains(worker));
    idle.find(|worker| !must_be_near || near.contains(worker))
}
