//! Topology files: what they become, and how mistakes in them are reported.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::path::{Path, PathBuf};

use greylag_config::AuditMode;
use greylag_server::cases::flatten_error;
use rand::{Rng, seq::IndexedRandom};

use super::load::{BUILT_IN, load_topology, parse_topology};
use crate::{model::spell_rows, schedule::derive_generator};

fn find_config_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../config")
}

#[test]
fn nodes_and_resources_come_from_the_files_of_a_real_mesh() {
    let text = r#"
nodes:
  - { config: presets/edge.toml, roles: [edge:clinic], set: { history.store.path: "s3://bucket" } }
  - { config: presets/rack.toml }
  - { config: presets/rack.toml, name: two, set: { audit.mode: strict, timing.heartbeat_ms: 100 } }
  - { config: presets/rack.toml, name: three, site: b, labels: { rack: 7 } }
links: [{ between: [a, "*"], loss: 0.5 }, { between: [b, a], latency_ms: 3 }]
resources: [clinic/policies.cedar, clinic/governance.yaml, clinic/sources.yaml]
tables: { clinic.main.staff: { columns: { name: text, id: integer } } }
"#;
    let topology = parse_topology(text, &find_config_folder()).unwrap();
    assert_eq!((topology.sites.join(" ").as_str(), &topology.founders[..]), ("customer-7 a b", &[1, 2, 3][..]));
    let [edge, _, two, three] = &topology.nodes[..] else { panic!() };
    assert!(edge.outbound_only && !edge.serves_clients() && edge.history.store.is_empty());
    assert_eq!((two.audit.mode, two.timing.heartbeat_ms, three.labels["rack"].as_str()), (AuditMode::Strict, 100, "7"));
    let from_a: Vec<_> = topology.links[1].iter().map(|link| (link.latency_ms, link.loss)).collect();
    assert_eq!(from_a, [(10.0, 0.5), (0.2, 0.0), (3.0, 0.5)]);
    assert!(topology.resources.len() > 15 && topology.resources.is_sorted_by_key(|resource| resource.turn()));
    assert_eq!(topology.tables[0].columns.0.field(0).name(), "name");
    assert_eq!(topology.statements[0].sql, r#"SELECT * FROM "clinic"."main"."staff""#);
}

#[test]
fn a_mistake_is_named_with_its_place() {
    for (right, wrong, message) in [
        ("name: a2", "name: a1", "line 5, field `nodes[2].name`: two nodes are named `a1`"),
        ("site: a }", "sit: a }", "line 3, field `nodes[0].sit`"),
        ("audit.mode", "audit.mod", "did you mean `audit.mode`"),
        ("edge:shop", "egde", "`egde` is not one of"),
        ("[a, b]", "[a, c]", "line 10, field `links[0].between[1]`: no node is at site `c`"),
        ("loss: 0.002", "loss: 2", "`loss` must be from 0 to 1"),
        ("connector: delta", "connector: oracle", "connector `oracle` is not one of"),
        ("shop.main.sales:", "store.main.sales:", "source `store` is not declared"),
        ("shop.main.sales:", "sales:", "source.schema.table"),
        ("rows: 500", "rows: 5000000", "`rows` times columns is over"),
        ("key: id", "key: region", "must be an integer"),
        ("customer: integer", "customer: number", "`number` is not a type"),
        ("values: { region:", "values: { total:", "`values` of `total`"),
        ("as: guest", "as: nobody", "`nobody` is not one of `principals`"),
        ("links:", "resources: [none.yaml]\nlinks:", "none.yaml` cannot be read"),
    ] {
        let error = flatten_error(&parse_topology(&BUILT_IN.replacen(right, wrong, 1), Path::new(".")).unwrap_err());
        assert!(error.message.contains(message), "{wrong}: {error}");
    }
    assert_eq!(load_topology(None, Some(50)).unwrap().nodes.len(), 50);
    assert!(load_topology(None, Some(51)).unwrap_err().message.contains("from 5 to 50"));
}

#[test]
fn rows_have_their_types_and_a_change_reaches_both_ends_of_a_table() {
    let columns = r#"a: bool not null, b: date not null, c: "Timestamp(µs, \"UTC\") not null", d: "decimal(2,2) not null",
        e: Int8 not null, f: bytes not null, g: float not null, h: "Struct(\"x\": Int64) not null""#;
    let text = BUILT_IN.replace("name: text", columns);
    let table = parse_topology(&text, Path::new(".")).unwrap().tables.remove(0);
    let [before, after] = [0, 1].map(|changes| table.generate_rows(changes).unwrap());
    let nulls: Vec<_> = before.columns()[..9].iter().map(|column| column.null_count()).collect();
    assert_eq!(nulls, [0, 0, 0, 0, 0, 0, 0, 0, 500]);
    let [before, after] = [before, after].map(|rows| spell_rows(&[rows]).unwrap());
    assert!(before[..50] != after[..50] && before[450..] != after[450..] && before[1] == after[1]);
}

#[test]
fn a_damaged_file_is_refused_or_gives_a_usable_topology() {
    let (mut random, mut accepted) = (derive_generator(1, "damage"), 0);
    let words: Vec<&str> = BUILT_IN.split_inclusive([' ', ',', '\n']).collect();
    for _ in 0..400 {
        let mut damaged = words.clone();
        let odd = ["", "-1,", ".nan,", "1e99,", "[],", "null,", "0\n", "\"*\",", words.choose(&mut random).unwrap()];
        damaged[random.random_range(0..words.len())] = odd.choose(&mut random).unwrap();
        let Ok(topology) = parse_topology(&damaged.concat(), Path::new(".")) else { continue };
        accepted += 1;
        assert!(
            topology.links.iter().flatten().all(|link| (0.0..=1.0).contains(&link.loss) && link.bandwidth_mbit > 0.0)
        );
        assert!(topology.tables.iter().all(|table| table.generate_rows(0).unwrap().num_rows() == table.rows));
    }
    assert!((20..380).contains(&accepted), "{accepted}");
}
