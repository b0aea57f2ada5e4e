//! `greylag demo --tour chaos`: clients read large results from five nodes and a PostgreSQL while an edge, the leader,
//! the coordinator itself and the database are killed. Each result is compared row by row with that of single-process
//! DataFusion, and each kill prints one line of JSON to standard output.

use std::{
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use futures::StreamExt;
use greylag_client::Connection;
use greylag_macros::compile_once;
use greylag_protocol::statement::BatchStream;
use serde::Serialize;

use super::{
    mesh::{DemoMesh, PATIENCE, first_integer},
    postgres::PrivatePostgres,
    report::Report,
    split::{Databases, generate, split},
    texts,
};
use crate::tpch::{Reference, difference};

/// Number of nodes.
const NODES: usize = 5;
/// The largest table, which is in the lake and in the database: too large for the buffers on the way.
const TABLE: &str = "lineitem";
/// Batches that a client has read before the kill.
const READ_BEFORE: usize = 3;
/// Pause between two queries to the mesh.
const LOOK: Duration = Duration::from_millis(10);

/// The result of one kill.
#[derive(Debug, Clone, Serialize)]
pub struct Event {
    event: &'static str,
    /// Time from the kill until the mesh has agreed on it; for the database, until a sub-query has failed.
    noticed_ms: u64,
    /// Time from the kill until the client has read the last row of its result.
    recovered_ms: u64,
    rows_before: usize,
    rows_expected: usize,
    rows_got: usize,
    equal: bool,
    client_errors: usize,
}

/// How a kill is detected: a statement that returns a row from then on, and the node that runs it.
struct Notice {
    gateway: usize,
    sql: String,
}

struct Tour {
    mesh: DemoMesh,
    database: PrivatePostgres,
    reference: Reference,
}

/// Runs the tour. Succeeds only if every result was correct and no client saw an error.
#[compile_once]
pub async fn run(dir: &Path, scale: f64, report: &mut Report) -> anyhow::Result<ExitCode> {
    report.step("generating TPC-H and starting a private PostgreSQL");
    let database = PrivatePostgres::start().await?;
    let databases = Databases { postgres: Some(database.url()), mysql: None };
    let mut placed = split(dir, &databases)?;
    placed.iter_mut().filter(|p| p.spec.name.as_str() == "pg").for_each(|p| p.tables.push(TABLE));
    generate(dir, &placed, &databases, scale, |source, table| report.detail(&format!("{source}: {table}"))).await?;
    let reference = Reference::new(scale)?;
    report.done();

    report.step("starting five nodes, and a restricted edge for PostgreSQL");
    let (mut mesh, formed) = DemoMesh::start_of(dir, NODES, &databases, &std::env::current_exe()?).await?;
    report.detail(&format!("formed in {} ms", formed.as_millis()));
    let _edge = mesh.start_edge(&mut placed, "pg").await?;
    mesh.apply(&placed).await?;
    report.done();

    let mut tour = Tour { mesh, database, reference };
    let mut held = true;
    for name in ["kill-edge", "kill-leader", "kill-coordinator", "kill-database"] {
        report.step(name);
        let event = tour.play(name).await.with_context(|| format!("{name} could not be run"))?;
        held &= event.equal && event.client_errors == 0;
        println!("{}", serde_json::to_string(&event)?);
        tour.mesh.restart_killed().await?;
        report.done();
    }
    Ok(if held { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Tour {
    async fn play(&mut self, event: &'static str) -> anyhow::Result<Event> {
        let expected = self.reference.answer(&format!("SELECT * FROM {TABLE}")).await?;
        // Uses a server without an edge, so that rows come over the network.
        let (source, schema) = if event == "kill-database" { ("pg", "public") } else { ("lake", "main") };
        let edges = format!(
            "SELECT n.name FROM system.roles r JOIN system.nodes n ON r.node = n.id \
             WHERE r.role = 'edge/{source}' AND r.held"
        );
        let edges = self.names(&edges).await?;
        let leader = self.names("SELECT name FROM system.nodes WHERE leader").await?;
        let free = |name: &String| !edges.contains(name) && !leader.contains(name);
        let gateway =
            self.mesh.processes.iter().position(|p| free(&p.config.name)).context("no other node is available")?;

        let client = self.mesh.failover(gateway).await?;
        let (_, mut batches) = client.stream(&format!("SELECT * FROM {source}.{schema}.{TABLE}")).await?;
        let mut got = Vec::new();
        for _ in 0..READ_BEFORE {
            got.push(batches.next().await.context("the result is too small to be interrupted")??);
        }
        let rows_before = rows(&got);
        let (victim, notice) = self.aim(event, gateway, source, &leader).await?;
        match victim {
            Some(victim) => self.mesh.processes[victim].kill()?,
            None => self.database.kill()?,
        }
        let killed_at = Instant::now();
        let watcher = tokio::spawn(watch(self.mesh.connection(notice.gateway).await?, notice.sql, killed_at));
        let restarted = async { if victim.is_none() { self.database.run().await } else { Ok(()) } };
        let (restarted, error) = tokio::join!(restarted, read(&mut batches, &mut got));
        let recovered = killed_at.elapsed();
        restarted?;
        if let Some(error) = &error {
            eprintln!("  the client saw an error: {error}");
        }
        let noticed = watcher.await??;
        Ok(Event {
            event,
            noticed_ms: noticed.as_millis().try_into()?,
            recovered_ms: recovered.as_millis().try_into()?,
            rows_before,
            rows_expected: rows(&expected),
            rows_got: rows(&got),
            equal: difference(&expected, &got)?.is_none(),
            client_errors: usize::from(error.is_some()),
        })
    }

    /// The node to kill (`None` for the database), and how the kill is detected.
    async fn aim(
        &self,
        event: &str,
        gateway: usize,
        source: &str,
        leader: &[String],
    ) -> anyhow::Result<(Option<usize>, Notice)> {
        let index = |name: &str| self.mesh.processes.iter().position(|p| p.config.name == name);
        let victim = match event {
            "kill-edge" => {
                let sql = format!(
                    "SELECT n.name FROM system.subqueries s JOIN system.nodes n ON s.edge = n.id \
                     WHERE s.state = 'running' AND s.source = '{source}'"
                );
                let rows = self.mesh.connection(gateway).await?.query(&sql).await?;
                let running = texts(&rows, 0)?;
                index(running.first().context("no sub-query is running")?)
            }
            "kill-leader" => index(leader.first().context("there is no leader")?),
            "kill-coordinator" => Some(gateway),
            _ => None,
        };
        let Some(victim) = victim else {
            let sql =
                format!("SELECT 1 FROM system.subqueries WHERE source = '{source}' AND error IS NOT NULL LIMIT 1");
            return Ok((None, Notice { gateway, sql }));
        };
        let other = (0..NODES).find(|node| *node != victim && *node != gateway).context("no other node is left")?;
        let name = &self.mesh.processes[victim].config.name;
        let sql = format!("SELECT 1 FROM system.nodes WHERE name = '{name}' AND status = 'down'");
        Ok((Some(victim), Notice { gateway: other, sql }))
    }

    async fn names(&self, sql: &str) -> anyhow::Result<Vec<String>> {
        texts(&self.mesh.connection(0).await?.query(sql).await?, 0)
    }
}

/// Reads to the end or to the first error.
async fn read(batches: &mut BatchStream, got: &mut Vec<RecordBatch>) -> Option<greylag_protocol::MeshError> {
    while let Some(batch) = batches.next().await {
        match batch {
            Ok(batch) => got.push(batch),
            Err(error) => return Some(error),
        }
    }
    None
}

/// Time from the kill until the statement returns a row.
async fn watch(connection: Connection, sql: String, killed_at: Instant) -> anyhow::Result<Duration> {
    loop {
        // Queries may fail while the mesh has no leader.
        if let Ok(rows) = connection.query(&sql).await
            && first_integer(&rows).is_some()
        {
            return Ok(killed_at.elapsed());
        }
        anyhow::ensure!(killed_at.elapsed() < PATIENCE, "the kill was never detected");
        tokio::time::sleep(LOOK).await;
    }
}

fn rows(batches: &[RecordBatch]) -> usize {
    batches.iter().map(RecordBatch::num_rows).sum()
}
