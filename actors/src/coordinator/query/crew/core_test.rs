//! Runs the schedule against a model of workers that finish, fail and die in a seeded order.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, NodeId};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IteratorRandom};

use super::core::{Cause, Effect, Event, Schedule, Start};
use crate::{
    exchange::{TaskAttempt, lose_worker},
    ports::worker::{KeptTask, TaskId},
};

const OWN: NodeId = NodeId(1);
const WORKERS: [NodeId; 4] = [OWN, NodeId(2), NodeId(3), NodeId(4)];

/// Makes the tasks of stages 1, 2 and so on, from the number of tasks and the inputs of each.
fn plan(stages: &[(u32, &[u32])]) -> Vec<KeptTask> {
    let mut tasks = Vec::new();
    for (stage, (count, inputs)) in (1..).zip(stages) {
        for task in 0..*count {
            let mut task = KeptTask::new(TaskId { stage, task }, Vec::new());
            task.inputs = inputs.to_vec();
            task.is_repeatable = true;
            tasks.push(task);
        }
    }
    tasks
}

/// Two scans, their join, and the last task.
fn plan_join() -> Vec<KeptTask> {
    plan(&[(8, &[]), (8, &[]), (8, &[1, 2]), (1, &[3])])
}

fn report_loss(node: NodeId) -> MeshError {
    lose_worker(node, &MeshError::peer_unreachable("the link was lost"))
}

/// Does what a schedule says. A task's rows are the draws of the unrepeatable tasks that they were computed from.
struct Model {
    schedule: Schedule,
    tasks: BTreeMap<TaskId, KeptTask>,
    now: Duration,
    running: BTreeMap<TaskAttempt, Start>,
    rows: BTreeMap<TaskAttempt, BTreeSet<(TaskId, u8)>>,
    dead: BTreeSet<NodeId>,
    repeated: Vec<(TaskId, Cause)>,
    outcome: Option<Result<TaskAttempt, MeshError>>,
}

impl Model {
    fn start(tasks: Vec<KeptTask>, workers: &[NodeId], uses_store: bool) -> Self {
        let mut model = Self {
            schedule: Schedule::new(OWN, workers, &tasks, uses_store).unwrap(),
            tasks: tasks.into_iter().map(|task| (task.id, task)).collect(),
            now: Duration::ZERO,
            running: BTreeMap::new(),
            rows: BTreeMap::new(),
            dead: BTreeSet::new(),
            repeated: Vec::new(),
            outcome: None,
        };
        model.tell(Event::Tick);
        model
    }

    fn tell(&mut self, event: Event) {
        self.now += Duration::from_millis(10);
        for effect in self.schedule.on(self.now, event) {
            match effect {
                Effect::Start(start) => self.begin(start),
                Effect::Cancel { attempt, .. } => drop(self.running.remove(&attempt).unwrap()),
                Effect::Suspect { .. } | Effect::Adapt { .. } => {}
                Effect::Finish(last) => self.outcome = Some(Ok(last)),
                Effect::Fail(error) => self.outcome = Some(Err(error)),
            }
        }
    }

    fn begin(&mut self, start: Start) {
        let attempt = start.output.attempt;
        let stages = &self.tasks[&attempt.task].inputs;
        let wanted = self.tasks.keys().filter(|id| stages.contains(&id.stage));
        assert!(start.inputs.iter().map(|input| &input.attempt.task).eq(wanted), "{start:?}");
        let nodes = start.inputs.iter().filter_map(|input| input.node).chain([start.node]);
        assert!(nodes.into_iter().all(|node| !self.dead.contains(&node)), "{start:?}");
        assert_eq!(start.cause.is_some(), attempt.number > 1);
        self.repeated.extend(start.cause.map(|cause| (attempt.task, cause)));
        self.running.insert(attempt, start);
    }

    /// An unrepeatable task returns other rows for another `draw`.
    fn finish(&mut self, attempt: TaskAttempt, draw: u8) {
        let start = self.running.remove(&attempt).unwrap();
        let mut rows: BTreeSet<_> = start.inputs.iter().flat_map(|input| self.rows[&input.attempt].clone()).collect();
        let mut digest = None;
        if !self.tasks[&attempt.task].is_repeatable {
            rows.insert((attempt.task, draw));
            digest = Some(xxhash_rust::xxh3::xxh3_128(format!("{rows:?}").as_bytes()));
        }
        self.rows.insert(attempt, rows);
        self.tell(Event::Finished { attempt, digest, sizes: Vec::new() });
    }

    fn fail(&mut self, attempt: TaskAttempt, error: MeshError) {
        self.running.remove(&attempt);
        self.tell(Event::Failed { attempt, error });
    }

    fn kill(&mut self, node: NodeId) {
        self.dead.insert(node);
        self.tell(Event::WorkerLost { node, cause: report_loss(node) });
    }

    /// Finishes attempts, the oldest task first, until one of this stage runs or the plan has ended.
    fn run_until_stage(&mut self, stage: u32, draw: u8) {
        while self.outcome.is_none() && self.running.keys().all(|attempt| attempt.task.stage != stage) {
            self.finish(*self.running.keys().next().expect("the schedule waits for nothing"), draw);
        }
    }

    fn run_to_end(&mut self, draw: u8) {
        self.run_until_stage(0, draw);
    }

    fn find_attempt_at(&self, node: NodeId) -> TaskAttempt {
        *self.running.iter().find(|(_, start)| start.node == node).unwrap().0
    }

    fn count_repeated(&self, cause: Cause) -> usize {
        self.repeated.iter().filter(|(_, found)| *found == cause).count()
    }
}

#[test]
fn a_lost_worker_costs_its_own_tasks_and_with_a_store_only_the_running_one() {
    for (uses_store, outputs_lost) in [(false, 4), (true, 0)] {
        let mut model = Model::start(plan_join(), &WORKERS, uses_store);
        model.run_until_stage(3, 0);
        model.kill(NodeId(3));
        model.run_to_end(0);
        assert!(model.outcome.as_ref().unwrap().is_ok());
        assert_eq!(model.count_repeated(Cause::WorkerLost), 1);
        assert_eq!(model.count_repeated(Cause::OutputLost), outputs_lost);
        assert_eq!(model.repeated.len(), 1 + outputs_lost);
    }
}

#[test]
fn lost_output_that_nobody_needs_is_not_computed_again() {
    let mut model = Model::start(plan(&[(8, &[]), (1, &[1]), (1, &[2])]), &WORKERS, false);
    model.run_until_stage(2, 0);
    let busy = model.running.values().next().unwrap().node;
    model.kill(*WORKERS.iter().rfind(|node| **node != busy).unwrap());
    model.run_to_end(0);
    assert_eq!(model.repeated, []);
}

#[test]
fn readers_run_again_only_if_a_repeated_task_returns_other_rows() {
    for (draw, is_voided) in [(0, false), (1, true)] {
        let mut tasks = plan_join();
        tasks.iter_mut().for_each(|task| task.is_repeatable = task.id.stage != 1);
        let mut model = Model::start(tasks, &WORKERS, false);
        model.run_until_stage(3, 0);
        model.finish(model.find_attempt_at(OWN), 0);
        model.kill(NodeId(3));
        model.run_to_end(draw);
        assert_eq!(model.count_repeated(Cause::InputChanged) > 0, is_voided);
    }
}

#[test]
fn a_slow_attempt_gets_one_copy_and_an_overtaken_worker_no_more_tasks() {
    let slow = NodeId(2);
    let mut model = Model::start(plan(&[(4, &[]), (8, &[1]), (1, &[2])]), &WORKERS, false);
    for node in [OWN, NodeId(3), NodeId(4)] {
        model.finish(model.find_attempt_at(node), 0);
    }
    model.now += Duration::from_secs(2);
    model.tell(Event::Tick);
    assert_eq!(model.running.len(), 1);
    model.now += Duration::from_secs(2);
    model.tell(Event::Tick);
    model.tell(Event::Tick);
    assert_eq!(model.running.len(), 2);
    model.finish(*model.running.keys().last().unwrap(), 0);
    assert_eq!(model.running.len(), 3);
    assert!(model.running.values().all(|start| start.node != slow && start.output.attempt.task.stage == 2));
    assert_eq!(model.count_repeated(Cause::SlowWorker), 1);
}

#[test]
fn tasks_wait_for_a_worker_near_their_source_while_there_is_one() {
    let mut tasks = plan(&[(3, &[]), (1, &[1])]);
    tasks.iter_mut().for_each(|task| task.near = vec![NodeId(2)]);
    let mut model = Model::start(tasks, &WORKERS, false);
    assert_eq!(model.running.values().map(|start| start.node).collect::<Vec<_>>(), [NodeId(2)]);
    model.kill(NodeId(2));
    assert_eq!(model.running.len(), 3);
}

#[test]
fn a_plan_fails_with_the_reason_when_no_worker_can_go_on() {
    let fail_all = |error: MeshError| {
        let mut model = Model::start(plan_join(), &WORKERS[1..], false);
        let mut failures = 0;
        while model.outcome.is_none() {
            model.fail(*model.running.keys().next().unwrap(), error.clone());
            failures += 1;
        }
        (model.outcome.unwrap().unwrap_err().code, failures)
    };
    for (error, expected) in [
        (MeshError::new(ErrorCode::DiskFull, ""), (ErrorCode::DiskFull, 3)),
        (MeshError::new(ErrorCode::ShuttingDown, ""), (ErrorCode::WorkerLost, 3)),
        (report_loss(OWN), (ErrorCode::WorkerLost, 3)),
        (MeshError::new(ErrorCode::SubqueryLost, ""), (ErrorCode::SubqueryLost, 4)),
        (MeshError::new(ErrorCode::Execution, ""), (ErrorCode::Execution, 1)),
    ] {
        assert_eq!(fail_all(error.clone()), expected, "{error}");
    }
}

/// Makes a random tree of stages, some of which are unrepeatable.
fn draw_plan(random: &mut StdRng) -> Vec<KeptTask> {
    let mut unread: Vec<u32> = Vec::new();
    let mut stages = Vec::new();
    for stage in 1..=random.random_range(1..7) {
        let inputs = unread.split_off(random.random_range(unread.len().saturating_sub(2)..=unread.len()));
        stages.push((random.random_range(1..6), inputs));
        unread.push(stage);
    }
    stages.push((1, unread));
    let mut tasks = plan(&stages.iter().map(|(count, inputs)| (*count, &inputs[..])).collect::<Vec<_>>());
    tasks.iter_mut().for_each(|task| task.is_repeatable = random.random_ratio(2, 3));
    tasks
}

#[test]
fn the_result_never_mixes_two_attempts_at_a_task_whatever_fails() {
    let mut causes = BTreeSet::new();
    for seed in 0..2_000 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut model = Model::start(draw_plan(&mut random), &WORKERS, seed % 5 == 0);
        while model.outcome.is_none() {
            let (attempt, start) = model.running.iter().choose(&mut random).expect("the schedule waits for nothing");
            let attempt = *attempt;
            let is_own = start.node == OWN;
            let dead_input = start.inputs.iter().filter_map(|input| input.node).find(|node| model.dead.contains(node));
            match (random.random_range(0..30), dead_input) {
                (0 | 1, _) => model.kill(WORKERS[random.random_range(1..4)]),
                (2, _) if !is_own => model.fail(attempt, MeshError::new(ErrorCode::DiskFull, "")),
                (3, _) => {
                    model.now += Duration::from_secs(5);
                    model.tell(Event::Tick);
                }
                // The other attempts have read the dead worker's output before it was lost.
                (4..20, Some(node)) => model.fail(attempt, report_loss(node)),
                _ => model.finish(attempt, random.random_range(0..2)),
            }
        }
        let last = model.outcome.clone().unwrap().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let sources = model.rows[&last].iter().map(|(task, _)| task);
        let unrepeatable = model.tasks.values().filter(|task| !task.is_repeatable).map(|task| &task.id);
        assert!(sources.eq(unrepeatable), "seed {seed}: {:?}", model.rows[&last]);
        causes.extend(model.repeated.iter().map(|(_, cause)| cause.name()));
    }
    assert_eq!(causes.len(), 6, "{causes:?}");
}

#[test]
fn restricted_workers_get_only_tasks_that_need_no_trust() {
    let mut tasks = plan(&[(1, &[]), (3, &[]), (1, &[1, 2])]);
    tasks.iter_mut().filter(|task| task.id.stage == 2).for_each(|task| task.needs_trust = true);
    let mut schedule = Schedule::new(OWN, &WORKERS[1..], &tasks, false).unwrap();
    schedule.restrict_worker(NodeId(2));
    schedule.restrict_worker(NodeId(3));
    schedule.on(Duration::ZERO, Event::Tick);
    let running: Vec<_> = schedule.list_running().map(|(attempt, node)| (attempt.task.stage, node)).collect();
    assert_eq!(running, [(1, NodeId(2)), (2, NodeId(4))]);
    let cause = report_loss(NodeId(4));
    let effects = schedule.on(Duration::ZERO, Event::WorkerLost { node: NodeId(4), cause: cause.clone() });
    assert_eq!(effects.last(), Some(&Effect::Fail(cause)));
}
