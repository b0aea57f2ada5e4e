//! Makes the attempts of one run at one node. They compute on the threads of the run, but are started and cancelled from
//! other threads: a join may hold all threads of its run until it is told to stop.

use std::{collections::BTreeMap, sync::Arc};

use futures::TryStreamExt;
use greylag_protocol::{MeshError, Result, ipc::Compression, statement::BatchStream};
use parking_lot::Mutex;
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    chunk::Extent,
    digest::{add_digests, digest_batch},
    inputs::{Inputs, OutputReader},
    objects::ObjectWriter,
    shelf::Shelf,
};
use crate::{
    exchange::{Assignment, BatchEncoder, DigestScope, EncodedBatch, Outcome, Receipt, TaskAttempt, slice_batch},
    ports::worker::TaskSet,
    stop::Stop,
    task::caught,
};

/// Starts and cancels attempts. They stop with the work that has opened this.
pub struct Attempts {
    run_stop: Stop,
    /// The coordinator limits how many attempts a node has at a time.
    starts: mpsc::UnboundedSender<Start>,
    running: Running,
}

type Running = Arc<Mutex<BTreeMap<TaskAttempt, Stop>>>;

struct Start {
    assignment: Assignment,
    plan: Vec<u8>,
    stop: Stop,
}

impl Attempts {
    /// The caller is on the threads of the run, and has to poll the returned future there. `report` gets the outcome of
    /// each attempt that is not cancelled.
    pub fn open(
        tasks: Arc<dyn TaskSet>,
        reader: Arc<OutputReader>,
        report: impl Fn(Outcome) + Send + Sync + 'static,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (starts, mut started) = mpsc::unbounded_channel();
        let running = Running::default();
        let runner = Arc::new(Runner { tasks, reader, running: running.clone(), report: Box::new(report) });
        let working = async move {
            let mut attempts = JoinSet::new();
            while let Some(start) = started.recv().await {
                while attempts.try_join_next().is_some() {}
                attempts.spawn(runner.clone().run_attempt(start));
            }
        };
        (Self { run_stop: Stop::current(), starts, running }, working)
    }

    pub fn start(&self, assignment: Assignment, plan: Vec<u8>) {
        let stop = self.run_stop.make_child();
        self.running.lock().insert(assignment.output.attempt, stop.clone());
        // If the run has ended, nobody waits for the outcome.
        let _ = self.starts.send(Start { assignment, plan, stop });
    }

    /// Nothing happens if the attempt has ended.
    pub fn cancel(&self, attempt: TaskAttempt) {
        if let Some(stop) = self.running.lock().remove(&attempt) {
            stop.cancel();
        }
    }
}

struct Runner {
    tasks: Arc<dyn TaskSet>,
    reader: Arc<OutputReader>,
    running: Running,
    report: Box<dyn Fn(Outcome) + Send + Sync>,
}

impl Runner {
    async fn run_attempt(self: Arc<Self>, Start { assignment, plan, stop }: Start) {
        let attempt = assignment.output.attempt;
        let result = tokio::select! {
            biased;
            error = stop.requested() => Err(error),
            result = stop.clone().scope(caught("a stage", self.keep_output(assignment, &plan))) => result,
        };
        // Operators of a failed attempt may still compute in tasks of their own.
        stop.cancel();
        let is_wanted = self.running.lock().remove(&attempt).is_some();
        if is_wanted {
            (self.report)(Outcome { attempt, result });
        }
    }

    async fn keep_output(&self, assignment: Assignment, plan: &[u8]) -> Result<Receipt> {
        let Assignment { output, inputs, store, digest: scope, share } = assignment;
        let attempt = output.attempt;
        let sink = Arc::new(match output.node {
            Some(_) => Sink::Disk(self.reader.get_shelf().clone()),
            None => Sink::Store(ObjectWriter::new(self.reader.locate_objects(store.as_ref(), attempt)?)),
        });
        let inputs = Arc::new(Inputs::new(self.reader.clone(), inputs, store, share));
        let task = self.tasks.start_task(attempt.task, plan, inputs)?;
        let mut writing = JoinSet::new();
        for (partition, batches) in task.execute_partitions()?.into_iter().enumerate() {
            let seed = scope.map(|scope| if scope == DigestScope::RowsOfEachPartition { partition as u64 } else { 0 });
            let written = caught("a stage", write_partition(sink.clone(), batches, seed));
            writing.spawn(async move { (partition, written.await) });
        }
        let mut partitions = vec![Vec::new(); writing.len()];
        let mut digest = Some(0);
        while let Some(joined) = writing.join_next().await {
            let (partition, written) = joined.map_err(|_| MeshError::internal("a partition of a stage was lost"))?;
            let written = written?;
            partitions[partition] = written.extents;
            digest = add_digests(digest, written.digest);
        }
        let sizes = partitions.iter().map(|extents| extents.iter().map(|extent| extent.bytes).sum()).collect();
        sink.publish(attempt, partitions).await?;
        Ok(Receipt { digest, figures: task.measure(), sizes })
    }
}

/// Where an attempt writes its output.
enum Sink {
    Disk(Shelf),
    Store(ObjectWriter),
}

impl Sink {
    async fn write_batch(&self, batch: &EncodedBatch) -> Result<Extent> {
        match self {
            Self::Disk(shelf) => shelf.write_batch(batch).await,
            Self::Store(writer) => writer.write_batch(batch).await,
        }
    }

    async fn publish(&self, attempt: TaskAttempt, partitions: Vec<Vec<Extent>>) -> Result<()> {
        match self {
            Self::Disk(shelf) => shelf.publish(attempt, partitions),
            Self::Store(writer) => writer.publish(&partitions).await?,
        }
        Ok(())
    }
}

struct WrittenPartition {
    extents: Vec<Extent>,
    digest: Option<u128>,
}

/// Writes all rows of a partition. They get a digest only if there is a `seed`.
async fn write_partition(sink: Arc<Sink>, mut batches: BatchStream, seed: Option<u64>) -> Result<WrittenPartition> {
    let mut written = WrittenPartition { extents: Vec::new(), digest: seed.map(|_| 0) };
    let mut encoder = BatchEncoder::new(Compression::Lz4);
    while let Some(batch) = batches.try_next().await? {
        written.digest = add_digests(written.digest, seed.and_then(|seed| digest_batch(&batch, seed)));
        for slice in slice_batch(batch) {
            written.extents.push(sink.write_batch(&encoder.encode(&slice)?).await?);
        }
    }
    Ok(written)
}
