//! Nodes that find each other without seeds, through announcements: over an in-memory bus that also carries false ones,
//! and by real multicast on loopback if the system allows it.

use std::{
    net::{Ipv4Addr, UdpSocket},
    sync::{Arc, Mutex},
    time::Duration,
};

use greylag_cluster::{
    Environment,
    environment::{Announcement, Announcements, LocalDiscovery, Notice},
};
use greylag_protocol::{ErrorCode, NodeId};
use tokio::sync::mpsc;

use crate::node::{Node, Site, Starting, assert_code, founding_sites, until};

/// Delivers every announcement to all nodes, including false ones.
#[derive(Debug, Clone, Default)]
struct Bus(Arc<Mutex<Said>>);

#[derive(Debug, Default)]
struct Said {
    notices: Vec<Notice>,
    ears: Vec<mpsc::Sender<Notice>>,
}

impl Bus {
    fn say(&self, notice: Notice) {
        let mut said = self.0.lock().unwrap();
        said.notices.push(notice.clone());
        said.ears.retain(|ear| ear.try_send(notice.clone()).is_ok());
    }

    /// Sends a copy of a node's announcement with another name and address.
    fn lie(&self, like: usize, instance: &str, address: &str) {
        let Notice::Here { mut properties, .. } = self.0.lock().unwrap().notices[like].clone() else { panic!() };
        properties.iter_mut().find(|(key, _)| key == "addr").unwrap().1 = address.into();
        self.say(Notice::Here { instance: instance.into(), properties });
    }
}

impl LocalDiscovery for Bus {
    fn enter(&self, announcement: Option<Announcement>) -> std::io::Result<Announcements> {
        let (ear, heard) = mpsc::channel(64);
        let mut said = self.0.lock().unwrap();
        said.notices.iter().for_each(|notice| ear.try_send(notice.clone()).unwrap());
        said.ears.push(ear);
        drop(said);
        if let Some(Announcement { instance, properties, .. }) = announcement {
            let properties = properties.into_iter().map(|(key, value)| (key, value.into_bytes())).collect();
            self.say(Notice::Here { instance, properties });
        }
        Ok(Announcements { heard, presence: Box::new(()) })
    }
}

/// Sites with one token and no seeds.
fn seedless(count: usize) -> Vec<Site> {
    let mut sites = founding_sites(count);
    for site in &mut sites {
        site.config.seeds.clear();
        site.config.discovery.mdns = true;
    }
    sites
}

fn start_on(bus: &Bus, site: &Site) -> Starting {
    let environment = Environment::real(site.dir.path().to_owned()).unwrap();
    site.start_on(Environment { local_discovery: Arc::new(bus.clone()), ..environment })
}

fn same_mesh(nodes: &[Node]) {
    for node in nodes {
        assert_eq!(node.mesh.id(), nodes[0].mesh.id());
        until("everybody", || node.mesh.state().members.len() == nodes.len());
    }
}

#[test]
fn nodes_without_seeds_form_one_mesh_whatever_strangers_say_and_others_join_it() {
    let (bus, sites) = (Bus::default(), seedless(3));
    // A node of another mesh with the same name starts first and waits for its own peers.
    let unknown_peers = seedless(2);
    let unknown = start_on(&bus, &unknown_peers[0]);
    until("it has announced itself", || !bus.0.lock().unwrap().notices.is_empty());
    bus.say(Notice::Here { instance: "noise".into(), properties: vec![("v".into(), vec![0xff; 200])] });
    bus.lie(0, "nobody", "127.0.0.1:9");
    bus.lie(0, "nowhere", "nowhere.invalid:9");
    bus.lie(0, "bad", "0.0.0.0:9");
    let starting: Vec<Starting> = sites.iter().map(|site| start_on(&bus, site)).collect();
    let mut nodes: Vec<Node> = starting.into_iter().map(Starting::settled).collect();
    same_mesh(&nodes);
    assert!(!unknown.is_finished(), "it must not join this mesh");

    let mut late = Site::new("late", "127.0.0.1:0".parse().unwrap());
    late.config.discovery.mdns = true;
    late.config.join_token = Some(nodes[0].token(1, Duration::from_secs(60)));
    nodes.push(start_on(&bus, &late).settled());
    same_mesh(&nodes);
    assert_eq!(nodes[3].id(), NodeId(4));
    // A used-up token is refused, as with seeds.
    let mut spent = Site::new("spent", "127.0.0.1:0".parse().unwrap());
    spent.config = greylag_config::NodeConfig { name: "spent".into(), listen: spent.config.listen, ..late.config };
    assert_code(&start_on(&bus, &spent).refused(), ErrorCode::JoinTokenSpent);
    unknown.kill();
    nodes.into_iter().for_each(Node::shut_down);
}

#[test]
fn nobody_founds_a_mesh_for_having_found_nobody() {
    // Two nodes that only join, and on another bus one that lacks a peer.
    let (bus, elsewhere, mut sites) = (Bus::default(), Bus::default(), seedless(2));
    sites.iter_mut().for_each(|site| site.config.expect = 1);
    let mut starting: Vec<Starting> = sites.iter().map(|site| start_on(&bus, site)).collect();
    let short = seedless(2);
    starting.push(start_on(&elsewhere, &short[0]));
    // Longer than the initial search, after which they could found a mesh.
    std::thread::sleep(Duration::from_secs(6));
    assert!(starting.iter().all(|node| !node.is_finished()));
    starting.into_iter().for_each(Starting::kill);
}

/// Checks whether multicast packets arrive on loopback.
fn multicast_passes() -> std::io::Result<()> {
    let (group, lo) = (Ipv4Addr::new(224, 0, 0, 251), Ipv4Addr::LOCALHOST);
    let ear = UdpSocket::bind((group, 0))?;
    ear.join_multicast_v4(&group, &lo)?;
    ear.set_read_timeout(Some(Duration::from_secs(2)))?;
    let mouth = UdpSocket::bind((lo, 0))?;
    mouth.send_to(b"?", ear.local_addr()?)?;
    ear.recv(&mut [0; 1]).map(drop)
}

#[test]
#[ignore = "needs multicast on loopback: `tests/run multicast` runs it where that works"]
fn nodes_find_each_other_by_real_multicast() {
    multicast_passes().expect("no multicast on loopback");
    let mut sites = seedless(3);
    // Other tests may run on this machine.
    let name = format!("mesh-{}", uuid::Uuid::new_v4());
    sites.iter_mut().for_each(|site| site.config.mesh = name.clone());
    let mut nodes: Vec<Node> = crate::node::form(&sites);
    println!("found_ms={}", nodes.iter().map(|node| node.took).max().unwrap().as_millis());
    same_mesh(&nodes);
    let mut late = Site::new("late", "127.0.0.1:0".parse().unwrap());
    (late.config.mesh, late.config.discovery.mdns) = (name, true);
    late.config.join_token = Some(nodes[1].token(1, Duration::from_secs(60)));
    nodes.push(late.run());
    println!("joined_ms={}", nodes[3].took.as_millis());
    same_mesh(&nodes);
    nodes.into_iter().for_each(Node::shut_down);
}
