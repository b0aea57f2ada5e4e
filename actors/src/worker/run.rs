//! One run of another coordinator at this worker: takes its tasks, serves their rows, and reports what they use.
//!
//! INVARIANT: it ends with its stream, its coordinator's node, its time limit or the worker's actor, whichever is first.

use std::{sync::Arc, time::Duration};

use futures::future;
use greylag_cluster::{
    environment::{Cores, LaneClock},
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{MeshError, NodeId, Result, frame::FrameKind, state::Role};
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{
    actor::Worker,
    core::{Facts, check_order},
    subqueries::host_subqueries,
};
use crate::{
    NodeCtx,
    exchange::{
        Admitted, Content, Fetcher, Figures, LocalWorker, Order, Outcome, Report, Rows, node_lost, serve_fetches,
    },
    kept::{Attempts, OutputReader, Shelf},
    ports::{
        coordinator::HostedRun,
        worker::{RunId, TaskSet},
    },
    task::computed,
};

/// A statement may read beyond its budget for this long. Its result does not leave before the last report.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// A run that has its place, and no threads yet.
pub struct Accepted {
    run: WorkerRun,
    admitted: Admitted,
    shelf: Shelf,
    nodes: usize,
    time_left: Duration,
}

struct WorkerRun {
    ctx: Arc<NodeCtx>,
    id: RunId,
    coordinator: NodeId,
    hosted: Arc<dyn HostedRun>,
}

/// What the threads of a run offer to those that take its orders.
struct Work {
    tasks: Arc<dyn TaskSet>,
    attempts: Attempts,
    clock: Option<LaneClock>,
}

impl Accepted {
    /// `payload` is the first order of a stream.
    pub fn accept(ctx: &Arc<NodeCtx>, worker: &Worker, coordinator: NodeId, payload: &[u8]) -> Result<Self> {
        let (order, _) = read_order(ctx, coordinator, None, payload)?;
        let (time_left, nodes, brief) = match order.content {
            Content::Begin { brief, nodes } => (brief.time_left, nodes, Some(*brief)),
            Content::BeginComputing { time_left, nodes } => (time_left, nodes, None),
            Content::Task(_) | Content::Start(_) | Content::Cancel(_) => return Err(reject_sequence()),
        };
        let count = nodes.len();
        let shelf = Shelf::open(ctx)?;
        let admitted = worker.admit_run(order.run, nodes, Arc::new(shelf.clone()))?;
        let run =
            WorkerRun { ctx: ctx.clone(), id: order.run, coordinator, hosted: host_subqueries(ctx, order.run, brief)? };
        Ok(Self { run, admitted, shelf, nodes: count, time_left })
    }

    pub async fn run(self, reader: FrameReader, mut writer: FrameWriter) -> Result<()> {
        let Self { run, admitted, shelf, nodes, time_left } = self;
        let ctx = run.ctx.clone();
        let coordinator = run.coordinator;
        let stopped = admitted.stopped.clone();
        // At once, because the coordinator waits for all its workers.
        let agreement = Report { has_store: ctx.stage_store.get().is_some(), ..Report::default() };
        writer.send(FrameKind::Reply, &agreement).await?;
        let (opened, work) = oneshot::channel();
        let (ended, outcomes) = mpsc::unbounded_channel();
        let run = Arc::new(run);
        let working = run.clone().compute(admitted, shelf, nodes, opened, ended);
        let obeying = async move {
            let Ok(work) = work.await else { return Ok(()) };
            run.obey_coordinator(&work, outcomes, reader, writer).await
        };
        let working = timeout(time_left, computed(&ctx.computing, Cores::All, "a worker's run", (), working));
        // Not on the run's own threads: a join may hold all of them, and only this can tell it to stop.
        let obeying = computed(&ctx.computing, Cores::Shared, "a worker's orders", (), obeying);
        tokio::select! {
            biased;
            () = stopped.cancelled() => Ok(()),
            lost = node_lost(&ctx, coordinator) => Err(lost),
            obeyed = obeying => obeyed,
            worked = working => worked.unwrap_or(Ok(())),
        }
    }
}

impl WorkerRun {
    /// Runs tasks and attempts until the worker stops. This is all that runs on the run's own threads.
    async fn compute(
        self: Arc<Self>,
        admitted: Admitted,
        shelf: Shelf,
        nodes: usize,
        opened: oneshot::Sender<Work>,
        ended: mpsc::UnboundedSender<Outcome>,
    ) -> Result<()> {
        let ctx = &self.ctx;
        let clock = LaneClock::start();
        let fetcher = Fetcher::new(ctx.clone(), self.id, Rows::Streamed, nodes);
        let tasks = ctx.engine.open_tasks(ctx.node, self.hosted.clone(), Arc::new(fetcher))?;
        let reader = Arc::new(OutputReader::new(ctx.clone(), self.id, shelf, nodes));
        let (attempts, attempting) = Attempts::open(tasks.clone(), reader, move |outcome| drop(ended.send(outcome)));
        let _ = opened.send(Work { tasks: tasks.clone(), attempts, clock });
        future::join(serve_fetches(ctx.clone(), admitted, tasks), attempting).await;
        Ok(())
    }

    async fn obey_coordinator(
        &self,
        work: &Work,
        mut outcomes: mpsc::UnboundedReceiver<Outcome>,
        reader: FrameReader,
        mut writer: FrameWriter,
    ) -> Result<()> {
        let mut following = std::pin::pin!(self.follow_orders(work, reader));
        let mut loss = None;
        loop {
            let mut report = Report::default();
            tokio::select! {
                biased;
                followed = &mut following => {
                    if let Err(error) = followed {
                        return writer.send_error(&error).await.and_then(|()| writer.finish());
                    }
                    let tasks = work.tasks.measure_tasks();
                    report.figures = Some(Figures { tasks, attempts: self.hosted.list_attempts() });
                }
                lost = self.hosted.await_loss(), if loss.is_none() => loss = Some(lost),
                Some(outcome) = outcomes.recv() => report.outcome = Some(Box::new(outcome)),
                () = sleep(REPORT_INTERVAL) => {}
            }
            report.loss.clone_from(&loss);
            report.reading = self.hosted.measure_reading();
            report.reading.usage.cpu_ms = work.clock.as_ref().map_or(0, |clock| clock.read().as_millis() as u64);
            writer.send(FrameKind::Reply, &report).await?;
            if report.figures.is_some() {
                return writer.finish();
            }
        }
    }

    /// Returns when the coordinator has all its rows.
    async fn follow_orders(&self, work: &Work, mut reader: FrameReader) -> Result<()> {
        while let Some((_, payload)) = reader.read_frame().await? {
            let (order, plan) = read_order(&self.ctx, self.coordinator, Some(self.id), &payload)?;
            match order.content {
                Content::Task(id) => work.tasks.add_task(id, plan)?,
                Content::Start(assignment) => work.attempts.start(*assignment, plan.to_vec()),
                Content::Cancel(attempt) => work.attempts.cancel(attempt),
                Content::Begin { .. } | Content::BeginComputing { .. } => return Err(reject_sequence()),
            }
        }
        Ok(())
    }
}

fn read_order<'a>(ctx: &NodeCtx, signer: NodeId, run: Option<RunId>, payload: &'a [u8]) -> Result<(Order, &'a [u8])> {
    let (order, plan) = Order::verify(&ctx.mesh, signer, payload)?;
    let signer_coordinates = ctx.mesh.state().holds(signer, &Role::Coordinator);
    check_order(&order, Facts { node: ctx.node, build: ctx.engine.get_build(), signer, signer_coordinates, run })?;
    Ok((order, plan))
}

fn reject_sequence() -> MeshError {
    MeshError::malformed_frame("a run has one order that begins it, and then only tasks")
}
