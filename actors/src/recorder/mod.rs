//! Keeps a node's [history](crate::history) on disk and in an object store, and reads that of the whole mesh.
//!
//! Owns: the task that writes the journal and samples load and usage, and the one that answers other nodes.
//! Calls: the disk; the object store; the recorders of other nodes, over history streams.
//! Called by: coordinators, for system tables and copies of audit chains.
//! Lost on restart: nothing if only a task restarts. With the process, the records of the last second, and the usage
//! since the last sample.
//! Recovered on restart: the latest events and the counters of usage, from the journal.
//!
//! It is no role: a node that drains or only serves sources has a history too.

mod chain;
mod sample;
mod scan;
mod serve;
mod upload;

use std::{io, sync::Arc, time::Duration};

use greylag_cluster::Incoming;
use greylag_protocol::{ErrorCode, MeshError, Result};
use tokio::{
    sync::{Mutex, mpsc, oneshot},
    time::{Instant, sleep, timeout},
};

pub(crate) use self::{chain::copy_chain, scan::scan_records};
use self::{sample::Sampler, upload::Uploader};
use crate::{ChildSpec, NodeCtx, history::Journal};

const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Time for the last upload when the node stops.
const LAST_UPLOAD_MAX: Duration = Duration::from_secs(3);

pub fn child_spec(ctx: &Arc<NodeCtx>) -> ChildSpec {
    let node = ctx.clone();
    ChildSpec::task(&ctx.home, "history", move || drive(node.clone()))
}

pub fn accept_spec(ctx: &Arc<NodeCtx>, streams: mpsc::Receiver<Incoming>) -> ChildSpec {
    let (node, streams) = (ctx.clone(), Arc::new(Mutex::new(streams)));
    ChildSpec::task(&ctx.home, "history-accept", move || serve::accept_streams(node.clone(), streams.clone()))
}

/// Runs until the node stops.
async fn drive(ctx: Arc<NodeCtx>) -> Result<()> {
    if !ctx.history.journal.is_on() {
        return std::future::pending().await;
    }
    sample::restore(&ctx).await;
    tokio::select! {
        biased;
        () = write_journal(&ctx) => Ok(()),
        () = upload_journal(&ctx) => Ok(()),
    }
}

async fn write_journal(ctx: &Arc<NodeCtx>) {
    let sample_interval = Duration::from_millis(ctx.history.parts.config.sample_ms);
    let (mut sampler, mut trouble) = (Sampler::new(ctx), Trouble::new("history is not written"));
    let mut sampled = Instant::now();
    loop {
        sleep(FLUSH_INTERVAL.min(sample_interval)).await;
        if sampled.elapsed() >= sample_interval {
            sampled = Instant::now();
            sampler.record_sample(ctx);
        }
        ctx.history.live.record_lasting();
        let flushed = flush(ctx).await.and_then(|()| match ctx.history.journal.take_dropped() {
            0 => Ok(()),
            count => Err(MeshError::new(ErrorCode::QueueFull, format!("{count} records were dropped"))),
        });
        trouble.note(ctx, flushed);
    }
}

async fn upload_journal(ctx: &Arc<NodeCtx>) {
    let Some(mut uploader) = Uploader::new(ctx) else { return std::future::pending().await };
    let mut trouble = Trouble::new("history is not uploaded");
    loop {
        trouble.note(ctx, uploader.upload_changes().await);
        sleep(Duration::from_millis(ctx.history.parts.config.upload_ms)).await;
    }
}

/// Called when the node stops and nothing runs on it any more.
pub async fn close(ctx: &Arc<NodeCtx>) {
    if !ctx.history.journal.is_on() {
        return;
    }
    sample::record_usage(ctx, ctx.environment.clock.unix_ms());
    let closing = async {
        flush(ctx).await?;
        use_journal(ctx, Journal::sync).await?;
        let Some(mut uploader) = Uploader::new(ctx) else { return Ok(()) };
        let late = |_| MeshError::new(ErrorCode::Deadline, "the object store did not take it in time");
        timeout(LAST_UPLOAD_MAX, uploader.upload_changes()).await.map_err(late)?
    };
    if let Err(error) = closing.await {
        tracing::warn!(%error, "the latest history could not be kept");
    }
}

async fn flush(ctx: &NodeCtx) -> Result<()> {
    let now_unix_ms = ctx.environment.clock.unix_ms();
    use_journal(ctx, move |journal| journal.flush(now_unix_ms)).await
}

/// Runs blocking work on the node's threads for such work.
async fn use_journal<T: Send + 'static>(
    ctx: &NodeCtx,
    work: impl FnOnce(&Journal) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let (journal, (done, outcome)) = (ctx.history.journal.clone(), oneshot::channel());
    ctx.environment.blocking.run(Box::new(move || drop(done.send(work(&journal))))).await;
    outcome.await.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into())).map_err(|error| {
        let code = if error.kind() == io::ErrorKind::StorageFull { ErrorCode::DiskFull } else { ErrorCode::Internal };
        MeshError::new(code, format!("the folder `history` of the data directory: {}", error.kind())).at_node(ctx.node)
    })
}

/// Reports a lasting failure once in a while.
struct Trouble {
    event: &'static str,
    reported: Option<Instant>,
}

impl Trouble {
    const REPORT_INTERVAL: Duration = Duration::from_secs(600);

    fn new(event: &'static str) -> Self {
        Self { event, reported: None }
    }

    fn note(&mut self, ctx: &NodeCtx, outcome: Result<()>) {
        if let Err(error) = outcome
            && self.reported.is_none_or(|at| at.elapsed() >= Self::REPORT_INTERVAL)
        {
            self.reported = Some(Instant::now());
            tracing::warn!(%error, event = self.event, "history cannot be kept");
            // The message may name a bucket.
            let detail = format!("{}: {}; see the node's log", error.code, error.code.summary());
            ctx.events.note(ctx.environment.clock.unix_ms(), self.event, ctx.node, detail);
        }
    }
}
