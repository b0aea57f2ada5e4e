//! The smoke benchmark: prints one line of JSON, with progress on standard error. All systems are measured in turn
//! within the same minutes, on the same files.

use std::{
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Args;
use greylag_client::Connection;
use greylag_engine::session;
use greylag_protocol::{SourceName, state::SourceSpec};
use serde::Serialize;

use crate::{
    demo::{Databases, DemoMesh, Placed},
    tpch::{self, ReferenceFiles, TABLES, Table},
};

#[derive(Debug, Args)]
pub struct SmokeArgs {
    /// Scale of the data
    #[arg(long, default_value_t = 0.1)]
    scale: f64,
    /// Key look-ups measured, after the same number of unmeasured ones
    #[arg(long, default_value_t = 300)]
    lookups: usize,
    /// Runs of the 22 queries for each system; the best total counts (0: none)
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Debug, Serialize)]
struct Results {
    scale: f64,
    formed_ms: u128,
    idle_mib_per_node: Vec<u64>,
    lookup_mesh_us: Percentiles,
    lookup_source_us: Percentiles,
    /// Of all clients together, at a mesh of one node.
    lookups_per_second: u128,
    /// Without rounds there is none.
    tpch_ms: Option<Totals>,
}

#[derive(Debug, Serialize)]
pub(super) struct Percentiles {
    pub(super) p50: u128,
    pub(super) p99: u128,
}

/// Best total of the 22 queries.
#[derive(Debug, Serialize)]
struct Totals {
    one_node: u128,
    three_nodes: u128,
    datafusion: u128,
    /// DataFusion with Greylag's corrections to its SQL, to measure what these cost.
    corrected: u128,
}

/// A second copy of the customers, for the look-ups.
pub(super) const ACCOUNT: Table = Table { name: "account", key: &["c_custkey"] };
/// Clients that look up keys at the same time.
const CLIENTS: usize = 16;
/// Time for which they do it, after as long unmeasured.
const BUSY: Duration = Duration::from_secs(5);
/// Idle time of the nodes before their memory is read.
const IDLE: Duration = Duration::from_secs(2);

pub async fn run(args: SmokeArgs) -> anyhow::Result<ExitCode> {
    let dir = tempfile::tempdir()?;
    eprintln!("generating TPC-H at scale {}", args.scale);
    let placed = generate(dir.path(), args.scale)?;
    eprintln!("forming a mesh of three nodes and a mesh of one");
    let (mut three, formed) = DemoMesh::start(&dir.path().join("three"), &Databases::default()).await?;
    tokio::time::sleep(IDLE).await;
    let idle_mib_per_node = three.processes.iter().filter_map(|p| p.resident_bytes()).map(|b| b >> 20).collect();
    three.apply(&placed).await?;
    let (mut one, _) =
        DemoMesh::start_of(&dir.path().join("one"), 1, &Databases::default(), &std::env::current_exe()?).await?;
    one.apply(&placed).await?;
    let lake = dir.path().join("lake");
    let plain = ReferenceFiles::open(&lake, session::plain()).await?;
    let corrected = ReferenceFiles::open(&lake, session::reference()?).await?;

    eprintln!("key look-ups");
    let (lookup_mesh_us, lookup_source_us) = lookups(&three.connection(0).await?, dir.path(), args.lookups).await?;
    eprintln!("key look-ups by {CLIENTS} clients");
    let lookups_per_second = busy_lookups(&one).await?;
    let tpch_ms =
        totals(&one.connection(0).await?, &three.connection(0).await?, [&plain, &corrected], args.rounds).await?;
    let results = Results {
        scale: args.scale,
        formed_ms: formed.as_millis(),
        idle_mib_per_node,
        lookup_mesh_us,
        lookup_source_us,
        lookups_per_second,
        tpch_ms,
    };
    println!("{}", serde_json::to_string(&results)?);
    Ok(ExitCode::SUCCESS)
}

/// Writes all tables as Parquet, which all systems read, and for the look-ups a copy of the customers in SQLite.
pub(super) fn generate(dir: &Path, scale: f64) -> anyhow::Result<Vec<Placed>> {
    let lake = dir.join("lake");
    std::fs::create_dir_all(&lake)?;
    for table in TABLES {
        tpch::write_parquet(&lake, table.name, &table.batches(scale)?)?;
    }
    let customer = tpch::table("customer").ok_or_else(|| anyhow::anyhow!("no customer"))?;
    tpch::write_sqlite(&dir.join("shop.sqlite"), &[(ACCOUNT, customer.batches(scale)?)])?;
    let source = |name: &str, kind: &str, path: &Path, tables: Vec<&'static str>| -> anyhow::Result<Placed> {
        let spec = SourceSpec {
            name: SourceName::new(name)?,
            kind: kind.to_owned(),
            options: [("path".to_owned(), path.to_string_lossy().into_owned())].into(),
            labels: Default::default(),
            replicas: 3,
        };
        Ok(Placed { spec, tables })
    };
    Ok(vec![
        source("lake", "files", &lake, TABLES.iter().map(|t| t.name).collect())?,
        source("shop", "sqlite", &dir.join("shop.sqlite"), vec![ACCOUNT.name])?,
    ])
}

async fn lookups(mesh: &Connection, dir: &Path, count: usize) -> anyhow::Result<(Percentiles, Percentiles)> {
    let direct = rusqlite::Connection::open(dir.join("shop.sqlite"))?;
    let (mut through_mesh, mut at_source) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for round in 0..count * 2 {
        let key = round % 1000 + 1;
        let started = Instant::now();
        look_up(mesh, key).await?;
        let mesh_took = started.elapsed();
        let started = Instant::now();
        let _name: String =
            direct.query_row(&format!("SELECT c_name, c_acctbal FROM account WHERE c_custkey = {key}"), [], |row| {
                row.get(0)
            })?;
        if round >= count {
            through_mesh.push(mesh_took);
            at_source.push(started.elapsed());
        }
    }
    Ok((percentiles(through_mesh), percentiles(at_source)))
}

async fn look_up(mesh: &Connection, key: usize) -> anyhow::Result<()> {
    let got = mesh.query(&format!("SELECT c_name, c_acctbal FROM account WHERE c_custkey = {key}")).await?;
    anyhow::ensure!(got.iter().map(|b| b.num_rows()).sum::<usize>() == 1, "look-up of {key} found no row");
    Ok(())
}

async fn busy_lookups(mesh: &DemoMesh) -> anyhow::Result<u128> {
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        clients.push(mesh.connection(0).await?);
    }
    let (measured, ends) = (Instant::now() + BUSY, Instant::now() + BUSY * 2);
    let counts = clients.iter().enumerate().map(async |(client, connection)| {
        let mut count = 0;
        for round in 0.. {
            if Instant::now() >= ends {
                break;
            }
            look_up(connection, (client * 61 + round) % 1_000 + 1).await?;
            count += u128::from(Instant::now() >= measured);
        }
        anyhow::Ok(count)
    });
    let counts = futures::future::try_join_all(counts).await?;
    Ok(counts.iter().sum::<u128>() / u128::from(BUSY.as_secs()))
}

pub(super) fn percentiles(mut times: Vec<Duration>) -> Percentiles {
    times.sort();
    let at =
        |p: usize| times.get((times.len() * p / 100).min(times.len().saturating_sub(1))).map_or(0, Duration::as_micros);
    Percentiles { p50: at(50), p99: at(99) }
}

async fn totals(
    one: &Connection,
    three: &Connection,
    [plain, corrected]: [&ReferenceFiles; 2],
    rounds: usize,
) -> anyhow::Result<Option<Totals>> {
    let mut best = [u128::MAX; 4];
    for round in 1..=rounds {
        eprintln!("22 queries, round {round} of {rounds}");
        let mut took = [Duration::ZERO; 4];
        for query in tpch::queries() {
            for (at, connection) in [one, three].into_iter().enumerate() {
                let started = Instant::now();
                connection.query(query.sql).await?;
                took[at] += started.elapsed();
            }
            for (at, files) in [plain, corrected].into_iter().enumerate() {
                let started = Instant::now();
                files.answer(query.sql).await?;
                took[2 + at] += started.elapsed();
            }
        }
        for (best, took) in best.iter_mut().zip(took) {
            *best = took.as_millis().min(*best);
        }
    }
    let [one_node, three_nodes, datafusion, corrected] = best;
    Ok((rounds > 0).then_some(Totals { one_node, three_nodes, datafusion, corrected }))
}
