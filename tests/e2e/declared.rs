//! Declared resources by SQL and by files: views, sources, their history, and exporting everything.

use std::{fs, path::Path, time::Duration};

use greylag_node::demo::{Databases, DemoMesh, NodeProcess};
use greylag_tests::{binary, greylag, stderr_of_failure, stdout_of};

use crate::{
    cli::DevNode,
    membership::{at, joiner, token_with},
};

fn with_pets(dir: &Path) -> DevNode {
    let node = DevNode::start(dir);
    let lake = dir.join("lake");
    fs::create_dir(&lake).unwrap();
    fs::write(lake.join("pets.csv"), "name,legs,price\ncat,4,10\nhen,2,5\ndog,4,20\n").unwrap();
    let create = format!("CREATE SOURCE farm USING files WITH (path = '{}')", lake.display());
    assert_eq!(stdout_of(&node.sql(&create, "csv")), "result\nsource farm created\n");
    node.wait_rows("SELECT 1 FROM system.tables WHERE source = 'farm' AND error IS NULL");
    node
}

#[test]
fn a_view_is_a_query_with_a_name() {
    let dir = tempfile::tempdir().unwrap();
    let node = with_pets(dir.path());
    let rows = |sql: &str| stdout_of(&node.sql(sql, "csv"));
    let fails = |sql: &str| stderr_of_failure(&node.sql(sql, "csv"));
    rows("CREATE VIEW beasts COMMENT 'four legs' AS SELECT name, price FROM pets WHERE legs = 4");
    rows("CREATE VIEW dear AS SELECT name FROM views.beasts WHERE price > 10");
    assert_eq!(rows("SELECT * FROM dear"), "name\ndog\n");
    assert_eq!(rows("SELECT b.name FROM greylag.views.beasts b JOIN dear ON b.name = dear.name"), "name\ndog\n");
    // A common table of the statement does not change what a view means, and hides a view of its name.
    assert_eq!(rows("WITH pets AS (SELECT 1 AS legs) SELECT count(*) FROM beasts, pets"), "count\n2\n");
    assert_eq!(rows("WITH dear AS (SELECT 1 AS one) SELECT * FROM dear"), "one\n1\n");
    // Changes of a view reach those that use it; plans of the former definition are not used again.
    rows("CREATE OR REPLACE VIEW beasts AS SELECT name, price * 2 AS price FROM pets WHERE legs = 4");
    assert_eq!(rows("SELECT * FROM dear ORDER BY name"), "name\ncat\ndog\n");
    assert!(rows("DESCRIBE beasts").contains("price"));
    assert_eq!(rows("SELECT kind FROM system.tables WHERE name = 'dear'"), "kind\nview\n");
    for (wrong, why) in [
        ("CREATE VIEW beasts AS SELECT 1", "exists already"),
        ("CREATE OR REPLACE VIEW beasts AS SELECT * FROM dear", "use itself"),
        ("CREATE VIEW broken AS SELECT nothing FROM pets", "GL1003"),
        ("CREATE VIEW broken AS SELECT $1 + 1 AS a", "placeholders"),
        ("CREATE VIEW broken AS DROP TABLE pets", "GL"),
        ("DROP VIEW beasts", "view `dear` uses `beasts`"),
        ("DROP VIEW missing", "there is no view missing"),
    ] {
        let said = fails(wrong);
        assert!(said.contains(why), "{wrong}: {said}");
    }
    // To somebody who may not know of its tables, a view does not exist.
    let target = ["--server", &node.gateway, "--data-dir", &node.data_dir];
    let created = stdout_of(&greylag(&[&["key", "create", "user:eve", "--scope", "query"][..], &target].concat()));
    let key = created.split_whitespace().find(|word| word.starts_with("glk_")).unwrap();
    let as_eve = |name: &str| {
        let sql = format!("SELECT * FROM {name}");
        stderr_of_failure(&greylag(&["sql", "-c", &sql, "--server", &node.gateway, "--token", key]))
    };
    assert_eq!(as_eve("dear"), as_eve("none").replace("none", "dear"));
    assert_eq!(rows("DROP VIEW dear"), "result\nview dear dropped\n");
    assert!(fails("SELECT * FROM dear").contains("GL1002"));
}

#[test]
fn changes_are_listed_and_taken_back() {
    let dir = tempfile::tempdir().unwrap();
    let node = with_pets(dir.path());
    let run = |arguments: &[&str]| {
        let target = ["--server", &node.gateway, "--data-dir", &node.data_dir];
        greylag(&[arguments, &target].concat())
    };
    stdout_of(&node.sql("CREATE VIEW pairs AS SELECT 1 AS a", "csv"));
    stdout_of(&node.sql("CREATE OR REPLACE VIEW pairs AS SELECT 2 AS a", "csv"));
    let history = stdout_of(&run(&["history", "view", "pairs"]));
    assert!(history.contains("by admin") && history.contains("+ sql: SELECT 2 AS a"), "{history}");
    stdout_of(&run(&["rollback", "view", "pairs"]));
    assert_eq!(stdout_of(&node.sql("SELECT * FROM pairs", "csv")), "a\n1\n");
    // What is exported can be applied, and everything else can be deleted with it.
    let file = dir.path().join("all.yaml");
    fs::write(&file, stdout_of(&run(&["export"]))).unwrap();
    stdout_of(&node.sql("CREATE VIEW later AS SELECT 3 AS a", "csv"));
    let applied = stdout_of(&run(&["apply", "--prune", "-f", file.to_str().unwrap()]));
    assert!(applied.contains("view pairs: unchanged") && applied.contains("view later: deleted"), "{applied}");
    assert!(!applied.contains("applied, version"), "{applied}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_source_at_a_restricted_edge_shows_its_new_tables() -> anyhow::Result<()> {
    /// Half of `timing.schema_ttl_ms`, after which former tables would be replaced anyway.
    const PATIENCE: Duration = Duration::from_secs(30);
    let dir = tempfile::tempdir()?;
    let (mut mesh, _) = DemoMesh::start_of(dir.path(), 1, &Databases::default(), &binary()).await?;
    let config = joiner(&mesh, dir.path(), "far", &token_with(&mesh, &["--role", "edge:lake"]))?;
    let mut edge = NodeProcess::prepare(config, &binary())?;
    edge.start()?;
    for round in 0..20 {
        let (lake, file) = (dir.path().join(format!("lake{round}")), dir.path().join("source.yaml"));
        fs::create_dir(&lake)?;
        fs::write(lake.join(format!("t{round}.csv")), "n\n1\n")?;
        let place = format!("options: {{ path: '{}' }}\nlabels: {{ node: far }}", lake.display());
        fs::write(&file, format!("kind: Source\nname: lake\nconnector: files\n{place}"))?;
        at(&mesh, &["apply", "-f", &file.to_string_lossy()]);
        tokio::time::timeout(PATIENCE, mesh.wait_rows(&format!("SELECT n FROM lake.t{round}"))).await??;
    }
    Ok(())
}
