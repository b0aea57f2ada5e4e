//! `greylag simulate` as a user runs it. `tests/run` has the fixed seeds, and `simulations/planted` the failing ones.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

const ALONE: &str = "
nodes: [{ name: one }]
documents: '{ kind: Source, name: db, connector: postgres }'
tables:
  db.public.items: { rows: 30, key: id, columns: { id: integer, price: float } }
  db.public.nothing: { rows: 0, columns: { id: integer } }
";

struct Simulated {
    code: i32,
    text: String,
    report: Value,
    page: String,
}

fn prepare(folder: &Path, topology: Option<&str>, flags: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_greylag-simulate"));
    if let Some(text) = topology {
        fs::write(folder.join("my mesh.yaml"), text).unwrap();
        command.args(["--topology", "my mesh.yaml"]);
    }
    command.args(flags.split_whitespace()).current_dir(folder);
    command
}

fn simulate(topology: Option<&str>, flags: &str) -> Simulated {
    let folder = tempfile::tempdir().unwrap();
    let output = prepare(folder.path(), topology, flags).output().unwrap();
    let read = |name: &str| fs::read_to_string(folder.path().join("greylag-simulation").join(name)).unwrap_or_default();
    Simulated {
        code: output.status.code().unwrap(),
        text: String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        report: serde_json::from_str(&read("report.json")).unwrap_or_default(),
        page: read("report.html"),
    }
}

impl Simulated {
    #[track_caller]
    fn expect(self, code: i32, parts: &[&str]) -> Self {
        assert!(
            self.code == code && parts.iter().all(|part| self.text.contains(part)),
            "exit {}:\n{}",
            self.code,
            self.text
        );
        self
    }
}

#[test]
fn a_seed_gives_the_same_run_in_every_process_also_with_logs() {
    let both = simulate(None, "--seconds 8 --seed 6 --seeds 2").expect(0, &["2 passed"]).report;
    let alone = simulate(None, "--seconds 8 --seed 7 --log debug").expect(0, &["joined the mesh"]).report;
    for part in ["trace", "faults", "statements", "events"] {
        assert_eq!(both["runs"][1][part], alone["runs"][0][part]);
        assert_ne!(both["runs"][0][part], alone["runs"][0][part]);
    }
}

#[test]
fn single_points_of_failure_and_missing_coverage_are_named() {
    let parts = [
        "losing site b stops `orders`: both of its edges are there",
        "remedy: add a node that may vote in a further site",
        "never reached: restart rule R0",
        "restart rule R5",
    ];
    let run = simulate(None, "--seconds 1 --keep 0").expect(0, &parts);
    assert!(run.page.contains(parts[0]) && !run.text.contains("losing node"));
    for drawn in ["site shop", "till, never votes, dials out", "20 ms, 20 Mbit/s, 0.2 % loss"] {
        assert!(run.page.contains(drawn), "{drawn}");
    }
    let spread = ALONE.replace("{ name: one }", "{ name: a, site: a }, { name: b, site: b }, { name: c, site: c }");
    simulate(Some(&spread), "--measure")
        .expect(0, &["survives the loss of any one node or site", "until a change commits"]);
}

#[test]
fn a_mesh_that_grows_into_three_zones_survives_the_loss_of_any() {
    let nodes =
        ["a1", "a2", "a3", "b1", "c1"].map(|name| format!("{{ name: {name}, labels: {{ zone: {} }} }}", &name[..1]));
    let topology = ALONE.replace("{ name: one }", &nodes.join(", "));
    let run = simulate(Some(&topology), "--seconds 5 --faults growth");
    let run = run.expect(0, &["survives the loss of any one node or site"]);
    assert!(run.page.contains("the mesh grows by b1, c1"));
}

#[test]
fn the_only_relay_between_two_nodes_that_dial_out_is_named() {
    let nodes = "{ name: hub }, { name: office, roles: [coordinator], outbound_only: true }, \
                 { name: till, roles: [edge:db], outbound_only: true }";
    let topology = ALONE.replace("{ name: one }", nodes).replace("postgres", "postgres, labels: { node: till }");
    let parts = ["office and edge till both only dial out, and losing hub", "remedy: let a second node relay"];
    simulate(Some(&topology), "--measure").expect(0, &parts);
}

#[test]
fn statements_are_judged_while_a_link_is_cut() {
    let nodes = "{ name: a }, { name: b }, { name: c }, { name: edge, roles: [edge:db], outbound_only: true }";
    let topology = ALONE.replace("{ name: one }", nodes).replace("postgres", "postgres, labels: { node: edge }");
    let parts = ["link relayed (1)", "availability judged during a fault (1)", " 0 failed, "];
    simulate(Some(&topology), "--seconds 3 --faults cut-link --keep 1").expect(0, &parts);
}

#[test]
fn one_node_gives_the_rows_that_a_row_filter_leaves() {
    let policy = r#"{ kind: Policy, name: few, text: '@tables("db.public.items") permit (principal, action == Action::"select", resource is Row) when { resource has id && resource.id <= 7 };' }"#;
    let topology =
        ALONE.replace("'{ kind", "|\n  { kind").replace("postgres }'", &format!("postgres }}\n  ---\n  {policy}"))
            + r#"
principals: { clerk: {} }
statements:
  - { name: "7 <b>\e[2J", sql: SELECT * FROM items, as: clerk }
  - { name: "30", sql: SELECT * FROM items }
  - { name: "0", sql: SELECT * FROM nothing }
  - { name: "1", sql: "SELECT random(), avg(price) FROM items", compare: nothing }"#;
    let run = simulate(
        Some(&topology.replace("name: one", r#"name: "<b>\e[2J""#)),
        "--seconds 30 --faults power-cut,full-disk",
    );
    let run = run.expect(0, &[r"losing node <b>\x1B[2J stops `db`"]);
    let answered =
        run.report["runs"][0]["statements"].as_array().unwrap().iter().filter(|call| call["ending"] == "answered");
    let counts: std::collections::BTreeSet<_> = answered
        .map(|call| (call["name"].as_str().unwrap().split(' ').next().unwrap(), call["rows"].as_u64().unwrap()))
        .collect();
    assert_eq!(counts, [("0", 0), ("1", 1), ("30", 30), ("7", 7)].into());
    assert!(run.page.contains("7 &lt;b&gt;") && !run.page.contains("<b>") && !run.text.contains('\x1b'));
}

#[test]
fn restricted_workers_outlast_an_upgrade_and_return_after_their_removal() {
    let nodes = "{ name: one }, { name: w1, roles: [worker] }, { name: w2, roles: [worker] }";
    let topology = ALONE.replace("{ name: one }", nodes);
    let run = |flags: &str| simulate(Some(&topology), &format!("--seconds 2 --log greylag=info {flags}"));
    let upgraded = run("--faults rolling-upgrade").expect(0, &["1 passed"]).text;
    let during = upgraded.split_once("fault 1 begins").unwrap().1.split_once("fault 1 ends").unwrap().0;
    assert_eq!(during.matches("joined the mesh").count(), 3, "{during}");
    run("--faults expired-certificate --seed 5").expect(0, &["setting its identity aside", "1 passed"]);
    let mixed = topology.replacen("[worker]", "[worker, policy]", 1);
    simulate(Some(&mixed), "").expect(2, &["goes with no other role"]);
}

#[test]
fn the_refusal_to_drain_the_only_node_fails_no_run() {
    let run = simulate(Some(ALONE), "--seconds 5 --faults drain").expect(0, &["1 passed"]);
    assert!(run.page.contains("refuses the drain"));
}

#[test]
fn an_edge_that_can_serve_nothing_fails_the_run() {
    let topology = ALONE.replace("{ name: one }", "{ name: one }, { name: edge, site: far, roles: [edge:other] }");
    let topology = topology.replace("postgres", "postgres, labels: { site: far }");
    let replay = "replay: greylag simulate --topology 'my mesh.yaml' --seed 1 --keep 0";
    simulate(Some(&topology), "--keep 0").expect(1, &["`db` has no edge", "breaks sources-answer", replay]);
    simulate(Some(&topology.replace("edge:other", "edge:db")), "--seconds 1 --keep 0").expect(0, &["1 passed"]);
}

#[test]
fn voters_may_be_almost_a_heartbeat_apart() {
    let slower = "timing.heartbeat_ms: 300, timing.election_ms_min: 1000, timing.election_ms_max: 1600";
    for (latency_ms, keys, code, part) in
        [(64, "", 0, "survives"), (99, "", 1, "raise `timing.heartbeat_ms`"), (99, slower, 0, "survives")]
    {
        let nodes = ["a", "b", "c"].map(|name| format!("{{ name: {name}, site: {name}, set: {{ {keys} }} }}"));
        let links = format!("links: [{{ between: ['*', '*'], latency_ms: {latency_ms} }}]");
        simulate(Some(&(ALONE.replace("{ name: one }", &nodes.join(", ")) + &links)), "--seconds 1 --keep 0")
            .expect(code, &[part]);
    }
}

#[test]
fn a_failing_seed_shrinks_and_replays() {
    // The model computes this once, and only expired certificates move the date.
    let topology = format!("{ALONE}statements: [{{ sql: \"SELECT current_date FROM items\" }}]");
    let flags = "--seconds 30 --faults crash,source-stall,expired-certificate";
    let failed = simulate(Some(&topology), &format!("{flags} --seeds 10 --fail-fast"))
        .expect(1, &["breaks right-answers", "shrunk: "]);
    let shrunk = &failed.report["shrunk"];
    assert_eq!(
        (shrunk["faults"].as_array().unwrap().len(), &shrunk["faults"][0]["kind"]),
        (1, &json!("expired-certificate"))
    );
    let replayed =
        simulate(Some(&topology), shrunk["command"].as_str().unwrap().split_once("yaml'").unwrap().1).expect(1, &[]);
    assert_eq!(replayed.report["runs"][0]["trace"], shrunk["trace"]);
}

#[test]
fn mistakes_are_refused_and_not_taken_for_faults_of_the_mesh() {
    for (more, flags, part) in [
        ("statements: [{ name: typo, sql: SELECT nope FROM items }]", "", "GL1003: statement `typo`"),
        ("statements: [{ sql: SELECT * FROM system.nodes }]", "", "only queries over the topology's `tables`"),
        ("link: []", "", "GL6002: `my mesh.yaml`: line 7"),
        ("", "--faults partition", "too few nodes"),
        ("", "--report /dev/null/x", "choose a folder with --report"),
    ] {
        simulate(Some(&format!("{ALONE}{more}")), &format!("--keep 0 {flags}")).expect(2, &[part]);
    }
}

#[test]
fn an_interrupted_command_reports_the_finished_seeds() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = prepare(folder.path(), Some(ALONE), "--seconds 1 --seeds 100000 --keep 0 --report .");
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("seed 1: ok")));
    Command::new("sh").args(["-c", &format!("kill -INT {}", child.id())]).status().unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let report: Value = serde_json::from_slice(&fs::read(folder.path().join("report.json")).unwrap()).unwrap();
    assert!(report["interrupted"] == true && report["passed"].as_u64() > Some(0) && report["failed"] == 0);
}
