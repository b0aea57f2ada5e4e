//! The comparison with what a user would run instead: DataFusion in one process over the same Parquet files, and DuckDB
//! over the same databases and files. All take turns with each statement, so that a busy machine slows all of them.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_client::Connection;
use greylag_engine::session;

use super::{
    beside_postgres::BesidePostgres,
    contestant::Contestant,
    first_runs::{Bucket, FirstRuns, Layout},
    look_ups::{self, CLIENTS, Protocol},
    peers_args::{PeersArgs, Workload},
    pools::measure_pools,
    source::describe_source,
    spilling::measure_spilling,
    suite::{CLICKS, GROUPS, Suite},
    table::{Row, Tally, median, report_unmeasured, times},
    tpcds,
    workers::Workers,
};
use crate::{
    demo::{Databases, DemoMesh, Placed},
    tpch::{self, ReferenceFiles, TABLES},
};

/// Selective joins across sources, named by the side that has few rows.
const SELECTIVE: [(&str, &str); 3] = [
    (
        "few-parts",
        "SELECT count(*) AS n, sum(l.l_extendedprice) AS s, avg(l.l_quantity) AS a FROM part p \
         JOIN lineitem l ON l.l_partkey = p.p_partkey WHERE p.p_brand = 'Brand#23' AND p.p_container = 'MED BOX'",
    ),
    (
        "few-lines",
        "SELECT count(*) AS n, sum(o_totalprice) AS s FROM orders WHERE o_orderkey IN (SELECT l_orderkey \
         FROM lineitem WHERE l_shipdate = CAST('1995-03-05' AS date) AND l_quantity >= 49)",
    ),
    (
        "few-customers",
        "SELECT c.c_custkey, c.c_name, sum(l.l_extendedprice * (1 - l.l_discount)) AS revenue FROM customer c \
         JOIN orders o ON o.o_custkey = c.c_custkey JOIN lineitem l ON l.l_orderkey = o.o_orderkey \
         WHERE c.c_nationkey = 7 AND c.c_acctbal > 9900 GROUP BY c.c_custkey, c.c_name \
         ORDER BY revenue DESC, c.c_custkey LIMIT 20",
    ),
];
/// The copy of lineitem in PostgreSQL.
const EXTRACT: &str = "SELECT * FROM pg.public.extracted";
/// The same rows in the files.
const EXTRACTED: &str = "SELECT * FROM lineitem";

const POSTGRES: [&str; 4] = ["customer", "orders", "nation", "region"];
const MYSQL: [&str; 3] = ["part", "partsupp", "supplier"];

pub async fn run(args: PeersArgs) -> anyhow::Result<ExitCode> {
    let dir = tempfile::tempdir()?;
    let layouts: Vec<Layout> = args.only.iter().copied().filter_map(find_layout).collect();
    let bucket = args.s3.as_deref().map(Bucket::parse).transpose()?;
    let (mut rows, mut tally) = (Vec::new(), Tally::default());
    let repeated = [Workload::Files, Workload::Sources, Workload::Joins, Workload::Extract, Workload::LookUps];
    if repeated.iter().any(|workload| args.only.contains(workload)) {
        (rows, tally) = measure_repeated_runs(dir.path(), &args).await?;
    }
    rows.splice(..0, measure_tpcds(dir.path(), &args, &mut tally).await?);
    rows.splice(..0, measure_generated(dir.path(), &args, &mut tally).await?);
    rows.extend(measure_beside_postgres(dir.path(), &args).await?);
    rows.extend(measure_workers(dir.path(), &args, &mut tally).await?);
    if !layouts.is_empty() {
        let mut runs = FirstRuns::prepare(dir.path(), args.scale, args.rounds, &args.python, bucket)?;
        for layout in layouts {
            rows.extend(runs.measure(layout, &mut tally).await?);
        }
    }
    rows.push(tally.summarize());
    println!("| workload, scale {} | measured | reach |\n|---|---|---|", args.scale);
    rows.iter().for_each(|(workload, measured, reach)| println!("| {workload} | {measured} | {reach} |"));
    Ok(if tally.is_all_right() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn find_layout(workload: Workload) -> Option<Layout> {
    match workload {
        Workload::Csv => Some(Layout::Csv),
        Workload::ManyFiles => Some(Layout::ManyFiles),
        Workload::S3 => Some(Layout::Partitioned),
        Workload::Lakes => Some(Layout::Lakes),
        _ => None,
    }
}

async fn measure_generated(dir: &Path, args: &PeersArgs, tally: &mut Tally) -> anyhow::Result<Vec<Row>> {
    let is_wanted = |workload| args.only.contains(&workload);
    let mut rows = Vec::new();
    let generate = |suite, rows: &mut Vec<Row>| {
        let report = |error| rows.push(report_unmeasured("generated tables", &error));
        Suite::generate(suite, dir, args).map_err(report).ok()
    };
    if is_wanted(Workload::Clicks)
        && let Some(clicks) = generate(&CLICKS, &mut rows)
    {
        rows.extend(clicks.measure_files(args, tally).await?);
    }
    if (is_wanted(Workload::Groups) || is_wanted(Workload::Spilling))
        && let Some(groups) = generate(&GROUPS, &mut rows)
    {
        if is_wanted(Workload::Groups) {
            rows.extend(groups.measure_files(args, tally).await?);
        }
        if is_wanted(Workload::Spilling) {
            rows.extend(measure_spilling(&groups, args, tally).await?);
        }
    }
    Ok(rows)
}

async fn measure_beside_postgres(dir: &Path, args: &PeersArgs) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    if !args.only.contains(&Workload::Fdw) && !args.only.contains(&Workload::Copy) {
        return Ok(rows);
    }
    let beside = BesidePostgres::prepare(dir, args).await?;
    if args.only.contains(&Workload::Fdw) {
        rows.extend(beside.measure_look_ups().await?);
    }
    if args.only.contains(&Workload::Copy) {
        rows.push(beside.measure_copy()?);
    }
    Ok(rows)
}

async fn measure_tpcds(dir: &Path, args: &PeersArgs, tally: &mut Tally) -> anyhow::Result<Vec<Row>> {
    let [files, sources] = [Workload::TpcdsFiles, Workload::TpcdsSources].map(|workload| args.only.contains(&workload));
    let tpcds = match (files || sources).then(|| tpcds::generate(dir, args.scale, &args.python)) {
        None => return Ok(Vec::new()),
        Some(Err(error)) => return Ok(vec![report_unmeasured("TPC-DS", &error)]),
        Some(Ok(tpcds)) => tpcds,
    };
    let mut rows = Vec::new();
    if files {
        rows.extend(tpcds.measure_files(args, tally).await?);
    }
    if sources {
        rows.extend(tpcds::measure_sources(&tpcds, args, tally).await?);
    }
    Ok(rows)
}

async fn measure_workers(dir: &Path, args: &PeersArgs, tally: &mut Tally) -> anyhow::Result<Vec<Row>> {
    let is_wanted = |workload: Workload| args.only.contains(&workload);
    let mut rows = Vec::new();
    let all = [Workload::Workers, Workload::LargeJoin, Workload::LostWorker, Workload::Pools, Workload::Shares];
    if !all.into_iter().any(is_wanted) {
        return Ok(rows);
    }
    let workers = Workers::generate(dir, args.scale)?;
    if is_wanted(Workload::Workers) {
        rows.extend(workers.measure_speedup(args.rounds, tally).await?);
    }
    if is_wanted(Workload::LargeJoin) {
        rows.push(workers.measure_large_join(tally).await?);
    }
    if is_wanted(Workload::LostWorker) {
        rows.extend(workers.measure_lost_worker(args.rounds, tally).await?);
    }
    if is_wanted(Workload::Pools) {
        let (mesh, _dir) = workers.start_pinned(2, 1).await?;
        rows.extend(measure_pools(&mesh, args.rounds, tally).await?);
    }
    if is_wanted(Workload::Shares) {
        for nodes in [2, 4, 8] {
            rows.push(workers.measure_shares(nodes).await?);
        }
    }
    Ok(rows)
}

async fn measure_repeated_runs(dir: &Path, args: &PeersArgs) -> anyhow::Result<(Vec<Row>, Tally)> {
    let urls = args.postgres.as_deref().zip(args.mysql.as_deref());
    let (postgres, mysql) = urls.context("give `--postgres` and `--mysql`, or choose other workloads with `--only`")?;
    let is_wanted = |workload| args.only.contains(&workload);
    let databases = Databases { postgres: args.postgres.clone(), mysql: args.mysql.clone() };
    eprintln!("writing TPC-H at scale {} to Parquet, PostgreSQL and MySQL", args.scale);
    let lake = generate(dir, postgres, mysql, args.scale).await?;
    let reference = ReferenceFiles::open(&lake, session::reference()?).await?;
    let mut results = Results { rounds: args.rounds, reference, tally: Tally::default() };
    let mut rows = Vec::new();
    if is_wanted(Workload::Files) {
        let files = files(&lake, TABLES.iter().map(|t| t.name))?;
        let mesh = started(dir, "parquet", 1, &databases, &[files]).await?;
        rows.push(results.files(&mesh, &lake).await?);
    }
    if [Workload::Sources, Workload::Joins, Workload::Extract, Workload::LookUps].into_iter().any(is_wanted) {
        let arguments = [lake.as_os_str(), postgres.as_ref(), mysql.as_ref()];
        let mut duckdb = Contestant::start("DuckDB", &args.python, include_str!("duckdb.py"), &arguments)
            .map(|duckdb| Peer::DuckDb(Box::new(duckdb)));
        let one = started(dir, "split", 1, &databases, &split(&lake)?).await?;
        rows.extend(results.sources(&one, args, duckdb.as_mut()).await?);
        drop(one);
        if is_wanted(Workload::Joins) {
            let three = started(dir, "split", 3, &databases, &split(&lake)?).await?;
            let mut ours = Peer::Mesh(Box::new(three.connection(0).await?));
            rows.push(results.joins("three processes", &mut ours, duckdb.as_mut(), "<= 1x, 0.5x, 0.5x").await?);
        }
    }
    Ok((rows, results.tally))
}

/// Writes all tables as Parquet, and those of the databases again there. Returns the folder of the files.
async fn generate(dir: &Path, postgres: &str, mysql: &str, scale: f64) -> anyhow::Result<PathBuf> {
    let lake = dir.join("lake");
    std::fs::create_dir_all(&lake)?;
    for table in TABLES {
        tpch::write_parquet(&lake, table.name, &table.batches(scale)?)?;
    }
    tpch::load_postgres(postgres, &["lineitem"], scale).await?;
    let (client, connection) = tokio_postgres::connect(postgres, tokio_postgres::NoTls).await?;
    let driver = tokio::spawn(connection);
    client.batch_execute("DROP TABLE IF EXISTS extracted; ALTER TABLE lineitem RENAME TO extracted").await?;
    tpch::load_postgres(postgres, &POSTGRES, scale).await?;
    client.batch_execute("CREATE INDEX ON orders (o_custkey)").await?;
    client.batch_execute("VACUUM ANALYZE").await?;
    drop(client);
    driver.await??;
    tpch::load_mysql(mysql, &MYSQL, scale).await?;
    Ok(lake)
}

async fn started(
    dir: &Path,
    name: &str,
    nodes: usize,
    databases: &Databases,
    placed: &[Placed],
) -> anyhow::Result<DemoMesh> {
    let binary = std::env::current_exe()?;
    let (mut mesh, _) = DemoMesh::start_of(&dir.join(format!("{name}-{nodes}")), nodes, databases, &binary).await?;
    mesh.apply(placed).await?;
    Ok(mesh)
}

fn files(lake: &Path, tables: impl Iterator<Item = &'static str>) -> anyhow::Result<Placed> {
    describe_source("lake", "files", "path", &lake.to_string_lossy(), tables.collect())
}

/// lineitem in a file, the other tables in two databases.
fn split(lake: &Path) -> anyhow::Result<[Placed; 3]> {
    let lineitem = lake.join("lineitem.parquet");
    let extracted = POSTGRES.into_iter().chain(["extracted"]).collect();
    Ok([
        describe_source("lake", "files", "path", &lineitem.to_string_lossy(), vec!["lineitem"])?,
        describe_source("pg", "postgres", "url", "env:DEMO_POSTGRES_URL", extracted)?,
        describe_source("my", "mysql", "url", "env:DEMO_MYSQL_URL", MYSQL.to_vec())?,
    ])
}

enum Peer {
    Mesh(Box<Connection>),
    DataFusion(ReferenceFiles),
    DuckDb(Box<Contestant>),
}

impl Peer {
    /// Runs a statement to its last row. Returns the rows of all but DuckDB.
    async fn run(&mut self, sql: &str) -> anyhow::Result<(Duration, Option<Vec<RecordBatch>>)> {
        let started = Instant::now();
        let rows = match self {
            Self::Mesh(connection) => connection.query(sql).await?,
            Self::DataFusion(files) => files.answer(sql).await?,
            Self::DuckDb(duckdb) => return Ok((duckdb.run(sql)?.took, None)),
        };
        Ok((started.elapsed(), Some(rows)))
    }
}

struct Results {
    rounds: usize,
    /// The engine in one process over the same rows.
    reference: ReferenceFiles,
    tally: Tally,
}

impl Results {
    /// The geometric mean of the ratios of the 22 queries.
    async fn tpch(&mut self, ours: &mut Peer, peer: &mut Peer) -> anyhow::Result<f64> {
        let mut logarithms = 0.0;
        for query in tpch::queries() {
            let ratio = self.compare(query.sql, ours, Some(peer)).await?.context("a peer is missing")?;
            eprintln!("q{:02} {ratio:.2}x", query.number);
            logarithms += ratio.ln();
        }
        Ok((logarithms / tpch::queries().len() as f64).exp())
    }

    async fn files(&mut self, mesh: &DemoMesh, lake: &Path) -> anyhow::Result<Row> {
        let mut plain = Peer::DataFusion(ReferenceFiles::open(lake, session::plain()).await?);
        let mut ours = Peer::Mesh(Box::new(mesh.connection(0).await?));
        eprintln!("22 queries over Parquet, beside DataFusion");
        let ratio = self.tpch(&mut ours, &mut plain).await?;
        Ok(("TPC-H on Parquet, one process, against DataFusion".to_owned(), times(Some(ratio)), "<= 1.1x"))
    }

    /// All workloads over three sources, on a mesh of one node.
    async fn sources(
        &mut self,
        mesh: &DemoMesh,
        args: &PeersArgs,
        mut duckdb: Option<&mut Peer>,
    ) -> anyhow::Result<Vec<Row>> {
        let mut ours = Peer::Mesh(Box::new(mesh.connection(0).await?));
        let mut rows = Vec::new();
        if let (true, Some(duckdb)) = (args.only.contains(&Workload::Sources), duckdb.as_deref_mut()) {
            eprintln!("22 queries across sources, beside DuckDB");
            let ratio = self.tpch(&mut ours, duckdb).await?;
            rows.push(("TPC-H over three sources, against DuckDB".to_owned(), times(Some(ratio)), "<= 0.8x"));
        }
        if args.only.contains(&Workload::Joins) {
            let reach = "<= 0.7x, 0.3x, 0.3x";
            rows.push(self.joins("one process", &mut ours, duckdb.as_deref_mut(), reach).await?);
        }
        if args.only.contains(&Workload::Extract) {
            eprintln!("an extract from PostgreSQL");
            let ratio = self.compare(EXTRACT, &mut ours, duckdb).await?;
            rows.push(("extract of lineitem from PostgreSQL, against DuckDB".to_owned(), times(ratio), "<= 0.9x"));
        }
        if args.only.contains(&Workload::LookUps) {
            for (name, protocol) in [("Flight SQL", Protocol::Flight), ("the PostgreSQL protocol", Protocol::Postgres)]
            {
                eprintln!("look-ups by {CLIENTS} clients over {name}");
                let looked_up = look_ups::measure(mesh, protocol, args.scale).await?;
                let workload = format!("{CLIENTS} clients with look-ups over {name}");
                rows.push((workload, looked_up, ">= 1,500/s, p99 <= 25 ms"));
            }
        }
        Ok(rows)
    }

    async fn joins(
        &mut self,
        place: &str,
        ours: &mut Peer,
        mut duckdb: Option<&mut Peer>,
        reach: &'static str,
    ) -> anyhow::Result<Row> {
        eprintln!("selective joins across sources, {place}");
        let mut ratios = Vec::new();
        for (_, sql) in SELECTIVE {
            let ratio = self.compare(sql, ours, duckdb.as_deref_mut()).await?;
            ratios.push(times(ratio));
        }
        let names = SELECTIVE.map(|(name, _)| name).join(", ");
        Ok((format!("{names} (selective joins), {place}, against DuckDB"), ratios.join(", "), reach))
    }

    /// Our median time as a multiple of the peer's. Checks our rows too.
    async fn compare(
        &mut self,
        sql: &str,
        ours: &mut Peer,
        mut peer: Option<&mut Peer>,
    ) -> anyhow::Result<Option<f64>> {
        let (_, rows) = ours.run(sql).await?;
        if let Some(peer) = &mut peer {
            peer.run(sql).await?;
        }
        let expected = self.reference.answer(if sql == EXTRACT { EXTRACTED } else { sql }).await?;
        self.tally.check_rows(sql, &expected, &rows.unwrap_or_default())?;
        drop(expected);
        let (mut own, mut others) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds.max(1) {
            own.push(ours.run(sql).await?.0);
            if let Some(peer) = &mut peer {
                others.push(peer.run(sql).await?.0);
            }
        }
        Ok((!others.is_empty()).then(|| median(own) / median(others)))
    }
}
