//! Assembles a node: mesh, engine, connectors, role actors, gateways. They start in this order and stop in reverse; if
//! a part fails to start, the earlier ones are stopped.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use greylag_actors::{
    audit::{AuditParts, AuditPlace, FolderPlace},
    history::HistoryParts,
    node::{Node, NodeParts, PeersKind},
    ports::{
        coordinator::BearerIssuer,
        edge::{ConnectorFactory, Secrets},
    },
    result_cache::{CacheParts, ResultCache},
};
use greylag_cluster::{Environment, Mesh, MeshStart};
use greylag_config::{Egress, Limits, NodeConfig};
use greylag_connectors::{Connectors, NodeSecrets, open_node_store_on};
use greylag_egress::{Route, Server};
use greylag_engine::{Engine, EngineConfig, NodeMemory};
use greylag_gateways::{bearer, listener::Connections, tls::ServerTls};
use greylag_macros::compile_once;
use greylag_protocol::{MeshError, MeshId, Result, messages::join::Authority, principal::Principal, state::Member};
use tokio::{task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    admin_token::{self, OwnToken},
    former_audit::set_former_chain_aside,
    gateways::{Gateways, Servers, limit_connections},
    identity::GatewayIdentity,
    lineage::LineageServer,
    metrics::{self, MetricsEndpoint},
    model::{open_embedder, open_model},
    process::measure_process,
    status_file,
    traces::{Collector, OtlpExporter},
};

/// Longest wait for open calls at the gateways when the node stops.
const GATEWAY_DRAIN: Duration = Duration::from_secs(5);
/// Longest wait for sources to stop the node's statements.
const SOURCE_DRAIN: Duration = Duration::from_secs(5);
/// A shorter wait for them is not logged.
const SOURCE_DRAIN_QUIET: Duration = Duration::from_secs(1);

/// What a node uses of its machine.
pub struct Host {
    pub environment: Environment,
    pub spill_dir: Option<PathBuf>,
    pub audit: Arc<dyn AuditPlace>,
    pub secrets: Arc<dyn Secrets>,
    /// Whether the folders that the configuration names are the node's own.
    pub is_durable: bool,
    pub replacements: Replacements,
}

/// Parts that a simulation brings itself. `None` is the real one.
#[derive(Default)]
pub struct Replacements {
    pub connectors: Option<Arc<dyn ConnectorFactory>>,
    pub history: Option<HistoryParts>,
    /// ractor_cluster has one registry for a whole process.
    pub peers: Option<PeersKind>,
    pub cores: Option<usize>,
}

/// A running node with all its parts.
pub struct Greylag {
    pub mesh: Mesh,
    pub node: Arc<Node>,
    /// The administrator's first token, if this start created the mesh.
    pub bootstrap: Option<String>,
    connectors: Arc<Connectors>,
    memory: NodeMemory,
    gateways: Servers,
    connections: Arc<Connections>,
    tls: Option<Arc<ServerTls>>,
    page: Option<JoinHandle<()>>,
    traces: Option<Arc<OtlpExporter>>,
    closing: CancellationToken,
}

impl Greylag {
    /// Returns once the node is a member, its actors run and its gateways are open.
    pub async fn start(config: NodeConfig) -> Result<Self> {
        let host = Host {
            environment: Environment::real(config.data_dir.clone()).map_err(|e| opening(&config.data_dir, &e))?,
            spill_dir: Some(config.data_dir.join("spill")),
            audit: Arc::new(FolderPlace(config.audit_dir())),
            secrets: Arc::new(NodeSecrets),
            is_durable: true,
            replacements: Replacements::default(),
        };
        Self::start_on(config, host).await
    }

    /// As [`Self::start`], with another machine than this one.
    #[compile_once]
    pub async fn start_on(config: NodeConfig, host: Host) -> Result<Self> {
        let Host { environment, spill_dir, audit, secrets, is_durable, replacements } = host;
        let page = match config.metrics {
            Some(address) => Some(MetricsEndpoint::take(address).await?),
            None => None,
        };
        let records = config.metrics.is_some() || config.http.listen.is_some();
        let limits = config.limits.clone();
        let timing = config.timing.clone();
        let route = Route::new(&config.egress, Server::Configured);
        let model = open_model(&config.model, &*secrets, &route)?;
        let collector = Collector::find(&config, &*secrets)?;
        let lineage = LineageServer::find(&config, &*secrets)?;
        let embedder = open_embedder(&config.embeddings, &*secrets, &route)?;
        let gateways = Gateways::of(&config, model.clone());
        let identity = GatewayIdentity::open(&config.gateway, &config.identity, &route)?;
        let audit = AuditParts { config: config.audit.clone(), place: audit };
        let history = if is_durable { open_history(&config, &secrets)? } else { HistoryParts::off() };
        let history = replacements.history.unwrap_or(history);
        let cache = (is_durable && config.cache.is_on()).then(|| gather_cache_parts(&config, &secrets)).transpose()?;
        let stage_store = open_node_store_on(
            &find_store_route(&config),
            "stages",
            &config.stages.store,
            secrets.clone(),
            config.sources,
        )?;
        let mesh = Mesh::start(MeshStart { config: config.clone(), environment }).await?;
        if is_durable && let Err(error) = set_former_chain_aside(&mesh, &config.data_dir, &config.audit_dir()) {
            tracing::warn!(%error, "the audit folder cannot be checked for the chain of a former id");
        }
        let engine = open_engine(&limits, spill_dir, replacements.cores)?;
        let memory = engine.memory().clone();
        let cache_bytes_max = usize::try_from(limits.column_cache_bytes_max).unwrap_or(usize::MAX);
        let connectors = Connectors::new(memory.clone().with_cache(cache_bytes_max));
        let connectors = Arc::new(connectors.for_node(&config, mesh.id()));
        let issuer = MeshIssuer { mesh: mesh.id() };
        let (closing, own) = (CancellationToken::new(), OwnToken::default());
        let token = admin_token::write(&mesh, &own, &closing).await?;
        let bootstrap = token.filter(|_| mesh.founded());
        let later = admin_token::write_later(mesh.clone(), own.clone(), closing.clone());
        tokio::spawn(closing.clone().run_until_cancelled_owned(later));
        let node = Node::start(NodeParts {
            mesh: mesh.clone(),
            engine: Arc::new(engine),
            connectors: replacements.connectors.unwrap_or_else(|| connectors.clone()),
            secrets,
            limits,
            timing,
            peers: replacements.peers.unwrap_or(PeersKind::Cluster),
            bearer: Some(Arc::new(issuer)),
            audit,
            history,
        })
        .await?;
        let node = Arc::new(node);
        node.ctx().embedder.get_or_init(|| Some(embedder? as _));
        if let Some(parts) = cache {
            let cache = ResultCache::open(parts, mesh.clone(), &node.ctx().bounds).await?;
            node.ctx().results.get_or_init(|| Arc::new(cache));
        }
        if let Some(store) = stage_store {
            node.ctx().use_stage_store(store);
        }
        if let Some(server) = lineage {
            node.ctx().lineage.export_to(server.start(), &config.mesh);
        }
        let traces = collector.map(|collector| collector.start(&config, mesh.node())).transpose()?;
        if let Some(traces) = &traces {
            node.ctx().tracer.export_to(traces.clone(), config.traces.sample_one_in);
        }
        if let Some(model) = model.filter(|_| config.model.repair) {
            node.ctx().repairer.get_or_init(|| model);
        }
        let render = records.then(|| metrics::record(node.clone(), &config.release().name, &closing)).transpose()?;
        if is_durable {
            tokio::spawn(closing.clone().run_until_cancelled_owned(status_file::keep_fresh(node.ctx().clone())));
        }
        let tls = identity.tls.clone();
        let connections = limit_connections(&node);
        let gateways = gateways.open(identity, own, &node, connections.clone(), render.clone(), &closing).await?;
        let page = page.zip(render).map(|(page, render)| page.open(render, closing.clone()));
        Ok(Self { mesh, node, bootstrap, connectors, memory, gateways, connections, tls, page, traces, closing })
    }

    /// The memory that all its queries share.
    pub fn get_memory(&self) -> &NodeMemory {
        &self.memory
    }

    /// Whether its join token allows it to run statements.
    pub fn serves_clients(&self) -> bool {
        self.mesh.state().member(self.mesh.node()).is_some_and(Member::serves_clients)
    }

    /// Whether the gateway of this section of the configuration is open.
    pub fn serves(&self, section: &str) -> bool {
        self.gateways.contains_key(section)
    }

    /// Reads the gateways' TLS files again, and logs the outcome. Files that cannot be used change nothing.
    pub async fn reload_certificates(&self) {
        let Some(tls) = self.tls.clone() else {
            return tracing::info!("nothing to reload: the gateways have no certificate");
        };
        match tokio::task::spawn_blocking(move || tls.reload()).await {
            Ok(Ok(true)) => tracing::info!("reloaded the gateway's TLS files"),
            Ok(Ok(false)) => tracing::info!("nothing to reload: the gateway's TLS files are those in use"),
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot use the gateway's TLS files; the previous ones stay in use")
            }
            Err(error) => tracing::warn!(%error, "the gateway's TLS files have not been read"),
        }
    }

    /// Makes the node unready, refuses new statements, and waits for running results and sub-queries, at most for
    /// `timing.stop_grace_ms`. There is no way back: [`Self::stop`] has to follow.
    pub async fn finish_work(&self) {
        let ctx = self.node.ctx();
        let grace_ms = ctx.timing.stop_grace_ms;
        let mut finishing = std::pin::pin!(async {
            ctx.work.finish().await;
            self.connections.await_replies().await;
        });
        if futures::poll!(&mut finishing).is_ready() {
            return;
        }
        tracing::info!(grace_ms, "waiting for running statements and sub-queries");
        if timeout(Duration::from_millis(grace_ms), finishing).await.is_err() {
            tracing::warn!(grace_ms, "`timing.stop_grace_ms` has passed; what still runs is ended");
        }
    }

    /// Closes the gateways, stops the actors, leaves the mesh cleanly, lets the sources stop its statements.
    #[compile_once]
    pub async fn stop(self) {
        self.closing.cancel();
        let _ = timeout(GATEWAY_DRAIN, join_all(self.gateways.into_values())).await;
        if let Some(page) = self.page {
            let _ = page.await;
        }
        self.node.shutdown().await;
        self.mesh.shutdown().await;
        drain_sources(&self.connectors).await;
        if let Some(traces) = self.traces {
            traces.stop().await;
        }
    }
}

/// If the process ended first, MySQL would go on computing, and PgBouncer 1.18 would exit over a cancel request whose
/// sender is gone.
async fn drain_sources(connectors: &Connectors) {
    if timeout(SOURCE_DRAIN_QUIET, connectors.await_idle_connections()).await.is_ok() {
        return;
    }
    tracing::info!("waiting for sources to stop this node's statements");
    if timeout(SOURCE_DRAIN - SOURCE_DRAIN_QUIET, connectors.await_idle_connections()).await.is_err() {
        tracing::warn!("a source has not stopped a statement within {} s; it may still run", SOURCE_DRAIN.as_secs());
    }
}

fn open_engine(limits: &Limits, spill_dir: Option<PathBuf>, cores: Option<usize>) -> Result<Engine> {
    Engine::new(EngineConfig {
        target_partitions: cores.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from)),
        query_memory_bytes_max: limits.query_memory_bytes_max,
        node_memory_bytes_max: limits.node_memory_bytes_max,
        spill_dir,
        ..EngineConfig::default()
    })
}

/// The node's own stores are named by its configuration, so `egress.allow` does not limit them.
fn find_store_route(config: &NodeConfig) -> Route {
    Route::new(&Egress { limit_stores: Some(false), ..config.egress.clone() }, Server::Store)
}

fn open_history(config: &NodeConfig, secrets: &Arc<dyn Secrets>) -> Result<HistoryParts> {
    Ok(HistoryParts {
        config: config.history.clone(),
        place: Arc::new(FolderPlace(config.data_dir.join("history"))),
        store: open_node_store_on(
            &find_store_route(config),
            "history",
            &config.history.store,
            secrets.clone(),
            config.sources,
        )?,
        measure_process,
    })
}

fn gather_cache_parts(config: &NodeConfig, secrets: &Arc<dyn Secrets>) -> Result<CacheParts> {
    let key = config.cache.key.as_ref().map(|reference| secrets.resolve(reference)).transpose();
    Ok(CacheParts {
        config: config.cache.clone(),
        folder: config.data_dir.join("cache"),
        store: open_node_store_on(
            &find_store_route(config),
            "cache",
            &config.cache.store,
            secrets.clone(),
            config.sources,
        )?,
        key: key.map_err(|error| MeshError::invalid_config(format!("`cache.key`: {}", error.message)))?,
    })
}

fn opening(dir: &Path, error: &std::io::Error) -> MeshError {
    MeshError::invalid_config(format!("data directory `{}` cannot be opened: {error}", dir.display()))
}

/// Signs bearer tokens with the mesh's own key, if the coordinator has it.
struct MeshIssuer {
    mesh: MeshId,
}

impl BearerIssuer for MeshIssuer {
    fn issue(
        &self,
        authority: &Authority,
        id: &str,
        principal: &Principal,
        ttl_secs: u64,
        now_unix_ms: u64,
    ) -> Result<String> {
        let issuer = bearer::Issuer::new(&authority.bearer_key, self.mesh)?;
        issuer.issue_as(id, principal, Duration::from_secs(ttl_secs), now_unix_ms / 1000)
    }
}
