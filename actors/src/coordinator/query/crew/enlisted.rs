//! The workers that have agreed to take part in a run, behind the engine's port.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use futures::future::join_all;
use greylag_cluster::environment::Cores;
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName, messages::observed::RepeatedTask, state::Role,
    statement::BatchStream,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    driver::{Driver, Means},
    ledger::{Ledger, News},
    remote::Remote,
};
use crate::{
    coordinator::edges::{list_workers, nearest, select_pool_workers},
    exchange::{Admitted, Content, Fetcher, LocalWorker, Rows, serve_fetches},
    kept::{Attempts, OutputReader, Shelf},
    ports::{
        planner::{AttemptFigures, EdgeDirectory},
        worker::{Exchange, KeptTask, TaskFigures, TaskId, TaskSet, Workers},
    },
    task::computed,
};

pub struct Enlisted {
    ledger: Arc<Ledger>,
    nodes: Vec<NodeId>,
    remotes: BTreeMap<NodeId, Arc<Remote>>,
    /// The run's place at this node's worker, until it has tasks to offer.
    admitted: Mutex<Option<Admitted>>,
    shelf: Shelf,
    /// The sources whose tables the run reads in fixed versions.
    versioned: BTreeSet<SourceName>,
    /// Set once a plan of the run keeps its output.
    means: OnceLock<Arc<Means>>,
}

impl Enlisted {
    pub async fn ask_workers(ledger: &Arc<Ledger>) -> Result<Arc<Self>> {
        let ctx = ledger.ctx();
        let brief = ledger.run.write_brief().await?;
        let mut nodes = list_workers(ctx);
        nodes.retain(|node| !brief.excluded.contains(node));
        let mut nodes = select_pool_workers(ctx, nodes, ledger.run.pool.as_deref());
        let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != ctx.node).collect();
        let all = [&others[..], &[ctx.node]].concat();
        let shelf = Shelf::open(ctx)?;
        let is_worker = nodes.contains(&ctx.node);
        let own = if is_worker { ctx.directory.handle::<dyn LocalWorker>(&Role::Worker) } else { None };
        let admitted = own.and_then(|worker| worker.admit_run(ledger.id, all.clone(), Arc::new(shelf.clone())).ok());
        let asked = others.iter().map(|node| Remote::begin_run(ledger, *node, &brief, &all));
        let mut remotes = BTreeMap::new();
        for (node, answer) in others.iter().zip(join_all(asked).await) {
            match answer {
                Ok(remote) => drop(remotes.insert(*node, remote)),
                // `system.bounds` counts these.
                Err(error) if error.code == ErrorCode::QueueFull => {}
                Err(error) => {
                    ctx.events.note(ctx.environment.clock.unix_ms(), "worker left out", node, error.to_string())
                }
            }
        }
        nodes.retain(|node| if *node == ctx.node { admitted.is_some() } else { remotes.contains_key(node) });
        ledger.run.facts.history.note_workers(ledger.id.query, &nodes);
        let versioned = brief.snapshots.into_iter().filter(|(_, snapshot)| snapshot.names_versions);
        Ok(Arc::new(Self {
            ledger: ledger.clone(),
            nodes,
            remotes,
            admitted: Mutex::new(admitted),
            shelf,
            versioned: versioned.map(|(source, _)| source).collect(),
            means: OnceLock::new(),
        }))
    }

    /// Lists the attempts of the sub-queries of the workers that have been dismissed.
    pub fn list_attempts(&self) -> Vec<AttemptFigures> {
        let figures = self.remotes.values().filter_map(|remote| remote.figures.get());
        figures.flat_map(|figures| figures.attempts.clone()).collect()
    }

    /// Prepares this node for attempts. The caller is on the threads of the run.
    fn open_means(&self, tasks: Arc<dyn TaskSet>) -> Arc<Means> {
        let ctx = self.ledger.ctx();
        let reader = Arc::new(OutputReader::new(ctx.clone(), self.ledger.id, self.shelf.clone(), self.nodes.len()));
        let ledger = self.ledger.clone();
        let report = move |outcome| ledger.announce(&News::Ended(Box::new(outcome)));
        let (own, attempting) = Attempts::open(tasks, reader.clone(), report);
        tokio::spawn(self.ledger.ended.clone().run_until_cancelled_owned(attempting));
        // While a store is being configured, some nodes could not read what the others would write to it.
        let uses_store = ctx.stage_store.get().is_some() && self.remotes.values().all(|remote| remote.has_store);
        let time_left = self.ledger.run.facts.deadline.saturating_duration_since(Instant::now());
        let store = uses_store.then(|| ctx.stage_store.lease(&ctx.mesh, self.ledger.id, time_left));
        Arc::new(Means { ledger: self.ledger.clone(), remotes: self.remotes.clone(), own, reader, store })
    }
}

impl EdgeDirectory for Enlisted {
    fn edges(&self, source: &SourceName) -> Vec<NodeId> {
        nearest(self.ledger.ctx(), source)
    }

    fn list_workers(&self) -> Vec<NodeId> {
        self.nodes.clone()
    }

    fn is_restricted(&self, worker: NodeId) -> bool {
        self.remotes.get(&worker).is_some_and(|remote| remote.is_restricted)
    }
}

#[async_trait]
#[outline_futures]
impl Workers for Enlisted {
    fn get_node(&self) -> NodeId {
        self.ledger.ctx().node
    }

    fn get_exchange(&self) -> Arc<dyn Exchange> {
        Arc::new(Fetcher::new(self.ledger.ctx().clone(), self.ledger.id, Rows::Streamed, self.nodes.len()))
    }

    fn offer_tasks(&self, tasks: Arc<dyn TaskSet>) {
        self.ledger.set_own_tasks(&tasks);
        if let Some(admitted) = self.admitted.lock().take() {
            let serving = serve_fetches(self.ledger.ctx().clone(), admitted, tasks);
            // The rows are computed when they are fetched, so this has to run on the statement's own threads.
            tokio::spawn(self.ledger.ended.clone().run_until_cancelled_owned(serving));
        }
    }

    fn assign_task(&self, node: NodeId, id: TaskId, plan: &[u8]) -> Result<()> {
        let remote = self.remotes.get(&node).ok_or_else(|| MeshError::internal("a task is for an unknown worker"))?;
        remote.send_order(Content::Task(id), plan)?;
        self.ledger.count_task(node);
        Ok(())
    }

    async fn run_kept_tasks(&self, mut tasks: Vec<KeptTask>) -> Result<BatchStream> {
        let ended = || MeshError::new(ErrorCode::Cancelled, "the run has ended");
        let own_tasks = self.ledger.find_own_tasks().ok_or_else(ended)?;
        let means = self.means.get_or_init(|| self.open_means(own_tasks));
        for task in &mut tasks {
            // A database's views may compute other values even within one snapshot.
            task.is_repeatable &= task.sources.iter().all(|source| self.versioned.contains(source));
        }
        let driving = Driver::new(means.clone(), &self.nodes, tasks)?.drive();
        // This node's own attempts may hold all threads of the run, and the other workers must not wait for them.
        let last = computed(&self.ledger.ctx().computing, Cores::Shared, "a schedule of tasks", (), driving).await?;
        means.reader.read_result(last)
    }

    fn list_repeated_tasks(&self) -> Vec<RepeatedTask> {
        self.ledger.list_repeated()
    }

    fn list_adapted_stages(&self) -> Vec<(u32, String)> {
        self.ledger.list_adapted()
    }

    async fn dismiss(&self) -> Result<Vec<TaskFigures>> {
        self.ledger.note_own_progress();
        let mut tasks = self.ledger.list_own_and_kept();
        self.remotes.values().for_each(|remote| remote.dismiss());
        for remote in self.remotes.values() {
            tasks.extend(remote.figures.wait().await.tasks.iter().cloned());
        }
        self.ledger.over_budget.get().cloned().map_or(Ok(tasks), Err)
    }
}
