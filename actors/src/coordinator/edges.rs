//! Finds the edges that can serve a source and the workers, and makes edge calls that are not queries.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use greylag_cluster::{
    LinkState,
    placement::{fits, has_labels},
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, Result, SourceName, TraceId,
    frame::{FrameKind, StreamTag},
    ipc::{Compression, Decoder, Encoder, encode_schema},
    level::Level,
    messages::{
        capture::{CaptureReply, CaptureRequest},
        edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest},
        write::{WriteReply, WriteRequest},
    },
    schema::SourceSchema,
    source_role::Privileges,
    state::{ControlState, MemberStatus, PoolTerms, Role, SourceSpec},
    statement::BatchStream,
    versions::{FileRow, Pin, PinRequest},
};
use tokio::time::{Instant, timeout, timeout_at};

use super::circuits::{Circuits, Condition};
use crate::{
    NodeCtx,
    ports::{coordinator::Snapshot, edge::LocalEdge, planner::EdgeDirectory},
    probe::probe_source,
};

/// Most nodes that are asked for the schema of a source that is not declared yet.
const PROBED_NODES_MAX: usize = 8;

/// Longest wait for a link to a live edge. An edge dials at least twice in this time.
const LINK_MAX: Duration = Duration::from_secs(3);

/// An edge that serves the source according to the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    /// This very node, or a node it has a link to.
    pub linked: bool,
    /// How the source behind it has done lately.
    pub condition: Condition,
}

impl Snapshot {
    /// The edges at which a sub-query can read it, if there is one.
    pub fn readable(&self, edges: Vec<Candidate>) -> Vec<Candidate> {
        let holder = edges.iter().find(|edge| edge.node == self.edge && edge.linked).copied();
        match holder {
            Some(holder) if self.shared.one_by_one => vec![holder],
            _ => edges,
        }
    }
}

/// Live holders of a source's edge role, whether each is connected, and the state of its circuit. Draining nodes are
/// included only if no other edge can be used instead.
pub fn candidates(ctx: &NodeCtx, circuits: &Circuits, source: &SourceName) -> Vec<Candidate> {
    let now = Instant::now();
    let condition = |node| circuits.condition(source, node, now);
    let candidate = |(node, linked)| Candidate { node, linked, condition: condition(node) };
    reachable(ctx, source).into_iter().map(candidate).collect()
}

/// Returns whether the live edges of a source run different releases, as they do during a rolling upgrade.
pub fn mixes_releases(ctx: &NodeCtx, source: &SourceName) -> bool {
    let state = ctx.mesh.state();
    let edges = list_live(ctx, &state, source);
    edges.windows(2).any(|pair| state.releases.get(&pair[0].0) != state.releases.get(&pair[1].0))
}

/// Live holders of the edge role, and whether each is connected. A holder that this node has a link to is live, whatever
/// the leader says of it.
fn list_live(ctx: &NodeCtx, state: &ControlState, source: &SourceName) -> Vec<(NodeId, bool)> {
    let holders = state.held.get(&Role::Edge(source.clone())).into_iter().flatten();
    let mut live: Vec<(NodeId, bool)> = holders.map(|node| (*node, is_linked(ctx, *node))).collect();
    live.retain(|(node, linked)| *linked || !is_down(state, *node));
    live
}

/// Lists the live edges of a source. Draining ones are left out if another edge can be used instead.
fn reachable(ctx: &NodeCtx, source: &SourceName) -> Vec<(NodeId, bool)> {
    let state = ctx.mesh.state();
    let mut live = list_live(ctx, &state, source);
    let stays = |node: &NodeId| !state.draining.contains(node);
    let has_link = live.iter().any(|(_, linked)| *linked);
    if live.iter().any(|(node, linked)| stays(node) && (*linked || !has_link)) {
        live.retain(|(node, _)| stays(node));
    }
    live
}

/// Returns the epoch that an edge must have applied to serve a call that this node makes at `epoch`. An edge that the
/// leader has lost gets no newer state, so it need only know the last change of policies and sources.
pub(super) fn require_epoch(state: &ControlState, edge: NodeId, epoch: Epoch) -> Epoch {
    if is_down(state, edge) && epoch <= state.epoch { epoch.min(state.governance.decided_since) } else { epoch }
}

/// Returns the epoch that an edge must have applied to serve a call at this node's present state.
fn require_present(ctx: &NodeCtx, edge: NodeId) -> Epoch {
    let state = ctx.mesh.state();
    require_epoch(&state, edge, state.epoch)
}

fn is_down(state: &ControlState, node: NodeId) -> bool {
    state.member(node).is_none_or(|member| member.status == MemberStatus::Down)
}

/// Whether this is the node itself, or one that it has a link to.
pub(super) fn is_linked(ctx: &NodeCtx, node: NodeId) -> bool {
    node == ctx.node || ctx.mesh.links().borrow().get(&node) == Some(&LinkState::Connected)
}

/// Returns as soon as an edge of the source is reachable.
pub async fn some_edge(ctx: &NodeCtx, source: &SourceName) {
    await_mesh(ctx, || reachable(ctx, source).iter().any(|(_, linked)| *linked)).await;
}

/// Returns as soon as a condition on the replicated state and the links holds.
async fn await_mesh(ctx: &NodeCtx, condition: impl Fn() -> bool) {
    let mut states = ctx.mesh.watch();
    let mut links = ctx.mesh.links();
    while !condition() {
        let changed = tokio::select! {
            biased;
            changed = states.changed() => changed,
            changed = links.changed() => changed,
        };
        if changed.is_err() {
            // The mesh is closing, so nothing will change any more.
            return std::future::pending().await;
        }
    }
}

/// Waits briefly if the source has live edges, but this node has a link to none of them. That is usual after a start:
/// this node cannot dial an outbound-only edge, and has to wait until the edge dials it.
pub(crate) async fn await_link(ctx: &NodeCtx, source: &SourceName) {
    if reachable(ctx, source).is_empty() {
        return;
    }
    // If no link comes, the call that follows fails with the reason.
    let _ = timeout(LINK_MAX, some_edge(ctx, source)).await;
}

/// How much longer an edge of the source is expected back. A node that stops cleanly is usually being restarted, and
/// keeps the role only if no other node can take it.
pub fn find_restart_grace(ctx: &NodeCtx, source: &SourceName) -> Duration {
    let state = ctx.mesh.state();
    let holders = state.held.get(&Role::Edge(source.clone())).into_iter().flatten();
    let stopped = holders.filter_map(|node| ctx.mesh.find_clean_stop(*node)).max();
    stopped.map_or(Duration::ZERO, |at| Duration::from_millis(ctx.timing.restart_grace_ms).saturating_sub(at.elapsed()))
}

/// Live holders, the nearest first.
pub fn nearest(ctx: &NodeCtx, source: &SourceName) -> Vec<NodeId> {
    let mut edges = reachable(ctx, source);
    edges.sort_by_key(|(node, linked)| (!linked, *node != ctx.node, *node));
    edges.into_iter().map(|(node, _)| node).collect()
}

/// Lists edges and workers for `EXPLAIN`.
pub struct LiveEdges(pub Arc<NodeCtx>);

/// The live edges, and those of the workers that serve a statement's pool.
pub(crate) struct PoolEdges {
    pub live: LiveEdges,
    pub pool: Option<Arc<PoolTerms>>,
}

impl EdgeDirectory for PoolEdges {
    fn edges(&self, source: &SourceName) -> Vec<NodeId> {
        self.live.edges(source)
    }

    fn list_workers(&self) -> Vec<NodeId> {
        select_pool_workers(&self.live.0, self.live.list_workers(), self.pool.as_deref())
    }

    fn is_restricted(&self, worker: NodeId) -> bool {
        self.live.is_restricted(worker)
    }
}

impl EdgeDirectory for LiveEdges {
    fn edges(&self, source: &SourceName) -> Vec<NodeId> {
        nearest(&self.0, source)
    }

    fn list_workers(&self) -> Vec<NodeId> {
        list_workers(&self.0)
    }

    fn is_restricted(&self, worker: NodeId) -> bool {
        is_restricted(&self.0, worker)
    }
}

/// The edge of this node, from the role directory.
pub fn local_edge(ctx: &NodeCtx, source: &SourceName) -> Result<Arc<dyn LocalEdge>> {
    let none = || MeshError::new(ErrorCode::NoEdge, format!("this node runs no edge for `{source}`"));
    ctx.directory
        .handle::<dyn LocalEdge>(&Role::Edge(source.clone()))
        .ok_or_else(|| none().of_source(source.clone()).at_node(ctx.node))
}

/// Requests a source's schema from one edge.
pub async fn get_schema(ctx: &NodeCtx, source: &SourceName, edge: NodeId, within: Duration) -> Result<SourceSchema> {
    if edge == ctx.node {
        return local_edge(ctx, source)?.schema(within).await;
    }
    let request = EdgeRequest::GetSchema { source: source.clone(), epoch: Some(require_present(ctx, edge)) };
    match call_edge(ctx, source, edge, request, within).await? {
        EdgeReply::Schema(schema) => Ok(schema),
        _ => Err(reject_reply("GetSchema", source, edge)),
    }
}

/// Has a node read the schema of a source as it is about to be declared.
pub async fn probe_schema(
    ctx: &NodeCtx,
    state: &ControlState,
    spec: &SourceSpec,
    within: Duration,
) -> Result<SourceSchema> {
    let nodes = choose_probed_nodes(ctx, state, spec).await?;
    let owner = state.find_organisation(spec.name.as_str());
    let until = Instant::now() + within;
    let mut first_error = None;
    for node in nodes {
        let time_left = until.saturating_duration_since(Instant::now());
        let reply = if node == ctx.node {
            probe_source(ctx, spec.clone(), owner, time_left).await.map(EdgeReply::Schema)
        } else {
            let request = EdgeRequest::Probe { spec: spec.clone(), owner: owner.cloned().map(Box::new) };
            call_edge(ctx, &spec.name, node, request, time_left).await
        };
        match reply {
            Ok(EdgeReply::Schema(schema)) if schema.source == spec.name => return Ok(schema),
            Ok(_) => first_error.get_or_insert(reject_reply("Probe", &spec.name, node)),
            Err(error) => first_error.get_or_insert(error),
        };
    }
    let too_old = || {
        let message = format!("a source is read before it is declared only from protocol level {}", Level::GOVERNANCE);
        MeshError::new(ErrorCode::NoEdge, message)
    };
    Err(first_error.unwrap_or_else(too_old))
}

/// Returns the nodes that could serve the source and know the request. Linked ones come first, and among those its
/// present edges. GL3001 if no node that is up could serve it.
async fn choose_probed_nodes(ctx: &NodeCtx, state: &ControlState, spec: &SourceSpec) -> Result<Vec<NodeId>> {
    let role = Role::Edge(spec.name.clone());
    let candidates =
        state.members.values().filter(|member| member.status == MemberStatus::Up && fits(member, &role, &spec.labels));
    let mut nodes: Vec<NodeId> = candidates.map(|member| member.id).collect();
    if nodes.is_empty() {
        return Err(MeshError::new(ErrorCode::NoEdge, "no node that is up has its labels and may be its edge"));
    }
    // A new node is a member before it has reported its release, and an outbound-only one before it has dialled here.
    let is_ready = |node: &NodeId| is_linked(ctx, *node) && ctx.mesh.state().releases.contains_key(node);
    // If none gets ready, the calls that follow fail with the reason.
    let _ = timeout(LINK_MAX, await_mesh(ctx, || nodes.contains(&ctx.node) || nodes.iter().any(is_ready))).await;
    let present = ctx.mesh.state();
    nodes.retain(|node| *node == ctx.node || present.find_level_of(*node) >= Level::GOVERNANCE);
    nodes.sort_by_cached_key(|node| (!is_linked(ctx, *node), !state.holds(*node, &role)));
    nodes.truncate(PROBED_NODES_MAX);
    Ok(nodes)
}

/// Has one edge make a round trip to its source.
pub async fn ping_edge(ctx: &NodeCtx, source: &SourceName, edge: NodeId, within: Duration) -> Result<()> {
    if edge == ctx.node {
        return local_edge(ctx, source)?.ping(within).await.map(drop);
    }
    let request = EdgeRequest::Ping { source: source.clone(), epoch: Some(require_present(ctx, edge)) };
    match call_edge(ctx, source, edge, request, within).await? {
        EdgeReply::Pong { .. } => Ok(()),
        _ => Err(reject_reply("Ping", source, edge)),
    }
}

/// Has one edge choose a version of each table.
pub async fn pin_tables(
    ctx: &NodeCtx,
    source: &SourceName,
    edge: NodeId,
    tables: Vec<PinRequest>,
    within: Duration,
) -> Result<Vec<Pin>> {
    if edge == ctx.node {
        return local_edge(ctx, source)?.pin(tables, within).await;
    }
    let epoch = require_present(ctx, edge);
    match call_edge(ctx, source, edge, EdgeRequest::Pin { source: source.clone(), epoch, tables }, within).await? {
        EdgeReply::Pins(pins) => Ok(pins),
        _ => Err(reject_reply("Pin", source, edge)),
    }
}

pub async fn list_files(ctx: &NodeCtx, source: &SourceName, edge: NodeId, within: Duration) -> Result<Vec<FileRow>> {
    if edge == ctx.node {
        return local_edge(ctx, source)?.list_files(within).await;
    }
    match call_edge(ctx, source, edge, EdgeRequest::ListFiles { source: source.clone() }, within).await? {
        EdgeReply::Files(files) => Ok(files),
        _ => Err(reject_reply("ListFiles", source, edge)),
    }
}

/// Has one edge list what a database role may read.
pub(super) async fn list_privileges(
    ctx: &NodeCtx,
    source: &SourceName,
    edge: NodeId,
    role: &str,
    within: Duration,
) -> Result<Privileges> {
    if edge == ctx.node {
        return local_edge(ctx, source)?.list_privileges(role, within).await;
    }
    let state = ctx.mesh.state();
    if state.find_level_of(edge) < Level::CREDENTIALS {
        let error = MeshError::new(ErrorCode::NoEdge, "the edge's release is too old for `user_role`");
        return Err(error.of_source(source.clone()).at_node(edge));
    }
    let request = EdgeRequest::ListPrivileges {
        source: source.clone(),
        epoch: require_present(ctx, edge),
        role: role.to_owned(),
    };
    match call_edge(ctx, source, edge, request, within).await? {
        EdgeReply::Privileges(privileges) => Ok(privileges),
        _ => Err(reject_reply("ListPrivileges", source, edge)),
    }
}

/// Has the nearest edge take one step of writing.
pub async fn write_table(
    ctx: &NodeCtx,
    source: &SourceName,
    request: WriteRequest,
    mut rows: BatchStream,
    within: Duration,
) -> Result<WriteReply> {
    await_link(ctx, source).await;
    // An earlier release would drop what other programs have set on the table.
    let edge = find_writer(ctx, source, Level::WRITES).or_else(|| find_writer(ctx, source, request.step.level()));
    let edge =
        edge.ok_or_else(|| MeshError::new(ErrorCode::NoEdge, "no edge can write to it").of_source(source.clone()))?;
    if edge == ctx.node {
        return local_edge(ctx, source)?.write(request, rows, within).await;
    }
    let columns = request.step.find_sent_columns().cloned();
    let request = EdgeRequest::Write { source: source.clone(), epoch: require_present(ctx, edge), request };
    let (mut writer, mut reader) = begin_call(ctx, edge, request, within).await?;
    // If the edge stops reading, its reply says why.
    let sending = async {
        let Some(mut encoder) = columns.map(|of| Encoder::new(of, Compression::Lz4)).transpose()? else {
            return Ok(());
        };
        while let Some(batch) = rows.try_next().await? {
            if writer.write_frame(FrameKind::Batch, encoder.batch(&batch)?.into()).await.is_err() {
                return Ok(());
            }
        }
        writer.send(FrameKind::Trailer, &()).await.or(Ok(()))
    };
    let replied =
        timeout_at(Instant::now() + within, futures::future::try_join(reader.recv(FrameKind::Reply), sending));
    let late = |_| MeshError::new(ErrorCode::Deadline, "the edge did not finish writing in time").at_node(edge);
    match replied.await.map_err(late)?? {
        (EdgeReply::Written(reply), ()) => Ok(reply),
        _ => Err(reject_reply("Write", source, edge)),
    }
}

/// Has an edge take one step of following a table. The next edge is asked if one cannot reach the source.
pub async fn capture_table(
    ctx: &NodeCtx,
    source: &SourceName,
    request: &CaptureRequest,
    within: Duration,
) -> Result<(CaptureReply, BatchStream)> {
    await_link(ctx, source).await;
    let state = ctx.mesh.state();
    let mut outcome =
        Err(MeshError::new(ErrorCode::NoEdge, "no live edge can follow its tables").of_source(source.clone()));
    for edge in nearest(ctx, source) {
        if edge == ctx.node {
            outcome = local_edge(ctx, source)?.capture(request.clone(), within).await;
        } else if state.supports_level(edge, Level::WRITES) {
            let late = |_| Err(MeshError::new(ErrorCode::Deadline, "the edge did not reply in time").at_node(edge));
            outcome = timeout(within, capture_at(ctx, source, edge, request, within)).await.unwrap_or_else(late);
        }
        let is_out_of_reach = |error: &MeshError| {
            matches!(error.code, ErrorCode::NoEdge | ErrorCode::PeerUnreachable | ErrorCode::SourceUnreachable)
        };
        if !outcome.as_ref().is_err_and(is_out_of_reach) {
            break;
        }
    }
    outcome
}

async fn capture_at(
    ctx: &NodeCtx,
    source: &SourceName,
    edge: NodeId,
    request: &CaptureRequest,
    within: Duration,
) -> Result<(CaptureReply, BatchStream)> {
    let call =
        EdgeRequest::Capture { source: source.clone(), epoch: require_present(ctx, edge), request: request.clone() };
    let (mut writer, mut reader) = begin_call(ctx, edge, call, within).await?;
    writer.finish()?;
    let EdgeReply::Captured(reply) = reader.recv(FrameKind::Reply).await? else {
        return Err(reject_reply("Capture", source, edge));
    };
    let Some(columns) = request.find_columns().filter(|_| matches!(reply, CaptureReply::Rows(_))) else {
        return Ok((reply, stream::empty().boxed()));
    };
    let decoder = Decoder::new(&encode_schema(&columns)?)?;
    let rows = stream::try_unfold((reader, decoder), |(mut reader, mut decoder)| async move {
        let (kind, payload) = reader.expect_one_of(&[FrameKind::Batch, FrameKind::Trailer]).await?;
        let batch = (kind == FrameKind::Batch).then(|| decoder.batch(payload)).transpose()?;
        Ok(batch.map(|batch| (batch, (reader, decoder))))
    });
    Ok((reply, rows.boxed()))
}

/// Returns whether a live edge of the source takes the write steps of this level.
pub async fn can_write_at(ctx: &NodeCtx, source: &SourceName, level: Level) -> bool {
    await_link(ctx, source).await;
    find_writer(ctx, source, level).is_some()
}

fn find_writer(ctx: &NodeCtx, source: &SourceName, level: Level) -> Option<NodeId> {
    let state = ctx.mesh.state();
    nearest(ctx, source).into_iter().find(|edge| *edge == ctx.node || state.supports_level(*edge, level))
}

async fn begin_call(
    ctx: &NodeCtx,
    edge: NodeId,
    request: EdgeRequest,
    within: Duration,
) -> Result<(FrameWriter, FrameReader)> {
    let (send, recv) = ctx.mesh.open(edge, StreamTag::Data).await?;
    let (mut writer, trace) = (FrameWriter::new(send), TraceId(uuid::Uuid::new_v4().as_u128()));
    let call =
        EdgeCall { version: EDGE_CALL_VERSION, parent: None, trace, deadline_ms: within.as_millis() as u64, request };
    writer.send(FrameKind::Request, &call).await?;
    Ok((writer, FrameReader::new(recv)))
}

fn reject_reply(request: &str, source: &SourceName, edge: NodeId) -> MeshError {
    let message = format!("the edge returned an unexpected reply to `{request}`");
    MeshError::malformed_frame(message).of_source(source.clone()).at_node(edge)
}

/// Sends a request that has one reply to the edge of another node.
pub(super) async fn call_edge(
    ctx: &NodeCtx,
    source: &SourceName,
    edge: NodeId,
    request: EdgeRequest,
    within: Duration,
) -> Result<EdgeReply> {
    let call = async {
        let (mut writer, mut reader) = begin_call(ctx, edge, request, within).await?;
        writer.finish()?;
        reader.recv(FrameKind::Reply).await
    };
    let late = || {
        let message = format!("the edge did not reply within {} ms", within.as_millis());
        MeshError::source_unreachable(message)
    };
    let outcome = timeout_at(Instant::now() + within, call).await.unwrap_or_else(|_| Err(late()));
    outcome.map_err(|error: MeshError| error.of_source(source.clone()).at_node(edge))
}

/// Lists the workers that can be reached and are not leaving, by id from the one after this node on. So coordinators prefer
/// different ones, and leave stages with few tasks to workers that do not also plan the statement.
pub fn list_workers(ctx: &NodeCtx) -> Vec<NodeId> {
    let state = ctx.mesh.state();
    let mut workers = state.live_holders(&Role::Worker);
    workers.retain(|node| is_linked(ctx, *node) && !state.draining.contains(node));
    workers.sort_by_key(|node| (*node <= ctx.node, *node));
    workers
}

/// Returns whether a node has the labels of a pool. A statement in no pool may use any node.
pub(crate) fn serves_pool(state: &ControlState, node: NodeId, pool: Option<&PoolTerms>) -> bool {
    pool.is_none_or(|pool| {
        state.member(node).is_some_and(|member| has_labels(&member.name, &member.labels, &pool.labels))
    })
}

/// Counts the workers of a pool that are up and do not drain.
pub(crate) fn count_pool_workers(state: &ControlState, pool: &PoolTerms) -> usize {
    let workers = state.live_holders(&Role::Worker).into_iter();
    workers.filter(|node| !state.draining.contains(node) && serves_pool(state, *node, Some(pool))).count()
}

/// Returns those of the `workers` that serve a pool. If all of these are restricted, this node reads the sources for
/// them.
pub(crate) fn select_pool_workers(ctx: &NodeCtx, workers: Vec<NodeId>, pool: Option<&PoolTerms>) -> Vec<NodeId> {
    let state = ctx.mesh.state();
    let mut selected: Vec<NodeId> = workers.iter().copied().filter(|node| serves_pool(&state, *node, pool)).collect();
    let lacks_reader = !selected.is_empty() && selected.iter().all(|node| is_restricted(ctx, *node));
    if lacks_reader && workers.contains(&ctx.node) {
        selected.insert(0, ctx.node);
    }
    selected
}

/// A node that has just been removed counts as restricted.
pub fn is_restricted(ctx: &NodeCtx, node: NodeId) -> bool {
    ctx.mesh.state().member(node).is_none_or(|member| member.is_restricted())
}

#[cfg(test)]
mod tests {
    use greylag_protocol::messages::edge::SharedSnapshot;

    use super::*;

    fn edge(node: u64, linked: bool) -> Candidate {
        Candidate { node: NodeId(node), linked, condition: Condition::default() }
    }

    #[test]
    fn what_only_its_holder_can_read_is_read_there() {
        let snapshot = |one_by_one| Snapshot {
            shared: SharedSnapshot { name: "s".into(), one_by_one },
            edge: NodeId(2),
            names_versions: false,
        };
        let edges = vec![edge(1, true), edge(2, true)];
        assert_eq!(snapshot(true).readable(edges.clone()), [edge(2, true)]);
        assert_eq!(snapshot(false).readable(edges.clone()), edges);
        // With its holder gone, any edge can tell that it is gone too.
        let lost = vec![edge(1, true), edge(2, false)];
        assert_eq!(snapshot(true).readable(lost.clone()), lost);
    }
}
