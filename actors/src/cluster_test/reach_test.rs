//! The link between the leader and the only edge of a source is cut. Statements succeed wherever there is a path.

use greylag_cluster::{LinkState, placement::NODE_LABEL};
use greylag_protocol::{
    ErrorCode,
    messages::control::{ControlReply, ControlRequest},
    state::{MemberStatus, Role},
};

use super::*;

const ROWS: u64 = 5_000;
/// A dial has succeeded or failed after this time.
const DIAL_MAX: Duration = Duration::from_secs(3);

struct Cut {
    world: World,
    leader: usize,
    edge: usize,
    bystander: usize,
}

async fn cut_edge_from_leader(setup: Setup) -> Cut {
    let world = World::start(3, ROWS, setup).await;
    let mesh = &world.node(0).ctx().mesh;
    let find_leader = || (0..3).find(|which| Some(world.id(*which)) == mesh.leader().0);
    until("a node leads", || find_leader().is_some()).await;
    let leader = find_leader().unwrap_or(0);
    let edge = (leader + 1) % 3;
    let spec = SourceSpec {
        name: SourceName::new("a").unwrap(),
        kind: "fake".into(),
        options: BTreeMap::new(),
        labels: [(NODE_LABEL.into(), mesh.state().members[&world.id(edge)].name.clone())].into(),
        replicas: 1,
    };
    let role = Role::Edge(spec.name.clone());
    world.put(Resource::Source(spec)).await;
    until("the edge runs", || world.node(edge).ctx().directory.actor(&role).is_some()).await;
    for which in 0..3 {
        await_rows(&world, which).await;
    }
    let blocked = [(world.id(edge), tokio::time::Instant::now() + 10 * PATIENCE)];
    world.node(leader).ctx().mesh.block_links(blocked.into());
    Cut { world, leader, edge, bystander: (leader + 2) % 3 }
}

async fn read_at(world: &World, which: usize) -> Result<Vec<RecordBatch>> {
    read(world.node(which).statements().execute(&anybody(), "stream a", None).await?).await
}

async fn await_rows(world: &World, which: usize) {
    let reading = async {
        while read_at(world, which).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, reading).await.expect("the source is not served");
}

over_both!(every_coordinator_is_answered_through_a_relay);
async fn every_coordinator_is_answered_through_a_relay(peers: PeersKind) {
    let Cut { world, leader, edge, bystander } = cut_edge_from_leader(Setup::over(peers)).await;
    let mesh = &world.node(leader).ctx().mesh;
    until("the link is relayed", || mesh.list_relayed_links() == [(world.id(edge), vec![world.id(bystander)])].into())
        .await;
    // The edge has to learn of the new policy through the relay too.
    world.put_policy("another", "permit (principal, action, resource);").await;
    for which in 0..3 {
        assert_eq!(multiset(&read_at(&world, which).await.unwrap()), whole(ROWS, 1));
    }
    world.stop().await;
}

async fn probe(world: &World, from: usize, to: usize) -> Result<ControlReply> {
    world.node(from).ctx().peers()?.call(world.id(to), &Role::Policy, ControlRequest::Probe, PATIENCE).await
}

/// Waits until calls have succeeded for longer than a dial takes. Both ends dial when their link is back, and the second
/// connection may replace the first.
async fn await_steady_calls(world: &World, from: usize, to: usize) {
    let probing = async {
        let mut last_failure = tokio::time::Instant::now();
        while last_failure.elapsed() < DIAL_MAX {
            if probe(world, from, to).await.is_err() {
                last_failure = tokio::time::Instant::now();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, probing).await.expect("calls keep failing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_do_not_depend_on_a_relay_once_the_direct_link_is_back() {
    let Cut { world, leader, edge, bystander } = cut_edge_from_leader(Setup::over(PeersKind::Cluster)).await;
    let ends = [(leader, edge), (edge, leader)];
    let mesh_of = |which: usize| &world.node(which).ctx().mesh;
    let is_direct = |from: usize, to: usize| {
        mesh_of(from).watch_direct_links().borrow().get(&world.id(to)) == Some(&LinkState::Connected)
    };
    for (from, to) in ends {
        until("the link is relayed", || mesh_of(from).list_relayed_links().contains_key(&world.id(to))).await;
    }
    await_steady_calls(&world, leader, edge).await;
    mesh_of(leader).block_links(BTreeMap::new());
    until("the link is direct", || ends.iter().all(|(from, to)| is_direct(*from, *to))).await;
    await_steady_calls(&world, leader, edge).await;

    let blocked = [(world.id(bystander), tokio::time::Instant::now() + 10 * PATIENCE)];
    mesh_of(leader).block_links(blocked.into());
    for (from, to) in ends {
        assert_eq!(probe(&world, from, to).await.unwrap(), ControlReply::Alive);
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_relays_an_edge_that_the_leader_has_lost_serves_the_others_until_a_policy_changes() {
    // A leader that stays in office on a busy machine keeps the edge down.
    let setup = Setup { relays: false, election_ms: Some(2_000), ..Setup::default() };
    let Cut { world, leader, edge, bystander } = cut_edge_from_leader(setup).await;
    let mesh = &world.node(bystander).ctx().mesh;
    until("the edge is down", || mesh.state().members[&world.id(edge)].status == MemberStatus::Down).await;
    assert!(world.node(edge).ctx().mesh.state().epoch < mesh.state().epoch);
    assert_eq!(multiset(&read_at(&world, bystander).await.unwrap()), whole(ROWS, 1));
    assert_eq!(read_at(&world, leader).await.unwrap_err().code, ErrorCode::NoEdge);

    let policy = Resource::Policy { id: "another".into(), text: "permit (principal, action, resource);".into() };
    mesh.propose(Command::put(policy)).await.unwrap();
    mesh.catch_up().await.unwrap();
    let error = read_at(&world, bystander).await.unwrap_err();
    assert!(error.is_retryable(), "an edge that does not know the policies must not serve: {error}");
    world.stop().await;
}
