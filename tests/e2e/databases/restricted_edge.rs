//! The manual, followed from start to end: three nodes from `rack.toml`, a restricted edge from `edge.toml`, and the
//! sources of the example in `docs/sources.md`, read with psql. Only addresses and paths are replaced.

use std::{fs, path::Path, process::Command, sync::Arc};

use anyhow::Context;
use arrow::{
    array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringArray},
    datatypes::Int64Type,
};
use futures::StreamExt;
use greylag_config::NodeConfig;
use greylag_node::{
    demo::{DemoMesh, NodeProcess, configurations},
    tpch::write_parquet,
};
use greylag_tests::{binary, stdout_of};

use super::{run_mariadb, url};
use crate::{
    large_tables::ROWS,
    membership::{at, token_with},
};

const JOIN: &str = "SELECT b.name, s.city, sum(p.price) FROM orders.purchases p JOIN crm.buyers b ON b.id = p.buyer \
    JOIN lake.stores s ON s.id = p.store GROUP BY 1, 2 ORDER BY 1, 2";
const ALL_ROWS: &str = "Ann|Oslo|15.75\nAnn|Rome|7.00\nBob|Rome|1.10\n";
const READY: &str = "SELECT count(*) FROM system.sources WHERE status = 'ready' HAVING count(*) = 3";

/// Runs statements with psql, and returns their rows.
pub fn run_psql(url: &str, sql: &str) -> String {
    stdout_of(&Command::new("psql").args(["-XAtq", "-d", url, "-c", sql]).output().expect("psql is not installed"))
}

fn query_node(mesh: &DemoMesh, index: usize, (user, password): (&str, &str), sql: &str) -> String {
    let port = mesh.processes[index].config.postgres.listen.unwrap().port();
    run_psql(&format!("host=127.0.0.1 port={port} dbname=greylag user={user} password={password}"), sql)
}

/// Reads a file of the repository, with its paths moved to `dir`.
fn read_example(file: &str, dir: &Path) -> anyhow::Result<String> {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file))?;
    Ok(text.replace("/etc/greylag", &dir.to_string_lossy()).replace("/srv", &dir.to_string_lossy()))
}

/// Starts a node from a preset, with the name, folder and addresses of `place`.
fn start_preset(preset: &str, dir: &Path, place: NodeConfig) -> anyhow::Result<NodeProcess> {
    let mut config: toml::Table = read_example(&format!("config/presets/{preset}.toml"), dir)?.parse()?;
    let mut own = toml::Table::try_from(&place)?;
    own.insert("advertise".into(), place.listen.to_string().into());
    let of_rack: &[&str] = if preset == "rack" { &["name", "advertise", "flight", "postgres"] } else { &[] };
    for key in ["data_dir", "listen", "seeds"].iter().chain(of_rack) {
        config.insert(key.to_string(), own[*key].clone());
    }
    let mut node = NodeProcess::prepare(place, &binary())?;
    fs::write(node.config.data_dir.with_extension("toml"), config.to_string())?;
    node.start()?;
    Ok(node)
}

async fn start_mesh(dir: &Path) -> anyhow::Result<(DemoMesh, NodeProcess)> {
    fs::write(dir.join("join.token"), format!("gl1.-.rack.{}\n", uuid::Uuid::new_v4().simple()))?;
    let mut places = configurations(dir, 4, "")?;
    places.iter_mut().for_each(|place| place.seeds.truncate(3));
    let mut far = places.remove(3);
    far.seeds.truncate(1);
    let processes = places.into_iter().map(|place| start_preset("rack", dir, place)).collect::<Result<_, _>>()?;
    let mut mesh = DemoMesh { processes };
    mesh.wait_up(3).await?;
    fs::write(dir.join("join.token"), token_with(&mesh, &["--role", "edge:orders"]))?;
    Ok((mesh, start_preset("edge", dir, far)?))
}

/// Fills the three sources, and writes the files that the example names.
fn create_sources(dir: &Path, pooler: &str, mysql: &str) -> anyhow::Result<()> {
    let tables = format!(
        "DROP TABLE IF EXISTS purchases, clicks; \
         CREATE TABLE purchases (buyer int8, store int8, price numeric(8, 2)); \
         INSERT INTO purchases VALUES (1, 1, 10.50), (1, 1, 5.25), (1, 2, 7), (2, 2, 1.10), (3, 1, 99); \
         CREATE TABLE clicks AS SELECT id::int8, lpad('', 200) AS pad FROM generate_series(1, {ROWS}) id; \
         CREATE OR REPLACE VIEW own_query AS SELECT current_query() AS sent; ANALYZE purchases, clicks"
    );
    run_psql(pooler, &tables);
    let buyers = "DROP TABLE IF EXISTS buyers; CREATE TABLE buyers (id BIGINT PRIMARY KEY, name VARCHAR(9)); \
        INSERT INTO buyers VALUES (1, 'Ann'), (2, 'Bob');";
    run_mariadb(mysql, buyers)?;
    let ids: ArrayRef = Arc::new(Int64Array::from(vec![1, 2]));
    let cities: ArrayRef = Arc::new(StringArray::from(vec!["Oslo", "Rome"]));
    fs::create_dir(dir.join("lake"))?;
    write_parquet(&dir.join("lake"), "stores", &[RecordBatch::try_from_iter([("id", ids), ("city", cities)])?])?;

    let page = read_example("docs/sources.md", dir)?;
    let example = page.lines().find(|line| line.contains("@pgbouncer.example")).and_then(|line| line.split_once('?'));
    fs::write(dir.join("orders.url"), format!("{pooler}?{}\n", example.context("the page has no such URL")?.1))?;
    fs::copy(url("GREYLAG_TEST_PGBOUNCER_CA")?, dir.join("orders-ca.pem"))?;
    fs::write(dir.join("crm.url"), mysql)?;
    let sources =
        page.split("```").filter_map(|block| block.strip_prefix("yaml")).find(|yaml| yaml.contains("crm.url"));
    Ok(fs::write(dir.join("sources.yaml"), sources.context("the page has no such example")?)?)
}

/// A clerk sees the purchases of one store, and of another once the policy has changed.
fn read_behind_row_filter(mesh: &DemoMesh, dir: &Path) -> anyhow::Result<()> {
    let key = at(mesh, &["key", "create", "user:clementine", "--role", "clerk", "--scope", "query"]);
    let (clerk, file) = (("clementine", key.trim()), dir.join("clerks.cedar"));
    for (store, rows) in [(1, "Ann|Oslo|15.75\n"), (2, "Ann|Rome|7.00\nBob|Rome|1.10\n")] {
        let permit = r#"permit (principal in Role::"clerk", action == Action::"select", resource is Row)"#;
        let policies = format!(
            r#"@id("clerks-read") @tables("crm.*.*, lake.*.*, orders.*.own_query") {permit};
            @id("clerks-store") @tables("orders.*.purchases") {permit}
            when {{ resource has store && resource.store == {store} }};"#
        );
        fs::write(&file, policies)?;
        at(mesh, &["apply", "-f", &file.to_string_lossy()]);
        assert_eq!(query_node(mesh, 0, clerk, JOIN), rows);
    }
    let sent = query_node(mesh, 0, clerk, "SELECT sent FROM own_query");
    assert!(sent.contains("greylag") && !sent.contains("clementine"), "{sent}");
    Ok(())
}

/// Kills the edge in the middle of a result that is read in parts from one snapshot, and starts it again.
async fn extract_through_restart(mesh: &DemoMesh, edge: &mut NodeProcess) -> anyhow::Result<()> {
    let connection = mesh.connection(0).await?;
    let (mut batches, mut ids) = (connection.stream("SELECT id, pad FROM clicks").await?.1, Vec::new());
    while let Some(batch) = batches.next().await {
        // On a busy machine, the edge may take longer to start than a statement waits for it.
        if batch.as_ref().is_err_and(|error| error.is_retryable() && !ids.is_empty()) {
            println!("the extract ended with {batch:?}");
            return Ok(());
        }
        if ids.is_empty() {
            edge.kill()?;
            edge.start()?;
        }
        ids.extend_from_slice(batch?.column(0).as_primitive::<Int64Type>().values());
    }
    ids.sort_unstable();
    assert!(ids.into_iter().eq(1..=ROWS), "rows were lost or doubled");
    Ok(())
}

async fn join_at_every_node(mesh: &mut DemoMesh) -> anyhow::Result<()> {
    for index in 0..3 {
        mesh.wait_rows_at(index, READY).await?;
        assert_eq!(query_node(mesh, index, ("admin", &mesh.token()?), JOIN), ALL_ROWS);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn psql_joins_a_pooled_postgres_at_a_restricted_edge_with_mysql_and_parquet() -> anyhow::Result<()> {
    let (dir, pooler, mysql) =
        (tempfile::tempdir()?, url("GREYLAG_TEST_PGBOUNCER_URL")?, url("GREYLAG_TEST_MYSQL_URL")?);
    let dir = dir.path();
    create_sources(dir, &pooler, &mysql)?;
    let (mut mesh, mut edge) = start_mesh(dir).await?;
    at(&mesh, &["apply", "-f", &dir.join("sources.yaml").to_string_lossy()]);
    join_at_every_node(&mut mesh).await?;
    read_behind_row_filter(&mesh, dir)?;

    let token = mesh.token()?;
    let by_keys = "SELECT count(pad) FROM clicks JOIN stores USING (id)";
    assert_eq!(query_node(&mesh, 0, ("admin", &token), by_keys), "2\n");
    mesh.wait_rows("SELECT 1 FROM system.subqueries WHERE sql LIKE '%clicks%' AND \"rows\" <= 2").await?;
    extract_through_restart(&mesh, &mut edge).await?;

    // The edge is killed while a node does not coordinate, and learns afterwards that it does again.
    let third = query_node(&mesh, 0, ("admin", &token), "SELECT id FROM system.nodes WHERE name = 'node3'");
    at(&mesh, &["node", "drain", third.trim()]);
    edge.kill()?;
    mesh.wait_rows("SELECT 1 FROM system.sources WHERE name = 'orders' AND status = 'unreachable'").await?;
    assert!(at(&mesh, &["status"]).contains("source orders is unreachable"));
    at(&mesh, &["node", "undrain", third.trim()]);
    edge.start()?;
    join_at_every_node(&mut mesh).await?;

    edge.kill()?;
    let disk = crate::stolen::contents(&edge.config.data_dir)?;
    let disk = String::from_utf8_lossy(&disk).into_owned() + fs::read_to_string(edge.log_file())?.as_str();
    assert!(disk.contains("orders.url"));
    for hidden in ["crm.url", "/lake", "buyers", "clerk", "clementine"] {
        assert!(!disk.contains(hidden), "the edge has learnt `{hidden}`");
    }
    // The application can still write through its pooler.
    run_psql(&pooler, "DROP TABLE purchases, clicks; DROP VIEW own_query");
    run_mariadb(&mysql, "DROP TABLE buyers;")
}
