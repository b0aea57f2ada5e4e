//! Kills an edge during queries: clients repeat a query while one of the edge processes that serve it gets SIGKILL.
//! Every result before, during and after must have exactly the right rows.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_client::Connection;
use greylag_protocol::MeshError;
use tokio::task::JoinSet;

use super::{
    mesh::{DemoMesh, PATIENCE, first_integer},
    report::Report,
    split::REPLICAS,
    texts,
};
use crate::tpch::{Difference, Reference, difference};

/// Reads the whole largest table over the network and needs each of its rows.
const QUERY: &str = "SELECT l_returnflag, l_linestatus, count(*) AS n, sum(l_quantity) AS quantity, \
    sum(l_extendedprice) AS price, count(DISTINCT l_comment) AS comments, count(DISTINCT l_orderkey) AS orders, \
    max(l_shipinstruct) AS instruct, min(l_receiptdate) AS received FROM lineitem GROUP BY l_returnflag, l_linestatus";

/// Clients that query all the time.
const CLIENTS: usize = 4;
/// Results that each client still fetches after the kill.
const ANSWERS_AFTER: usize = 2;
/// An attempt can end between the look at it and the kill. Then the edge is started and killed again.
const KILLS_MAX: usize = 5;

/// The result of the test.
#[derive(Debug, Clone, Default)]
pub struct Killed {
    /// Time from the kill to the last result of a query that was running then.
    pub recovered: Duration,
    pub difference: Difference,
    /// Queries that failed.
    pub failed: usize,
}

/// One reply to a client.
struct Answer {
    started: Instant,
    ended: Instant,
    rows: Result<Vec<RecordBatch>, MeshError>,
}

/// The edges of the largest table's source, one of which is killed, with their number.
const EDGES: &str = "SELECT n.name, count(*) OVER () AS edges \
    FROM system.roles r JOIN system.nodes n ON r.node = n.id WHERE r.role = 'edge/lake' AND r.held";

pub async fn run(mesh: &mut DemoMesh, reference: &Reference, report: &Report) -> anyhow::Result<Killed> {
    let expected = reference.answer(QUERY).await?;
    let mut outcome = Killed::default();
    for _ in 0..KILLS_MAX {
        if kill_edge(mesh, &expected, &mut outcome, report).await? {
            report.detail(&format!("recovered in {} ms", outcome.recovered.as_millis()));
            return Ok(outcome);
        }
        report.detail("the attempt had just ended; starting the node again");
        mesh.restart_killed().await?;
    }
    anyhow::bail!("no attempt had to be restarted: {KILLS_MAX} kills had no effect")
}

/// Adds what the clients saw to `outcome`, and returns whether the kill has interrupted an attempt.
async fn kill_edge(
    mesh: &mut DemoMesh,
    expected: &[RecordBatch],
    outcome: &mut Killed,
    report: &Report,
) -> anyhow::Result<bool> {
    // Clients use a node without such an edge, so that every sub-query crosses the network and their node survives.
    let edges = texts(&mesh.wait_rows(&format!("SELECT name FROM ({EDGES}) e WHERE edges = {REPLICAS}")).await?, 0)?;
    let gateway =
        mesh.processes.iter().position(|p| !edges.contains(&p.config.name)).context("every node has such an edge")?;
    // After an earlier kill it may have just started.
    mesh.wait_rows_at(gateway, "SELECT 1 FROM lineitem LIMIT 1").await?;
    let stop = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        clients.spawn(client(mesh.connection(gateway).await?, stop.clone()));
    }
    let watcher = mesh.connection(gateway).await?;
    let victim = running_edge(&watcher, mesh, gateway).await?;
    mesh.processes[victim].kill()?;
    let killed_at = Instant::now();
    report.detail(&format!("SIGKILL to `{}` during a query", mesh.processes[victim].config.name));
    stop.store(true, Ordering::SeqCst);

    outcome.recovered = Duration::ZERO;
    let (mut answers, mut in_flight) = (0, 0);
    while let Some(joined) = clients.join_next().await {
        for answer in joined?? {
            answers += 1;
            match answer.rows {
                Ok(rows) => {
                    let found = difference(expected, &rows)?;
                    outcome.difference.lost += found.lost;
                    outcome.difference.doubled += found.doubled;
                }
                Err(error) => {
                    outcome.failed += 1;
                    report.detail(&format!("a query FAILED: {error}"));
                }
            }
            if answer.started < killed_at && answer.ended > killed_at {
                in_flight += 1;
                outcome.recovered = outcome.recovered.max(answer.ended - killed_at);
            }
        }
    }
    let restarted = watcher.query("SELECT count(*) FROM system.subqueries WHERE attempt > 1 OR rule = 'R5'").await?;
    let restarted = first_integer(&restarted).unwrap_or_default();
    report.detail(&format!(
        "{answers} results, {in_flight} of them in flight at the kill, {restarted} attempts restarted"
    ));
    Ok(in_flight > 0 && restarted > 0)
}

async fn client(connection: Connection, stop: Arc<AtomicBool>) -> anyhow::Result<Vec<Answer>> {
    let mut answers = Vec::new();
    let mut after = 0;
    while after < ANSWERS_AFTER {
        // Runs once more after the query that was running at the kill.
        after += usize::from(stop.load(Ordering::SeqCst));
        let started = Instant::now();
        let rows = tokio::time::timeout(PATIENCE, connection.query(QUERY)).await.context("a query hung")?;
        answers.push(Answer { started, ended: Instant::now(), rows });
    }
    Ok(answers)
}

/// Waits until an attempt runs on an edge of another node, and returns the index of its process.
async fn running_edge(watcher: &Connection, mesh: &DemoMesh, gateway: usize) -> anyhow::Result<usize> {
    let sql = "SELECT n.name FROM system.subqueries s JOIN system.nodes n ON s.edge = n.id WHERE s.state = 'running'";
    let gateway = &mesh.processes[gateway].config.name;
    let started = Instant::now();
    while started.elapsed() < PATIENCE {
        for name in texts(&watcher.query(sql).await?, 0)? {
            let index = mesh.processes.iter().position(|p| p.config.name == name && p.config.name != *gateway);
            if let Some(index) = index {
                return Ok(index);
            }
        }
        tokio::task::yield_now().await;
    }
    anyhow::bail!("no attempt ran on another node")
}
