//! A statement that reads a source more than once reads a single snapshot of it, even if edges are lost, and releases
//! the snapshot at the end. A statement whose tables have changed is planned again.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use greylag_protocol::ErrorCode;

use super::{source::Act, *};

const ROWS: u64 = 5_000;

impl World {
    /// Returns and clears the names of the snapshots that were read.
    fn read_in(&self) -> Vec<String> {
        std::mem::take(&mut *self.source.read_in.lock().unwrap())
    }

    async fn nothing_is_held(&self) {
        until("no snapshot is held", || self.source.held.lock().unwrap().is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_sub_queries_of_a_statement_read_one_snapshot_and_so_do_repeated_ones() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    for one_by_one in [false, true] {
        world.source.one_by_one.store(one_by_one, Ordering::SeqCst);
        for lost in [None, Some(0), Some(2_500)] {
            if let Some(after) = lost {
                [1, 2].iter().for_each(|edge| world.source.tell(*edge, Act::FailAfter(after, transient())));
            }
            let batches = world.rows(&anybody(), "together a a a").await.unwrap();
            assert_eq!(multiset(&batches), whole(ROWS, 3), "{lost:?}");
            world.source.forget();
            let names = world.read_in();
            assert!(names.len() >= 3 + usize::from(lost.is_some()), "{names:?}");
            assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), 1, "{names:?}");
            world.nothing_is_held().await;
        }
    }
    // A statement that reads the source once takes no snapshot.
    world.rows(&anybody(), "stream a").await.unwrap();
    assert!(world.read_in().is_empty());
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_is_gone_makes_the_run_begin_again_with_another() {
    let world = World::with_edges(2, ROWS, Limits::default()).await;
    for edge in [1, 2] {
        world.source.tell(edge, Act::FailWhenTold(2_500));
    }
    let running = tokio::spawn(read(world.run(&anybody(), "together a a").await.unwrap()));
    world.source.hanging.notified().await;
    world.source.forget();
    world.source.held.lock().unwrap().clear();
    world.source.lose();
    assert_eq!(multiset(&running.await.unwrap().unwrap()), whole(ROWS, 2));
    let names = world.read_in();
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), 2, "{names:?}");
    assert_eq!(names[names.len() - 1], names[names.len() - 2]);
    world.nothing_is_held().await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_released_when_its_tables_are_read_even_if_the_client_reads_nothing() {
    // So few rows that the output takes all of them.
    let world = World::with_edges(2, 100, Limits::default()).await;
    let running = world.run(&anybody(), "together a a").await.unwrap();
    until("both sub-queries read", || world.source.read_in.lock().unwrap().len() >= 2).await;
    world.nothing_is_held().await;
    assert_eq!(multiset(&read(running).await.unwrap()), whole(100, 2));
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_snapshot_outlives_its_statement_or_its_coordinator() {
    let mut world = World::with_edges(2, ROWS, Limits::default()).await;
    for dies in [false, true] {
        [1, 2].iter().for_each(|edge| world.source.tell(*edge, Act::HangAfter(100)));
        let running = world.run(&anybody(), "together a a").await.unwrap();
        world.source.hanging.notified().await;
        // The notice may be that of the former statement's second sub-query.
        until("one snapshot is held", || world.source.held.lock().unwrap().len() == 1).await;
        if dies {
            // Only the node is lost: the reader of the statement stays.
            let node = world.nodes[0].take().unwrap();
            node.ctx().mesh.shutdown().await;
            world.nothing_is_held().await;
            drop(running);
            node.shutdown().await;
        } else {
            drop(running);
            world.nothing_is_held().await;
        }
        world.source.forget();
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_whose_tables_have_changed_is_planned_again_with_what_they_are_now() {
    let world = World::with_edges(1, ROWS, Limits::default()).await;
    world.rows(&anybody(), "stream a").await.unwrap();
    let described = || world.source.described.load(Ordering::SeqCst);
    until("both coordinators have read the schema", || described() >= 2).await;
    let before = described();
    world.source.tell(1, Act::FailAtOnce(MeshError::new(ErrorCode::TablesChanged, "told to")));
    assert_eq!(multiset(&world.rows(&anybody(), "stream a").await.unwrap()), whole(ROWS, 1));
    assert_eq!(described(), before + 1);
    // If the tables change every time, the statement fails with that error instead of retrying forever.
    for _ in 0..100 {
        world.source.tell(1, Act::FailAtOnce(MeshError::new(ErrorCode::TablesChanged, "told to")));
    }
    let error = world.rows(&anybody(), "stream a").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::TablesChanged, "{error}");
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_table_is_read_in_parts_without_a_snapshot() {
    let world = World::with_edges(1, ROWS, Limits::default()).await;
    for _ in 0..3 {
        world.source.tell(1, Act::FailAtOnce(MeshError::new(ErrorCode::SnapshotLost, "told to")));
    }
    assert_eq!(multiset(&world.rows(&anybody(), "parts a a").await.unwrap()), whole(ROWS, 2));
    let (parts, whole): (Vec<_>, Vec<_>) = world.sent().await.into_iter().partition(|sql| sql.contains("/* part"));
    assert_eq!((parts.len(), whole.len()), (3, 2), "only the attempts that had a snapshot read parts");
    world.stop().await;
}
