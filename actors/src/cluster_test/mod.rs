//! Statements on whole nodes: the real mesh, roles, streams and supervision, with a fake engine and fake sources that
//! fail on request. Rows are compared as multisets: a count would miss one lost row and another one duplicated.
//!
//! Nodes call each other over ractor_cluster, as in production. Tests marked with `over_both!` run a second time over
//! one stream per call, as in simulations: those in which nodes call each other, are lost, drain, or may not call.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod admin_test;
mod audit_test;
mod authorization_test;
mod compute_test;
mod engine;
mod governance_test;
mod hidden_test;
mod limits_test;
mod lost_test;
mod moved_test;
mod partial_test;
mod quota_test;
mod reach_test;
mod restart_test;
mod snapshot_test;
mod source;
mod steps_test;
mod watch_test;
mod wire_test;
mod worker_test;

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant},
};

use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::Int64Type,
};
use futures::StreamExt;
use greylag_config::{Audit as AuditConfig, AuditMode, Limits, Timing};
use greylag_governance::audit::MemoryStorage;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    frame::StreamTag,
    messages::join::Authority,
    principal::{Principal, PrincipalKind},
    state::{Command, GovernCommand, Resource, ResourceId, Role, SourceSpec},
    statement::{AdminCall, AdminReply, Delivery, RunningStatement, Session, SessionOptions, StatementService},
};

use self::{
    engine::FakeEngine,
    source::{FakeConnectors, FakeSource, NoSecrets, value},
};
use crate::{
    audit::{AuditParts, MemoryPlace},
    fixture::{PATIENCE, config, free_ports, mesh, over_both, until},
    node::{Node, NodeParts, PeersKind, context, role_specs},
    ports::coordinator::BearerIssuer,
};

/// Rows per batch in these tests.
const BATCH_ROWS: u32 = 100;
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));

/// Issues tokens whose text describes them.
struct PlainIssuer;

impl BearerIssuer for PlainIssuer {
    fn issue(&self, _: &Authority, _: &str, principal: &Principal, ttl_secs: u64, _: u64) -> Result<String> {
        Ok(format!("{} {} {ttl_secs}", principal.id, principal.roles.join(",")))
    }
}

/// Nodes of one mesh, in the order of their configuration. Node 0 is the coordinator; nodes from 1 on may be edges.
struct World {
    nodes: Vec<Option<Node>>,
    source: Arc<FakeSource>,
    /// The audit disk of each node.
    disks: Vec<MemoryStorage>,
    _dir: tempfile::TempDir,
}

/// Options of a [`World`].
struct Setup {
    limits: Limits,
    drain_grace_ms: u64,
    /// On this node, the test serves the data streams instead of the edge gateway.
    impostor: Option<(usize, Streams)>,
    audit: AuditMode,
    timing: Timing,
    peers: PeersKind,
    relays: bool,
    /// The shortest election timeout, if it is not the default.
    election_ms: Option<u64>,
}

impl Setup {
    fn over(peers: PeersKind) -> Self {
        let (limits, audit, timing) = Default::default();
        Self { limits, drain_grace_ms: 2_000, impostor: None, audit, timing, peers, relays: true, election_ms: None }
    }
}

impl Default for Setup {
    fn default() -> Self {
        Self::over(PeersKind::Cluster)
    }
}

impl From<Limits> for Setup {
    fn from(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }
}

impl World {
    async fn start(nodes: usize, rows: u64, setup: impl Into<Setup>) -> Self {
        let Setup { limits, drain_grace_ms, impostor, audit, timing, peers, relays, election_ms } = setup.into();
        let (dir, ports) = (tempfile::tempdir().unwrap(), free_ports(nodes));
        let disks: Vec<MemoryStorage> = (0..nodes).map(|_| MemoryStorage::default()).collect();
        let source = FakeSource::new(rows);
        let meshes = (0..nodes).map(|which| {
            let mut config = config(dir.path(), &ports, which);
            config.labels.insert("edge".into(), if which > 0 { "yes" } else { "no" }.into());
            config.timing.drain_grace_ms = drain_grace_ms;
            config.relay = relays;
            if let Some(election_ms) = election_ms {
                config.timing.election_ms_min = election_ms;
                config.timing.election_ms_max = 2 * election_ms;
            }
            if nodes == 1 {
                (config.dev, config.seeds) = (true, Vec::new());
                config.labels.insert("edge".into(), "yes".into());
            }
            mesh(config)
        });
        let meshes = futures::future::join_all(meshes).await;
        let mut world = Self { nodes: Vec::new(), source: source.clone(), disks, _dir: dir };
        for (which, mesh) in meshes.into_iter().enumerate() {
            let parts = NodeParts {
                mesh,
                engine: Arc::new(FakeEngine),
                connectors: Arc::new(FakeConnectors { edge: which, source: source.clone() }),
                secrets: Arc::new(NoSecrets),
                bearer: Some(Arc::new(PlainIssuer)),
                limits: limits.clone(),
                timing: timing.clone(),
                peers,
                history: crate::history::HistoryParts::in_memory(Default::default()),
                audit: AuditParts {
                    config: AuditConfig { mode: audit, ..AuditConfig::default() },
                    place: Arc::new(MemoryPlace(world.disks[which].clone())),
                },
            };
            let node = match &impostor {
                Some((at, streams)) if *at == which => {
                    // The node holds the edge role in the replicated state, but the test replies instead.
                    let data = parts.mesh.serve(StreamTag::Data).unwrap();
                    streams.send(data).unwrap_or_else(|_| panic!("the test does not serve the streams"));
                    let ctx = context(&parts);
                    Node::assemble(ctx.clone(), parts.peers, Vec::new(), role_specs(&ctx)).await.unwrap()
                }
                _ => Node::start(parts).await.unwrap(),
            };
            world.nodes.push(Some(node));
        }
        for node in world.nodes.iter().flatten() {
            let ready = node.wait_ready(&[Role::Coordinator, Role::Planner, Role::Policy]);
            tokio::time::timeout(PATIENCE, ready).await.expect("no roles");
        }
        world.all_linked().await;
        world.put_policy("anybody-reads", "permit (principal, action, resource);").await;
        world
    }

    /// Proposes a command, and waits until every node has applied it.
    async fn change(&self, command: Command) {
        let mesh = &self.node(0).ctx().mesh;
        mesh.propose(command).await.unwrap();
        mesh.catch_up().await.unwrap();
        let epoch = mesh.state().epoch;
        until("all nodes know it", || self.nodes.iter().flatten().all(|n| n.ctx().mesh.state().epoch >= epoch)).await;
    }

    async fn put(&self, resource: Resource) {
        self.change(Command::put(resource)).await;
    }

    async fn put_policy(&self, id: &str, text: &str) {
        self.put(Resource::Policy { id: id.into(), text: text.into() }).await;
    }

    async fn drop_policy(&self, id: &str) {
        self.change(Command::DeleteResource { id: ResourceId::Policy(id.into()), by: String::new(), now_unix_ms: 0 })
            .await;
    }

    /// A cluster whose source `a` has this many edges, on nodes 1 and up.
    async fn with_edges(edges: usize, rows: u64, setup: impl Into<Setup>) -> Self {
        let world = Self::start(edges + 1, rows, setup).await;
        world.apply("a", edges as u32).await;
        world
    }

    fn node(&self, which: usize) -> &Node {
        self.nodes[which].as_ref().unwrap()
    }

    fn id(&self, which: usize) -> greylag_protocol::NodeId {
        self.node(which).ctx().node
    }

    async fn all_linked(&self) {
        let links = self.node(0).ctx().mesh.links();
        let others = self.nodes.len() - 1;
        until("all are connected", || {
            links.borrow().values().filter(|l| **l == greylag_cluster::LinkState::Connected).count() == others
        })
        .await;
        for node in self.nodes.iter().flatten() {
            let peers = node.ctx().peers().unwrap();
            for role in [Role::Policy, Role::Coordinator] {
                until("all can be called", || peers.members(&role).len() == self.nodes.len()).await;
            }
        }
    }

    /// Declares a source and waits for its edges.
    async fn apply(&self, name: &str, replicas: u32) {
        let spec = SourceSpec {
            name: SourceName::new(name).unwrap(),
            kind: "fake".into(),
            options: BTreeMap::new(),
            labels: BTreeMap::from([("edge".into(), "yes".into())]),
            replicas,
        };
        let role = Role::Edge(spec.name.clone());
        let call = AdminCall::PutResource { resource: Resource::Source(spec), expect_version: Some(0) };
        let reply = self.statements().admin(&admin(), call).await;
        assert!(matches!(reply.unwrap(), AdminReply::Applied { version: 1, changed: true }));
        until("the edges run", || {
            let running = self.nodes.iter().flatten().filter(|n| n.ctx().directory.actor(&role).is_some());
            let known = self.node(0).ctx().mesh.state().live_holders(&role);
            running.count() == replicas as usize && known.len() == replicas as usize
        })
        .await;
    }

    fn statements(&self) -> Arc<dyn StatementService> {
        self.node(0).statements()
    }

    async fn run(&self, session: &Session, sql: &str) -> Result<RunningStatement> {
        let statements = self.statements();
        let running = statements.execute(session, sql, None);
        tokio::time::timeout(PATIENCE, running).await.expect("the statement hangs")
    }

    /// Runs a statement and returns all its rows, or its error.
    async fn rows(&self, session: &Session, sql: &str) -> Result<Vec<RecordBatch>> {
        let running = self.run(session, sql).await?;
        read(running).await
    }

    /// Attempts of recent statements, newest first: rule and state. This waits until all have ended, because a reader
    /// can get its last row a moment before the attempt records its outcome.
    async fn attempts(&self) -> Vec<(String, String)> {
        let began = std::time::Instant::now();
        loop {
            let attempts = self.list_attempts_now().await;
            if attempts.iter().all(|(_, state)| state != "running") {
                return attempts;
            }
            assert!(began.elapsed() < crate::fixture::PATIENCE, "an attempt does not end: {attempts:?}");
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }

    async fn list_attempts_now(&self) -> Vec<(String, String)> {
        let batches = self.rows(&anybody(), "system subqueries").await.unwrap();
        let text = |batch: &RecordBatch, name: &str, row| {
            batch.column_by_name(name).unwrap().as_string::<i32>().value(row).to_owned()
        };
        let rows = batches.iter().flat_map(|b| (0..b.num_rows()).map(move |row| (b, row)));
        rows.map(|(b, row)| (text(b, "rule", row), text(b, "state", row))).collect()
    }

    /// The texts of recent attempts, newest first.
    async fn sent(&self) -> Vec<String> {
        let batches = self.rows(&anybody(), "system subqueries").await.unwrap();
        batches.iter().flat_map(|batch| batch["sql"].as_string::<i32>().iter().flatten().map(str::to_owned)).collect()
    }

    /// Stops all nodes, and waits until all their contexts are dropped.
    async fn stop(self) {
        let mut left = Vec::new();
        for node in self.nodes.into_iter().flatten() {
            node.shutdown().await;
            node.ctx().mesh.shutdown().await;
            left.push(Arc::downgrade(node.ctx()));
        }
        until("nothing of the nodes is left", || left.iter().all(|ctx| ctx.upgrade().is_none())).await;
    }
}

/// Passes the data streams of a node to the test.
type Streams = tokio::sync::mpsc::UnboundedSender<tokio::sync::mpsc::Receiver<greylag_cluster::Incoming>>;

/// Reads a statement to its end.
async fn read(mut running: RunningStatement) -> Result<Vec<RecordBatch>> {
    let reading = async {
        let mut batches = Vec::new();
        while let Some(batch) = running.batches.next().await {
            batches.push(batch?);
        }
        Ok(batches)
    };
    tokio::time::timeout(PATIENCE, reading).await.expect("the rows hang")
}

fn session(id: &str, roles: &[&str], options: SessionOptions) -> Session {
    let roles = roles.iter().map(ToString::to_string).collect();
    let principal = Principal { id: id.into(), kind: PrincipalKind::Person, roles, attributes: BTreeMap::new() };
    Session { principal, client: Some(CLIENT), gateway: "test".into(), options, claims: Default::default() }
}

fn options() -> SessionOptions {
    SessionOptions { batch_rows: BATCH_ROWS, ..SessionOptions::default() }
}

fn anybody() -> Session {
    session("ada", &[], options())
}

fn admin() -> Session {
    session("root", &["admin"], options())
}

fn spooled() -> Session {
    session("ada", &[], SessionOptions { delivery: Delivery::Spooled, ..options() })
}

/// Number of occurrences of each row.
fn multiset(batches: &[RecordBatch]) -> BTreeMap<(i64, Option<String>), u64> {
    let mut rows = BTreeMap::new();
    for batch in batches {
        let (keys, values) = (batch.column(0).as_primitive::<Int64Type>(), batch.column(1).as_string::<i32>());
        for row in 0..batch.num_rows() {
            let value = values.is_valid(row).then(|| values.value(row).to_owned());
            *rows.entry((keys.value(row), value)).or_default() += 1;
        }
    }
    rows
}

/// Keys of the rows, in the order received.
fn in_order(batches: &[RecordBatch]) -> Vec<i64> {
    batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
}

fn whole(rows: u64, times: u64) -> BTreeMap<(i64, Option<String>), u64> {
    (0..rows as i64).map(|k| ((k, value(k)), times)).collect()
}

fn transient() -> MeshError {
    MeshError::new(ErrorCode::SourceUnreachable, "told to fail")
}

fn window(bytes: u64) -> Limits {
    Limits { hold_back_bytes_max: bytes, ..Limits::default() }
}

/// Measures how long `work` takes.
async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (work.await, began.elapsed())
}
