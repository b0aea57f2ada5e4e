//! Asks the edges of a source for a snapshot or for versions: one after the other, for as long as a sub-query would.

use std::time::Duration;

use greylag_protocol::{ErrorClass, ErrorCode, MeshError, NodeId, QueryId, Result, SourceName};
use tokio::time::{Instant, sleep};

use crate::{
    NodeCtx,
    coordinator::{
        circuits::Circuits,
        edges::{candidates, find_restart_grace},
        subquery::core::{NO_EDGE_MS, NO_EDGE_PAUSES_MAX, OUTAGE_MS_MAX, RETRY},
    },
    exchange::node_lost,
};

/// Longest search for an edge that can be reached.
const NO_EDGE_MAX: Duration = Duration::from_millis(NO_EDGE_MS * NO_EDGE_PAUSES_MAX as u64);
/// Longest outage of a source that is sat out.
const OUTAGE_MAX: Duration = Duration::from_millis(OUTAGE_MS_MAX);
/// Longest wait for a source whose connections are all in use. Those who use them need nothing of this run.
const QUEUE_MAX: Duration = Duration::from_secs(60);

/// The statement that asks.
#[derive(Clone, Copy)]
pub struct Asker<'a> {
    pub ctx: &'a NodeCtx,
    pub circuits: &'a Circuits,
    pub query: QueryId,
    /// Edges at which it has lost rows.
    pub excluded: &'a [NodeId],
    /// Spreads statements over equal edges.
    pub spread: u64,
}

impl Asker<'_> {
    /// The first answer, and the edge that gave it.
    pub async fn ask_edges<T, F: Future<Output = Result<T>>>(
        self,
        source: &SourceName,
        ask: impl Fn(NodeId) -> F,
    ) -> Result<(NodeId, T)> {
        // From the first failure on, since an edge may work for long before it is lost.
        let mut failing_since = None;
        let mut tries = 0;
        loop {
            let (error, patience) = match self.choose_edge(source, tries) {
                Ok(edge) => match self.await_answer(source, edge, ask(edge)).await {
                    Ok(answer) => return Ok((edge, answer)),
                    Err(error) => {
                        let patience = find_patience(&error);
                        (error, patience)
                    }
                },
                Err(none) => none,
            };
            let is_restarting = error.is_retryable() && !find_restart_grace(self.ctx, source).is_zero();
            if failing_since.get_or_insert_with(Instant::now).elapsed() >= patience && !is_restarting {
                return Err(error.of_source(source.clone()));
            }
            tries += 1;
            sleep(RETRY.delay(tries).mul_f64(0.75)).await;
        }
    }

    /// The edge for this try: the nearest first, those at which rows were lost last. If there is none, the reason, and
    /// how long to look for one.
    fn choose_edge(self, source: &SourceName, tries: u32) -> Result<NodeId, (MeshError, Duration)> {
        let mut edges = candidates(self.ctx, self.circuits, source);
        edges.retain(|edge| edge.linked);
        let failing_ms = edges.iter().map(|edge| edge.condition.failing_ms).max();
        edges.retain(|edge| edge.condition.rest_ms == 0);
        edges.sort_by_key(|edge| edge.node);
        let shift = self.spread.checked_rem(edges.len() as u64).unwrap_or(0);
        edges.rotate_left(shift as usize);
        edges.sort_by_key(|edge| (self.excluded.contains(&edge.node), edge.node != self.ctx.node));
        let edge = edges.get(tries as usize % edges.len().max(1)).map(|edge| edge.node);
        match (edge.filter(|edge| self.circuits.may_ask(source, *edge, Instant::now())), failing_ms) {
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

    async fn await_answer<T>(
        self,
        source: &SourceName,
        edge: NodeId,
        answer: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let answer = tokio::select! {
            biased;
            lost = node_lost(self.ctx, edge), if edge != self.ctx.node => Err(lost),
            answer = answer => answer,
        };
        let answer = answer.map_err(|error| error.of_source(source.clone()).at_node(edge));
        match &answer {
            Ok(_) => self.circuits.answered(source, edge),
            Err(error) => drop(self.circuits.failed(source, edge, error, Instant::now())),
        }
        answer
    }
}

/// How long others are asked after such an error.
fn find_patience(error: &MeshError) -> Duration {
    match (error.code, error.class()) {
        (ErrorCode::NoEdge | ErrorCode::PeerUnreachable, _) => NO_EDGE_MAX,
        (ErrorCode::SnapshotLost | ErrorCode::Deadline, _) | (_, ErrorClass::Permanent) => Duration::ZERO,
        (_, ErrorClass::Transient) => OUTAGE_MAX,
        (_, ErrorClass::Overload) => QUEUE_MAX,
    }
}
