//! The workers of one run, from its coordinator's side: asks them to take part, sends them their tasks, and counts what
//! they report as the statement's own.
//!
//! INVARIANT: dropping the [`Crew`] ends the run on every worker.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use futures::future::join_all;
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_governance::quota::Usage;
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    frame::{FrameKind, StreamTag},
    messages::control::TableName,
    principal::Principal,
    state::Role,
};
use parking_lot::Mutex;
use tokio::{
    sync::{OnceCell, SetOnce, mpsc},
    time::timeout,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{cost::budget_of, findings::ReadElsewhere, run::Run};
use crate::{
    NodeCtx,
    coordinator::edges::{list_workers, nearest},
    exchange::{
        Admitted, Content, Fetcher, Figures, LocalWorker, Order, Report, lose_worker, node_lost, serve_fetches,
    },
    ports::{
        coordinator::{Loss, RunBrief},
        planner::{AttemptFigures, EdgeDirectory},
        worker::{Exchange, RunId, TaskFigures, TaskId, TaskSet, WorkerLayout, Workers},
    },
};

/// A worker that has not agreed by then is left out.
const ENLIST_MAX: Duration = Duration::from_secs(2);

/// Who holds the role, and who of them has an edge of the sources of these tables.
pub fn count_workers(ctx: &NodeCtx, principal: &Principal, tables: &[TableName]) -> WorkerLayout {
    let state = ctx.mesh.state();
    let Some(workers) = state.held.get(&Role::Worker) else { return WorkerLayout::default() };
    let count_edges = |table: &TableName| {
        let source = SourceName::new(table.source.clone()).ok()?;
        let edges = state.held.get(&Role::Edge(source.clone()))?;
        Some((source, edges.intersection(workers).count()))
    };
    let budget = budget_of(&state.governance.settings.value.budgets, principal);
    let has_budget = budget.is_some_and(|budget| budget.rows_max.or(budget.bytes_max).is_some());
    WorkerLayout { count: workers.len(), edges: tables.iter().filter_map(count_edges).collect(), has_budget }
}

pub struct Crew {
    shared: Arc<Shared>,
    enlisted: OnceCell<Arc<Enlisted>>,
    _end: DropGuard,
}

/// What the tasks that talk to the workers share.
struct Shared {
    run: Arc<Run>,
    id: RunId,
    ended: CancellationToken,
    read_elsewhere: ReadElsewhere,
    over_budget: SetOnce<MeshError>,
    own_tasks: Mutex<Option<Weak<dyn TaskSet>>>,
}

impl Crew {
    pub fn new(run: Arc<Run>, read_elsewhere: ReadElsewhere) -> Self {
        let id = RunId { query: run.facts.query, run: run.facts.run };
        let ended = CancellationToken::new();
        let over_budget = SetOnce::new();
        let own_tasks = Mutex::default();
        let shared = Arc::new(Shared { run, id, ended: ended.clone(), read_elsewhere, over_budget, own_tasks });
        Self { shared, enlisted: OnceCell::new(), _end: ended.drop_guard() }
    }

    pub async fn enlist(&self) -> Result<Arc<dyn Workers>> {
        let enlisted = self.enlisted.get_or_try_init(|| Enlisted::ask_workers(&self.shared)).await?;
        Ok(enlisted.clone())
    }

    /// GL2010 if the workers exceed the principal's budget before `work` is done.
    pub async fn until_over_budget<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            error = self.shared.over_budget.wait() => Err(error.clone()),
            done = work => Ok(done),
        }
    }

    /// See [`Workers::dismiss`].
    pub async fn dismiss(&self) -> Result<()> {
        match self.enlisted.get() {
            Some(enlisted) => enlisted.dismiss().await.map(drop),
            None => Ok(()),
        }
    }

    /// Lists the attempts of the workers that have been dismissed.
    pub fn list_attempts(&self) -> Vec<AttemptFigures> {
        let remotes = self.enlisted.get().into_iter().flat_map(|enlisted| enlisted.remotes.values());
        remotes.filter_map(|remote| remote.figures.get()).flat_map(|figures| figures.attempts.clone()).collect()
    }
}

struct Enlisted {
    shared: Arc<Shared>,
    nodes: Vec<NodeId>,
    remotes: BTreeMap<NodeId, Arc<Remote>>,
    /// The run's place at this node's worker, until it has tasks to offer.
    admitted: Mutex<Option<Admitted>>,
}

/// The worker of another node.
struct Remote {
    node: NodeId,
    orders: Mutex<Orders>,
    /// Set when its stream has ended, for whatever reason.
    figures: SetOnce<Figures>,
}

enum Orders {
    /// The plan limits their number.
    Open {
        queue: mpsc::UnboundedSender<Vec<u8>>,
        has_tasks: bool,
    },
    Dismissed,
    Lost(MeshError),
}

impl Enlisted {
    async fn ask_workers(shared: &Arc<Shared>) -> Result<Arc<Self>> {
        let ctx = &shared.run.facts.ctx;
        let brief = shared.run.write_brief().await?;
        let mut nodes = list_workers(ctx);
        nodes.retain(|node| !brief.excluded.contains(node));
        let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != ctx.node).collect();
        let all = [&others[..], &[ctx.node]].concat();
        let is_worker = nodes.contains(&ctx.node);
        let own = if is_worker { ctx.directory.handle::<dyn LocalWorker>(&Role::Worker) } else { None };
        let admitted = own.and_then(|worker| worker.admit_run(shared.id, all.clone()).ok());
        let asked = others.iter().map(|node| Remote::begin_run(shared, *node, &brief, &all));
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
        shared.run.facts.history.note_workers(shared.id.query, &nodes);
        Ok(Arc::new(Self { shared: shared.clone(), nodes, remotes, admitted: Mutex::new(admitted) }))
    }
}

impl EdgeDirectory for Enlisted {
    fn edges(&self, source: &SourceName) -> Vec<NodeId> {
        nearest(&self.shared.run.facts.ctx, source)
    }

    fn list_workers(&self) -> Vec<NodeId> {
        self.nodes.clone()
    }
}

#[async_trait]
#[outline_futures]
impl Workers for Enlisted {
    fn get_node(&self) -> NodeId {
        self.shared.run.facts.ctx.node
    }

    fn get_exchange(&self) -> Arc<dyn Exchange> {
        Arc::new(Fetcher { ctx: self.shared.run.facts.ctx.clone(), run: self.shared.id, nodes: self.nodes.len() })
    }

    fn offer_tasks(&self, tasks: Arc<dyn TaskSet>) {
        *self.shared.own_tasks.lock() = Some(Arc::downgrade(&tasks));
        if let Some(admitted) = self.admitted.lock().take() {
            let serving = serve_fetches(self.shared.run.facts.ctx.clone(), admitted, tasks);
            // On the statement's own threads.
            tokio::spawn(self.shared.ended.clone().run_until_cancelled_owned(serving));
        }
    }

    fn assign_task(&self, node: NodeId, id: TaskId, plan: &[u8]) -> Result<()> {
        let order = self.shared.sign_order(node, Content::Task(id), plan)?;
        let remote = self.remotes.get(&node).ok_or_else(|| MeshError::internal("a task is for an unknown worker"))?;
        match &mut *remote.orders.lock() {
            Orders::Open { queue, has_tasks } => {
                *has_tasks = true;
                self.shared.run.facts.history.change_worker(self.shared.id.query, node, |worker| worker.tasks += 1);
                // If its stream is just ending, the run is lost with it.
                let _ = queue.send(order);
                Ok(())
            }
            Orders::Dismissed => Err(MeshError::new(ErrorCode::Cancelled, "the run has ended")),
            Orders::Lost(error) => Err(error.clone()),
        }
    }

    async fn dismiss(&self) -> Result<Vec<TaskFigures>> {
        self.shared.note_own_progress();
        let own = self.shared.own_tasks.lock().take().and_then(|tasks| tasks.upgrade());
        own.iter().for_each(|tasks| self.shared.run.facts.meter.computed(tasks.measure_compute()));
        let mut tasks = own.map(|tasks| tasks.measure_tasks()).unwrap_or_default();
        self.remotes.values().for_each(|remote| *remote.orders.lock() = Orders::Dismissed);
        for remote in self.remotes.values() {
            tasks.extend(remote.figures.wait().await.tasks.iter().cloned());
        }
        self.shared.over_budget.get().cloned().map_or(Ok(tasks), Err)
    }
}

impl Shared {
    fn sign_order(&self, worker: NodeId, content: Content, plan: &[u8]) -> Result<Vec<u8>> {
        let ctx = &self.run.facts.ctx;
        let build = ctx.engine.get_build().unwrap_or_default().to_owned();
        Order { run: self.id, worker, build, content }.sign(&ctx.mesh, plan)
    }

    /// This node's worker sends no reports.
    fn note_own_progress(&self) {
        let Some(own) = self.own_tasks.lock().as_ref().and_then(Weak::upgrade) else { return };
        let tasks = own.measure_tasks().len() as u32;
        let cpu_ms = own.measure_compute().as_millis() as u64;
        let facts = &self.run.facts;
        facts
            .history
            .change_worker(facts.query, facts.ctx.node, |worker| (worker.tasks, worker.cpu_ms) = (tasks, cpu_ms));
    }

    /// Counts what a worker has used since its report `before`.
    fn count_report(&self, node: NodeId, Report { reading, loss, .. }: Report, before: &mut Usage) {
        let meter = &self.run.facts.meter;
        let now = reading.usage;
        meter.source_worked(Duration::from_millis(now.source_ms.saturating_sub(before.source_ms)));
        meter.computed(Duration::from_millis(now.cpu_ms.saturating_sub(before.cpu_ms)));
        let rows = now.rows_scanned.saturating_sub(before.rows_scanned);
        if let Err(error) = meter.scanned(rows, now.bytes_scanned.saturating_sub(before.bytes_scanned)) {
            let _ = self.over_budget.set(error);
        }
        *before = now;
        self.run.facts.history.change_worker(self.id.query, node, |worker| worker.cpu_ms = now.cpu_ms);
        self.note_own_progress();
        self.read_elsewhere.lock().insert(node, reading.sources);
        reading.ended.into_iter().for_each(|ordinal| self.run.release_snapshot(ordinal));
        loss.into_iter().for_each(|loss| self.run.note_loss(loss));
    }
}

impl Remote {
    async fn begin_run(shared: &Arc<Shared>, node: NodeId, brief: &RunBrief, nodes: &[NodeId]) -> Result<Arc<Self>> {
        let ctx = &shared.run.facts.ctx;
        let asking = async {
            let content = Content::Begin { brief: Box::new(brief.clone()), nodes: nodes.to_vec() };
            let order = shared.sign_order(node, content, &[])?;
            let (send, recv) = ctx.mesh.open(node, StreamTag::Stage).await?;
            let mut writer = FrameWriter::new(send);
            let mut reader = FrameReader::new(recv);
            writer.write_frame(FrameKind::Request, order.into()).await?;
            reader.recv::<Report>(FrameKind::Reply).await.map(|_| (writer, reader))
        };
        let late = |_| MeshError::new(ErrorCode::PeerUnreachable, "it did not answer in time");
        let (writer, reader) = timeout(ENLIST_MAX, asking).await.map_err(late)??;
        let (queue, orders) = mpsc::unbounded_channel();
        let open = Mutex::new(Orders::Open { queue, has_tasks: false });
        let remote = Arc::new(Self { node, orders: open, figures: SetOnce::new() });
        let talking = remote.clone().talk(shared.clone(), orders, writer, reader);
        let talking = shared.ended.clone().run_until_cancelled_owned(talking);
        drop(ctx.environment.queries.spawn(Box::pin(async { talking.await.unwrap_or(()) })));
        Ok(remote)
    }

    async fn talk(
        self: Arc<Self>,
        shared: Arc<Shared>,
        mut orders: mpsc::UnboundedReceiver<Vec<u8>>,
        mut writer: FrameWriter,
        reader: FrameReader,
    ) {
        // If writing fails, reading tells why.
        let writing = async {
            while let Some(order) = orders.recv().await {
                let _ = writer.write_frame(FrameKind::Request, order.into()).await;
            }
            let _ = writer.finish();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            biased;
            figures = self.read_reports(&shared, reader) => figures,
            lost = node_lost(&shared.run.facts.ctx, self.node) => Err(lost),
            never = writing => never,
        };
        if let Err(error) = &outcome {
            let cause = lose_worker(self.node, error);
            let before = std::mem::replace(&mut *self.orders.lock(), Orders::Lost(cause.clone()));
            // One that has no task yet, or is not needed any more, takes nothing with it.
            if matches!(before, Orders::Open { has_tasks: true, .. }) {
                shared.run.note_loss(Loss::Rows { cause, edge: Some(self.node) });
            }
        }
        let _ = self.figures.set(outcome.unwrap_or_default());
    }

    async fn read_reports(&self, shared: &Shared, mut reader: FrameReader) -> Result<Figures> {
        let mut used = Usage::default();
        loop {
            let mut report: Report = reader.recv(FrameKind::Reply).await?;
            let figures = report.figures.take();
            shared.count_report(self.node, report, &mut used);
            if let Some(figures) = figures {
                return Ok(figures);
            }
        }
    }
}
