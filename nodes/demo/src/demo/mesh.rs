//! A mesh of node processes on this machine, with connections to it. Used by the demo, the benchmarks and the
//! end-to-end tests.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::Int64Type,
};
use greylag_client::Connection;
use greylag_config::NodeConfig;
use greylag_protocol::{
    principal::Principal,
    state::Resource,
    statement::{AdminCall, AdminReply, Distribution, SessionOptions},
};
use greylag_server::{admin_token::ADMIN_TOKEN_FILE, connect::connect_commands};

use super::{
    NODES,
    processes::{NodeProcess, configurations},
    split::{Databases, Placed},
};

/// Longest wait for anything that the mesh does on its own.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// Pause between two checks of a condition.
const LOOK: Duration = Duration::from_millis(20);
/// The lifetime of a token that is issued for a principal, in seconds.
const TOKEN_SECS: u64 = 3_600;
/// Bytes of the formation token's secret.
const SECRET_BYTES: usize = 16;

pub struct DemoMesh {
    pub processes: Vec<NodeProcess>,
}

impl DemoMesh {
    /// Starts the processes and returns when all are up, with the time that this took.
    pub async fn start(dir: &Path, databases: &Databases) -> anyhow::Result<(Self, Duration)> {
        Self::start_of(dir, NODES, databases, &std::env::current_exe()?).await
    }

    /// The same with any number of nodes, started from `binary`.
    pub async fn start_of(
        dir: &Path,
        count: usize,
        databases: &Databases,
        binary: &Path,
    ) -> anyhow::Result<(Self, Duration)> {
        Self::start_configured(dir, count, databases, binary, |_| {}).await
    }

    /// The same, after a change to each node's configuration.
    pub async fn start_configured(
        dir: &Path,
        count: usize,
        databases: &Databases,
        binary: &Path,
        configure: impl Fn(&mut NodeConfig),
    ) -> anyhow::Result<(Self, Duration)> {
        // The edges resolve secret references, so they inherit this environment.
        let references = [("DEMO_POSTGRES_URL", &databases.postgres), ("DEMO_MYSQL_URL", &databases.mysql)];
        let environment: Vec<(String, String)> =
            references.into_iter().filter_map(|(k, v)| Some((k.to_owned(), v.clone()?))).collect();
        let token = format!("gl1.-.formation.{}", random_hex()?);
        let mut processes = Vec::with_capacity(count);
        for mut config in configurations(dir, count, &token)? {
            configure(&mut config);
            processes.push(NodeProcess::prepare(config, binary)?.with_environment(environment.clone()));
        }
        let started = Instant::now();
        for process in &mut processes {
            process.start()?;
        }
        let mut mesh = Self { processes };
        mesh.wait_up(count).await?;
        Ok((mesh, started.elapsed()))
    }

    /// An authenticated connection to one node's server only.
    pub async fn connection(&self, index: usize) -> anyhow::Result<Connection> {
        self.connect_distributing(index, Distribution::Auto).await
    }

    /// Connects to one node as this principal.
    pub(crate) async fn connect_as(&self, index: usize, principal: &Principal) -> anyhow::Result<Connection> {
        let call = AdminCall::IssueBearer { principal: principal.clone(), ttl_secs: TOKEN_SECS };
        match self.connection(0).await?.admin(&call).await? {
            AdminReply::Token { token } => {
                Ok(Connection::with_options(&self.gateway(index)?, &token, SessionOptions::default()).await?)
            }
            other => anyhow::bail!("unexpected reply: {other:?}"),
        }
    }

    pub async fn connect_distributing(&self, index: usize, distribution: Distribution) -> anyhow::Result<Connection> {
        let options = SessionOptions { distribution, ..SessionOptions::default() };
        Ok(Connection::with_options(&self.gateway(index)?, &self.token()?, options).await?)
    }

    /// A connection to a node's server that fails over to any other.
    pub async fn failover(&self, index: usize) -> anyhow::Result<Connection> {
        Ok(Connection::open(&self.gateway(index)?, &self.token()?).await?)
    }

    pub fn gateway(&self, index: usize) -> anyhow::Result<String> {
        let flight =
            self.processes.get(index).and_then(|p| p.config.flight.listen).context("the node has no gateway")?;
        Ok(flight.to_string())
    }

    /// Commands with which other clients connect to the first node.
    pub fn commands(&self) -> Vec<String> {
        let first = self.processes.first().map(|process| connect_commands(&process.config, &self.token_file()));
        first.into_iter().flatten().map(|(.., command)| command).collect()
    }

    pub fn token_file(&self) -> PathBuf {
        let dirs = self.processes.iter().map(|p| p.config.data_dir.join(ADMIN_TOKEN_FILE));
        dirs.into_iter().find(|f| f.exists()).unwrap_or_default()
    }

    pub fn token(&self) -> anyhow::Result<String> {
        let file = self.token_file();
        let token = std::fs::read_to_string(&file).context("no node has written its admin token yet")?;
        Ok(token.trim().to_owned())
    }

    /// Waits until the first node that responds sees `count` nodes up, each with a coordinator.
    pub async fn wait_up(&mut self, count: usize) -> anyhow::Result<()> {
        let sql = format!(
            "SELECT count(*) FROM system.nodes n JOIN system.roles r ON n.id = r.node \
             WHERE n.status = 'up' AND r.role = 'coordinator' AND r.held HAVING count(*) >= {count}"
        );
        self.wait_rows(&sql).await.with_context(|| format!("{count} nodes did not come up"))?;
        // Checks every server, not only the first.
        for index in 0..self.processes.len() {
            if self.processes[index].running() {
                self.wait_rows_at(index, "SELECT 1").await?;
            }
        }
        Ok(())
    }

    /// Number of nodes that are up, according to the mesh.
    pub async fn up(&self) -> anyhow::Result<usize> {
        let batches = self.connection(0).await?.query("SELECT count(*) FROM system.nodes WHERE status = 'up'").await?;
        Ok(usize::try_from(first_integer(&batches).unwrap_or_default())?)
    }

    /// Waits until a statement returns at least one row on the first running node.
    pub async fn wait_rows(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        let index = self.processes.iter().position(NodeProcess::running).context("no node is running")?;
        self.wait_rows_at(index, sql).await
    }

    pub async fn wait_rows_at(&mut self, index: usize, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        let started = Instant::now();
        let mut last = String::new();
        while started.elapsed() < PATIENCE {
            for process in &mut self.processes {
                if let Some(why) = process.ended() {
                    anyhow::bail!(why);
                }
            }
            let answer = match self.connection(index).await {
                Ok(connection) => connection.query(sql).await.map_err(anyhow::Error::from),
                Err(error) => Err(error),
            };
            match answer {
                Ok(batches) if batches.iter().any(|b| b.num_rows() > 0) => return Ok(batches),
                Ok(_) => last = "no rows".into(),
                Err(error) => last = format!("{error:#}"),
            }
            tokio::time::sleep(LOOK).await;
        }
        anyhow::bail!("`{sql}` returned nothing within {} s: {last}", PATIENCE.as_secs())
    }

    /// Declares the sources and waits until all their tables are in the catalog of every node.
    pub async fn apply(&mut self, placed: &[Placed]) -> anyhow::Result<()> {
        let connection = self.connection(0).await?;
        for source in placed {
            let call = AdminCall::put(Resource::Source(source.spec.clone()));
            match connection.admin(&call).await? {
                AdminReply::Applied { .. } => {}
                other => anyhow::bail!("unexpected reply: {other:?}"),
            }
        }
        let tables: usize = placed.iter().map(|p| p.tables.len()).sum();
        let edges: usize = placed.iter().map(|p| (p.spec.replicas as usize).min(self.processes.len())).sum();
        let seen = format!(
            "SELECT 1 FROM (SELECT count(*) AS n FROM system.tables WHERE error IS NULL AND kind = 'table') t, \
             (SELECT count(*) AS n FROM system.actors WHERE name LIKE 'edge/%' AND state = 'running') a \
             WHERE t.n >= {tables} AND a.n >= {edges}"
        );
        for index in 0..self.processes.len() {
            self.wait_rows_at(index, &seen).await.context("the sources are not available")?;
        }
        Ok(())
    }

    /// Waits until the first node sees the workers of all.
    pub async fn wait_workers(&mut self) -> anyhow::Result<()> {
        let count = self.processes.len();
        let sql = format!(
            "SELECT 1 FROM system.actors a JOIN system.roles r ON r.node = a.node AND r.role = a.name \
             WHERE a.name = 'worker' AND a.state = 'running' AND r.held HAVING count(*) = {count}"
        );
        self.wait_rows_at(0, &sql).await.map(drop)
    }

    /// Restarts killed nodes with their data directories, and waits until they are back.
    pub async fn restart_killed(&mut self) -> anyhow::Result<()> {
        for process in self.processes.iter_mut().filter(|p| !p.running()) {
            process.start()?;
        }
        let count = self.processes.len();
        self.wait_up(count).await
    }
}

/// The first value of the first column, if it is an integer.
pub fn first_integer(batches: &[RecordBatch]) -> Option<i64> {
    let column = batches.iter().find(|b| b.num_rows() > 0)?.columns().first()?.clone();
    let column = arrow::compute::cast(&column, &arrow::datatypes::DataType::Int64).ok()?;
    let values = column.as_primitive_opt::<Int64Type>()?;
    values.is_valid(0).then(|| values.value(0))
}

/// The `plan` and the `node` of each line of an `EXPLAIN` whose `plan_type` begins with `kind`.
pub async fn list_explained(
    connection: &Connection,
    explain: &str,
    kind: &str,
) -> anyhow::Result<Vec<(String, String)>> {
    let mut lines = Vec::new();
    for batch in connection.query(explain).await? {
        let column = |at: usize| batch.column(at).as_string::<i32>().iter().map(Option::unwrap_or_default);
        let all = column(0).zip(column(1).zip(column(3))).filter(|(found, _)| found.starts_with(kind));
        lines.extend(all.map(|(_, (plan, node))| (plan.to_owned(), node.to_owned())));
    }
    Ok(lines)
}

fn random_hex() -> anyhow::Result<String> {
    let bytes: [u8; SECRET_BYTES] = *uuid::Uuid::new_v4().as_bytes();
    Ok(hex::encode(bytes))
}
