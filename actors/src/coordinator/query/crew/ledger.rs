//! What the tasks that talk to the workers of one run share: the account of what the workers have done, and the news
//! for the schedules of the run.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use greylag_cluster::environment::LaneClock;
use greylag_governance::quota::Usage;
use greylag_protocol::{MeshError, NodeId, Result, messages::observed::RepeatedTask};
use parking_lot::Mutex;
use tokio::sync::{SetOnce, mpsc};
use tokio_util::sync::CancellationToken;

use crate::{
    NodeCtx,
    coordinator::query::{findings::ReadElsewhere, run::Run},
    exchange::{Content, Order, Outcome, Report},
    metrics::count_repeated_task,
    ports::worker::{RunId, TaskFigures, TaskId, TaskSet},
};

/// What has happened to the attempts of a run.
#[derive(Debug, Clone)]
pub enum News {
    Ended(Box<Outcome>),
    WorkerLost { node: NodeId, cause: MeshError },
}

pub struct Ledger {
    pub run: Arc<Run>,
    pub id: RunId,
    pub ended: CancellationToken,
    pub over_budget: SetOnce<MeshError>,
    read_elsewhere: ReadElsewhere,
    own_tasks: Mutex<Option<Weak<dyn TaskSet>>>,
    own_clock: Option<LaneClock>,
    /// Each plan of the run that keeps its output has a listener. The number of its attempts limits the news.
    listeners: Mutex<Vec<mpsc::UnboundedSender<News>>>,
    /// The figures of the attempts whose output has been accepted last.
    kept_figures: Mutex<BTreeMap<TaskId, TaskFigures>>,
    repeated: Mutex<Vec<RepeatedTask>>,
    /// Why the inputs of each stage have been divided anew.
    adapted: Mutex<BTreeMap<u32, String>>,
}

impl Ledger {
    pub fn new(run: Arc<Run>, read_elsewhere: ReadElsewhere) -> Self {
        Self {
            id: RunId { query: run.facts.query, run: run.facts.run },
            run,
            ended: CancellationToken::new(),
            over_budget: SetOnce::new(),
            read_elsewhere,
            own_tasks: Mutex::default(),
            own_clock: LaneClock::start(),
            listeners: Mutex::default(),
            kept_figures: Mutex::default(),
            repeated: Mutex::default(),
            adapted: Mutex::default(),
        }
    }

    pub fn ctx(&self) -> &Arc<NodeCtx> {
        &self.run.facts.ctx
    }

    pub fn sign_order(&self, worker: NodeId, content: Content, plan: &[u8]) -> Result<Vec<u8>> {
        let build = self.ctx().engine.get_build().unwrap_or_default().to_owned();
        Order { run: self.id, worker, build, content }.sign(&self.ctx().mesh, plan)
    }

    pub fn set_own_tasks(&self, tasks: &Arc<dyn TaskSet>) {
        *self.own_tasks.lock() = Some(Arc::downgrade(tasks));
    }

    pub fn find_own_tasks(&self) -> Option<Arc<dyn TaskSet>> {
        self.own_tasks.lock().as_ref()?.upgrade()
    }

    /// Returns the news from now on.
    pub fn listen(&self) -> mpsc::UnboundedReceiver<News> {
        let (listener, news) = mpsc::unbounded_channel();
        self.listeners.lock().push(listener);
        news
    }

    pub fn announce(&self, news: &News) {
        self.listeners.lock().retain(|listener| listener.send(news.clone()).is_ok());
    }

    /// Counts a task or an attempt that a worker has been given.
    pub fn count_task(&self, node: NodeId) {
        self.run.facts.history.change_worker(self.id.query, node, |worker| worker.tasks += 1);
    }

    pub fn note_repeated(&self, task: RepeatedTask) {
        count_repeated_task(&task.cause);
        self.run.facts.history.note_repeated_task(self.id.query, task.clone());
        self.repeated.lock().push(task);
    }

    pub fn list_repeated(&self) -> Vec<RepeatedTask> {
        self.repeated.lock().clone()
    }

    pub fn note_adapted(&self, stage: u32, reason: String) {
        self.adapted.lock().insert(stage, reason);
    }

    pub fn list_adapted(&self) -> Vec<(u32, String)> {
        self.adapted.lock().clone().into_iter().collect()
    }

    pub fn note_kept(&self, figures: TaskFigures) {
        self.kept_figures.lock().insert(figures.id, figures);
    }

    /// Returns the figures that no last report of a worker has.
    pub fn list_own_and_kept(&self) -> Vec<TaskFigures> {
        let mut figures = self.find_own_tasks().map(|tasks| tasks.measure_tasks()).unwrap_or_default();
        figures.extend(self.kept_figures.lock().values().cloned());
        figures
    }

    /// This node's worker sends no reports.
    pub fn note_own_progress(&self) {
        let streaming_tasks = self.find_own_tasks().map_or(0, |own| own.measure_tasks().len() as u32);
        let cpu_ms = self.own_clock.as_ref().map_or(0, |clock| clock.read().as_millis() as u64);
        self.run.facts.history.change_worker(self.id.query, self.ctx().node, |worker| {
            worker.tasks = worker.tasks.max(streaming_tasks);
            worker.cpu_ms = cpu_ms;
        });
    }

    /// Counts what a worker has used since its report `before`.
    pub fn count_report(&self, node: NodeId, Report { reading, loss, outcome, .. }: Report, before: &mut Usage) {
        let meter = &self.run.facts.meter;
        let now = reading.usage;
        meter.source_worked(Duration::from_millis(now.source_ms.saturating_sub(before.source_ms)));
        meter.computed(Duration::from_millis(now.cpu_ms.saturating_sub(before.cpu_ms)));
        *before = now;
        for (ordinal, scanned) in reading.scanned {
            if let Err(error) = meter.scanned_up_to(ordinal, scanned) {
                let _ = self.over_budget.set(error);
            }
        }
        self.run.facts.history.change_worker(self.id.query, node, |worker| worker.cpu_ms = now.cpu_ms);
        self.note_own_progress();
        self.read_elsewhere.lock().insert(node, reading.sources);
        reading.ended.into_iter().for_each(|ordinal| self.run.release_snapshot(ordinal));
        loss.into_iter().for_each(|loss| self.run.note_loss(loss));
        if let Some(outcome) = outcome {
            self.announce(&News::Ended(outcome));
        }
    }
}
