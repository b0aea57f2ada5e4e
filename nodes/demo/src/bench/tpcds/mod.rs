//! First runs of TPC-DS. In each round all contestants start anew, and take turns with each query, which they run once.

mod data;

use std::{ffi::OsStr, path::Path, time::Instant};

use anyhow::Context;
use greylag_client::Connection;
use greylag_protocol::{state::Resource, statement::AdminCall};

pub(super) use self::data::Tpcds;
use self::data::{FACTS, SCHEMA};
use super::{
    contestant::{Contestant, Timed},
    governance::connect_analyst,
    peers::{PeersArgs, Row, Tally, describe_source},
    ratios::Times,
};
use crate::demo::{Databases, DemoMesh, Placed};

const OURS: &str = "Greylag";
const FILTERED: &str = "Greylag behind a row filter";

enum Runner {
    Node { name: &'static str, connection: Box<Connection>, _mesh: DemoMesh },
    Script(Contestant),
}

impl Runner {
    fn start_script(name: &str, args: &PeersArgs, arguments: &[&OsStr]) -> Option<Self> {
        let arguments = [&[name.as_ref()], arguments].concat();
        Contestant::start(name, &args.python, include_str!("engines.py"), &arguments).map(Self::Script)
    }

    fn get_name(&self) -> &str {
        match self {
            Self::Node { name, .. } => name,
            Self::Script(contestant) => &contestant.name,
        }
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Timed> {
        match self {
            Self::Script(contestant) => contestant.run(sql),
            Self::Node { connection, .. } => {
                let started = Instant::now();
                let rows = connection.query(sql).await?.iter().map(|batch| batch.num_rows()).sum();
                Ok(Timed { took: started.elapsed(), rows })
            }
        }
    }
}

impl Tpcds {
    pub(super) async fn measure_files(&self, args: &PeersArgs, tally: &mut Tally) -> anyhow::Result<Vec<Row>> {
        let lake = [describe_source("lake", "files", "path", &self.lake.to_string_lossy(), Vec::new())?];
        let mut times = Times::default();
        for _ in 0..args.rounds.max(1) {
            let dir = tempfile::tempdir()?;
            let mut runners = vec![self.start_node(dir.path(), OURS, args, &lake).await?];
            for name in ["DuckDB", "DataFusion"] {
                runners.extend(Runner::start_script(name, args, &[self.lake.as_ref()]));
            }
            self.run_round(&mut runners, &mut times, tally).await;
        }
        Ok(vec![
            times.compare("first runs of TPC-DS on Parquet", OURS, "DataFusion", "<= 1x"),
            times.compare("first runs of TPC-DS on Parquet", OURS, "DuckDB", "<= 1.3x, worst 3x"),
        ])
    }

    pub(super) async fn measure_sources(&self, args: &PeersArgs, tally: &mut Tally) -> anyhow::Result<Vec<Row>> {
        let postgres = args.postgres.as_deref().context("`tpcds-sources` needs `--postgres`")?;
        let facts = self.split_tables(postgres).await?;
        let mut dimensions = describe_source("pg", "postgres", "url", "env:DEMO_POSTGRES_URL", Vec::new())?;
        dimensions.spec.options.insert("schemas".to_owned(), SCHEMA.to_owned());
        let placed = [describe_source("lake", "files", "path", &facts.to_string_lossy(), Vec::new())?, dimensions];
        let mut times = Times::default();
        for _ in 0..args.rounds.max(1) {
            let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
            let mut runners = vec![self.start_node(dirs[0].path(), OURS, args, &placed).await?];
            runners.extend(Runner::start_script("DuckDB", args, &[facts.as_ref(), postgres.as_ref()]));
            runners.push(self.start_node(dirs[1].path(), FILTERED, args, &placed).await?);
            if let Some(trino) = &args.trino {
                eprintln!("starting Trino");
                let arguments = [facts.as_ref(), postgres.as_ref(), trino.as_ref()];
                runners.extend(Runner::start_script("Trino", args, &arguments));
            }
            self.run_round(&mut runners, &mut times, tally).await;
        }
        let workload = "first runs of TPC-DS, facts in Parquet and dimensions in PostgreSQL";
        let mut rows = vec![times.compare(workload, OURS, "DuckDB", "<= 0.6x")];
        rows.extend(args.trino.is_some().then(|| times.compare(workload, OURS, "Trino", "")));
        rows.push(times.compare("the same behind a row filter", FILTERED, OURS, "<= 1.05x, worst 1.5x"));
        Ok(rows)
    }

    async fn start_node(
        &self,
        dir: &Path,
        name: &'static str,
        args: &PeersArgs,
        placed: &[Placed],
    ) -> anyhow::Result<Runner> {
        let (databases, binary) =
            (Databases { postgres: args.postgres.clone(), mysql: None }, std::env::current_exe()?);
        let (mut mesh, _) = DemoMesh::start_configured(dir, 1, &databases, &binary, |config| {
            config.limits.column_cache_bytes_max = 0;
        })
        .await?;
        mesh.apply(placed).await?;
        let count = self.tables.len();
        let known = "SELECT 1 FROM system.tables WHERE error IS NULL AND kind = 'table' HAVING count(*)";
        mesh.wait_rows(&format!("{known} >= {count}")).await?;
        let mut connection = mesh.connection(0).await?;
        if name == FILTERED {
            put_row_filters(&connection).await?;
            connection = connect_analyst(&connection, &mesh.gateway(0)?).await?;
        }
        Ok(Runner::Node { name, connection: Box::new(connection), _mesh: mesh })
    }

    /// A `LIMIT` may cut through ties, so only the numbers of rows are compared with DuckDB's.
    async fn run_round(&self, runners: &mut [Runner], times: &mut Times, tally: &mut Tally) {
        for (number, sql) in (1..).zip(&self.queries) {
            let (mut shown, mut ours, mut expected) = (Vec::new(), Vec::new(), None);
            // Each is first equally often.
            runners.rotate_left(1);
            for runner in runners.iter_mut() {
                let (timed, name) = (runner.run(sql).await, runner.get_name());
                let rows = timed.as_ref().ok().map(|timed| timed.rows);
                match runner {
                    Runner::Node { .. } => ours.push(rows),
                    Runner::Script(_) if name.starts_with("DuckDB") => expected = rows,
                    Runner::Script(_) => {}
                }
                shown.push(match timed {
                    Ok(Timed { took, .. }) => {
                        times.add(name, number, took);
                        format!("{name}: {} ms", took.as_millis())
                    }
                    Err(error) => format!("{name}: fails ({error:#})"),
                });
            }
            shown.sort();
            eprintln!("query {number}: {}", shown.join("; "));
            for rows in ours {
                tally.count(sql, rows.is_some() && expected.is_none_or(|expected| rows == Some(expected)));
            }
        }
    }
}

/// Analysts see all dimensions, and those facts that pass a filter, which all do.
async fn put_row_filters(admin: &Connection) -> anyhow::Result<()> {
    let analysts = r#"principal in Role::"analyst", action == Action::"select""#;
    let filters = FACTS.iter().map(|(table, column)| {
        let condition = format!("resource has {column} && resource.{column} > 0");
        let text = format!(r#"@tables("lake.*.{table}") permit ({analysts}, resource is Row) when {{ {condition} }};"#);
        (table.replace('_', "-"), text)
    });
    let dimensions = format!(r#"@tables("pg.{SCHEMA}.*") permit ({analysts}, resource);"#);
    for (id, text) in filters.chain([("dimensions".to_owned(), dimensions)]) {
        admin.admin(&AdminCall::put(Resource::Policy { id, text })).await?;
    }
    Ok(())
}
