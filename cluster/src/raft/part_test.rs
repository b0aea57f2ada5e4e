//! The contents of the log of a member that was admitted for one source only.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use greylag_protocol::{
    NodeId, SourceName,
    state::{Allowed, Command, ControlState, GovernCommand, Grant, Outcome, Resource, Role, RoleChange},
};

use super::{RaftNode, types::Reader, world::World};
use crate::state::{
    fixture::{grant, key, member, source},
    part_for,
};

const EDGE: NodeId = NodeId(4);
/// Other nodes have these, but the edge must not.
const HIDDEN: [&str; 3] = ["payroll", "auditors", "admins-read"];

/// Waits until `node` has applied everything, and returns its state.
async fn caught_up(leader: &RaftNode, node: &RaftNode) -> ControlState {
    node.wait_applied(leader.read_index().await.unwrap(), Duration::from_secs(10)).await.unwrap();
    (*node.state()).clone()
}

async fn declare(leader: &RaftNode, name: &str) {
    let declared = leader.propose(Command::put(Resource::Source(source(name)))).await;
    assert!(matches!(declared, Ok(Outcome::Applied { .. })));
}

async fn give(leader: &RaftNode, name: &str, node: NodeId) {
    let role = Role::Edge(SourceName::new(name).unwrap());
    let command = Command::Assign { at: leader.state().epoch, changes: vec![RoleChange { role, node, held: true }] };
    assert!(matches!(leader.propose(command).await, Ok(Outcome::Done { .. })));
}

#[tokio::test(start_paused = true)]
async fn an_edge_s_log_has_its_part_of_the_state_and_nothing_else() {
    let (world, leader) = World::formed(3).await;
    declare(&leader, "archive").await;
    declare(&leader, "payroll").await;
    let policy = Command::Govern(GovernCommand::PutKey { key: Box::new(key("auditors", 1)) });
    leader.propose(policy).await.unwrap();
    let allowed = Some([Allowed::Edge(SourceName::new("archive").unwrap())].into());
    leader.propose(Command::PutGrant { grant: Grant { allowed, ..grant("edge", 1) } }).await.unwrap();
    let admit = Command::Admit { grant: "edge".into(), member: Box::new(member(4)), now_unix_ms: 1 };
    assert!(matches!(leader.propose(admit).await, Ok(Outcome::Admitted { node: EDGE, .. })));
    give(&leader, "payroll", NodeId(1)).await;

    let edge = world.start(4).await;
    leader.add_learner(EDGE, Reader::Part).await.unwrap();
    assert_eq!(caught_up(&leader, &edge).await, part_for(EDGE, &leader.state()));
    assert!(edge.state().sources.is_empty() && edge.state().member(EDGE).is_some());

    // Later commits arrive the same way.
    give(&leader, "archive", EDGE).await;
    assert_eq!(caught_up(&leader, &edge).await.sources.len(), 1);

    // After a restart it has its part from its own disk.
    world.kill(4).await;
    let edge = world.start(4).await;
    assert_eq!(caught_up(&leader, &edge).await, part_for(EDGE, &leader.state()));

    // A new leader continues.
    world.kill(leader.id().0).await;
    let next = world.leader().await;
    assert_eq!(caught_up(&next, &edge).await, part_for(EDGE, &next.state()));
    declare(&next, "payroll_2027").await;
    assert_eq!(caught_up(&next, &edge).await, part_for(EDGE, &next.state()));

    // It is away for so long that it gets a snapshot.
    world.kill(4).await;
    let sent = world.snapshots.load(std::sync::atomic::Ordering::Relaxed);
    for i in 0..3000 {
        next.propose(Command::PutGrant { grant: grant(&format!("token-{}", i % 7), i) }).await.unwrap();
    }
    let edge = world.start(4).await;
    assert_eq!(caught_up(&next, &edge).await, part_for(EDGE, &next.state()));
    assert!(world.snapshots.load(std::sync::atomic::Ordering::Relaxed) > sent, "it got entries instead of a snapshot");

    for hidden in HIDDEN {
        assert!(world.disk(2).holds(hidden) || world.disk(3).holds(hidden), "no node has `{hidden}`");
        assert!(!world.disk(4).holds(hidden), "`{hidden}` is on the edge's disk");
    }
    assert!(world.disk(4).holds("archive"));
}
