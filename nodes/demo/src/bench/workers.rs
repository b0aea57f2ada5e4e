//! What more workers gain, over TPC-H in Parquet files that every node reads.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_client::Connection;
use greylag_config::NodeConfig;
use greylag_protocol::{
    row_bytes::batch_bytes,
    statement::{SessionOptions, StageOutput},
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    ratios::Times,
    source::describe_source,
    table::{Row, Tally},
};
use crate::{
    demo::{Databases, DemoMesh, first_integer},
    tpch::{self, TABLES},
};

/// As DuckDB writes them. No table has more parts than row groups.
const ROW_GROUP_ROWS: usize = 122_880;
/// Each line finds only itself.
const LARGE_JOIN: &str = "SELECT count(*) FROM lineitem a JOIN lineitem b \
    ON a.l_orderkey = b.l_orderkey AND a.l_linenumber = b.l_linenumber AND a.l_comment = b.l_comment";
const JOINED_COLUMNS: [&str; 3] = ["l_orderkey", "l_linenumber", "l_comment"];
/// A worker is killed after this part of the join's undisturbed time.
const KILLED_AT_PART: f64 = 0.8;
/// Less is too little to read Parquet files.
const MEMORY_BYTES_MIN: u64 = 64 << 20;

pub(super) struct Workers {
    lake: PathBuf,
    lines: usize,
    /// Of each side of the large join.
    joined_bytes: u64,
}

impl Workers {
    pub(super) fn generate(dir: &Path, scale: f64) -> anyhow::Result<Self> {
        eprintln!("writing TPC-H at scale {scale} for workers");
        let mut workers = Self { lake: dir.join("workers"), lines: 0, joined_bytes: 0 };
        std::fs::create_dir(&workers.lake)?;
        for table in TABLES {
            let batches = table.batches(scale)?;
            tpch::write_row_groups(&workers.lake, table.name, &batches, ROW_GROUP_ROWS)?;
            for batch in batches.iter().filter(|_| table.name == "lineitem") {
                let columns = JOINED_COLUMNS.map(|name| batch.schema_ref().index_of(name));
                workers.joined_bytes +=
                    batch_bytes(&batch.project(&columns.into_iter().collect::<Result<Vec<_>, _>>()?)?);
                workers.lines += batch.num_rows();
            }
        }
        Ok(workers)
    }

    /// The mesh, and the folder of its nodes.
    async fn start_mesh(
        &self,
        nodes: usize,
        configure: impl Fn(&mut NodeConfig),
    ) -> anyhow::Result<(DemoMesh, tempfile::TempDir)> {
        let (dir, binary) = (tempfile::tempdir()?, std::env::current_exe()?);
        let (mut mesh, _) = DemoMesh::start_configured(dir.path(), nodes, &Databases::default(), &binary, |config| {
            config.limits.column_cache_bytes_max = 0;
            configure(config);
        })
        .await?;
        let tables = TABLES.iter().map(|table| table.name).collect();
        let mut lake = describe_source("lake", "files", "path", &self.lake.to_string_lossy(), tables)?;
        lake.spec.replicas = nodes as u32;
        mesh.apply(&[lake]).await?;
        mesh.wait_workers().await?;
        Ok((mesh, dir))
    }

    /// Starts nodes that have so many cores each. A node counts its cores when it starts.
    pub(super) async fn start_pinned(
        &self,
        nodes: usize,
        cores: usize,
    ) -> anyhow::Result<(DemoMesh, tempfile::TempDir)> {
        let (mut mesh, dir) = self.start_mesh(nodes, |_| {}).await?;
        for (node, process) in mesh.processes.iter_mut().enumerate() {
            process.kill()?;
            process.pin_to_cores(node * cores..=(node + 1) * cores - 1);
        }
        mesh.restart_killed().await?;
        mesh.wait_workers().await?;
        let edges = "SELECT 1 FROM system.actors WHERE name LIKE 'edge/%' AND state = 'running' HAVING count(*)";
        mesh.wait_rows(&format!("{edges} = {nodes}")).await?;
        mesh.wait_rows("SELECT 1 FROM region").await?;
        Ok((mesh, dir))
    }

    /// Compares two workers with one core each to one of them, and to a single worker that has two cores.
    pub(super) async fn measure_speedup(&self, rounds: usize, tally: &mut Tally) -> anyhow::Result<[Row; 2]> {
        let mut times = Times::default();
        for _ in 0..rounds.max(1) {
            eprintln!("22 queries on one worker and on two");
            let meshes = [
                ("one", self.start_pinned(1, 1).await?),
                ("two", self.start_pinned(2, 1).await?),
                ("a worker with both cores", self.start_pinned(1, 2).await?),
            ];
            let mut clients = Vec::new();
            for (name, (mesh, _)) in &meshes {
                clients.push((*name, mesh.connection(0).await?));
            }
            for (number, query) in (1..).zip(tpch::queries()) {
                let mut results: Vec<(Vec<RecordBatch>, u128)> = Vec::new();
                for (name, client) in &clients {
                    let started = Instant::now();
                    results.push((client.query(query.sql).await?, started.elapsed().as_millis()));
                    times.add(name, number, started.elapsed());
                }
                let [one, two, both] = [0, 1, 2].map(|at| results[at].1);
                eprintln!("query {number}: {one} ms on one, {two} ms on two, {both} ms on one with both cores");
                tally.check_rows(query.sql, &results[0].0, &results[1].0)?;
            }
        }
        let workload = "first runs of TPC-H, two workers with one core each";
        Ok([
            times.compare(workload, "two", "one", "<= 0.6x"),
            times.compare(workload, "two", "a worker with both cores", ""),
        ])
    }

    pub(super) async fn measure_large_join(&self, tally: &mut Tally) -> anyhow::Result<Row> {
        eprintln!("a large join on four workers");
        let limit = (self.joined_bytes / 4).max(MEMORY_BYTES_MIN);
        let (mesh, _dir) = self
            .start_mesh(4, |config| {
                (config.limits.query_memory_bytes_max, config.limits.node_memory_bytes_max) = (limit, limit);
            })
            .await?;
        let (connection, started) = (mesh.connection(0).await?, Instant::now());
        let rows = connection.query(LARGE_JOIN).await.inspect_err(|error| eprintln!("{error}"));
        let is_right = rows.is_ok_and(|rows| first_integer(&rows) == Some(self.lines as i64));
        tally.count(LARGE_JOIN, is_right);
        let peak = mesh.processes.iter().filter_map(|node| node.read_peak_bytes()).max().unwrap_or_default();
        // As in `docs/memory.md`.
        let reserved = (limit + limit / 2).max(limit + (256 << 20));
        let times = self.joined_bytes as f64 / limit as f64;
        let workload =
            format!("a join with {times:.1} times a node's {} MiB on each side, on four workers", limit >> 20);
        let (outcome, took) = (if is_right { "right" } else { "failed" }, started.elapsed().as_secs_f64());
        let measured = format!("{outcome} in {took:.1} s; at most {} of {} MiB resident", peak >> 20, reserved >> 20);
        Ok((workload, measured, "right; each within its documented memory"))
    }

    /// Compares the large join with its output kept, undisturbed, with the same when a worker is killed, and with streaming.
    pub(super) async fn measure_lost_worker(&self, rounds: usize, tally: &mut Tally) -> anyhow::Result<[Row; 2]> {
        let mut times = Times::default();
        for _ in 0..rounds.max(1) {
            let streamed = self.time_large_join(StageOutput::Streamed, None, tally).await?;
            let kept = self.time_large_join(StageOutput::Kept, None, tally).await?;
            let killed = self.time_large_join(StageOutput::Kept, Some(kept.mul_f64(KILLED_AT_PART)), tally).await?;
            eprintln!("a join on four workers: {streamed:.1?} streamed, {kept:.1?} kept, {killed:.1?} with a kill");
            times.add("streamed", 1, streamed);
            times.add("kept", 1, kept);
            times.add("killed", 1, killed);
        }
        Ok([
            times.compare("a join on four workers, with its output kept", "kept", "streamed", ""),
            times.compare("the same if one is killed at 80 % of its time", "killed", "kept", "<= 1.4x"),
        ])
    }

    /// Runs the large join on four new nodes, and kills the last of them after `kill_after`.
    async fn time_large_join(
        &self,
        stage_output: StageOutput,
        kill_after: Option<Duration>,
        tally: &mut Tally,
    ) -> anyhow::Result<Duration> {
        let (mut mesh, _dir) = self.start_mesh(4, |_| {}).await?;
        let options = SessionOptions { stage_output, ..SessionOptions::default() };
        let connection = Connection::with_options(&mesh.gateway(0)?, &mesh.token()?, options).await?;
        let started = Instant::now();
        let joining = async { (connection.query(LARGE_JOIN).await, started.elapsed()) };
        let killing = async {
            let Some(delay) = kill_after else { return Ok(()) };
            tokio::time::sleep(delay).await;
            mesh.processes[3].kill()
        };
        let ((rows, took), killed) = tokio::join!(joining, killing);
        killed?;
        tally.count(LARGE_JOIN, first_integer(&rows?) == Some(self.lines as i64));
        Ok(took)
    }

    /// The nodes share the machine's cores, so only their shares of the work are meaningful.
    pub(super) async fn measure_shares(&self, nodes: usize) -> anyhow::Result<Row> {
        eprintln!("22 queries on {nodes} workers");
        let (mesh, _dir) = self.start_mesh(nodes, |_| {}).await?;
        let read_ticks = || mesh.processes.iter().map(|node| node.read_processor_ticks().unwrap_or_default());
        let (connection, before) = (mesh.connection(0).await?, Vec::from_iter(read_ticks()));
        for query in tpch::queries() {
            connection.query(query.sql).await?;
        }
        let ticks: Vec<u64> = read_ticks().zip(before).map(|(after, before)| after - before).collect();
        let mut bytes = Vec::new();
        for node in 0..nodes {
            bytes.push(read_stage_bytes(&mesh, node).await?);
        }
        let [(time_share, ticks), (bytes_share, bytes)] = [ticks, bytes].map(|all| {
            let sum: u64 = all.iter().sum();
            (all.into_iter().max().unwrap_or_default() as f64 * 100.0 / sum.max(1) as f64, sum as f64)
        });
        // Each byte counts at its sender and at its receiver.
        let (seconds, megabytes) = (ticks / 100.0, bytes / 2e6);
        let measured = format!("{time_share:.0} % of {seconds:.1} s, {bytes_share:.0} % of {megabytes:.0} MB");
        Ok((format!("TPC-H on {nodes} workers: the busiest one's processor time and bytes"), measured, ""))
    }
}

/// What a node's tasks have sent to other nodes, and received from them.
async fn read_stage_bytes(mesh: &DemoMesh, node: usize) -> anyhow::Result<u64> {
    let address = mesh.processes[node].config.http.listen.context("the node does not speak HTTP")?;
    let (mut stream, mut page) = (tokio::net::TcpStream::connect(address).await?, String::new());
    let request =
        format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {}\r\n\r\n", mesh.token()?);
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut page).await?;
    anyhow::ensure!(page.contains("greylag_"), "the node shows no metrics: {page}");
    let counters = page.lines().filter(|line| line.starts_with("greylag_stage_bytes_total"));
    Ok(counters.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}
