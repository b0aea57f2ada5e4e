//! Protocol levels: what waits for a higher one, and which nodes are too old. `level_max` stands for an older release.

use std::{collections::BTreeMap, fs, path::PathBuf};

use greylag_protocol::{
    ErrorCode, MeshError,
    level::{Level, Release},
    state::{Command, DesiredRole, Role, RoleCount},
};

use crate::{
    node::{Node, PATIENCE, Site, assert_code, edge_site, form, founding_sites, joining_site, until},
    refusal::dial_as,
};

const FORMER: Level = Level(Level::NEWEST.0 - 1);

fn raise_level(node: &Node) -> Result<(), MeshError> {
    node.block_on(node.mesh.propose(Command::RaiseLevel { to: Level::NEWEST })).map(drop)
}

fn assert_too_old(error: &MeshError) {
    assert!(error.code == ErrorCode::ProtocolVersion && error.message.contains("is too old"), "{error}");
}

fn read_files(site: &Site) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(site.dir.path()).unwrap().map(|entry| entry.unwrap().path());
    paths.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

#[test]
fn a_missing_role_is_added_once_the_level_is_raised() {
    let mut sites = founding_sites(2);
    sites[1].config.level_max = Some(Level::OLDEST);
    let mut nodes = form(&sites);
    let (old, new) = (nodes.remove(1), nodes.remove(0));
    assert_eq!(new.mesh.state().level, Level::OLDEST);
    // Like a mesh that was founded before the role existed.
    new.block_on(new.mesh.propose(Command::Want { role: Role::Policy, desired: None })).unwrap();
    until("the role is gone", || !new.mesh.state().held.contains_key(&Role::Policy));
    let desired = DesiredRole { count: RoleCount::All, labels: BTreeMap::new() };
    let early = new.block_on(new.mesh.propose(Command::AddRole { role: Role::Policy, desired }));
    assert_code(&early.unwrap_err(), ErrorCode::LevelTooLow);
    assert!(raise_level(&new).unwrap_err().message.contains("`node-1`"));

    old.shut_down();
    sites[1].config.level_max = None;
    let upgraded = sites[1].run();
    assert!(!new.mesh.state().desired.contains_key(&Role::Policy));
    until("the level is raised", || raise_level(&new).is_ok());
    until("both hold the role", || upgraded.mesh.state().live_holders(&Role::Policy).len() == 2);
}

#[test]
fn an_older_release_refuses_the_directory_untouched() {
    let mut site = founding_sites(1).remove(0);
    let (node, file) = (site.run(), site.dir.path().join("level"));
    until("the level is noted", || file.exists());
    node.kill();
    let before = read_files(&site);
    site.config.level_max = Some(FORMER);
    assert_too_old(&site.start().refused());
    assert!(read_files(&site) == before);
    // The log tells it too.
    fs::remove_file(&file).unwrap();
    assert_too_old(&site.start().refused());
    site.config.level_max = None;
    assert_eq!(site.run().mesh.state().level, Level::NEWEST);
}

#[test]
fn only_an_edge_joins_one_level_behind_and_a_refusal_spends_no_token() {
    let site = founding_sites(1).remove(0);
    let node = site.run();
    let (mut edge, mut other) = (edge_site(&node), joining_site("other", &[&node], &node.token(1, 10 * PATIENCE)));
    (edge.config.level_max, other.config.level_max) = (Some(FORMER), Some(FORMER));
    assert_eq!(edge.run().mesh.state().level, Level::NEWEST);
    assert_too_old(&other.start().refused());
    other.config.level_max = None;
    other.run();
}

#[test]
fn a_member_that_has_missed_the_raise_and_gone_back_is_told_why_it_has_no_link() {
    let mut sites = founding_sites(3);
    sites[2].config.level_max = Some(FORMER);
    let mut nodes = form(&sites);
    nodes.remove(2).shut_down();
    sites[2].config.level_max = None;
    let upgraded = sites[2].run();
    let id = upgraded.id();
    until("it has reported", || nodes[0].mesh.state().releases.get(&id) == Some(&Release::current(None)));
    upgraded.shut_down();
    until("the level is raised", || raise_level(&nodes[0]).is_ok());
    until("both know it", || nodes.iter().all(|node| node.mesh.state().level == Level::NEWEST));

    sites[2].config.level_max = Some(FORMER);
    let old = sites[2].run();
    until("it is told", || old.mesh.link_error(nodes[0].id()).is_some_and(|e| e.message.contains("is too old")));
    until("its health says so", || {
        nodes[0].block_on(nodes[0].mesh.health())[&id].detail.as_ref().is_some_and(|why| why.contains("is too old"))
    });
    assert_eq!(old.mesh.state().level, FORMER);
}

#[test]
fn releases_without_levels_are_told_that_they_are_too_old() {
    let site = founding_sites(1).remove(0);
    let node = site.run();
    for protocol in ["greylag/1", "greylag-join/1"] {
        assert_too_old(&dial_as(&node, None, protocol.as_bytes()));
    }
}
