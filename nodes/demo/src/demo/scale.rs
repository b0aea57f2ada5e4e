//! `greylag demo --tour scale`: one large join runs on one node, on three workers, and on three workers of which one is
//! killed in the middle. Each run prints one line of JSON, and all must return the same rows.

use std::{
    collections::BTreeSet,
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_client::Connection;
use greylag_macros::compile_once;
use greylag_protocol::{SourceName, state::SourceSpec, statement::Distribution};
use serde::Serialize;

use super::{
    NODES,
    mesh::{DemoMesh, first_integer, list_explained},
    report::Report,
    split::{Databases, Placed},
};
use crate::tpch::{self, difference};

/// Pairs of lines for the same part from the same supplier.
const QUERY: &str = "SELECT a.l_shipmode, count(*) AS pairs, sum(a.l_quantity * b.l_discount) AS weight \
    FROM lineitem a JOIN lineitem b ON a.l_partkey = b.l_partkey AND a.l_suppkey = b.l_suppkey GROUP BY 1";
/// The position of the node that is killed. The client uses the first.
const VICTIM: usize = 1;
/// The query may end just before the kill. The next kill then comes earlier.
const KILLS_MAX: u32 = 5;
/// Pause between two looks at the victim.
const LOOK: Duration = Duration::from_millis(5);

#[derive(Debug, Serialize)]
struct Event {
    event: &'static str,
    /// That had tasks when it began.
    workers: usize,
    restarts: i64,
    took_ms: u128,
    rows: usize,
    equal: bool,
}

#[compile_once]
pub async fn run(dir: &Path, scale: f64, report: &mut Report) -> anyhow::Result<ExitCode> {
    report.step("generating TPC-H's lineitem, and starting three nodes that can all read it");
    let mut mesh = start_mesh(dir, scale).await?;
    report.done();

    report.step("a join on one node");
    let (alone, started) = (mesh.connect_distributing(0, Distribution::Never).await?, Instant::now());
    let expected = alone.query(QUERY).await?;
    let mut events = vec![describe_run(&alone, "one node", 0, started, &expected, &expected).await?];
    report.done();

    report.step("the same on three workers");
    // A small `--scale` would not be distributed by itself.
    let wide = mesh.connect_distributing(0, Distribution::Always).await?;
    let workers = show_stages(&wide, report).await?;
    let started = Instant::now();
    events.push(describe_run(&wide, "three workers", workers, started, &wide.query(QUERY).await?, &expected).await?);
    report.done();

    report.step("the same, while a worker is killed");
    let undisturbed = started.elapsed();
    for kill in 1..=KILLS_MAX {
        mesh.restart_killed().await?;
        mesh.wait_workers().await?;
        let started = Instant::now();
        let (rows, killed) =
            tokio::join!(wide.query(QUERY), kill_busy_worker(&mut mesh, undisturbed / 3_u32.pow(kill)));
        report.detail(&format!("SIGKILL to `{}`", killed?));
        let event = describe_run(&wide, "worker killed", workers, started, &rows?, &expected).await?;
        if event.restarts > 0 {
            events.push(event);
            break;
        }
    }
    report.done();
    for event in &events {
        println!("{}", serde_json::to_string(event)?);
    }
    let held = events.len() == 3 && workers == NODES && events.iter().all(|event| event.equal);
    Ok(if held { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn start_mesh(dir: &Path, scale: f64) -> anyhow::Result<DemoMesh> {
    let (lake, table) = (dir.join("lake"), tpch::table("lineitem").context("TPC-H has no lineitem")?);
    std::fs::create_dir_all(&lake)?;
    tpch::write_parquet(&lake, table.name, &table.batches(scale)?)?;
    let (mut mesh, _) = DemoMesh::start(dir, &Databases::default()).await?;
    let options = [("path".to_owned(), lake.to_string_lossy().into_owned())].into();
    let name = SourceName::new("lake")?;
    let spec = SourceSpec { name, kind: "files".into(), options, labels: [].into(), replicas: NODES as u32 };
    mesh.apply(&[Placed { spec, tables: vec![table.name] }]).await?;
    mesh.wait_workers().await?;
    Ok(mesh)
}

/// Returns the number of nodes that have tasks.
async fn show_stages(connection: &Connection, report: &Report) -> anyhow::Result<usize> {
    let mut workers = BTreeSet::new();
    for (stage, (_, nodes)) in (1..).zip(list_explained(connection, &format!("EXPLAIN {QUERY}"), "stage ").await?) {
        report.detail(&format!("stage {stage}: tasks on {nodes}"));
        workers.extend(nodes.split(", ").map(str::to_owned));
    }
    Ok(workers.len())
}

/// Waits until the victim works for the query, or that has ended, and `after` longer. Returns the victim's name.
async fn kill_busy_worker(mesh: &mut DemoMesh, after: Duration) -> anyhow::Result<String> {
    let (watcher, name) = (mesh.connection(0).await?, mesh.processes[VICTIM].config.name.clone());
    let working = format!(
        "SELECT count(*) FROM system.bounds b JOIN system.nodes n ON b.node = n.id \
         WHERE b.name = 'limits.worker_statements_max' AND b.used > 0 AND n.name = '{name}'"
    );
    let running = "SELECT count(*) FROM system.queries WHERE sql LIKE 'SELECT a.l_shipmode%' AND state <> 'done'";
    while first_integer(&watcher.query(&working).await?) == Some(0) {
        tokio::time::sleep(LOOK).await;
        if first_integer(&watcher.query(running).await?) == Some(0) {
            break;
        }
    }
    tokio::time::sleep(after).await;
    mesh.processes[VICTIM].kill()?;
    Ok(name)
}

async fn describe_run(
    connection: &Connection,
    event: &'static str,
    workers: usize,
    started: Instant,
    rows: &[RecordBatch],
    expected: &[RecordBatch],
) -> anyhow::Result<Event> {
    let took_ms = started.elapsed().as_millis();
    let latest =
        "SELECT restarts FROM system.queries WHERE sql LIKE 'SELECT a.l_shipmode%' ORDER BY started DESC LIMIT 1";
    let restarts = first_integer(&connection.query(latest).await?).unwrap_or_default();
    let equal = difference(expected, rows)?.is_none();
    Ok(Event { event, workers, restarts, took_ms, rows: rows.iter().map(RecordBatch::num_rows).sum(), equal })
}
