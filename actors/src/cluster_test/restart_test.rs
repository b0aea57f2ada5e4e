//! Edges fail during a query. The result has the same rows, each once, or there is a prompt error that names the lost
//! node.

use std::sync::atomic::Ordering;

use greylag_cluster::placement::NODE_LABEL;
use greylag_protocol::{ErrorCode, state::Role};
use tokio::task::JoinHandle;

use super::{source::Act, *};

const ROWS: u64 = 5_000;

/// All ways in which an edge can lose a sub-query halfway.
fn ways(after: u64) -> [Act; 2] {
    [Act::FailAfter(after, transient()), Act::PanicAfter(after)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_back_result_is_made_again_at_another_edge() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    for (after, rule) in [(0, "R0"), (2_500, "R1"), (ROWS, "R1")] {
        for (way, sql) in ways(after).into_iter().zip(["stream a", "collect a"]) {
            for edge in [1, 2] {
                world.source.tell(edge, way.clone());
            }
            // Both edges fail once, so this takes three attempts.
            let batches = world.rows(&anybody(), sql).await.unwrap();
            assert_eq!(multiset(&batches), whole(ROWS, 1), "{way:?} {sql}");
            let attempts = world.attempts().await;
            let last: Vec<&str> = attempts[..3].iter().map(|(rule, _)| rule.as_str()).collect();
            assert_eq!(last, [rule, rule, "first"], "{way:?}");
            assert_eq!(attempts[0].1, "done");
            assert_eq!(attempts[1].1, "failed");
        }
    }
    let requested = world.source.requested();
    assert!(requested.chunks(3).all(|edges| edges[0] != edges[1]), "another edge is tried first: {requested:?}");
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_that_the_connector_notices_first_is_no_cancellation() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    let tell_edges = |act: Act| [1, 2].map(|edge| world.source.tell(edge, act.clone()));
    for after in [None, Some(2_500)] {
        tell_edges(Act::SeeStopAfter(after));
        assert_eq!(multiset(&world.rows(&anybody(), "stream a").await.unwrap()), whole(ROWS, 1), "{after:?}");
    }
    tell_edges(Act::FailAfter(2_500, MeshError::new(ErrorCode::Cancelled, "cancelled in the database")));
    assert_eq!(world.rows(&anybody(), "stream a").await.unwrap_err().code, ErrorCode::Cancelled);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_were_used_but_have_not_left_restart_the_query() {
    let world = World::with_edges(2, ROWS, window(1 << 10)).await;
    for way in ways(2_500) {
        for edge in [1, 2] {
            world.source.tell(edge, way.clone());
        }
        let batches = world.rows(&anybody(), "collect a").await.unwrap();
        assert_eq!(multiset(&batches), whole(ROWS, 1), "{way:?}");
        let attempts = world.attempts().await;
        assert_eq!(attempts[0], ("R5".to_owned(), "done".to_owned()));
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_were_used_are_proved_to_come_again_and_left_out() {
    let world = World::with_edges(2, 200_000, window(1 << 10)).await;
    world.source.one_order.store(true, Ordering::SeqCst);
    for (way, sql) in ways(100_000).into_iter().zip(["stream a", "collect a"]) {
        for edge in [1, 2] {
            world.source.tell(edge, way.clone());
        }
        let batches = world.rows(&anybody(), sql).await.unwrap();
        assert_eq!(multiset(&batches), whole(200_000, 1), "{way:?} {sql}");
        let attempts = world.attempts().await;
        let last: Vec<&str> = attempts[..3].iter().map(|(rule, _)| rule.as_str()).collect();
        assert_eq!(last, ["R3", "R3", "first"], "{way:?}");
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_in_the_order_of_a_key_go_on_after_the_last_one_while_the_content_is_the_same() {
    const MANY: u64 = 200_000;
    let mut world = World::with_edges(2, MANY, window(1 << 10)).await;
    let source = world.source.clone();
    source.one_order.store(true, Ordering::SeqCst);
    let named = |name: Option<&str>| *source.snapshot.lock().unwrap() = name.map(Into::into);
    for (content, rule) in [(Some("1"), "R2"), (None, "R3")] {
        named(content);
        for way in ways(100_000) {
            let before = world.source.produced.load(Ordering::SeqCst);
            [1, 2].iter().for_each(|edge| world.source.tell(*edge, way.clone()));
            let batches = world.rows(&anybody(), "keyed a").await.unwrap();
            assert_eq!(in_order(&batches), (0..MANY as i64).collect::<Vec<_>>(), "{way:?}");
            let rules: Vec<String> = world.attempts().await.into_iter().map(|(rule, _)| rule).collect();
            assert_eq!(rules[..3], [rule, rule, "first"], "{way:?}");
            let read = world.source.produced.load(Ordering::SeqCst) - before;
            assert_eq!(read < MANY + MANY / 4, rule == "R2", "{read} rows were read");
        }
    }
    // The data changes between two attempts. The retry has to prove that the rows already read are still the same.
    named(Some("1"));
    world.source.tell(1, Act::HangAfter(100_000));
    world.source.tell(2, Act::HangAfter(100_000));
    let running = world.run(&anybody(), "keyed a").await.unwrap();
    let reading = tokio::spawn(read(running));
    hangs(&world).await;
    named(Some("2"));
    let hung = *world.source.requested().last().unwrap();
    world.source.forget();
    let node = world.nodes[hung].take().unwrap();
    node.ctx().mesh.shutdown().await;
    let batches = reading.await.unwrap().unwrap();
    assert_eq!(in_order(&batches), (0..MANY as i64).collect::<Vec<_>>());
    assert_eq!(world.attempts().await[0], ("R3".to_owned(), "done".to_owned()));
    node.shutdown().await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_have_left_come_again_at_the_edge_that_gave_them() {
    // Each edge returns rows in its own order, so only the first one can continue.
    let world = World::with_edges(2, 200_000, window(1 << 10)).await;
    world.source.tell(1, Act::FailAfter(100_000, transient()));
    world.source.tell(2, Act::FailAfter(100_000, transient()));
    assert_eq!(multiset(&world.rows(&anybody(), "stream a").await.unwrap()), whole(200_000, 1));
    let rules: Vec<String> = world.attempts().await.into_iter().map(|(rule, _)| rule).collect();
    assert_eq!(rules[..3], ["R5", "R3", "first"]);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_have_left_and_cannot_come_again_lead_to_an_error_that_names_who() {
    let mut world = World::with_edges(2, 200_000, window(1 << 10)).await;
    for edge in [1, 2] {
        world.source.tell(edge, Act::HangAfter(100_000));
    }
    let running = world.run(&anybody(), "stream a").await.unwrap();
    let reading = tokio::spawn(async move { timed(read(running)).await });
    hangs(&world).await;
    let first = world.source.requested()[0];
    world.source.forget();
    let node = world.nodes[first].take().unwrap();
    node.ctx().mesh.shutdown().await;
    let (outcome, took) = tokio::time::timeout(PATIENCE, reading).await.expect("it hangs").unwrap();
    let error = outcome.unwrap_err();
    assert_eq!((error.code, error.source.as_ref().unwrap().as_str()), (ErrorCode::SubqueryLost, "a"), "{error}");
    assert!(error.node.is_some(), "{error}");
    assert!(error.is_retryable() && took < Duration::from_secs(8), "{error} after {took:?}");
    // With buffering until the end, the same statement succeeds.
    assert_eq!(multiset(&world.rows(&spooled(), "stream a").await.unwrap()), whole(200_000, 1));
    node.shutdown().await;
    world.stop().await;
}

/// Starts a statement whose sub-query hangs after half of its rows, on whichever edge it starts. Returns the edge where
/// it hangs.
async fn hang_in_the_middle(world: &World, session: Session, sql: &'static str) -> (usize, JoinHandle<Outcome>) {
    for edge in [1, 2] {
        world.source.tell(edge, Act::HangAfter(ROWS / 2));
    }
    let statements = world.statements();
    let mut running = tokio::spawn(async move { read(statements.execute(&session, sql, None).await?).await });
    hangs_before_the_end(world, &mut running).await;
    (world.source.requested()[0], running)
}

type Outcome = Result<Vec<RecordBatch>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eager_delivery_releases_rows_that_would_fit_into_the_window() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    let eager = session("ada", &[], SessionOptions { delivery: Delivery::Eager, ..options() });
    assert_eq!(multiset(&world.rows(&eager, "stream a").await.unwrap()), whole(ROWS, 1));
    for edge in [1, 2] {
        world.source.tell(edge, Act::HangAfter(2_500));
    }
    let mut running = world.run(&eager, "stream a").await.unwrap();
    let first = tokio::time::timeout(PATIENCE, running.batches.next()).await.expect("the rows are held back");
    assert_eq!(first.unwrap().unwrap().num_rows(), BATCH_ROWS as usize);
    drop(running);
    world.stop().await;
}

async fn hangs(world: &World) {
    tokio::time::timeout(PATIENCE, world.source.hanging.notified())
        .await
        .unwrap_or_else(|_| panic!("no further edge hangs; these were called: {:?}", world.source.requested()));
}

/// Waits until an edge hangs, and fails with the statement's error if that comes first.
async fn hangs_before_the_end(world: &World, running: &mut JoinHandle<Outcome>) {
    tokio::select! {
        () = hangs(world) => {}
        ended = running => panic!("the statement has ended early: {:?}", ended.unwrap().map(|batches| batches.len())),
    }
}

fn kill_edge(world: &World, which: usize) {
    let role = Role::Edge(SourceName::new("a").unwrap());
    world.node(which).ctx().directory.actor(&role).unwrap().kill();
}

async fn outcome(running: JoinHandle<Outcome>) -> Outcome {
    tokio::time::timeout(PATIENCE, running).await.expect("it hangs").unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edges_actor_is_killed_in_the_middle() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    let (first, running) = hang_in_the_middle(&world, anybody(), "stream a").await;
    kill_edge(&world, first);
    hangs(&world).await;
    assert_eq!(world.source.requested(), [first, 3 - first]);
    kill_edge(&world, 3 - first);
    assert_eq!(multiset(&outcome(running).await.unwrap()), whole(ROWS, 1));
    until("nothing of the killed edges is left", || world.source.live() == 0).await;
    world.stop().await;
}

over_both!(an_edges_node_goes_in_the_middle);
async fn an_edges_node_goes_in_the_middle(peers: PeersKind) {
    for (session, sql, hold, rule) in [
        (anybody(), "stream a", Limits::default(), "R1"),
        (spooled(), "stream a", window(1 << 10), "R1"),
        (anybody(), "build a", window(1 << 10), "R1"),
        (anybody(), "collect a", window(1 << 10), "R3"),
    ] {
        let mut world = World::with_edges(2, ROWS, Setup { limits: hold, ..Setup::over(peers) }).await;
        world.source.one_order.store(true, Ordering::SeqCst);
        let (first, mut running) = hang_in_the_middle(&world, session, sql).await;
        let node = world.nodes[first].take().unwrap();
        let began = Instant::now();
        node.ctx().mesh.shutdown().await;
        hangs_before_the_end(&world, &mut running).await;
        println!("noticed after {:?}", began.elapsed());
        kill_edge(&world, 3 - first);
        assert_eq!(multiset(&outcome(running).await.unwrap()), whole(ROWS, 1), "{sql}");
        let attempts = world.attempts().await;
        assert!(attempts.iter().any(|(found, _)| found == rule), "{sql}: {attempts:?}");
        node.shutdown().await;
        world.stop().await;
    }
}

over_both!(with_no_second_edge_there_is_a_prompt_error);
async fn with_no_second_edge_there_is_a_prompt_error(peers: PeersKind) {
    // The node below stops cleanly, so its return is awaited for this long.
    let mut setup = Setup::over(peers);
    setup.timing.restart_grace_ms = 1_000;
    let mut world = World::with_edges(1, ROWS, setup).await;
    world.source.tell(1, Act::HangAfter(2_500));
    let statements = world.statements();
    let running = tokio::spawn(async move { read(statements.execute(&anybody(), "stream a", None).await?).await });
    hangs(&world).await;
    let node = world.nodes[1].take().unwrap();
    let id = node.ctx().node;
    let began = Instant::now();
    node.ctx().mesh.shutdown().await;
    let error = outcome(running).await.unwrap_err();
    assert!(began.elapsed() < Duration::from_secs(5), "told after {:?}", began.elapsed());
    assert!([ErrorCode::PeerUnreachable, ErrorCode::NoEdge].contains(&error.code), "{error}");
    assert_eq!(error.source.as_ref().unwrap().as_str(), "a");
    assert!(error.node.is_none_or(|node| node == id), "{error}");
    node.shutdown().await;
    world.stop().await;
}

/// A restarted coordinator is in this state until an outbound-only edge has dialled it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_without_the_tables_of_a_source_waits_for_its_link_to_the_edge() {
    let world = World::start(3, ROWS, Setup { relays: false, ..Setup::default() }).await;
    // The leader keeps both its links, so that it counts the edge as live.
    let (leader, _) = world.node(0).ctx().mesh.leader();
    let mut followers = (0..3).filter(|which| Some(world.id(*which)) != leader);
    let coordinator = world.node(followers.next().unwrap());
    let edge = world.id(followers.next().unwrap());
    let mesh = &coordinator.ctx().mesh;
    mesh.block_links([(edge, tokio::time::Instant::now() + PATIENCE)].into());

    let spec = SourceSpec {
        name: SourceName::new("a").unwrap(),
        kind: "fake".into(),
        options: BTreeMap::new(),
        labels: [(NODE_LABEL.into(), mesh.state().members[&edge].name.clone())].into(),
        replicas: 1,
    };
    let role = Role::Edge(spec.name.clone());
    world.put(Resource::Source(spec)).await;
    until("the edge is live", || mesh.state().live_holders(&role) == [edge]).await;

    let statements = coordinator.statements();
    let running = tokio::spawn(async move { read(statements.execute(&anybody(), "stream a", None).await?).await });
    tokio::time::sleep(Duration::from_millis(100)).await;
    mesh.block_links(BTreeMap::new());
    assert_eq!(multiset(&outcome(running).await.unwrap()), whole(ROWS, 1));
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_can_never_work_is_tried_once() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    for code in [ErrorCode::SourceRefused, ErrorCode::ValueOutOfRange, ErrorCode::UnsupportedType] {
        let before = world.source.requested().len();
        for edge in [1, 2] {
            world.source.tell(edge, Act::FailAfter(10, MeshError::new(code, "never")));
        }
        let error = world.rows(&anybody(), "stream a").await.unwrap_err();
        assert_eq!((error.code, error.source.as_ref().unwrap().as_str()), (code, "a"));
        assert!(error.node.is_some() && error.message.contains("never"), "{error}");
        assert_eq!(world.source.requested().len(), before + 1);
        world.source.forget();
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempts_are_bounded_and_a_busy_source_is_asked_again() {
    let world = World::with_edges(1, ROWS, Limits::default()).await;
    let busy = MeshError::new(ErrorCode::SourceBusy, "full");
    world.source.tell(1, Act::FailAtOnce(busy.clone()));
    world.source.tell(1, Act::FailAtOnce(busy));
    assert_eq!(multiset(&world.rows(&anybody(), "stream a").await.unwrap()), whole(ROWS, 1));
    let before = world.source.requested().len();
    for _ in 0..20 {
        world.source.tell(1, Act::FailAfter(0, transient()));
    }
    let error = world.rows(&anybody(), "stream a").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceUnreachable);
    assert_eq!(world.source.requested().len() - before, Limits::default().subquery_attempts_max as usize);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_back_is_found_again() {
    let world = World::with_edges(1, 1_000, Limits::default()).await;
    // Five failures open the circuit; each further attempt waits for the back-off.
    for _ in 0..8 {
        world.source.tell(1, Act::FailAtOnce(transient()));
    }
    assert_eq!(multiset(&world.rows(&anybody(), "stream a").await.unwrap()), whole(1_000, 1));
    let circuits = world.rows(&anybody(), "system circuits").await.unwrap();
    assert_eq!(circuits.iter().map(RecordBatch::num_rows).sum::<usize>(), 0, "it has responded since");
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_down_is_left_alone() {
    const STATEMENTS: usize = 8;
    let limits = Limits::default();
    let world = World::with_edges(1, 1_000, limits.clone()).await;
    (0..1_000).for_each(|_| world.source.tell(1, Act::FailAtOnce(transient())));
    let session = anybody();
    let statements = (0..STATEMENTS).map(|_| world.rows(&session, "stream a"));
    for outcome in futures::future::join_all(statements).await {
        let error = outcome.unwrap_err();
        assert!(error.is_retryable() && error.source.is_some(), "{error}");
    }
    let (requested, each) = (world.source.requested().len(), limits.subquery_attempts_max as usize);
    assert!(requested < STATEMENTS * each / 2, "it was called {requested} times");
    let circuits = world.rows(&anybody(), "system circuits").await.unwrap();
    assert_eq!(circuits.iter().map(RecordBatch::num_rows).sum::<usize>(), 1);
    let sources = world.rows(&anybody(), "system sources").await.unwrap();
    let status = sources[0].column_by_name("status").unwrap().as_string::<i32>().value(0).to_owned();
    assert_eq!(status, "unreachable", "its schema is known, but it is not reachable now");
    let (late, took) = timed(world.rows(&anybody(), "stream a")).await;
    assert!(late.unwrap_err().is_retryable());
    assert!(took < Duration::from_secs(3), "a later statement waits no longer than the earlier ones: {took:?}");
    world.stop().await;
}

over_both!(after_a_lost_connection_the_edge_goes_on_with_its_answer);
async fn after_a_lost_connection_the_edge_goes_on_with_its_answer(peers: PeersKind) {
    // The unread rows must exceed a stream's window of 2 MiB by far: an edge forgets a result once it has sent it.
    const MANY: u64 = 250_000;
    let world = World::with_edges(1, MANY, Setup { limits: window(1 << 10), ..Setup::over(peers) }).await;
    for (after, mesh_of) in [(3, 0), (200, 1)] {
        let before = world.source.requested().len();
        let mut running = world.run(&anybody(), "stream a").await.unwrap();
        let mut batches = Vec::new();
        while batches.len() < after {
            batches.push(running.batches.next().await.unwrap().unwrap());
        }
        assert_eq!(world.source.live(), 1, "the edge is still sending");
        // Either end may detect the loss first.
        let (mesh, peer) = (&world.node(mesh_of).ctx().mesh, world.id(1 - mesh_of));
        mesh.reconnect(peer);
        batches.extend(read(running).await.unwrap());
        assert_eq!(multiset(&batches), whole(MANY, 1));
        assert_eq!(world.source.requested().len(), before + 1, "the source was queried once");
        let attempts = world.attempts().await;
        assert_eq!(attempts[0], ("R4".to_owned(), "done".to_owned()));
        until("the source has stopped", || world.source.live() == 0).await;
    }
    world.stop().await;
}

over_both!(an_answer_nobody_comes_back_for_is_dropped_with_its_coordinator);
async fn an_answer_nobody_comes_back_for_is_dropped_with_its_coordinator(peers: PeersKind) {
    let mut world = World::with_edges(2, 100_000, Setup { limits: window(1 << 10), ..Setup::over(peers) }).await;
    let mut running = world.run(&anybody(), "stream a").await.unwrap();
    running.batches.next().await.unwrap().unwrap();
    let gone = world.nodes[0].take().unwrap();
    let (_, took) = timed(async {
        gone.shutdown().await;
        gone.ctx().mesh.shutdown().await;
        until("the source has stopped", || world.source.live() == 0).await;
    })
    .await;
    assert!(took < crate::edge::detached_results::DETACHED_MAX, "{took:?}");
    drop(running);
    drop(gone);
    world.stop().await;
}
