//! A node without its gateways: the mesh, the roles assigned by placement, and all services in one supervision tree.
//! The binary adds gateways to it; a simulation runs several nodes in one process.
//!
//! ```text
//! node (rest for one)
//! ├── peers          calls between role actors
//! ├── edge-accept    edge calls of other nodes
//! ├── moved-accept   statements that other coordinators move here
//! ├── stage-accept   stages of other coordinators, and requests for their rows
//! ├── history-accept requests of coordinators for this node's history and audit chain
//! ├── chaos-accept   requests of chaos experiments
//! ├── pools          counts the statements of pools, or asks the node that does
//! ├── roles          coordinator, planner, policy, edge/…, worker: restarts without limit, with back-off
//! ├── placement      starts and stops the children of `roles`
//! ├── source-health  reports whether this node reaches the sources of its edges
//! ├── leader-watch   has a majority confirm the leader, for the list of problems
//! ├── key-sharing    passes the keys of sealed credentials on to new edges
//! ├── drain          reports the idle roles of a draining node
//! ├── stage-sweep    deletes the output of ended statements from the object store of stages
//! ├── quota          obtains this node's share of the mesh's quotas
//! ├── audit          writes the audit chain and commits its head
//! └── history        writes statements, events, usage and load to disk, and copies them to an object store
//! ```
//!
//! INVARIANT: after `shutdown` nothing of the node runs or holds its context.

use std::{sync::Arc, time::Duration};

use greylag_cluster::Mesh;
use greylag_config::{Limits, Timing};
use greylag_macros::compile_once;
use greylag_protocol::{MeshError, Result, frame::StreamTag, state::Role, statement::StatementService};
use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::{
    audit::{self, Audit, AuditParts, MeshHeads, WAITING_RECORDS_MAX},
    chaos,
    context::NodeCtx,
    coordinator, edge,
    events::Events,
    history::{History, HistoryParts},
    limits::bounds::Bounds,
    memories, planner, policy,
    pools::NodePools,
    ports::{
        coordinator::BearerIssuer,
        edge::{ConnectorFactory, Secrets},
        planner::QueryEngine,
    },
    problems,
    quota::{self, MeshLog, Quotas},
    recorder,
    roles::{
        drain::{self, Work},
        reconciler::{ROLES, Reconciler, RoleSpecs},
        source_health,
    },
    rpc::{ClusterPeers, Peers, RoleDirectory, StreamPeers},
    sealed, service,
    spill::SpillSpace,
    supervision::{ActorHome, Budget, ChildSpec, Strategy, Supervisor, SupervisorRef},
    task::Computing,
    worker,
};

/// How role actors of different nodes call each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeersKind {
    /// ractor_cluster, as in production.
    Cluster,
    /// A stream per call, as in simulations.
    Stream,
}

/// Everything that a node is assembled from.
pub struct NodeParts {
    pub mesh: Mesh,
    pub engine: Arc<dyn QueryEngine>,
    pub connectors: Arc<dyn ConnectorFactory>,
    pub secrets: Arc<dyn Secrets>,
    pub bearer: Option<Arc<dyn BearerIssuer>>,
    pub limits: Limits,
    pub timing: Timing,
    pub peers: PeersKind,
    pub audit: AuditParts,
    pub history: HistoryParts,
}

/// A running node.
pub struct Node {
    ctx: Arc<NodeCtx>,
    root: SupervisorRef,
}

impl Node {
    /// Starts the node's services, then its assigned roles. Returns before the roles run: see [`Self::wait_ready`].
    /// Takes the mesh's actor, control and data streams, so only one node can be started per mesh.
    #[compile_once]
    pub async fn start(parts: NodeParts) -> Result<Self> {
        let ctx = context(&parts);
        let specs = role_specs(&ctx);
        let streams = Arc::new(Mutex::new(ctx.mesh.serve(StreamTag::Data)?));
        let moved = coordinator::moved_spec(&ctx, ctx.mesh.serve(StreamTag::Statement)?);
        let stages = worker::accept_spec(&ctx, ctx.mesh.serve(StreamTag::Stage)?);
        let history = recorder::accept_spec(&ctx, ctx.mesh.serve(StreamTag::History)?);
        let chaos = chaos::accept_spec(&ctx, ctx.mesh.serve(StreamTag::Chaos)?);
        let pools = ctx.pools.clone();
        let claims = Arc::new(Mutex::new(ctx.mesh.serve(StreamTag::Pool)?));
        let pools = ChildSpec::task(&ctx.home, "pools", move || pools.clone().run(claims.clone()));
        let services = vec![edge::gateway_spec(&ctx, streams), moved, stages, history, chaos, pools];
        Self::assemble(ctx, parts.peers, services, specs).await
    }

    pub(crate) async fn assemble(
        ctx: Arc<NodeCtx>,
        peers: PeersKind,
        services: Vec<ChildSpec>,
        specs: RoleSpecs,
    ) -> Result<Self> {
        let (mesh, directory) = (&ctx.mesh, &ctx.directory);
        let call_max = Duration::from_millis(ctx.timing.call_timeout_ms);
        let (port, peers_spec): (Arc<dyn Peers>, ChildSpec) = match peers {
            PeersKind::Cluster => {
                let (port, spec) = ClusterPeers::new(&ctx.home, mesh, directory, call_max)?;
                (port, spec)
            }
            PeersKind::Stream => {
                let (port, spec) = StreamPeers::new("peers", &ctx.home, mesh, directory, call_max)?;
                (port, spec)
            }
        };
        if ctx.peers.set(port).is_err() {
            return Err(MeshError::internal("a node was started twice"));
        }
        let roles = Supervisor::child_spec(&ctx.home, ROLES, Strategy::OneForOne, Budget::endless(), Vec::new);
        let reconciler = Reconciler::new(mesh.clone(), ctx.home.clone(), specs);
        let placement = ChildSpec::task(&ctx.home, "placement", move || reconciler.clone().run());
        let pinging = ctx.clone();
        let health = ChildSpec::task(&ctx.home, "source-health", move || {
            source_health::watch(pinging.mesh.clone(), pinging.directory.clone(), pinging.vitals.clone())
        });
        let asking = ctx.clone();
        let leader = ChildSpec::task(&ctx.home, "leader-watch", move || {
            let ctx = asking.clone();
            async move { ctx.vitals.watch_leader(&ctx.mesh).await }
        });
        let (reported_to, work) = (mesh.clone(), ctx.work.clone());
        let draining = ChildSpec::task(&ctx.home, "drain", move || drain::watch(reported_to.clone(), work.clone()));
        let holder = mesh.clone();
        let sharing = ChildSpec::task(&ctx.home, "key-sharing", move || sealed::share_keys(holder.clone()));
        let sweeping = ctx.clone();
        let sweep = ChildSpec::task(&ctx.home, "stage-sweep", move || {
            sweeping.stage_store.clone().keep_sweeping(sweeping.mesh.clone())
        });
        let spending = ctx.quota.clone();
        let quota = ChildSpec::task(&ctx.home, "quota", move || quota::drive(spending.clone()));
        // Opened before anything that has to be recorded can arrive.
        ctx.audit.open().await;
        let recording = ctx.audit.clone();
        let audit = ChildSpec::task(&ctx.home, "audit", move || audit::drive(recording.clone()));
        let last =
            vec![roles, placement, health, leader, sharing, draining, sweep, quota, audit, recorder::child_spec(&ctx)];
        let children = [vec![peers_spec], services, last].concat();
        let root =
            Supervisor::spawn(&ctx.home, "node", Strategy::RestForOne, Budget::endless(), children, None).await?;
        Ok(Self { ctx, root })
    }

    pub fn ctx(&self) -> &Arc<NodeCtx> {
        &self.ctx
    }

    /// Executes statements through the coordinator of this node, which is looked up at each call: see
    /// [`service::statements`].
    pub fn statements(&self) -> Arc<dyn StatementService> {
        service::statements(&self.ctx)
    }

    /// Why this node is unfit for clients at the moment, for orchestrators and load balancers. Empty if it is fit.
    /// Anybody may read the reasons, so they name no node and no resource.
    pub fn obstacles(&self) -> Vec<String> {
        problems::list_obstacles(&self.ctx)
    }

    /// Waits without a time limit until the actors of these roles run on this node.
    pub async fn wait_ready(&self, roles: &[Role]) {
        let mut changes = self.ctx.directory.watch();
        loop {
            changes.borrow_and_update();
            let running = self.ctx.directory.roles();
            if roles.iter().all(|role| running.contains(role)) || changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Stops all actors, roles first. Running queries fail. The caller has to shut down the mesh.
    #[compile_once]
    pub async fn shutdown(&self) {
        self.ctx.stopping.cancel();
        self.root.stop().await;
        // Only after the last statement has ended.
        self.ctx.quota.give_back().await;
        self.ctx.audit.close().await;
        recorder::close(&self.ctx).await;
        if let Some(results) = self.ctx.results.get() {
            results.close().await;
        }
        self.ctx.stage_store.close(&self.ctx.mesh).await;
    }
}

impl Drop for Node {
    /// Also stops a node that is dropped without `shutdown`, but does not wait for it.
    fn drop(&mut self) {
        self.ctx.stopping.cancel();
        self.root.cell().stop(None);
    }
}

/// The actors of all roles.
pub(crate) fn role_specs(ctx: &Arc<NodeCtx>) -> RoleSpecs {
    let ctx = ctx.clone();
    Arc::new(move |role| match role {
        Role::Coordinator => service::coordinator_spec(&ctx),
        Role::Planner => planner::child_spec(&ctx),
        Role::Policy => policy::child_spec(&ctx),
        Role::Edge(source) => edge::child_spec(&ctx, source.clone()),
        Role::Worker => worker::child_spec(&ctx),
    })
}

/// Creates the context of a node that is about to start.
pub(crate) fn context(parts: &NodeParts) -> Arc<NodeCtx> {
    let (mesh, node) = (parts.mesh.clone(), parts.mesh.node());
    let environment = mesh.environment().clone();
    let bounds = Bounds::default();
    let spill = bounds.open("limits.spill_bytes_max", "", parts.limits.spill_bytes_max);
    let patience = Duration::from_millis(parts.timing.call_timeout_ms);
    let quota = Arc::new(Quotas::new(Arc::new(MeshLog(mesh.clone())), patience));
    let heads = Arc::new(MeshHeads(mesh.clone()));
    // Statements have their room while they wait, for a permit, for their quota's rate or in their pool.
    let queue_max = u64::from(parts.limits.queue_statements_max);
    let records_max = WAITING_RECORDS_MAX + 3 * queue_max;
    let audit = Audit::new(&parts.audit, heads, bounds.open("audit.waiting_records_max", "", records_max));
    let history = History::new(&parts.history, node, environment.clock.unix_ms());
    Arc::new(NodeCtx {
        audit: Arc::new(audit),
        results: Default::default(),
        node,
        home: ActorHome::new(node, environment.seed).qualify_names(mesh.id()),
        pools: NodePools::new(mesh.clone(), bounds.open("pool.waiting_statements_max", "", queue_max.max(1))),
        mesh,
        held: bounds.open("limits.node_memory_bytes_max", "replay buffers", parts.limits.node_buffer_bytes_max()),
        spill: SpillSpace::new(environment.scratch.clone(), environment.blocking.clone(), spill),
        computing: Computing::new(node, environment.queries.clone(), &bounds),
        bounds,
        environment,
        limits: parts.limits.clone(),
        timing: parts.timing.clone(),
        engine: parts.engine.clone(),
        connectors: parts.connectors.clone(),
        secrets: parts.secrets.clone(),
        bearer: parts.bearer.clone(),
        directory: RoleDirectory::new(),
        quota,
        events: Events::new(node, &history),
        history,
        tracer: Default::default(),
        identity: Default::default(),
        lineage: Default::default(),
        repairer: Default::default(),
        embedder: Default::default(),
        work: Work::default(),
        vitals: Arc::default(),
        stopping: CancellationToken::new(),
        memory_writes: Arc::new(Semaphore::new(memories::WRITES_MAX)),
        stage_store: Arc::default(),
        chaos: Default::default(),
        peers: std::sync::OnceLock::new(),
    })
}
