//! Test fixture: nodes on a real mesh over loopback, with roles that only reply to control calls.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::{path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_cluster::{Environment, Mesh, MeshStart};
use greylag_config::NodeConfig;
use greylag_protocol::{
    MeshError, NodeId, QueryId, Result,
    messages::control::{Action, ControlReply, ControlRequest, DecideRequest, Decision, Verdict},
    principal::{Principal, PrincipalKind},
    state::{Command, QuotaKey, Resource, Role, SourceSpec},
};
use ractor::{Actor, ActorProcessingErr, ActorRef};

use crate::{
    NodeCtx, RoleMessage, Wire,
    audit::{AuditParts, MemoryPlace},
    node::{Node, NodeParts, PeersKind, context},
    ports::edge::{Connector, ConnectorFactory, Secrets},
    ports::planner::{ExecutablePlan, ParsedStatement, PlanRequest, QueryEngine},
    roles::reconciler::RoleSpecs,
    rpc::RoleGuard,
    supervision::ChildSpec,
};

/// Runs a test once over each implementation of calls between nodes, as `NAME::over_cluster` and `NAME::over_streams`.
macro_rules! over_both {
    ($test:ident) => {
        mod $test {
            use crate::node::PeersKind;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn over_cluster() {
                super::$test(PeersKind::Cluster).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn over_streams() {
                super::$test(PeersKind::Stream).await;
            }
        }
    };
}
pub(crate) use over_both;

/// Longest wait in a test.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

struct Nothing;

fn nothing<T>() -> Result<T> {
    Err(MeshError::internal("not in this test"))
}

#[async_trait]
impl QueryEngine for Nothing {
    fn parse(&self, _: &str) -> Result<Arc<dyn ParsedStatement>> {
        nothing()
    }
    async fn plan(&self, _: &PlanRequest) -> Result<Arc<dyn ExecutablePlan>> {
        nothing()
    }
}

#[async_trait]
impl ConnectorFactory for Nothing {
    fn kinds(&self) -> Vec<&'static str> {
        Vec::new()
    }
    fn validate(&self, _: &SourceSpec) -> Result<()> {
        nothing()
    }
    async fn open(&self, _: &SourceSpec, _: &dyn Secrets) -> Result<Arc<dyn Connector>> {
        nothing()
    }
}

impl Secrets for Nothing {
    fn resolve(&self, _: &str) -> Result<String> {
        nothing()
    }
}

/// Ports that were free a moment ago.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    let sockets: Vec<_> = (0..count).map(|_| std::net::UdpSocket::bind("127.0.0.1:0").unwrap()).collect();
    sockets.iter().map(|socket| socket.local_addr().unwrap().port()).collect()
}

/// Configuration of one of the nodes that form a mesh on these ports.
pub(crate) fn config(dir: &Path, ports: &[u16], which: usize) -> NodeConfig {
    NodeConfig {
        name: format!("test{which}"),
        data_dir: dir.join(format!("node{which}")),
        listen: ([127, 0, 0, 1], ports[which]).into(),
        seeds: ports.iter().map(|port| format!("127.0.0.1:{port}")).collect(),
        expect: ports.len() as u32,
        join_token: Some("gl1.-.test.00112233445566778899aabbccddeeff".into()),
        ..NodeConfig::default()
    }
}

pub(crate) async fn mesh(config: NodeConfig) -> Mesh {
    // Another test in this process may already have installed it.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // The aborted tasks of a node that has just stopped may still hold the directory.
    let mut environment = None;
    until("the data directory is free", || {
        environment = Environment::real(config.data_dir.clone()).ok();
        environment.is_some()
    })
    .await;
    let environment = environment.unwrap();
    let start = Mesh::start(MeshStart { config, environment });
    tokio::time::timeout(PATIENCE, start).await.expect("the mesh never formed").unwrap()
}

/// Parts of a node without an engine or connectors.
pub(crate) fn parts(mesh: Mesh, peers: PeersKind) -> NodeParts {
    NodeParts {
        mesh,
        engine: Arc::new(Nothing),
        connectors: Arc::new(Nothing),
        secrets: Arc::new(Nothing),
        bearer: None,
        limits: Default::default(),
        timing: Default::default(),
        peers,
        audit: AuditParts::in_memory(MemoryPlace::default()),
        history: crate::history::HistoryParts::in_memory(MemoryPlace::default()),
    }
}

/// A node whose roles are all [`TestRole`]s.
pub(crate) async fn node(mesh: Mesh, peers: PeersKind) -> Node {
    let ctx = context(&parts(mesh, peers));
    let of = ctx.clone();
    let specs: RoleSpecs = Arc::new(move |role| {
        let (name, ctx, role) = (role.to_string(), of.clone(), role.clone());
        ChildSpec::of(name.clone(), ctx.name(&name), move || (TestRole, (ctx.clone(), role.clone())))
    });
    Node::assemble(ctx, peers, Vec::new(), specs).await.unwrap()
}

/// Waits in real time until a condition holds.
pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = std::time::Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Sets a quota from now on.
pub(crate) fn set_quota(ctx: &NodeCtx, key: QuotaKey, limit: u64) -> Command {
    let (resource, now_unix_ms) = (Resource::Quota { key, limit }, ctx.environment.clock.unix_ms());
    Command::PutResource { resource, expect_version: None, by: String::new(), now_unix_ms }
}

/// Returns the id of the node that replied. For a principal called `ask n1`, the role calls node 1 and returns its
/// reply.
pub(crate) fn who_are_you(ask: &str) -> ControlRequest {
    let principal =
        Principal { id: ask.into(), kind: PrincipalKind::Service, roles: Vec::new(), attributes: Default::default() };
    let query = QueryId(uuid::Uuid::nil());
    ControlRequest::Decide(DecideRequest {
        query,
        principal,
        action: Action::Select,
        origin: "test".into(),
        tables: Vec::new(),
        requested: Vec::new(),
        claims: Default::default(),
    })
}

pub(crate) fn answered_by(reply: &ControlReply) -> NodeId {
    match reply {
        ControlReply::Decision(decision) => decision.decided_by,
        other => panic!("not a decision: {other:?}"),
    }
}

/// A request that makes the role's handler panic.
pub(crate) fn panic_now() -> ControlRequest {
    let ControlRequest::Decide(DecideRequest { query, principal, .. }) = who_are_you("") else { unreachable!() };
    ControlRequest::Cancel { query, principal }
}

/// A request that a role accepts and never replies to.
pub(crate) const IGNORE: ControlRequest = ControlRequest::ObserveUsage;

struct TestRole;

struct TestState {
    ctx: Arc<NodeCtx>,
    _entered: RoleGuard,
}

impl Actor for TestRole {
    type Msg = RoleMessage;
    type State = TestState;
    type Arguments = (Arc<NodeCtx>, Role);

    async fn pre_start(
        &self,
        me: ActorRef<RoleMessage>,
        (ctx, role): Self::Arguments,
    ) -> Result<TestState, ActorProcessingErr> {
        let entered = ctx.directory.enter(role, me);
        Ok(TestState { ctx, _entered: entered })
    }

    async fn handle(
        &self,
        _: ActorRef<RoleMessage>,
        RoleMessage::Call(call, port): RoleMessage,
        state: &mut TestState,
    ) -> Result<(), ActorProcessingErr> {
        let reply = match call.authorize(&state.ctx.mesh) {
            Ok(ControlRequest::Decide(request)) => match request.principal.id.strip_prefix("ask n") {
                Some(node) => {
                    let node = NodeId(node.parse()?);
                    state.ctx.peers()?.call(node, &Role::Policy, who_are_you(""), Duration::from_secs(5)).await
                }
                None => {
                    let epoch = state.ctx.mesh.state().epoch;
                    Ok(ControlReply::Decision(Decision::plain(request, Verdict::Permit, epoch, state.ctx.node)))
                }
            },
            Ok(ControlRequest::Cancel { .. }) => panic!("told to panic"),
            Ok(ControlRequest::ObserveUsage) => return Ok(()),
            Ok(ControlRequest::ObserveActors) => {
                Ok(ControlReply::Actors { rows: state.ctx.tree().snapshot(), truncated: false })
            }
            Ok(_) => Err(MeshError::unsupported("not in this test")),
            Err(error) => Err(error),
        };
        let _ = port.send(Wire(reply));
        Ok(())
    }
}
