//! What a worker accepts on its streams, and how the rows of its tasks travel. The test plays the coordinator.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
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
    exchange::{Content, Fetcher, LocalWorker, Order, Report, serve_fetches},
    ports::{
        coordinator::RunBrief,
        worker::{Exchange, RunId, TaskFigures, TaskId, TaskSet},
    },
};

const RUN: RunId = RunId { query: QueryId(uuid::Uuid::nil()), run: 1 };
const TASK: TaskId = TaskId { stage: 1, task: 0 };
/// Of each partition: 80 MB, far more than its credit.
const BATCHES: u64 = 1_000;

/// A task whose partitions count the batches that they have computed.
#[derive(Default)]
pub(super) struct Counting([Arc<AtomicU64>; 2]);

#[async_trait]
impl TaskSet for Counting {
    fn add_task(&self, _: TaskId, _: &[u8]) -> Result<()> {
        Ok(())
    }

    async fn execute_task(&self, _: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        let count = |partition: u32| {
            let computed = self.0[partition as usize].clone();
            let batches = futures::stream::iter(0..BATCHES).map(move |_| {
                let number = computed.fetch_add(1, Ordering::Relaxed) as i64;
                let column: ArrayRef = Arc::new(Int64Array::from(vec![number; 10_000]));
                Ok(RecordBatch::try_from_iter([("n", column)]).unwrap())
            });
            Box::pin(batches) as BatchStream
        };
        Ok(partitions.map(count).collect())
    }

    fn measure_compute(&self) -> Duration {
        Duration::ZERO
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

    fn fetch_at(&self, which: usize) -> Vec<BatchStream> {
        Fetcher { ctx: self.node(which).ctx().clone(), run: RUN, nodes: 2 }.fetch_rows(self.id(1), TASK, 0..2)
    }

    /// The answer of node 1 to the first order of node 0.
    async fn send_order(&self, payload: Vec<u8>) -> Result<Report> {
        let (send, recv) = self.node(0).ctx().mesh.open(self.id(1), StreamTag::Stage).await?;
        let mut writer = FrameWriter::new(send);
        writer.write_frame(FrameKind::Request, payload.into()).await?;
        FrameReader::new(recv).recv(FrameKind::Reply).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_follows_only_orders_that_its_caller_has_signed_for_its_build() {
    let world = World::with_workers(3).await;
    let sign = |signer: usize, build: &str| {
        let brief = RunBrief {
            owner: Owner::from(&anybody().principal),
            kept_back: false,
            epoch: Epoch(1),
            time_left: PATIENCE,
            batch_rows: BATCH_ROWS,
            delivery: Delivery::Streamed,
            excluded: Vec::new(),
            compares_tables: true,
            snapshots: Vec::new(),
        };
        let content = Content::Begin { brief: Box::new(brief), nodes: vec![world.id(0)] };
        let order = Order { run: RUN, worker: world.id(1), build: build.into(), content };
        order.sign(&world.node(signer).ctx().mesh, b"plan").unwrap()
    };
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
    let (ctx, tasks) = (world.node(1).ctx().clone(), Arc::new(Counting::default()));
    let worker = ctx.directory.handle::<dyn LocalWorker>(&Role::Worker).unwrap();
    let admitted = worker.admit_run(RUN, vec![world.id(0)]).unwrap();
    drop(worker);
    let serving = tokio::spawn(serve_fetches(ctx, admitted, tasks.clone()));
    let refusal = world.fetch_at(2).remove(0).next().await.unwrap().unwrap_err();
    assert!(refusal.message.contains("has no part"), "{refusal}");

    let [mut slow, fast] = world.fetch_at(0).try_into().ok().unwrap();
    let numbers: Vec<i64> = fast.map(|batch| batch.unwrap()["n"].as_primitive::<Int64Type>().value(0)).collect().await;
    assert!(numbers.into_iter().eq(0..BATCHES as i64));
    assert_eq!(tasks.0[0].load(Ordering::Relaxed), 0, "a partition was computed before it was read");
    slow.next().await.unwrap().unwrap();

    let node = world.nodes[1].take().unwrap();
    node.ctx().mesh.shutdown().await;
    node.shutdown().await;
    let error = slow.filter_map(|batch| std::future::ready(batch.err())).next().await.unwrap();
    assert_eq!((error.code, error.node), (ErrorCode::WorkerLost, Some(node.ctx().node)));
    assert!(tasks.0[0].load(Ordering::Relaxed) < BATCHES / 10, "rows were sent without credit");
    serving.await.unwrap();
    world.stop().await;
}
