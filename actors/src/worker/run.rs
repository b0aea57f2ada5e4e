//! One run of another coordinator at this worker: takes its tasks, serves their rows, and reports what they use.
//!
//! INVARIANT: it ends with its stream, its coordinator's node, its time limit or the worker's actor, whichever is first.

use std::{sync::Arc, time::Duration};

use greylag_cluster::{
    environment::Cores,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, frame::FrameKind, state::Role};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::{
    actor::Worker,
    core::{Facts, check_order},
};
use crate::{
    NodeCtx,
    exchange::{Admitted, Content, Fetcher, Figures, LocalWorker, Order, Report, node_lost, serve_fetches},
    ports::{
        coordinator::{HostedRun, SubqueryHost},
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
    nodes: usize,
    time_left: Duration,
}

struct WorkerRun {
    ctx: Arc<NodeCtx>,
    id: RunId,
    coordinator: NodeId,
    hosted: Arc<dyn HostedRun>,
}

impl Accepted {
    /// `payload` is the first order of a stream.
    pub fn accept(ctx: &Arc<NodeCtx>, worker: &Worker, coordinator: NodeId, payload: &[u8]) -> Result<Self> {
        let (order, _) = read_order(ctx, coordinator, None, payload)?;
        let Content::Begin { brief, nodes } = order.content else { return Err(reject_sequence()) };
        let none = || MeshError::new(ErrorCode::ShuttingDown, "no coordinator runs beside this worker");
        let host = ctx.directory.handle::<dyn SubqueryHost>(&Role::Coordinator).ok_or_else(none)?;
        let (time_left, count) = (brief.time_left, nodes.len());
        let admitted = worker.admit_run(order.run, nodes)?;
        let run = WorkerRun { ctx: ctx.clone(), id: order.run, coordinator, hosted: host.host_run(order.run, *brief)? };
        Ok(Self { run, admitted, nodes: count, time_left })
    }

    pub async fn run(self, reader: FrameReader, mut writer: FrameWriter) -> Result<()> {
        let Self { run, admitted, nodes, time_left } = self;
        let (ctx, coordinator, stopped) = (run.ctx.clone(), run.coordinator, admitted.stopped.clone());
        // At once, because the coordinator waits for all its workers.
        writer.send(FrameKind::Reply, &Report::default()).await?;
        let (opened, tasks) = oneshot::channel();
        let (fetcher, hosted) = (Fetcher { ctx: ctx.clone(), run: run.id, nodes }, run.hosted.clone());
        let working = async move {
            let ctx = fetcher.ctx.clone();
            let tasks = ctx.engine.open_tasks(ctx.node, hosted, Arc::new(fetcher))?;
            let _ = opened.send(tasks.clone());
            serve_fetches(ctx, admitted, tasks).await;
            Ok(())
        };
        let obeying = async move {
            let Ok(tasks) = tasks.await else { return Ok(()) };
            run.obey_coordinator(&*tasks, reader, writer).await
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
    async fn obey_coordinator(&self, tasks: &dyn TaskSet, reader: FrameReader, mut writer: FrameWriter) -> Result<()> {
        let mut taking = std::pin::pin!(self.take_tasks(tasks, reader));
        let mut loss = None;
        loop {
            let is_last = tokio::select! {
                biased;
                taken = &mut taking => match taken {
                    Ok(()) => true,
                    Err(error) => return writer.send_error(&error).await.and_then(|()| writer.finish()),
                },
                lost = self.hosted.await_loss(), if loss.is_none() => {
                    loss = Some(lost);
                    false
                }
                () = sleep(REPORT_INTERVAL) => false,
            };
            let mut reading = self.hosted.measure_reading();
            reading.usage.cpu_ms = tasks.measure_compute().as_millis() as u64;
            let figures =
                is_last.then(|| Figures { tasks: tasks.measure_tasks(), attempts: self.hosted.list_attempts() });
            writer.send(FrameKind::Reply, &Report { reading, loss: loss.clone(), figures }).await?;
            if is_last {
                return writer.finish();
            }
        }
    }

    /// Until the coordinator has all its rows.
    async fn take_tasks(&self, tasks: &dyn TaskSet, mut reader: FrameReader) -> Result<()> {
        while let Some((_, payload)) = reader.read_frame().await? {
            let (order, plan) = read_order(&self.ctx, self.coordinator, Some(self.id), &payload)?;
            let Content::Task(id) = order.content else { return Err(reject_sequence()) };
            tasks.add_task(id, plan)?;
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
