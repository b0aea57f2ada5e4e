//! The limits of a statement: time, idle reader, memory, and concurrent statements.

use std::{
    sync::atomic::Ordering,
    task::{Context, Wake, Waker},
};

use futures::FutureExt;
use greylag_protocol::{ErrorCode, QueryId};

use super::{source::Act, *};
use crate::coordinator::Coordinator;

/// Longest time until a source is told that its rows are no longer needed.
const PROMPT: Duration = Duration::from_secs(1);

async fn cancelled_promptly(world: &World, began: Instant) {
    until("the source was told to stop", || !world.source.cancelled().is_empty()).await;
    let took = world.source.cancelled()[0].saturating_duration_since(began);
    assert!(took < PROMPT, "told after {took:?}");
    until("the source has stopped", || world.source.live() == 0).await;
}

/// A statement whose remote edge sends some rows and then hangs.
async fn hanging(act: Act) -> (World, RunningStatement) {
    let world = World::with_edges(1, 100_000, window(1 << 10)).await;
    world.source.tell(1, act);
    let running = world.run(&anybody(), "stream a").await.unwrap();
    tokio::time::timeout(PATIENCE, world.source.hanging.notified()).await.expect("no edge was called");
    (world, running)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelling_reaches_the_source() {
    for act in [Act::HangAtOnce, Act::HangAfter(5_000)] {
        let (world, running) = hanging(act).await;
        let query = running.query;
        let other = session("eve", &[], options());
        assert_eq!(world.statements().cancel(&other, query).await.unwrap_err().code, ErrorCode::Denied);
        assert!(!world.statements().cancel(&anybody(), QueryId(uuid::Uuid::nil())).await.unwrap());
        assert!(world.source.cancelled().is_empty());
        let began = Instant::now();
        // The other node's coordinator forwards the request.
        assert!(world.node(1).statements().cancel(&anybody(), query).await.unwrap());
        assert_eq!(read(running).await.unwrap_err().code, ErrorCode::Cancelled);
        cancelled_promptly(&world, began).await;
        assert!(!world.statements().cancel(&admin(), query).await.unwrap(), "it has ended");
        world.stop().await;
    }
}

/// A reader that acts on the waking thread, so before the statement can take another step.
struct FastestReader<F>(F);

impl<F: Fn() + Send + Sync + 'static> Wake for FastestReader<F> {
    fn wake(self: Arc<Self>) {
        (self.0)();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_is_gone_before_its_reader_gets_the_error() {
    let (world, mut running) = hanging(Act::HangAtOnce).await;
    let (statements, query) = (world.statements(), running.query);
    let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
    let reader = Waker::from(Arc::new(FastestReader(move || {
        // Only a statement that is found on this node is cancelled without waiting.
        tell.send(matches!(statements.cancel(&admin(), query).now_or_never(), Some(Ok(true)))).unwrap();
    })));
    assert!(running.batches.poll_next_unpin(&mut Context::from_waker(&reader)).is_pending());
    assert!(world.statements().cancel(&anybody(), query).await.unwrap());
    assert!(!told.recv().await.unwrap(), "it was still found");
    assert_eq!(read(running).await.unwrap_err().code, ErrorCode::Cancelled);
    drop(reader);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_goes_away_stops_the_source() {
    for act in [Act::HangAtOnce, Act::HangAfter(5_000)] {
        let (world, running) = hanging(act).await;
        let began = Instant::now();
        drop(running);
        cancelled_promptly(&world, began).await;
        let states = world.attempts().await;
        assert_eq!(states, [("first".to_owned(), "cancelled".to_owned())]);
        world.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadline_ends_the_statement_and_the_source() {
    for act in [Act::HangAtOnce, Act::HangAfter(5_000)] {
        let world = World::with_edges(1, 100_000, window(1 << 10)).await;
        world.rows(&anybody(), "some a 1").await.unwrap();
        until("that has ended", || world.source.live() == 0).await;
        let before = world.source.cancelled().len();
        world.source.tell(1, act);
        let limit = Duration::from_millis(700);
        let hurried = session("ada", &[], SessionOptions { timeout: Some(limit), ..options() });
        let began = Instant::now();
        let error = world.rows(&hurried, "stream a").await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Deadline);
        assert!((limit..limit + PROMPT).contains(&began.elapsed()), "{:?}", began.elapsed());
        until("the source was told", || world.source.cancelled().len() > before).await;
        let took = world.source.cancelled()[before].saturating_duration_since(began);
        assert!(took < limit + PROMPT, "{took:?}");
        until("the source has stopped", || world.source.live() == 0).await;
        world.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_holds_the_source_back() {
    const ROWS: u64 = 2_000_000;
    let world = World::with_edges(1, ROWS, window(64 << 10)).await;
    for node in [0, 1] {
        let before = world.source.produced.load(Ordering::SeqCst);
        let mut running = world.node(node).statements().execute(&anybody(), "stream a", None).await.unwrap();
        running.batches.next().await.unwrap().unwrap();
        // Wait until no more rows are produced.
        let mut last = u64::MAX;
        loop {
            let now = world.source.produced.load(Ordering::SeqCst);
            if now == last {
                break;
            }
            last = now;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        let ahead = last - before;
        assert!(ahead < ROWS / 2, "{ahead} rows were read ahead of the reader on node {node}");
        // All remaining rows follow.
        let mut batches = 1;
        while let Some(batch) = running.batches.next().await {
            batch.unwrap();
            batches += 1;
        }
        assert_eq!(batches, ROWS / u64::from(BATCH_ROWS));
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_held_back_over_the_share_waits_on_disk() {
    let limits = Limits { query_memory_bytes_max: 64 << 10, ..Limits::default() };
    let world = World::with_edges(1, 100_000, limits).await;
    for (session, sql) in [(spooled(), "stream a"), (anybody(), "build a")] {
        let rows = world.rows(&session, sql).await.unwrap();
        assert_eq!(multiset(&rows), whole(100_000, 1), "{sql}");
    }
    let ctx = world.node(0).ctx();
    let spilled = ctx.bounds.rows(ctx.node).into_iter().find(|row| row.name == "limits.spill_bytes_max").unwrap();
    assert!(spilled.peak > 64 << 10, "{spilled:?}");
    until("the disk is free again", || ctx.spill.used() == 0 && ctx.held.used() == 0).await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spooling_more_than_there_is_room_for_fails_by_name() {
    let limits = Limits { query_memory_bytes_max: 64 << 10, spill_bytes_max: 64 << 10, ..Limits::default() };
    let world = World::with_edges(1, 100_000, limits).await;
    let error = world.rows(&spooled(), "stream a").await.unwrap_err();
    assert_eq!((error.code, error.source.as_ref().unwrap().as_str()), (ErrorCode::DiskFull, "a"));
    assert_eq!(world.source.requested().len(), 1, "a retry would not fit either");
    // The build side of a join that does not fit is released early instead.
    assert_eq!(multiset(&world.rows(&anybody(), "build a").await.unwrap()), whole(100_000, 1));
    until("the source has stopped", || world.source.live() == 0).await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admission_queues_and_then_refuses() {
    let limits = Limits { running_statements_max: 1, queue_statements_max: 1, ..Limits::default() };
    let world = World::with_edges(1, 1_000, limits).await;
    world.source.tell(1, Act::HangAfter(10));
    let first = world.run(&anybody(), "stream a").await.unwrap();
    tokio::time::timeout(PATIENCE, world.source.hanging.notified()).await.expect("no edge was called");
    let statements = world.statements();
    let second = tokio::spawn(async move { read(statements.execute(&anybody(), "stream a", None).await?).await });
    let coordinator = world.node(0).ctx().directory.handle::<Coordinator>(&Role::Coordinator).unwrap();
    until("the second waits", || coordinator.load() == (1, 1)).await;
    let refused = world.run(&anybody(), "stream a").await;
    assert_eq!(refused.err().unwrap().code, ErrorCode::QueueFull);
    drop(first);
    let rows = tokio::time::timeout(PATIENCE, second).await.expect("it was never admitted").unwrap().unwrap();
    assert_eq!(multiset(&rows), whole(1_000, 1));
    until("all permits are released", || coordinator.load() == (0, 0)).await;
    drop(coordinator);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_takes_so_many_at_once_and_the_rest_in_turn() {
    let limits = Limits { edge_subqueries_max: 2, running_statements_max: 16, ..Limits::default() };
    let world = World::with_edges(1, 2_000, limits).await;
    let session = anybody();
    let eight = (0..8).map(|_| world.rows(&session, "stream a"));
    for rows in futures::future::join_all(eight).await {
        assert_eq!(multiset(&rows.unwrap()), whole(2_000, 1));
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_dies_tells_its_readers_and_comes_back() {
    let (world, running) = hanging(Act::HangAfter(5_000)).await;
    let began = Instant::now();
    world.node(0).ctx().directory.actor(&Role::Coordinator).unwrap().kill();
    let error = read(running).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Internal, "{error}");
    cancelled_promptly(&world, began).await;
    assert_eq!(multiset(&world.rows(&anybody(), "stream a").await.unwrap()), whole(100_000, 1));
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_that_nobody_reads_lock_nobody_out() {
    const ROWS: u64 = 1_000_000;
    let limits = Limits { running_statements_max: 4, queue_statements_max: 4, ..window(1 << 10) };
    let timing = Timing { result_idle_ms: 10_000, ..Timing::default() };
    let world = World::start(2, ROWS, Setup { limits, timing, ..Setup::default() }).await;
    world.apply("a", 1).await;
    let coordinator = world.node(0).ctx().directory.handle::<Coordinator>(&Role::Coordinator).unwrap();
    let mut unread = Vec::new();
    for _ in 0..3 {
        unread.push(world.run(&anybody(), "stream a").await.unwrap());
    }
    // A fourth statement of the same principal has to wait. Another principal is admitted immediately, and so is an
    // administrator.
    let statements = world.statements();
    let fourth = tokio::spawn(async move { read(statements.execute(&anybody(), "some a 5", None).await?).await });
    until("the fourth waits", || coordinator.load() == (3, 1)).await;
    let other = world.run(&session("bob", &[], options()), "stream a").await.unwrap();
    assert_eq!(coordinator.load(), (4, 1));
    world.rows(&admin(), "system queries").await.unwrap();
    // The permits of unread results are then released, and their clients get an error.
    let rows = tokio::time::timeout(PATIENCE, fourth).await.expect("it was never admitted").unwrap().unwrap();
    assert_eq!(rows.iter().map(RecordBatch::num_rows).sum::<usize>(), 5);
    until("all permits are released", || coordinator.load() == (0, 0)).await;
    for running in unread.into_iter().chain([other]) {
        assert_eq!(read(running).await.unwrap_err().code, ErrorCode::ResultIdle);
    }
    until("the source has stopped", || world.source.live() == 0).await;
    drop(coordinator);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_and_a_slow_source_are_not_idle() {
    let timing = Timing { result_idle_ms: 4_000, ..Timing::default() };
    let world = World::start(2, 1_000, Setup { limits: window(1 << 10), timing, ..Setup::default() }).await;
    world.apply("a", 1).await;
    // Eight batches wait. Reading all of them takes longer than the idle limit, reading one does not.
    let mut running = world.run(&anybody(), "stream a").await.unwrap();
    let mut rows = 0;
    while let Some(batch) = tokio::time::timeout(PATIENCE, running.batches.next()).await.expect("the rows hang") {
        rows += batch.unwrap().num_rows();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert_eq!(rows, 1_000);
    world.source.tell(1, Act::HangAfter(500));
    let mut running = world.run(&anybody(), "stream a").await.unwrap();
    tokio::time::timeout(PATIENCE, world.source.hanging.notified()).await.expect("no edge was called");
    let waits = async { while running.batches.next().await.is_some_and(|batch| batch.is_ok()) {} };
    assert!(tokio::time::timeout(Duration::from_secs(3), waits).await.is_err(), "no rows are ready");
    drop(running);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_descriptions_displace_older_ones() {
    let world = World::with_edges(1, 100, Limits::default()).await;
    let large = |number: usize| format!("stream a{}", " ".repeat(200_000 + number));
    let mut described = Vec::new();
    for number in [1, 2] {
        let info = world.statements().describe(&anybody(), &large(number), None).await.unwrap();
        described.push((number, info.query.unwrap()));
    }
    for (number, query) in described {
        let mut session = anybody();
        session.options.described = Some(query);
        let running = world.statements().execute(&session, &large(number), None).await.unwrap();
        assert_eq!(running.query == query, number == 2, "only the newer one is continued");
        assert_eq!(multiset(&read(running).await.unwrap()), whole(100, 1));
    }
    world.stop().await;
}
