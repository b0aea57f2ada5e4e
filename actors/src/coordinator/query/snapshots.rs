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
    ErrorClass, ErrorCode, MeshError, NodeId, Result, SourceName,
    frame::{FrameKind, StreamTag},
    messages::edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest, SharedSnapshot},
};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::run::RunFacts;
use crate::{
    coordinator::{
        edges::{candidates, find_restart_grace, local_edge},
        subquery::{
            core::{Candidate, NO_EDGE_MS, NO_EDGE_PAUSES_MAX, OUTAGE_MS_MAX, RETRY},
            node_lost,
        },
    },
    ports::edge::HeldSnapshot,
    ports::planner::{Openings, SubqueryPlan},
    task::TaskGuard,
};

/// Snapshots that a statement may lose before it is run without any: a source that loses each one, such as a pool of
/// replicas behind one address, has none to share.
pub const SNAPSHOTS_LOST_MAX: u32 = 3;

/// Longest search for an edge that can be reached.
const NO_EDGE_MAX: Duration = Duration::from_millis(NO_EDGE_MS * NO_EDGE_PAUSES_MAX as u64);
/// Longest outage of a source that is sat out.
const OUTAGE_MAX: Duration = Duration::from_millis(OUTAGE_MS_MAX);
/// Longest wait for a source whose connections are all in use. Those who use them need nothing of this run.
const QUEUE_MAX: Duration = Duration::from_secs(60);
/// Kinds of sources whose snapshots occupy one of a limited number of connections.
const SERVER_KINDS: [&str; 2] = ["postgres", "mysql"];

/// A snapshot, and the edge that holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    pub shared: SharedSnapshot,
    pub edge: NodeId,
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
        let (facts, sources, kept) = (facts.clone(), readers.values().cloned().collect(), guards.clone());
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
        let Some(mut taken) = self.0.clone() else { return Ok(None) };
        let gone = |_| MeshError::new(ErrorCode::Cancelled, "the run has ended");
        let taken = taken.wait_for(Option::is_some).await.map_err(gone)?.clone();
        match taken {
            Some(taken) => Ok(taken?.get(source).cloned()),
            None => Ok(None),
        }
    }
}

/// Takes a snapshot of each source. Those that are not `shared` are reservations, and kept only if they are needed.
async fn take_all(
    facts: &RunFacts,
    sources: BTreeSet<SourceName>,
    shared: &BTreeSet<SourceName>,
    guards: &Guards,
) -> Result<Taken> {
    let mut all = Vec::new();
    for source in sources {
        match take(facts, &source).await.map_err(|error| error.of_source(source.clone()))? {
            Some(held) => all.push((source, held)),
            None => tracing::info!(query = %facts.query, %source, "the source has no snapshot to share"),
        }
    }
    let (mut taken, mut occupies_later) = (BTreeMap::new(), false);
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

/// Asks one edge after the other, for as long as a sub-query would.
async fn take(facts: &RunFacts, source: &SourceName) -> Result<Option<Held>> {
    let began = Instant::now();
    let mut tries = 0;
    loop {
        let (error, patience) = match choose(facts, source, tries) {
            Ok(edge) => match ask_one(facts, source, edge).await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    let patience = patience(&error);
                    (error, patience)
                }
            },
            Err(none) => none,
        };
        let is_restarting = error.is_retryable() && !find_restart_grace(&facts.ctx, source).is_zero();
        if began.elapsed() >= patience && !is_restarting {
            return Err(error);
        }
        tries += 1;
        sleep(RETRY.delay(tries).mul_f64(0.75)).await;
    }
}

/// How long others are asked after such an error.
fn patience(error: &MeshError) -> Duration {
    match (error.code, error.class()) {
        (ErrorCode::NoEdge | ErrorCode::PeerUnreachable, _) => NO_EDGE_MAX,
        (_, ErrorClass::Permanent) => Duration::ZERO,
        (_, ErrorClass::Transient) => OUTAGE_MAX,
        (_, ErrorClass::Overload) => QUEUE_MAX,
    }
}

/// The edge for this try: the nearest first, those at which rows were lost last. If there is none, the reason, and how
/// long to look for one.
fn choose(facts: &RunFacts, source: &SourceName, tries: u32) -> Result<NodeId, (MeshError, Duration)> {
    let mut edges = candidates(&facts.ctx, &facts.circuits, source);
    edges.retain(|edge| edge.linked);
    let failing_ms = edges.iter().map(|edge| edge.condition.failing_ms).max();
    edges.retain(|edge| edge.condition.rest_ms == 0);
    edges.sort_by_key(|edge| (facts.excluded.contains(&edge.node), edge.node != facts.ctx.node, edge.node));
    let edge = edges.get(tries as usize % edges.len().max(1)).map(|edge| edge.node);
    match (edge.filter(|edge| facts.circuits.may_ask(source, *edge, Instant::now())), failing_ms) {
        (Some(edge), _) => Ok(edge),
        (None, None) => {
            let error = MeshError::new(ErrorCode::NoEdge, format!("no live edge serves `{source}`"));
            Err((error, NO_EDGE_MAX))
        }
        (None, Some(failing_ms)) => {
            let message = format!("`{source}` has not answered for {failing_ms} ms");
            let left = OUTAGE_MS_MAX.saturating_sub(failing_ms);
            Err((MeshError::new(ErrorCode::CircuitOpen, message), Duration::from_millis(left)))
        }
    }
}

async fn ask_one(facts: &RunFacts, source: &SourceName, edge: NodeId) -> Result<Option<Held>> {
    let left = facts.deadline.saturating_duration_since(Instant::now());
    let requested = if edge == facts.ctx.node {
        let held = async { local_edge(&facts.ctx, source)?.snapshot(left).await }.await;
        held.map(|held| held.map(|HeldSnapshot { shared, held }| (shared, held)))
    } else {
        tokio::select! {
            biased;
            lost = node_lost(&facts.ctx, edge) => Err(lost),
            held = ask(facts, source, edge, left) => held,
        }
    };
    match requested {
        Ok(held) => {
            facts.circuits.answered(source, edge);
            Ok(held.map(|(shared, held)| (Snapshot { shared, edge }, held)))
        }
        Err(error) => {
            let error = error.of_source(source.clone()).at_node(edge);
            facts.circuits.failed(source, edge, &error, Instant::now());
            Err(error)
        }
    }
}

/// The edge holds it for as long as the stream lives.
async fn ask(
    facts: &RunFacts,
    source: &SourceName,
    edge: NodeId,
    left: Duration,
) -> Result<Option<(SharedSnapshot, Box<dyn Any + Send>)>> {
    let (send, recv) = facts.ctx.mesh.open(edge, StreamTag::Data).await?;
    let (mut writer, mut reader) = (FrameWriter::new(send), FrameReader::new(recv));
    let call = EdgeCall {
        version: EDGE_CALL_VERSION,
        trace: facts.trace,
        deadline_ms: left.as_millis() as u64,
        request: EdgeRequest::Snapshot { source: source.clone() },
    };
    writer.send(FrameKind::Request, &call).await?;
    writer.finish()?;
    match reader.recv(FrameKind::Reply).await? {
        EdgeReply::Snapshot(shared) => Ok(shared.map(|shared| (shared, Box::new(reader) as Box<dyn Any + Send>))),
        EdgeReply::Schema(_) | EdgeReply::Pong { .. } | EdgeReply::Began { .. } => {
            Err(MeshError::new(ErrorCode::MalformedFrame, "an edge answered `Snapshot` with something else"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::circuits::Condition;

    fn edge(node: u64, linked: bool) -> Candidate {
        Candidate { node: NodeId(node), linked, condition: Condition::default() }
    }

    #[test]
    fn what_only_its_holder_can_read_is_read_there() {
        let snapshot =
            |one_by_one| Snapshot { shared: SharedSnapshot { name: "s".into(), one_by_one }, edge: NodeId(2) };
        let edges = vec![edge(1, true), edge(2, true)];
        assert_eq!(snapshot(true).readable(edges.clone()), [edge(2, true)]);
        assert_eq!(snapshot(false).readable(edges.clone()), edges);
        // With its holder gone, any edge can tell that it is gone too.
        let lost = vec![edge(1, true), edge(2, false)];
        assert_eq!(snapshot(true).readable(lost.clone()), lost);
    }
}
