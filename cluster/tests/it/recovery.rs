//! Recovery from one disk, and nodes that outlive their membership.

use greylag_cluster::{Recovery, restore};
use greylag_protocol::{
    ErrorCode, NodeId,
    state::{Command, RegisterOp, Resource},
};
use tokio::runtime::Runtime;

use crate::node::{
    Node, PATIENCE, Site, Starting, assert_code, create_edge_token, edge_site, form, founding_sites, joining_site,
    until,
};

fn assert_is_turned_away(starting: Starting) {
    let error = starting.outcome().map_or_else(|error| error, |node| node.block_on(node.mesh.stopped()));
    assert_code(&error, ErrorCode::NotAMember);
}

#[test]
fn a_large_state_is_recovered_from_snapshot_and_log_but_not_from_a_learner() {
    let sites = founding_sites(3);
    let nodes = form(&sites);
    let learner = joining_site("learner", &[&nodes[0]], &nodes[0].token(1, PATIENCE));
    learner.run().shut_down();
    let node = &nodes[0];
    // More entries than precede the first snapshot.
    for _ in 0..22 {
        let additions = (0..50).map(|_| node.mesh.change_register("count", RegisterOp::Add { delta: 1 }, None));
        node.block_on(futures::future::join_all(additions));
    }
    for number in 0..160 {
        let policy = Resource::Policy { id: format!("p{number}"), text: "x".repeat(7_000) };
        node.block_on(node.mesh.propose(Command::put(policy))).unwrap();
    }
    node.block_on(node.mesh.catch_up()).unwrap();
    let before = node.mesh.state();
    nodes.into_iter().for_each(Node::shut_down);

    let runtime = Runtime::new().unwrap();
    let refused = runtime.block_on(Recovery::prepare(learner.dir.path())).err().unwrap();
    assert!(refused.message.contains("private keys"), "{refused}");
    let recovery = runtime.block_on(Recovery::prepare(sites[0].dir.path())).unwrap().unwrap();
    runtime.block_on(recovery.commit()).unwrap();
    let node = sites[0].run();
    let joining = joining_site("new", &[&node], &node.token(1, PATIENCE));
    let state = joining.run().mesh.state();
    assert_eq!(state.registers.values, before.registers.values);
    assert!(state.governance.policies == before.governance.policies);
}

#[test]
fn edges_from_before_and_after_the_backup_stop_and_join_the_restored_mesh_with_a_new_token() {
    let lost = founding_sites(1).remove(0);
    let node = lost.run();
    let mut edges = [edge_site(&node), edge_site(&node), edge_site(&node)];
    edges[0].run().shut_down();
    let archive = node.block_on(node.mesh.archive()).unwrap();
    // The restored mesh assigns their ids again: n3 to its voter, n4 to the first node that joins.
    edges[1..].iter().for_each(|edge| edge.run().shut_down());
    node.kill();
    let site = Site::new("restored", lost.config.listen);
    std::fs::create_dir(site.dir.path().join("lost+found")).unwrap();
    Runtime::new().unwrap().block_on(restore(site.dir.path(), &archive)).unwrap();
    let node = site.run();
    edges.each_ref().map(Site::start).into_iter().for_each(assert_is_turned_away);
    for (edge, id) in edges.iter_mut().rev().zip(4..) {
        edge.config.join_token = Some(create_edge_token(&node));
        let joined = edge.run();
        assert_eq!(joined.id(), NodeId(id));
        joined.block_on(joined.mesh.catch_up()).unwrap();
    }
}

#[test]
fn joining_again_takes_a_removal_and_a_new_valid_token() {
    let site = founding_sites(1).remove(0);
    let node = site.run();
    let mut edge = edge_site(&node);
    edge.run().shut_down();
    edge.config.join_token = Some(create_edge_token(&node));
    let member = edge.run();
    assert_eq!(member.id(), NodeId(2), "a member ignores a new token");
    until("it has caught up", || member.mesh.state().grants == node.mesh.state().grants);
    let former_key = member.mesh.state().members[&NodeId(2)].public_key.clone();
    member.shut_down();
    node.block_on(node.mesh.propose(Command::Remove { node: NodeId(2) })).unwrap();
    // Its token has uses left.
    assert_is_turned_away(edge.start());
    let token = create_edge_token(&node);
    edge.config.join_token = Some(format!("{token}ff"));
    assert_is_turned_away(edge.start());
    assert!(!edge.dir.path().join("former-n2").exists());
    edge.config.join_token = Some(token);
    assert_ne!(edge.run().mesh.state().members[&NodeId(3)].public_key, former_key);
}
