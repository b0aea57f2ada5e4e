//! Members that start again under other conditions: new addresses, a corrected clock, no join token.

use std::{sync::Arc, time::Duration};

use greylag_cluster::{Environment, LinkState, environment::Clock};
use greylag_protocol::{ErrorCode, state::Command};

use crate::node::{
    Node, Site, Starting, assert_code, edge_site, form, founding_sites, free_addresses, joining_site, until,
};

#[derive(Debug)]
struct DaysAhead(Arc<dyn Clock>, u64);

impl Clock for DaysAhead {
    fn unix_ms(&self) -> u64 {
        self.0.unix_ms() + self.1 * 86_400_000
    }
}

/// Three voters and an edge, all stopped.
fn create_stopped_mesh() -> Vec<Site> {
    let mut sites = founding_sites(3);
    let nodes = form(&sites);
    sites.push(edge_site(&nodes[0]));
    sites[3].run().shut_down();
    nodes.into_iter().for_each(Node::kill);
    sites
}

/// Runs all nodes until each is linked to all others and knows their addresses.
fn assert_mesh_resumes(sites: &[Site], days_ahead: u64) {
    let start = |site: &Site| {
        let real = Environment::real(site.dir.path().to_owned()).unwrap();
        site.start_on(Environment { clock: Arc::new(DaysAhead(real.clock.clone(), days_ahead)), ..real })
    };
    let starting: Vec<Starting> = sites.iter().map(start).collect();
    let nodes: Vec<Node> = starting.into_iter().map(Starting::settled).collect();
    for node in &nodes {
        for (other, site) in nodes.iter().zip(sites).filter(|(other, _)| other.id() != node.id()) {
            until("a link", || node.link(other.id()) == Some(LinkState::Connected));
            let address = site.config.listen.to_string();
            until("its address", || node.mesh.state().member(other.id()).is_some_and(|m| m.address == address));
        }
    }
    nodes.into_iter().for_each(Node::kill);
}

#[test]
fn all_addresses_change_while_all_certificates_expire_and_one_seed_is_enough() {
    let mut sites = create_stopped_mesh();
    let addresses = free_addresses(4);
    for (site, address) in sites.iter_mut().zip(&addresses) {
        (site.config.listen, site.config.seeds) = (*address, vec![addresses[0].to_string()]);
    }
    assert_mesh_resumes(&sites, 5);
}

#[test]
fn voters_exchange_their_addresses() {
    let mut sites = create_stopped_mesh();
    let addresses = [1, 2, 0].map(|index| sites[index].config.listen);
    sites.iter_mut().zip(addresses).for_each(|(site, address)| site.config.listen = address);
    assert_mesh_resumes(&sites, 0);
}

#[test]
fn certificates_from_the_future_are_replaced() {
    let sites = create_stopped_mesh();
    assert_mesh_resumes(&sites, 400);
    assert_mesh_resumes(&sites, 0);
}

#[test]
fn only_a_fresh_node_needs_its_join_token() {
    let (mut member, mut fresh) = (founding_sites(1).remove(0), founding_sites(1).remove(0));
    member.run().shut_down();
    let missing = format!("file:{}", member.dir.path().join("deleted").display());
    for token in [missing.as_str(), "env:GREYLAG_TEST_NEVER_SET", ""] {
        (member.config.join_token, fresh.config.join_token) = (Some(token.into()), Some(token.into()));
        member.run().shut_down();
        assert_code(&fresh.start().refused(), ErrorCode::InvalidConfig);
    }
}

#[test]
fn a_clean_stop_is_told_from_a_kill() {
    let sites = founding_sites(3);
    let mut nodes = form(&sites);
    let since = tokio::time::Instant::now();
    for is_clean in [true, false] {
        let leaving = nodes.pop().unwrap();
        let id = leaving.id();
        until("they are linked", || {
            nodes[0].mesh.link_error(id).is_none() && nodes[0].link(id) == Some(LinkState::Connected)
        });
        if is_clean {
            leaving.shut_down()
        } else {
            leaving.kill()
        }
        until("the link has ended", || nodes[0].mesh.link_error(id).is_some());
        assert_eq!(nodes[0].mesh.find_clean_stop(id).is_some(), is_clean);
        assert_eq!(nodes[0].block_on(nodes[0].mesh.explains_loss(id, since)), is_clean);
    }
}

#[test]
fn a_link_that_is_back_is_told_from_a_process_that_is_back() {
    let sites = founding_sites(3);
    let mut nodes = form(&sites);
    let (other, since) = (nodes.pop().unwrap(), tokio::time::Instant::now());
    let (node, id) = (&nodes[0], other.id());
    node.mesh.reconnect(id);
    until("the lost link is explained", || node.block_on(node.mesh.explains_loss(id, since)));
    other.kill();
    let _restarted = sites[2].run();
    until("it answers again", || node.block_on(node.mesh.collect_reports()).contains_key(&id));
    assert!(!node.block_on(node.mesh.explains_loss(id, since)));
}

#[test]
fn members_that_were_away_follow_a_leader_that_has_joined_meanwhile() {
    let sites = founding_sites(1);
    let founder = sites[0].run();
    let token = founder.token(2, Duration::from_secs(600));
    let [away, new] = ["away", "new"].map(|name| joining_site(name, &[&founder], &token));
    let away = [away, edge_site(&founder)];
    for site in &away {
        site.run().shut_down();
    }
    let leader = new.run();
    let drain = Command::SetDraining { node: founder.id(), draining: true, now_unix_ms: 0 };
    until("the founder drains", || {
        let _ = founder.block_on(founder.mesh.propose(drain.clone()));
        founder.mesh.state().draining.contains(&founder.id())
    });
    until("the new node leads", || founder.mesh.leader().0 == Some(leader.id()));
    for site in &away {
        let node = site.run();
        until("it has the log", || node.mesh.state().member(leader.id()).is_some());
    }
}

#[test]
fn a_restarted_peer_is_linked_before_its_former_link_has_timed_out() {
    let mut sites = founding_sites(2);
    sites.iter_mut().for_each(|site| site.config.timing.idle_timeout_ms = 600_000);
    let mut nodes = form(&sites);
    // Whichever of the two dials.
    for site in &sites {
        nodes.remove(0).kill();
        nodes.push(site.run());
        for node in &nodes {
            until("a majority", || node.block_on(node.mesh.catch_up()).is_ok());
        }
    }
    nodes.into_iter().for_each(Node::kill);
}
