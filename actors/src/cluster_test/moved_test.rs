//! Statements that run at the coordinator beside their largest source: the client and the audit log notice no
//! difference, whatever becomes of that coordinator.

use greylag_governance::audit::{AuditRecord, StatementRecord};

use super::{source::Act, *};
use crate::coordinator::Coordinator;

const ROWS: u64 = 5_000;

impl World {
    fn running_at(&self, which: usize) -> usize {
        self.node(which).ctx().directory.handle::<Coordinator>(&Role::Coordinator).unwrap().load().0
    }

    fn records_at(&self, which: usize) -> Vec<StatementRecord> {
        let recent = self.node(which).ctx().audit.recent();
        let records = recent.iter().filter_map(|recorded| match &*recorded.record {
            AuditRecord::Statement(record) => Some((**record).clone()),
            _ => None,
        });
        records.collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_statement_is_recorded_once_with_what_it_has_read() {
    let world = World::with_edges(1, ROWS, Limits::default()).await;
    assert_eq!(multiset(&world.rows(&anybody(), "beside a").await.unwrap()), whole(ROWS, 1));
    until("it is recorded", || world.records_at(0).len() == 1).await;
    let record = world.records_at(0).remove(0);
    assert_eq!((record.rows, record.sources[0].rows, record.sources[0].edge), (ROWS, ROWS, world.id(1)));
    assert!(world.sent().await.contains(&"(the whole statement)".to_owned()));
    assert_eq!(world.attempts().await, vec![("first".to_owned(), "done".to_owned()); 2]);

    // An error of the statement itself is not tried again.
    world.source.tell(1, Act::FailAfter(2_000, MeshError::new(ErrorCode::SourceRefused, "told to")));
    assert_eq!(world.rows(&anybody(), "beside a").await.unwrap_err().code, ErrorCode::SourceRefused);
    assert_eq!(world.source.requested(), [1, 1]);
    assert!(world.records_at(1).is_empty());
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_the_other_coordinator_is_lost_the_statement_runs_here() {
    // The two edges return their rows in different orders, and the other coordinator has sent some of them.
    let mut world = World::with_edges(2, ROWS, window(1 << 10)).await;
    [1, 2].iter().for_each(|edge| world.source.tell(*edge, Act::HangAfter(2_500)));
    let reading = tokio::spawn(read(world.run(&anybody(), "beside a").await.unwrap()));
    world.source.hanging.notified().await;
    world.source.forget();
    let other = world.source.requested()[0];
    assert_eq!(world.running_at(other), 1);
    let node = world.nodes[other].take().unwrap();
    node.ctx().mesh.shutdown().await;
    assert_eq!(multiset(&reading.await.unwrap().unwrap()), whole(ROWS, 1));
    node.shutdown().await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_statement_ends_with_its_reader_and_with_its_coordinator() {
    let mut world = World::with_edges(2, ROWS, Limits::default()).await;
    for dies in [false, true] {
        [1, 2].iter().for_each(|edge| world.source.tell(*edge, Act::HangAfter(100)));
        let running = world.run(&anybody(), "beside a").await.unwrap();
        world.source.hanging.notified().await;
        assert_eq!(world.running_at(1) + world.running_at(2), 1);
        if dies {
            let node = world.nodes[0].take().unwrap();
            node.ctx().mesh.shutdown().await;
            node.shutdown().await;
        }
        drop(running);
        until("it has ended", || world.source.live() == 0 && world.running_at(1) + world.running_at(2) == 0).await;
        world.source.forget();
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_does_not_wait_for_a_busy_coordinator() {
    let world = World::with_edges(1, ROWS, Limits { running_statements_max: 1, ..Limits::default() }).await;
    world.source.tell(1, Act::HangAfter(100));
    let busy = world.node(1).statements().execute(&anybody(), "stream a", None).await.unwrap();
    world.source.hanging.notified().await;
    assert_eq!(multiset(&world.rows(&anybody(), "beside a").await.unwrap()), whole(ROWS, 1));
    drop(busy);
    world.stop().await;
}
