//! Audit files of earlier releases, and of later ones, which these tests imitate by extending a recorded chain.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use greylag_governance::audit::{Chain, FORMAT, Line};
use greylag_tests::{stderr_of_failure, stdout_of};
use serde_json::{Value, from_value, json};

use super::{
    fixture::{Fixture, list_commits},
    stored::ROWS,
};

pub const FIRST_FILE: &str = "single/audit/audit-00000000000000000001.ndjson";
const QUERY: &str = "00000000-0000-4000-8000-000000000001";

fn parse_values(text: &str) -> Vec<Value> {
    serde_json::Deserializer::from_str(text).into_iter().map(Result::unwrap).collect()
}

pub fn read_lines(file: &Path) -> Vec<Value> {
    parse_values(&fs::read_to_string(file).unwrap())
}

/// The files of a node's chain, in order.
fn read_chain(fixture: &Fixture, node: &str) -> BTreeMap<PathBuf, String> {
    let paths = fs::read_dir(fixture.path(node).join("audit")).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("audit-"));
    paths.map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// Changes the records of a node's last file, and gives them all correct hashes.
fn rewrite_last_file(fixture: &Fixture, node: &str, change: impl FnOnce(&mut Vec<Value>)) -> PathBuf {
    let (path, text) = read_chain(fixture, node).pop_last().unwrap();
    let Line { sequence: first, mut previous, .. } = Line::read(text.lines().next().unwrap().as_bytes()).unwrap();
    let mut records: Vec<_> = parse_values(&text).iter().map(|line| line["record"].clone()).collect();
    let (mesh, node) = from_value(json!([records[0]["mesh"], records[0]["node"]])).unwrap();
    change(&mut records);
    let mut bytes = Vec::new();
    for (sequence, record) in (first..).zip(records.iter().map(Value::to_string)) {
        let hash = Chain { mesh, node }.hash(sequence, &previous, record.as_bytes());
        Line { sequence, previous, hash, record: record.as_bytes() }.write(&mut bytes);
        previous = hash;
    }
    fs::write(&path, bytes).unwrap();
    path
}

fn verify_single(fixture: &Fixture) -> Value {
    parse_values(&stdout_of(&fixture.run_offline(&["audit", "verify", "--json", "single"])))[0]["chains"][0].take()
}

fn export_single(fixture: &Fixture) -> Vec<Value> {
    stdout_of(&fixture.run_offline(&["audit", "export", "--format", "ndjson", "--out", "exported", "single"]));
    read_lines(&fixture.path("exported"))
}

fn show_query(fixture: &Fixture, query: &str) -> Vec<Value> {
    let shown = stdout_of(&fixture.run_offline(&["audit", "show", "--query", query, "single"]));
    parse_values(&shown).iter().map(|row| row["record"].clone()).collect()
}

fn expect_finding(fixture: &Fixture, fault: &str) {
    let output = fixture.run_offline(&["audit", "verify", "."]);
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && report.contains(&format!("{fault}: ")), "{report}");
}

/// Runs a statement at the single node, and checks that its chain has only grown.
fn continue_chain(fixture: &mut Fixture) {
    let (files, last) = (read_chain(fixture, "single"), verify_single(fixture)["last"].as_u64().unwrap());
    let key = fixture.answers("single").admin_key.clone();
    fixture.set_clock(0);
    fixture.start_node("single", &[]);
    let earlier = "SELECT gateway, claimed FROM system.audit WHERE statement = 'none'";
    assert_eq!(fixture.wait_for_rows("single", &key, earlier), "gateway,claimed\nflight,request_id=r-1");
    fixture.kill_nodes();
    assert!(verify_single(fixture)["last"].as_u64().unwrap() > last);
    let grown = read_chain(fixture, "single");
    assert!(files.iter().all(|(path, text)| grown[path].starts_with(text)));
}

#[test]
fn every_chain_is_verified_shown_and_exported() {
    for commit in list_commits() {
        let fixture = Fixture::unpack(&commit);
        let report = stdout_of(&fixture.run_offline(&["audit", "verify", "a", "b", "c", "edge"]));
        assert!(report.contains("confirmed up to") && !report.contains("later release"), "{report}");
        let rows = export_single(&fixture);
        assert_eq!(verify_single(&fixture)["records"], rows.len());
        let change = rows.iter().find(|row| row["request_id"] == "r-1").unwrap();
        assert_eq!([&change["claimed_request_id"], &change["door"], &change["gateway"]], ["r-1", "flight", "flight"]);
        let masked = rows.iter().find(|row| row["principal"] == "ada" && row["rows"] == 2).unwrap();
        assert_eq!(masked["masks"], json!(["clinic.main.people.name=hash"]));
        assert_eq!(masked["sources"], json!(["clinic@n1"]));
        let ended = show_query(&fixture, masked["query"].as_str().unwrap()).pop().unwrap();
        assert_eq!([&ended["statement"], &ended["door"], &ended["gateway"]], [ROWS, "flight", "flight"]);
    }
}

#[test]
fn every_chain_is_continued() {
    for commit in list_commits() {
        let mut fixture = Fixture::unpack(&commit);
        continue_chain(&mut fixture);
        // The node was killed during a statement. Only c2e87b9 kept no list of those that run.
        let is_reported = export_single(&fixture).iter().any(|row| row["kind"] == "began" && row["action"] == "unread");
        assert_eq!(is_reported, commit != "c2e87b9");
    }
}

#[test]
fn records_of_a_later_release_are_kept_and_continued() {
    let mut fixture = Fixture::unpack("a142822");
    let lines = read_lines(&fixture.path(FIRST_FILE));
    let [mut began, mut ended] = ["began", "statement"].map(|kind| {
        let mut record = lines.iter().find(|line| line["record"]["kind"] == kind).unwrap()["record"].clone();
        (record["query"], record["door"]) = (json!(QUERY), json!("flight"));
        record
    });
    began["who"]["device"] = json!("laptop");
    (ended["outcome"], ended["code"]) = (json!("suspended"), json!("GL8888"));
    let later = [began, json!({ "kind": "lineage", "at_unix_ms": 7, "query": QUERY }), ended];
    let file = rewrite_last_file(&fixture, "single", |records| records.extend(later.clone()));

    let report = stdout_of(&fixture.run_offline(&["audit", "verify", "single"]));
    assert!(report.contains("3 records of a later release") && !report.contains(QUERY), "{report}");
    assert_eq!(show_query(&fixture, QUERY), later);
    let rows = export_single(&fixture);
    let whole: Vec<_> = rows.iter().filter_map(|row| row["later_record"].as_str()).flat_map(parse_values).collect();
    assert_eq!(whole, later);
    let last = rows.last().unwrap();
    assert_eq!([&last["principal"], &last["outcome"], &last["code"]], ["admin", "suspended", "GL8888"]);
    continue_chain(&mut fixture);

    fs::write(&file, fs::read_to_string(&file).unwrap().replace("laptop", "tablet")).unwrap();
    expect_finding(&fixture, "changed");
}

#[test]
fn a_later_format_is_refused_untouched() {
    let mut fixture = Fixture::unpack("a142822");
    let next = verify_single(&fixture)["last"].as_u64().unwrap() + 1;
    // In today's format, zero bytes are the remains of a power cut, which a node removes.
    let content = format!("{}\n\0\0other", json!({ "record": { "kind": "segment", "format": FORMAT + 1 } }));
    fs::write(fixture.path(&format!("single/audit/audit-{next:020}.ndjson")), content).unwrap();
    let files = read_chain(&fixture, "single");
    for verb in [&["verify"][..], &["show", "--query", QUERY], &["export", "--format", "ndjson", "--out", "exported"]] {
        let output = fixture.run_offline(&[&["audit"], verb, &["single"]].concat());
        assert!(stderr_of_failure(&output).contains("GL4009"), "{output:?}");
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(!report.contains("forged") && !report.contains("clean"), "{report}");
    }
    fixture.set_clock(0);
    fixture.start_node("single", &[]);
    fixture.wait_for(|fixture| {
        let error = stderr_of_failure(&fixture.run_as_admin("single", &["sql", "-c", "SELECT 1"]));
        if error.contains("GL4009") { Ok(()) } else { Err(error) }
    });
    assert_eq!(read_chain(&fixture, "single"), files);
}

#[test]
fn tampering_does_not_pass_for_another_release() {
    let fixture = Fixture::unpack("c2e87b9");
    let original = fs::read_to_string(fixture.path(FIRST_FILE)).unwrap();
    for (from, to) in [("\"change\"", "\"later\""), ("\"door\"", "\"gateway\""), ("\"format\":1", "\"format\":99")] {
        fs::write(fixture.path(FIRST_FILE), original.replacen(from, to, 1)).unwrap();
        expect_finding(&fixture, "changed");
    }
    fs::write(fixture.path(FIRST_FILE), original).unwrap();
    rewrite_last_file(&fixture, "a", |_| {});
    stdout_of(&fixture.run_offline(&["audit", "verify", "."]));
    // With correct hashes, the other nodes contradict it.
    rewrite_last_file(&fixture, "a", |records| records[1]["kind"] = json!("later"));
    expect_finding(&fixture, "forged");
    // A folder that is refused hides nothing in the others.
    rewrite_last_file(&fixture, "b", |records| records[0]["format"] = json!(FORMAT + 1));
    expect_finding(&fixture, "forged");
}
