//! The snapshots that one run of a plan reads: one of each source that it reads more than once, so that all rows of the
//! source are of one moment. An edge takes and holds each until its sub-queries have their rows.
//!
//! A snapshot that is read one by one may occupy its source's last connection, and its run may then wait for another
//! database. So the run also reserves a connection, by a snapshot, at each database with an earlier name that it reads
//! only once: resource ordering.
//!
//! INVARIANT: no sub-query of a run begins before the run has all its snapshots, and it takes them in the order of the
//! sources' names. So no two runs wait for connections that the other one holds.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName, TraceId,
    frame::{FrameKind, StreamTag},
    messages::edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest, SharedSnapshot},
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::asking::Asker;
use crate::{
    coordinator::{edges::local_edge, subquery::RunFacts},
    ports::{
        coordinator::Snapshot,
        edge::HeldSnapshot,
        planner::{Openings, SubqueryPlan},
    },
    task::TaskGuard,
};

/// Snapshots that a statement may lose before it is run without any: a source that loses each one, such as a pool of
/// replicas behind one address, has none to share.
pub const SNAPSHOTS_LOST_MAX: u32 = 3;

/// Kinds of sources whose snapshots occupy one of a limited number of connections.
const SERVER_KINDS: [&str; 2] = ["postgres", "mysql"];

type Taken = Arc<BTreeMap<SourceName, Snapshot>>;
/// What keeps each snapshot alive.
type Guards = Arc<Mutex<BTreeMap<SourceName, Box<dyn Any + Send>>>>;

/// The snapshots of one run. Dropping it gives them back.
pub struct Snapshots {
    taken: Option<watch::Receiver<Option<Result<Taken>>>>,
    /// Sub-queries that may need them yet.
    readers: BTreeMap<(u32, Openings), SourceName>,
    guards: Guards,
    _taking: Option<TaskGuard>,
}

impl Snapshots {
    /// Takes those that these sub-queries need; nothing is done if they need none.
    pub fn take(facts: &Arc<RunFacts>, subqueries: &[SubqueryPlan]) -> Self {
        let shared: BTreeSet<SourceName> =
            subqueries.iter().filter(|s| s.in_snapshot.is_some()).map(|s| s.source.clone()).collect();
        let Some(last) = shared.last() else { return Self::none() };
        let state = facts.ctx.mesh.state();
        let is_server =
            |name: &SourceName| state.sources.get(name).is_some_and(|s| SERVER_KINDS.contains(&s.spec.kind.as_str()));
        let readers: BTreeMap<_, _> = subqueries
            .iter()
            .filter(|s| s.in_snapshot.is_some() || (s.source < *last && is_server(&s.source)))
            .map(|s| ((s.ordinal, s.in_snapshot.unwrap_or(Openings::Once)), s.source.clone()))
            .collect();
        let ((tell, taken), guards) = (watch::channel(None), Guards::default());
        let facts = facts.clone();
        let sources = readers.values().cloned().collect();
        let kept = guards.clone();
        let taking = TaskGuard::control(async move {
            tell.send_replace(Some(take_all(&facts, sources, &shared, &kept).await));
        });
        Self { taken: Some(taken), readers, guards, _taking: Some(taking) }
    }

    pub fn none() -> Self {
        Self { taken: None, readers: BTreeMap::new(), guards: Guards::default(), _taking: None }
    }

    /// A sub-query has all its rows. With the last one of a source its snapshot is given back, however long the run
    /// computes and its client reads.
    pub fn has_read(&mut self, ordinal: u32) {
        if let Some(source) = self.readers.remove(&(ordinal, Openings::Once))
            && !self.readers.values().any(|other| *other == source)
        {
            self.guards.lock().remove(&source);
        }
    }

    pub fn reader(&self) -> SnapshotReader {
        SnapshotReader(self.taken.clone())
    }
}

/// Tells the run's sub-queries which snapshot to read.
#[derive(Clone)]
pub struct SnapshotReader(Option<watch::Receiver<Option<Result<Taken>>>>);

impl SnapshotReader {
    /// The snapshot of a source, once the run has all of them; `None` if the source is read as it is.
    pub async fn of(&self, source: &SourceName) -> Result<Option<Snapshot>> {
        Ok(self.await_all().await?.and_then(|taken| taken.get(source).cloned()))
    }

    /// `None` if the run needs none.
    pub async fn await_all(&self) -> Result<Option<Taken>> {
        let Some(mut taken) = self.0.clone() else { return Ok(None) };
        let gone = |_| MeshError::new(ErrorCode::Cancelled, "the run has ended");
        let taken = taken.wait_for(Option::is_some).await.map_err(gone)?.clone();
        taken.transpose()
    }
}

/// Takes a snapshot of each source. Those that are not `shared` are reservations, and kept only if they are needed.
async fn take_all(
    facts: &RunFacts,
    sources: BTreeSet<SourceName>,
    shared: &BTreeSet<SourceName>,
    guards: &Guards,
) -> Result<Taken> {
    let RunFacts { ctx, circuits, query, excluded, .. } = facts;
    let asker = Asker { ctx, circuits, query: *query, excluded, spread: 0 };
    let mut all = Vec::new();
    for source in sources {
        match take(asker, &source, facts.deadline).await? {
            Some(held) => all.push((source, held)),
            None => tracing::info!(query = %facts.query, %source, "the source has no snapshot to share"),
        }
    }
    let mut taken = BTreeMap::new();
    let mut occupies_later = false;
    for (source, (snapshot, guard)) in all.into_iter().rev() {
        if shared.contains(&source) || (occupies_later && snapshot.shared.one_by_one) {
            occupies_later |= snapshot.shared.one_by_one;
            guards.lock().insert(source.clone(), guard);
            taken.insert(source, snapshot);
        }
    }
    Ok(Arc::new(taken))
}

type Held = (Snapshot, Box<dyn Any + Send>);

/// A snapshot that some edge holds until `until`, or until its guard is dropped. `None` if the source has none.
pub async fn take(asker: Asker<'_>, source: &SourceName, until: Instant) -> Result<Option<Held>> {
    let ask = |edge: NodeId| async move {
        let left = until.saturating_duration_since(Instant::now());
        if edge != asker.ctx.node {
            return ask(asker, source, edge, left).await;
        }
        Ok(local_edge(asker.ctx, source)?.snapshot(left).await?.map(|HeldSnapshot { shared, held }| (shared, held)))
    };
    let (edge, held) = asker.ask_edges(source, ask).await?;
    Ok(held.map(|(shared, held)| (Snapshot { shared, edge, names_versions: false }, held)))
}

/// The edge holds it for as long as the stream lives.
async fn ask(
    asker: Asker<'_>,
    source: &SourceName,
    edge: NodeId,
    left: Duration,
) -> Result<Option<(SharedSnapshot, Box<dyn Any + Send>)>> {
    let (send, recv) = asker.ctx.mesh.open(edge, StreamTag::Data).await?;
    let mut writer = FrameWriter::new(send);
    let mut reader = FrameReader::new(recv);
    let call = EdgeCall {
        version: EDGE_CALL_VERSION,
        parent: None,
        trace: TraceId(asker.query.0.as_u128()),
        deadline_ms: left.as_millis() as u64,
        request: EdgeRequest::Snapshot { source: source.clone() },
    };
    writer.send(FrameKind::Request, &call).await?;
    writer.finish()?;
    match reader.recv(FrameKind::Reply).await? {
        EdgeReply::Snapshot(shared) => Ok(shared.map(|shared| (shared, Box::new(reader) as Box<dyn Any + Send>))),
        _ => Err(MeshError::new(ErrorCode::MalformedFrame, "an edge answered `Snapshot` with something else")),
    }
}
