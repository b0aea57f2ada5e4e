//! A mesh of one inside another program, with the same roles, sources and policies as any other. `greylag sql --local`
//! and Python's `greylag.connect()` use it.
//!
//! ```
//! use futures::TryStreamExt;
//! use greylag_protocol::principal::{Principal, PrincipalKind};
//! use greylag_server::{
//!     embedded::{EmbeddedNode, build_runtime},
//!     rows::texts,
//! };
//!
//! # fn main() -> anyhow::Result<()> {
//! # let folder = tempfile::tempdir()?;
//! # std::env::set_current_dir(&folder)?;
//! std::fs::write("orders.csv", "item,buyer\ntea,ada\ncake,grace\n")?;
//! let policy = r#"@id("own-orders") permit (principal, action == Action::"select", resource is Row)
//!     when { resource has buyer && resource.buyer == principal.id };"#;
//! std::fs::write("orders.cedar", policy)?;
//!
//! build_runtime()?.block_on(async {
//!     let node = EmbeddedNode::start(Default::default(), std::env::vars()).await?;
//!     node.attach_source("orders.csv", None, &[]).await?;
//!     node.apply_files(&["orders.cedar".into()]).await?;
//!
//!     // `gateway` is a session of the administrator.
//!     let sql = "SELECT item FROM orders ORDER BY item";
//!     let (_schema, batches) = node.gateway.run_statement(sql).await?;
//!     assert_eq!(texts(&batches.try_collect::<Vec<_>>().await?, 0)?, ["cake", "tea"]);
//!
//!     let ada = Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: vec![], attributes: [].into() };
//!     let (_schema, batches) = node.gateway.impersonate(ada)?.run_statement(sql).await?;
//!     assert_eq!(texts(&batches.try_collect::<Vec<_>>().await?, 0)?, ["tea"]);
//!
//!     node.stop().await;
//!     Ok(())
//! })
//! # }
//! ```
//!
//! It is a whole node, so that its SQL cannot differ from a mesh's. Only its `Environment` is another one.
//!
//! INVARIANT: it opens no port, and its log, keys and credentials exist only in memory. Only rows that exceed a query's
//! memory reach the disk.

mod sources;
#[cfg(test)]
mod sources_test;
mod spill_folder;

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc, time::Duration};

use anyhow::Context;
use greylag_actors::{audit::MemoryPlace, node::PeersKind};
use greylag_cluster::{Environment, environment::QUERY_STACK_BYTES};
use greylag_config::{AuditMode, NodeConfig};
use greylag_gateways::embedded::EmbeddedGateway;
use greylag_macros::compile_once;
use greylag_protocol::{
    SourceName,
    state::{Resource, ResourceId, Role, SourceSpec},
    statement::AdminCall,
};
use tokio::{
    runtime::{Builder, Runtime},
    sync::Mutex,
    time::timeout,
};

pub use self::sources::{LocalSources, plan_sources};
use self::spill_folder::SpillFolder;
use crate::{
    admin_token,
    assembly::{Greylag, Host, Replacements},
    descriptors,
    resources::{apply_files, await_tables, list_resources, name_sources},
};

/// Time limit of a statement, and of a pager that reads none of its rows. Nobody else waits for this node.
const STATEMENT_MS_MAX: u64 = 12 * 3600 * 1000;
/// Longest wait for the actors of roles.
const START_MAX: Duration = Duration::from_secs(60);

/// A runtime that a node can run on. Tokio's default stacks are too small for the plans of deep statements.
pub fn build_runtime() -> io::Result<Runtime> {
    // With two providers in the dependency graph, rustls cannot choose one. A program's own choice stays.
    let _ = rustls::crypto::ring::default_provider().install_default();
    Builder::new_multi_thread().enable_all().thread_name("greylag").thread_stack_size(QUERY_STACK_BYTES).build()
}

/// A running node. A process may have several, which share nothing.
pub struct EmbeddedNode {
    node: Greylag,
    /// A session of the administrator.
    pub gateway: Arc<EmbeddedGateway>,
    sources: Arc<LocalSources>,
    variables: BTreeMap<String, String>,
    /// Held from the choice of a free name until its source exists.
    attaching: Mutex<()>,
    _spill: Option<SpillFolder>,
}

/// Of a node's variables only the limits apply: the others could open ports or join a mesh.
fn configure_node(variables: impl Iterator<Item = (String, String)>) -> greylag_protocol::Result<NodeConfig> {
    let limits = variables.filter(|(name, _)| name.starts_with("GREYLAG_LIMITS__"));
    let mut config = NodeConfig { name: "local".into(), ..greylag_config::load(None, limits, &[])?.config };
    config.listen.set_port(0);
    // Whoever names the sources also runs the node.
    config.sources =
        greylag_config::Sources { allow_http: true, allow_instance_credentials: true, allow_writes: false };
    config.audit.mode = AuditMode::Off;
    config.timing.statement_timeout_ms = STATEMENT_MS_MAX;
    config.timing.result_idle_ms = STATEMENT_MS_MAX;
    Ok(config)
}

impl EmbeddedNode {
    /// `sources` only resolves references here; [`Self::open_sources`] declares them. `variables` set limits, and
    /// the options of object stores.
    pub async fn start(
        sources: Arc<LocalSources>,
        variables: impl Iterator<Item = (String, String)>,
    ) -> anyhow::Result<Self> {
        let variables: BTreeMap<String, String> = variables.collect();
        let config = configure_node(variables.clone().into_iter())?;
        descriptors::allow_most();
        // Without a writable temporary folder, queries that fit into memory still run.
        let spill = SpillFolder::create(&std::env::temp_dir()).ok();
        let host = Host {
            environment: Environment::isolate(std::env::temp_dir()).context("threads cannot be started")?,
            spill_dir: spill.as_ref().map(|folder| folder.path().to_owned()),
            audit: Arc::new(MemoryPlace::default()),
            secrets: sources.clone(),
            is_durable: false,
            replacements: Replacements { peers: Some(PeersKind::Stream), ..Default::default() },
        };
        let node = Greylag::start_on(config, host).await?;
        let gateway = Arc::new(EmbeddedGateway::new(node.node.statements(), admin_token::admin())?);
        let ready = node.node.wait_ready(&[Role::Coordinator, Role::Planner, Role::Policy]);
        timeout(START_MAX, ready).await.context("the node has not started in time")?;
        Ok(Self { node, gateway, sources, variables, attaching: Mutex::default(), _spill: spill })
    }

    /// Declares the sources and waits for their tables. Returns the names of those that have none.
    #[compile_once]
    pub async fn open_sources(&self, sources: &[SourceSpec]) -> anyhow::Result<Vec<String>> {
        for source in sources {
            self.gateway.call_admin(AdminCall::put(Resource::Source(source.clone()))).await?;
        }
        let names: Vec<SourceName> = sources.iter().map(|source| source.name.clone()).collect();
        let edges: Vec<Role> = names.iter().cloned().map(Role::Edge).collect();
        timeout(START_MAX, self.node.node.wait_ready(&edges)).await.context("the sources were not opened in time")?;
        await_tables(&*self.gateway, &names).await
    }

    /// Adds a path or a URL as `greylag sql --local` does, and returns the name of its source. With a `name`, it replaces
    /// the source of that name. If it cannot be opened, the sources stay as they were.
    #[compile_once]
    pub async fn attach_source(
        &self,
        place: &str,
        name: Option<&str>,
        options: &[(&str, &str)],
    ) -> anyhow::Result<SourceName> {
        let _alone = self.attaching.lock().await;
        let declared = list_resources(&*self.gateway).await?;
        let taken = name_sources(declared.iter());
        let mut spec = self.sources.plan_source(place, options, &taken, &std::env::current_dir()?, &self.variables)?;
        // A cell of a notebook that runs twice must not make the names of its tables ambiguous.
        let same = declared.iter().find_map(|resource| match resource {
            Resource::Source(other) if (&other.kind, &other.options) == (&spec.kind, &spec.options) => {
                Some(other.name.as_str())
            }
            _ => None,
        });
        if let Some(name) = name.or(same) {
            spec.name = SourceName::new(name)?;
        }
        let Err(error) = self.open_sources(std::slice::from_ref(&spec)).await else { return Ok(spec.name) };
        let id = ResourceId::Source(spec.name);
        // The error that counts is the first. The new source may never have been declared.
        match declared.into_iter().find(|former| former.id() == id) {
            Some(Resource::Source(former)) => drop(self.open_sources(&[former]).await),
            _ => drop(self.gateway.call_admin(AdminCall::DeleteResource { id }).await),
        }
        Err(error)
    }

    /// Applies the files of `greylag apply`: sources, policies, views and all other resources.
    #[compile_once]
    pub async fn apply_files(&self, files: &[PathBuf]) -> anyhow::Result<()> {
        apply_files(&*self.gateway, files).await
    }

    /// Cancels running statements, also in their databases, and deletes spilled rows.
    pub async fn stop(self) {
        self.node.stop().await;
    }
}
