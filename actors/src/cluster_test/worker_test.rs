//! What a worker accepts on its streams, and how the rows of its tasks travel. The test plays the coordinator.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
};

use arrow::array::{ArrayRef, Int64Array};
use async_trait::async_trait;
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_protocol::{
    Epoch, QueryId,
    frame::{FrameKind, StreamTag},
    owner::Owner,
    statement::BatchStream,
};

use super::*;
use crate::{
    exchange::{Content, Fetcher, LocalWorker, Order, Report, Rows, TaskAttempt, serve_fetches},
    kept::Shelf,
    ports::{
        coordinator::RunBrief,
        worker::{Exchange, RunId, TaskFigures, TaskId, TaskSet},
    },
    stop::Stop,
};

const RUN: RunId = RunId { query: QueryId(uuid::Uuid::nil()), run: 1 };
const TASK: TaskId = TaskId { stage: 1, task: 0 };
/// Like a join that finds no pair, it holds all threads of its run without yielding, until it has to stop.
const SPINNING_TASK: TaskId = TaskId { stage: 2, task: 0 };
/// Of each partition: 80 MB, far more than its credit.
const BATCHES: u64 = 1_000;

/// Threads that [`SPINNING_TASK`] holds.
static SPINNING: AtomicUsize = AtomicUsize::new(0);

/// Tasks whose partitions count the batches that they have computed.
pub(super) struct Counting {
    computed: [Arc<AtomicU64>; 2],
    stop: Stop,
}

impl Counting {
    pub(super) fn new() -> Self {
        Self { computed: Default::default(), stop: Stop::current() }
    }
}

fn count_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

async fn hold_thread(stop: Stop) {
    SPINNING.fetch_add(1, Ordering::Relaxed);
    while stop.check().is_ok() {
        std::thread::sleep(Duration::from_millis(1));
    }
    SPINNING.fetch_sub(1, Ordering::Relaxed);
}

#[async_trait]
impl TaskSet for Counting {
    fn add_task(&self, _: TaskId, _: &[u8]) -> Result<()> {
        Ok(())
    }

    async fn execute_task(&self, task: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        if task == SPINNING_TASK {
            (0..count_cores()).for_each(|_| drop(tokio::spawn(hold_thread(self.stop.clone()))));
        }
        let count = |partition: u32| {
            let computed = self.computed[partition as usize].clone();
            let batches = futures::stream::iter(0..BATCHES).map(move |_| {
                let number = computed.fetch_add(1, Ordering::Relaxed) as i64;
                let column: ArrayRef = Arc::new(Int64Array::from(vec![number; 10_000]));
                Ok(RecordBatch::try_from_iter([("n", column)]).unwrap())
            });
            Box::pin(batches) as BatchStream
        };
        Ok(partitions.map(count).collect())
    }

    fn measure_tasks(&self) -> Vec<TaskFigures> {
        Vec::new()
    }
}

impl World {
    async fn with_workers(nodes: usize) -> Self {
        let world = Self::start(nodes, 0, Limits::default()).await;
        for node in world.nodes.iter().flatten() {
            tokio::time::timeout(PATIENCE, node.wait_ready(&[Role::Worker])).await.unwrap();
        }
        world
    }

    fn open_fetcher(&self, which: usize) -> Fetcher {
        Fetcher::new(self.node(which).ctx().clone(), RUN, Rows::Streamed, 2)
    }

    fn fetch_at(&self, which: usize, task: TaskId) -> Vec<BatchStream> {
        self.open_fetcher(which).fetch_rows(self.id(1), task, 0..2)
    }

    /// The first order of a run of node 0 for node 1.
    fn sign_beginning(&self, signer: usize, build: &str) -> Vec<u8> {
        let brief = RunBrief {
            roles: Default::default(),
            span: None,
            pool: Default::default(),
            owner: Owner::from(&anybody().principal),
            kept_back: false,
            epoch: Epoch(1),
            time_left: PATIENCE * 10,
            batch_rows: BATCH_ROWS,
            delivery: Delivery::Streamed,
            excluded: Vec::new(),
            compares_tables: true,
            snapshots: Vec::new(),
        };
        let content = Content::Begin { brief: Box::new(brief), nodes: vec![self.id(0)] };
        let order = Order { run: RUN, worker: self.id(1), build: build.into(), content };
        order.sign(&self.node(signer).ctx().mesh, b"plan").unwrap()
    }

    /// Sends the first order of node 0 to node 1, and returns the stream if it is accepted.
    async fn send_order(&self, payload: Vec<u8>) -> Result<(FrameWriter, FrameReader)> {
        let (send, recv) = self.node(0).ctx().mesh.open(self.id(1), StreamTag::Stage).await?;
        let (mut writer, mut reader) = (FrameWriter::new(send), FrameReader::new(recv));
        writer.write_frame(FrameKind::Request, payload.into()).await?;
        reader.recv::<Report>(FrameKind::Reply).await.map(|_| (writer, reader))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_follows_only_orders_that_its_caller_has_signed_for_its_build() {
    let world = World::with_workers(3).await;
    let sign = |signer, build| world.sign_beginning(signer, build);
    let mut changed = sign(0, "fake");
    *changed.last_mut().unwrap() ^= 1;
    for (payload, refusal) in [
        (changed, Some(ErrorCode::BadSignature)),
        (sign(2, "fake"), Some(ErrorCode::BadSignature)),
        (sign(0, "other"), Some(ErrorCode::ProtocolVersion)),
        (vec![0; 10], Some(ErrorCode::MalformedFrame)),
        (sign(0, "fake"), None),
    ] {
        assert_eq!(world.send_order(payload).await.err().map(|error| error.code), refusal);
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_travel_independently_and_only_to_the_nodes_of_their_run() {
    let mut world = World::with_workers(3).await;
    let (ctx, tasks) = (world.node(1).ctx().clone(), Arc::new(Counting::new()));
    let worker = ctx.directory.handle::<dyn LocalWorker>(&Role::Worker).unwrap();
    let admitted = worker.admit_run(RUN, vec![world.id(0)], Arc::new(Shelf::open(&ctx).unwrap())).unwrap();
    drop(worker);
    let serving = tokio::spawn(serve_fetches(ctx, admitted, tasks.clone()));
    let refusal = world.fetch_at(2, TASK).remove(0).next().await.unwrap().unwrap_err();
    assert!(refusal.message.contains("has no part"), "{refusal}");

    let [mut slow, fast] = world.fetch_at(0, TASK).try_into().ok().unwrap();
    let numbers: Vec<i64> = fast.map(|batch| batch.unwrap()["n"].as_primitive::<Int64Type>().value(0)).collect().await;
    assert!(numbers.into_iter().eq(0..BATCHES as i64));
    assert_eq!(tasks.computed[0].load(Ordering::Relaxed), 0, "a partition was computed before it was read");
    slow.next().await.unwrap().unwrap();

    let node = world.nodes[1].take().unwrap();
    node.ctx().mesh.shutdown().await;
    node.shutdown().await;
    let error = slow.filter_map(|batch| std::future::ready(batch.err())).next().await.unwrap();
    assert_eq!((error.code, error.node), (ErrorCode::WorkerLost, Some(node.ctx().node)));
    assert!(tasks.computed[0].load(Ordering::Relaxed) < BATCHES / 10, "rows were sent without credit");
    serving.await.unwrap();
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_tasks_than_a_peer_has_streams_send_their_rows_at_the_same_time() {
    let world = World::with_workers(2).await;
    let _run = world.send_order(world.sign_beginning(0, "fake")).await.unwrap();
    let fetcher = world.open_fetcher(0);
    let mut open = Vec::new();
    for task in 0..Limits::default().peer_streams_max + 1 {
        // Credit for one batch of each task keeps this test small.
        let attempt = TaskAttempt { task: TaskId { task, ..TASK }, number: 1 };
        let mut batches = fetcher.fetch_partitions(world.id(1), attempt, 0..1, usize::MAX).remove(0);
        tokio::time::timeout(PATIENCE, batches.next()).await.unwrap().unwrap().unwrap();
        open.push(batches);
    }
    drop((open, fetcher));
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_whose_threads_never_yield_ends_when_it_is_cancelled_or_dismissed() {
    for is_dismissed in [false, true] {
        let world = World::with_workers(2).await;
        let (mut writer, mut reader) = world.send_order(world.sign_beginning(0, "fake")).await.unwrap();
        let fetching = tokio::spawn(world.fetch_at(0, SPINNING_TASK).remove(0).count());
        until("all threads compute", || SPINNING.load(Ordering::Relaxed) == count_cores()).await;
        if is_dismissed {
            writer.finish().unwrap();
            let last = async { while reader.recv::<Report>(FrameKind::Reply).await.unwrap().figures.is_none() {} };
            tokio::time::timeout(PATIENCE, last).await.expect("the last report");
        } else {
            drop((writer, reader));
        }
        until("no thread computes", || SPINNING.load(Ordering::Relaxed) == 0).await;
        fetching.abort();
        world.stop().await;
    }
}
