//! The node of `greylag sql --local`: a mesh of one inside the command's process, with the same roles as any other.
//!
//! INVARIANT: it opens no port, and its log, keys and credentials exist only in memory. Only rows that exceed a query's
//! memory reach the disk.

mod sources;
#[cfg(test)]
mod sources_test;
mod spill_folder;

use std::{sync::Arc, time::Duration};

use anyhow::{Context, bail};
use arrow::array::RecordBatch;
use futures::TryStreamExt;
use greylag_actors::audit::MemoryPlace;
use greylag_cluster::Environment;
use greylag_config::{AuditMode, NodeConfig};
use greylag_gateways::embedded::EmbeddedGateway;
use greylag_protocol::{
    ErrorCode,
    state::{Resource, Role, SourceSpec},
    statement::AdminCall,
};
use tokio::time::{sleep, timeout};

pub use self::sources::{LocalSources, plan_sources};
use self::spill_folder::SpillFolder;
use crate::{
    admin_token,
    assembly::{Greylag, Host},
    descriptors,
    rows::texts,
};

/// Time limit of a statement, and of a pager that reads none of its rows. Nobody else waits for this node.
const STATEMENT_MS_MAX: u64 = 12 * 3600 * 1000;
/// Longer than the catalog takes to give up on a source.
const OPEN_MAX: Duration = Duration::from_secs(60);
const OPEN_CHECK_EVERY: Duration = Duration::from_millis(5);

pub struct EmbeddedNode {
    node: Greylag,
    pub gateway: Arc<EmbeddedGateway>,
    _spill: Option<SpillFolder>,
}

/// Of a node's variables only the limits apply: the others could open ports or join a mesh.
fn configure_node(variables: impl Iterator<Item = (String, String)>) -> greylag_protocol::Result<NodeConfig> {
    let limits = variables.filter(|(name, _)| name.starts_with("GREYLAG_LIMITS__"));
    let mut config = NodeConfig { name: "local".into(), ..greylag_config::load(None, limits, &[])?.config };
    config.listen.set_port(0);
    // Whoever names the sources also runs the node.
    config.sources = greylag_config::Sources { allow_http: true, allow_instance_credentials: true };
    config.audit.mode = AuditMode::Off;
    config.timing.statement_timeout_ms = STATEMENT_MS_MAX;
    config.timing.result_idle_ms = STATEMENT_MS_MAX;
    Ok(config)
}

impl EmbeddedNode {
    /// `sources` only resolves references here; [`Self::open_sources`] declares them.
    pub async fn start(
        sources: Arc<LocalSources>,
        variables: impl Iterator<Item = (String, String)>,
    ) -> anyhow::Result<Self> {
        let config = configure_node(variables)?;
        descriptors::allow_most();
        // Without a writable temporary folder, queries that fit into memory still run.
        let spill = SpillFolder::create(&std::env::temp_dir()).ok();
        let host = Host {
            environment: Environment::isolate(std::env::temp_dir()).context("threads cannot be started")?,
            spill_dir: spill.as_ref().map(|folder| folder.path().to_owned()),
            audit: Arc::new(MemoryPlace::default()),
            secrets: sources,
            is_durable: false,
            replacements: Default::default(),
        };
        let node = Greylag::start_on(config, host).await?;
        let gateway = Arc::new(EmbeddedGateway::new(node.node.statements(), admin_token::admin())?);
        Ok(Self { node, gateway, _spill: spill })
    }

    /// Declares the sources and waits for their tables. Returns the names of those that have none.
    pub async fn open_sources(&self, sources: &[SourceSpec]) -> anyhow::Result<Vec<String>> {
        let opened = async {
            self.node.node.wait_ready(&[Role::Coordinator, Role::Planner, Role::Policy]).await;
            for source in sources {
                self.gateway.call_admin(AdminCall::put(Resource::Source(source.clone()))).await?;
            }
            let edges: Vec<Role> = sources.iter().map(|source| Role::Edge(source.name.clone())).collect();
            self.node.node.wait_ready(&edges).await;
            self.await_tables().await
        };
        timeout(OPEN_MAX, opened).await.context("the sources were not opened in time")?
    }

    /// A statement waits only briefly for a schema, and a large folder may take longer.
    async fn await_tables(&self) -> anyhow::Result<Vec<String>> {
        let sql = "SELECT name, coalesce(tables, -1), coalesce(error, '') FROM system.sources ORDER BY name";
        let starting = ErrorCode::NoEdge.to_string();
        loop {
            let rows: Vec<RecordBatch> = self.gateway.run_statement(sql).await?.1.try_collect().await?;
            let (names, counts, errors) = (texts(&rows, 0)?, texts(&rows, 1)?, texts(&rows, 2)?);
            let unread: Vec<&String> = errors.iter().zip(&counts).filter(|(_, n)| *n == "-1").map(|(e, _)| e).collect();
            if unread.is_empty() {
                return Ok(names.into_iter().zip(counts).filter(|(_, n)| n == "0").map(|(name, _)| name).collect());
            }
            if let Some(error) = unread.iter().find(|error| !error.is_empty() && !error.starts_with(&starting)) {
                bail!("{error}");
            }
            sleep(OPEN_CHECK_EVERY).await;
        }
    }

    /// Cancels running statements, also in their databases, and deletes spilled rows.
    pub async fn stop(self) {
        self.node.stop().await;
    }
}
