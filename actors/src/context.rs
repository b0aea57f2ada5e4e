//! What every actor of a node is given: the mesh, the ports, the limits, and the node's own names. One `Arc` per node;
//! nothing in it is global, so that several nodes can live in one process.

use std::sync::{Arc, OnceLock};

use greylag_cluster::{Environment, Mesh};
use greylag_config::{Limits, Timing};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, issuer::IdentityProviders, memories::Embedder, messages::control::PoolRow,
    repair::Repairer,
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::{
    audit::Audit,
    events::Events,
    faults::Chaos,
    history::History,
    limits::bounds::{Bound, Bounds},
    lineage::LineageReporter,
    pools::NodePools,
    ports::{
        coordinator::BearerIssuer,
        edge::{ConnectorFactory, Secrets},
        history::HistoryStore,
        planner::QueryEngine,
    },
    quota::Quotas,
    result_cache::ResultCache,
    roles::drain::Work,
    rpc::{Peers, RoleDirectory},
    spill::SpillSpace,
    stage_store::StageStore,
    supervision::{ActorHome, tree::ActorTree},
    task::Computing,
    trace::Tracer,
    vitals::Vitals,
};

/// Everything a role needs.
pub struct NodeCtx {
    pub node: NodeId,
    pub mesh: Mesh,
    pub environment: Environment,
    pub limits: Limits,
    pub timing: Timing,
    pub engine: Arc<dyn QueryEngine>,
    pub connectors: Arc<dyn ConnectorFactory>,
    pub secrets: Arc<dyn Secrets>,
    /// Signs bearer tokens; `None` where no gateway's crate is plugged in.
    pub bearer: Option<Arc<dyn BearerIssuer>>,
    pub directory: RoleDirectory,
    pub home: ActorHome,
    /// Named limits, and how full they are.
    pub bounds: Bounds,
    /// Threads that compute for statements.
    pub computing: Computing,
    /// Memory for rows that wait, over all statements.
    pub held: Arc<Bound>,
    /// Disk for rows that wait, over all statements.
    pub spill: Arc<SpillSpace>,
    /// The node's audit chain: what is recorded, and whether it can be.
    pub audit: Arc<Audit>,
    /// What statements may spend here, and what they have used.
    pub quota: Arc<Quotas>,
    /// What has happened lately.
    pub events: Events,
    /// Statements, events, usage and load, now and in the past.
    pub history: History,
    pub tracer: Tracer,
    pub lineage: LineageReporter,
    /// Set if the node has a model that corrects statements.
    pub repairer: OnceLock<Arc<dyn Repairer>>,
    /// Unset while the node starts; then `None` if memories are found by their words.
    pub embedder: OnceLock<Option<Arc<dyn Embedder>>>,
    /// Set once the node has read the issuers and the directory in its configuration.
    pub identity: OnceLock<Arc<dyn IdentityProviders>>,
    /// Set if the node caches results.
    pub results: OnceLock<Arc<ResultCache>>,
    /// What runs in the roles of this node.
    pub work: Work,
    /// What the node has lately measured about itself.
    pub vitals: Arc<Vitals>,
    /// Fires when the node shuts down. Tasks that are no actors end on it.
    pub stopping: CancellationToken,
    /// Permits for the calls that store or delete memories.
    pub(crate) memory_writes: Arc<Semaphore>,
    pub(crate) stage_store: Arc<StageStore>,
    pub(crate) pools: NodePools,
    pub(crate) chaos: Chaos,
    pub(crate) peers: OnceLock<Arc<dyn Peers>>,
}

impl NodeCtx {
    /// See [`ActorHome::name`].
    pub fn name(&self, local: &str) -> String {
        self.home.name(local)
    }

    /// The supervision tree as `system.actors` shows it.
    pub fn tree(&self) -> &ActorTree {
        &self.home.tree
    }

    /// Lets the stages of long statements keep their output in this store.
    pub fn use_stage_store(&self, store: Arc<dyn HistoryStore>) {
        self.stage_store.set(store);
    }

    /// Lists what the statements of each pool use on this node.
    pub fn measure_pools(&self) -> Vec<PoolRow> {
        self.pools.list_rows(&self.engine.measure_pools())
    }

    /// Calls to role actors, on this node and on others. GL5005 before the node has started.
    pub fn peers(&self) -> Result<Arc<dyn Peers>> {
        self.peers
            .get()
            .cloned()
            .ok_or_else(|| MeshError::new(ErrorCode::ShuttingDown, "the node has not started yet").at_node(self.node))
    }
}

impl std::fmt::Debug for NodeCtx {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeCtx").field("node", &self.node).finish_non_exhaustive()
    }
}
