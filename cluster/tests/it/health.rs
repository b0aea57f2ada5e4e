//! Health problems of whole nodes, and how they are told apart: a stalled node, a lost one, one cut off in one
//! direction, one with a full disk.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use greylag_cluster::{
    Environment, LinkState,
    environment::{Disk, Probe},
    health::HealthProblem,
};
use greylag_protocol::{NodeId, state::MemberStatus};

use crate::{
    cut::form_with_cuts,
    node::{Node, form, founding_sites, until},
};

fn problem(requested: &Node, of: NodeId) -> HealthProblem {
    requested.block_on(requested.mesh.health())[&of].problem
}

fn all_well(nodes: &[&Node]) {
    let well = |requested: &Node| nodes.iter().all(|node| problem(requested, node.id()) == HealthProblem::Ok);
    until("all nodes are healthy", || nodes.iter().all(|node| well(node)));
}

#[test]
fn a_node_that_stands_still_is_told_from_one_that_is_gone() {
    let sites = founding_sites(3);
    let mut nodes = form(&sites);
    all_well(&nodes.iter().collect::<Vec<_>>());
    let (gone, still) = (nodes.pop().unwrap(), nodes.pop().unwrap());
    let (gone_id, still_id) = (gone.id(), still.id());
    let requested = &nodes[0];

    let looked_at = sites[1].config.listen;
    assert_eq!(requested.block_on(requested.mesh.environment().sockets.probe(looked_at)), Probe::Answers);
    // Its only thread sleeps: nothing is sent, read or closed, as under SIGSTOP.
    still.spawn(async { std::thread::sleep(Duration::from_secs(6)) });
    until("it is stalled", || problem(requested, still_id) == HealthProblem::Stalled);
    until("and lost", || requested.link(still_id) == Some(LinkState::Lost));
    assert_eq!(problem(requested, still_id), HealthProblem::Stalled, "it still counts as stalled");
    until("it is back", || requested.link(still_id) == Some(LinkState::Connected));
    let health = requested.block_on(requested.mesh.health()).remove(&still_id).unwrap();
    assert_eq!(health.problem, HealthProblem::Stalled, "it reports the stall itself: {health:?}");
    assert!(health.detail.unwrap().contains("stalled for"));

    gone.kill();
    until("it is down", || requested.status(gone_id) == Some(MemberStatus::Down));
    let health = requested.block_on(requested.mesh.health()).remove(&gone_id).unwrap();
    assert_eq!(health.problem, HealthProblem::Unreachable);
    assert_eq!(health.detail.as_deref(), Some("nothing listens at its address"));
}

#[test]
fn a_partition_in_one_direction_is_seen_by_everybody_and_is_over_when_it_is() {
    let sites = founding_sites(3);
    let (nodes, cuts) = form_with_cuts(&sites);
    let all: Vec<&Node> = nodes.iter().collect();
    all_well(&all);

    // Packets from the first node to the last are lost; packets in the other direction arrive.
    cuts[0].drop_to(&sites[2]);
    for requested in &all {
        until("both ends are reported", || {
            [0, 2].iter().all(|end| problem(requested, nodes[*end].id()) == HealthProblem::OneWay)
        });
        assert_eq!(problem(requested, nodes[1].id()), HealthProblem::Ok);
    }
    let health = nodes[1].block_on(nodes[1].mesh.health()).remove(&nodes[2].id()).unwrap();
    let (hears, heard) = (nodes[0].id(), nodes[2].id());
    assert_eq!(
        health.detail.unwrap(),
        format!("{hears} receives from {heard}, but {heard} does not receive from {hears}")
    );

    cuts[0].drop_to(&sites[1]);
    until("the first node reaches no other", || nodes[1].link(nodes[0].id()) == Some(LinkState::Lost));
    until("it still receives from them", || problem(&nodes[0], nodes[1].id()) == HealthProblem::OneWay);
    cuts[0].heal();
    all_well(&all);
}

/// A disk with a configurable amount of free space.
#[derive(Debug)]
struct Gauge {
    real: Arc<dyn Disk>,
    free: Arc<Mutex<u64>>,
}

impl Disk for Gauge {
    fn database(&self, name: &str) -> io::Result<Box<dyn redb::StorageBackend>> {
        self.real.database(name)
    }
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.real.read(name)
    }
    fn write(&self, name: &str, content: &[u8], secret: bool) -> io::Result<()> {
        self.real.write(name, content, secret)
    }
    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(Some(*self.free.lock().unwrap()))
    }
}

#[test]
fn a_node_with_a_full_disk_says_so_and_stays_a_member() {
    let site = founding_sites(1).remove(0);
    let mut environment = Environment::real(site.dir.path().to_owned()).unwrap();
    let free = Arc::new(Mutex::new(5));
    environment.disk = Arc::new(Gauge { real: environment.disk, free: free.clone() });
    let node = site.start_on(environment).settled();
    until("the full disk is reported", || problem(&node, node.id()) == HealthProblem::DiskFull);
    let health = node.block_on(node.mesh.health()).remove(&node.id()).unwrap();
    assert_eq!(health.detail.as_deref(), Some("free space: 5 bytes"));
    assert_eq!(node.status(node.id()), Some(MemberStatus::Up));
    *free.lock().unwrap() = site.config.limits.disk_free_bytes_min * 2;
    until("it is healthy again", || problem(&node, node.id()) == HealthProblem::Ok);
}
