//! The formats that this build writes have a fixture, and docs/upgrades.md lists those of every fixture.

use std::fs;

use greylag_tests::stdout_of;
use redb::{Database, ReadableDatabase, TableDefinition};

use super::{
    audit::{FIRST_FILE, read_lines},
    fixture::{Fixture, list_commits, locate},
};

/// The numbers in the single node's files: state, log, identity, audit, and the layout of backups.
fn read_formats(fixture: &Fixture) -> [u64; 5] {
    let read_u16 = |name, at: usize| {
        let bytes = fs::read(fixture.path(name)).unwrap();
        u64::from(u16::from_le_bytes([bytes[at], bytes[at + 1]]))
    };
    let log = Database::open(fixture.path("single/raft.redb")).unwrap();
    let meta = log.begin_read().unwrap().open_table(TableDefinition::<&str, &[u8]>::new("meta")).unwrap();
    [
        read_u16("single.backup", 18),
        u64::from_le_bytes(meta.get("format").unwrap().unwrap().value().try_into().unwrap()),
        read_u16("single/node.key", 0),
        read_lines(&fixture.path(FIRST_FILE))[0]["record"]["format"].as_u64().unwrap(),
        read_u16("single.backup", 16),
    ]
}

#[test]
fn the_current_formats_have_a_fixture() {
    let mut fixtures: Vec<_> = list_commits().iter().map(|commit| Fixture::unpack(commit)).collect();
    let recorded: Vec<_> = fixtures.iter().map(read_formats).collect();
    let fresh = &mut fixtures[0];
    fresh.set_clock(0);
    fs::remove_dir_all(fresh.path("single")).unwrap();
    fs::remove_file(fresh.path("single.backup")).unwrap();
    fresh.start_node("single", &[]);
    let token = fresh.wait_for(|f| fs::read_to_string(f.path("single/admin.token")).map_err(|e| e.to_string()));
    fresh.wait_for_rows("single", token.trim(), "SELECT 1");
    stdout_of(&fresh.run_as("single", token.trim(), &["snapshot", "save", "single.backup"]));
    fresh.kill_nodes();
    let current = read_formats(fresh);
    assert!(recorded.contains(&current), "{current:?} is not among {recorded:?}: see tests/compat/README.md");
}

#[test]
fn the_manual_lists_every_fixture() {
    let manual = fs::read_to_string(locate("../../docs/upgrades.md")).unwrap();
    for commit in list_commits() {
        let [state, log, identity, audit, _] = read_formats(&Fixture::unpack(&commit));
        let cells = format!("| {state} | {log} | {identity} | {audit} |");
        let is_listed = manual.lines().any(|line| line.contains(&commit) && line.contains(&cells));
        assert!(is_listed, "docs/upgrades.md needs the row `| {commit} {cells}`");
    }
}
