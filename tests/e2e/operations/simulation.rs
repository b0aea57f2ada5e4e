//! The examples of docs/simulation.md, beside three nodes and a restricted edge.

use super::*;

const PAGE: &str = include_str!("../../../docs/simulation.md");

fn find_block(marker: &str) -> &'static str {
    PAGE.split_once(marker).unwrap().1.split_once("```\n").unwrap().0
}

#[test]
fn a_running_mesh_is_exported_and_simulated() {
    let dir = tempfile::tempdir().unwrap();
    let rack = form_rack(dir.path());
    let mut edge = Machine::new(load_preset("edge.toml", dir.path(), "edge", &[rack[0].0.config.listen]));
    edge.start_with_token(&rack[0].follow_page("greylag token create --role"));
    rack[0].declare_orders("customer-7");
    let odd = "Item: name,no,at,price\nsecret,true,2026-01-02T03:04:05Z,1.5\n";
    fs::write(rack[0].locate("lake").join("Big Sales.csv"), odd).unwrap();
    rack[0].wait_for_value(r#"SELECT count(*) FROM \"Big Sales\""#, "1");
    stdout_of(&rack[0].run("greylag sql -c 'CREATE VIEW few AS SELECT id FROM items'"));

    let report = stdout_of(&rack[0].run(&format!("set -e\n{}", find_block("<!-- tested -->\n```sh\n"))));
    assert_contains(&report, "losing site customer-7 stops `orders`: its only edge is there");
    let exported = fs::read_to_string(dir.path().join("mine.yaml")).unwrap();
    for part in ["rack-a3", "edge:orders", "outbound_only: true", "latency_ms", "Item: name", "kind: View"] {
        assert_contains(&exported, part);
    }
    assert!(!exported.contains("secret"), "{exported}");
}

#[test]
fn the_manuals_topology_runs_from_the_presets() {
    let dir = tempfile::tempdir().unwrap();
    for folder in ["presets", "clinic"] {
        let original = Path::new(env!("CARGO_MANIFEST_DIR")).join("../config").join(folder);
        std::os::unix::fs::symlink(original, dir.path().join(folder)).unwrap();
    }
    fs::write(dir.path().join("mesh.yaml"), find_block("<!-- topology -->\n```yaml\n")).unwrap();
    let arguments = ["simulate", "--topology", "mesh.yaml", "--seconds", "10"];
    let report = stdout_of(&Command::new(binary()).args(arguments).current_dir(&dir).output().unwrap());
    assert_contains(&report, "losing site a stops all changes of the mesh: 2 of its 3 voters are there");
}
