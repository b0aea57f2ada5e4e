//! What a saturated pool costs the look-ups of another, when each has a node with one core.

use std::time::{Duration, Instant};

use greylag_client::Connection;
use greylag_config::parse_resources;
use greylag_protocol::{
    MeshError,
    principal::{ADMIN_ROLE, Principal, PrincipalKind},
    statement::AdminCall,
};

use super::{
    smoke::percentiles,
    table::{Row, Tally, median, times},
};
use crate::{
    demo::{DemoMesh, first_integer},
    tpch,
};

/// The batch pool has more clients than places, so that some always wait.
const BATCH_CLIENTS: usize = 4;
const BATCH_PLACES: usize = 2;
const LOOK_UPS: i64 = 400;
/// The time that batch statements get to begin, and to end.
const SETTLING: Duration = Duration::from_secs(1);

/// The times of look-ups in one setting.
#[derive(Default)]
struct Latencies {
    alone: Vec<Duration>,
    beside: Vec<Duration>,
}

/// `mesh` has TPC-H on two nodes with a core each. All clients use the first node, which is that of the look-ups.
pub(super) async fn measure_pools(mesh: &DemoMesh, rounds: usize, tally: &mut Tally) -> anyhow::Result<[Row; 2]> {
    let without = measure_latencies(mesh, rounds, tally).await?;
    let admin = mesh.connection(0).await?;
    for (process, (role, limit)) in mesh.processes.iter().zip([("viewer", None), ("etl", Some(BATCH_PLACES))]) {
        let document = serde_json::json!({
            "kind": "Pool",
            "name": role,
            "labels": { "node": process.config.name },
            "running_statements_max": limit,
            "rules": [{ "role": role }],
        });
        let no_file = |_: &str| Err(MeshError::internal("a pool names no file"));
        for pool in parse_resources(&document.to_string(), &no_file)? {
            admin.admin(&AdminCall::put(pool)).await?;
        }
    }
    let with = measure_latencies(mesh, rounds, tally).await?;
    Ok([
        without.compare("look-ups beside TPC-H without pools, against alone", ""),
        with.compare("the same with a pool for each", "<= 1.3x"),
    ])
}

async fn measure_latencies(mesh: &DemoMesh, rounds: usize, tally: &mut Tally) -> anyhow::Result<Latencies> {
    let viewer = connect_in_role(mesh, "viewer").await?;
    let etl = connect_in_role(mesh, "etl").await?;
    let mut latencies = Latencies::default();
    for _ in 0..rounds.max(1) {
        eprintln!("look-ups alone, and beside TPC-H");
        latencies.alone.extend(look_up(&viewer, tally).await?);
        let batch = futures::future::try_join_all((0..BATCH_CLIENTS).map(|client| repeat_queries(&etl, client)));
        let looking = async {
            tokio::time::sleep(SETTLING).await;
            look_up(&viewer, tally).await
        };
        tokio::select! {
            failed = batch => drop(failed?),
            times = looking => latencies.beside.extend(times?),
        }
        tokio::time::sleep(SETTLING).await;
    }
    Ok(latencies)
}

async fn look_up(viewer: &Connection, tally: &mut Tally) -> anyhow::Result<Vec<Duration>> {
    let mut times = Vec::new();
    for number in 0..LOOK_UPS {
        let key = number * 3 % 1_000 + 1;
        let sql = format!("SELECT c_custkey, c_name FROM customer WHERE c_custkey = {key}");
        let started = Instant::now();
        let rows = viewer.query(&sql).await?;
        times.push(started.elapsed());
        tally.count(&sql, first_integer(&rows) == Some(key));
    }
    Ok(times)
}

/// Runs the queries of TPC-H in a circle, until one fails. Each client begins with another one.
async fn repeat_queries(etl: &Connection, client: usize) -> anyhow::Result<()> {
    let queries = tpch::queries();
    for query in queries.iter().cycle().skip(client * queries.len() / BATCH_CLIENTS) {
        etl.query(query.sql).await?;
    }
    Ok(())
}

async fn connect_in_role(mesh: &DemoMesh, role: &str) -> anyhow::Result<Connection> {
    let roles = vec![ADMIN_ROLE.to_owned(), role.to_owned()];
    let principal =
        Principal { id: role.to_owned(), kind: PrincipalKind::Person, roles, attributes: Default::default() };
    mesh.connect_as(0, &principal).await
}

impl Latencies {
    fn compare(self, workload: &str, reach: &'static str) -> Row {
        let find_tail = |latencies: &[Duration]| percentiles(latencies.to_vec()).p99 as f64;
        let tail = times(Some(find_tail(&self.beside) / find_tail(&self.alone)));
        let alone = median(self.alone);
        let usual = times(Some(median(self.beside) / alone));
        (workload.to_owned(), format!("{usual} of {:.1} ms; the 99th percentile {tail}", alone * 1e3), reach)
    }
}
