//! Circuit breakers: pause requests to a source through an edge after repeated failures. Each coordinator has one per
//! source and edge. While a circuit is open, no requests are sent. After the back-off, a single sub-query may try; it
//! closes the circuit or extends the back-off.
//!
//! INVARIANT: an open circuit lets at most one sub-query through per back-off period.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{Backoff, ErrorCode, MeshError, NodeId, SourceName, messages::control::CircuitRow};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Consecutive failures that open a circuit.
pub const FAILURES_MAX: u32 = 5;
/// Back-off of an open circuit. The longest is also the longest time until a recovered source is used again.
const REST: Backoff = Backoff { min: Duration::from_millis(250), max: Duration::from_secs(1) };
/// A circuit is idle if no sub-query has tried it for this long after its back-off.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Health of a source as seen through one edge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Condition {
    /// Remaining back-off in milliseconds; 0 if requests are allowed.
    pub rest_ms: u64,
    /// Time since the first of the consecutive failures, in milliseconds.
    pub failing_ms: u64,
}

#[derive(Debug, Default)]
pub struct Circuits(Mutex<BTreeMap<(SourceName, NodeId), Circuit>>);

#[derive(Debug)]
struct Circuit {
    failures: u32,
    /// Failed trial sub-queries.
    tries: u32,
    trying: bool,
    since: Instant,
    /// No requests are sent before this.
    until: Instant,
    error: String,
}

impl Circuit {
    fn is_open(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    fn rest(&self) -> Duration {
        REST.delay(self.tries.saturating_add(1))
    }

    fn rest_left(&self, now: Instant) -> Duration {
        if self.is_open() { self.until.saturating_duration_since(now) } else { Duration::ZERO }
    }
}

impl Circuits {
    pub fn condition(&self, source: &SourceName, edge: NodeId, now: Instant) -> Condition {
        match self.0.lock().get(&(source.clone(), edge)) {
            None => Condition::default(),
            Some(circuit) => Condition {
                rest_ms: circuit.rest_left(now).as_micros().div_ceil(1_000) as u64,
                failing_ms: now.saturating_duration_since(circuit.since).as_millis() as u64,
            },
        }
    }

    /// Whether a sub-query may be sent now. If the circuit is open and this returns true, that sub-query is the trial,
    /// and others have to wait.
    #[must_use]
    pub fn may_ask(&self, source: &SourceName, edge: NodeId, now: Instant) -> bool {
        let mut circuits = self.0.lock();
        let Some(circuit) = circuits.get_mut(&(source.clone(), edge)).filter(|circuit| circuit.is_open()) else {
            return true;
        };
        let may = circuit.until <= now;
        if may {
            circuit.trying = true;
            circuit.until = now + circuit.rest();
        }
        may
    }

    /// The source has responded: closes the circuit.
    pub fn answered(&self, source: &SourceName, edge: NodeId) {
        self.0.lock().remove(&(source.clone(), edge));
    }

    /// Closes a circuit that no sub-query tries. Others stay: a source can answer pings and fail every sub-query.
    pub fn close_idle(&self, source: &SourceName, edge: NodeId, now: Instant) {
        let (mut circuits, key) = (self.0.lock(), (source.clone(), edge));
        if circuits.get(&key).is_some_and(|circuit| circuit.until + IDLE_AFTER <= now) {
            circuits.remove(&key);
        }
    }

    /// Counts a failed attempt. Only errors of the source itself count: the mesh reports lost nodes and connections.
    /// Returns whether this has opened the circuit.
    pub fn failed(&self, source: &SourceName, edge: NodeId, error: &MeshError, now: Instant) -> bool {
        if error.code != ErrorCode::SourceUnreachable {
            return false;
        }
        let mut circuits = self.0.lock();
        let circuit = circuits.entry((source.clone(), edge)).or_insert_with(|| Circuit {
            failures: 0,
            tries: 0,
            trying: false,
            since: now,
            until: now,
            error: String::new(),
        });
        circuit.error = error.to_string();
        let was_open = circuit.is_open();
        circuit.failures = circuit.failures.saturating_add(1);
        let tried = std::mem::take(&mut circuit.trying);
        circuit.tries = circuit.tries.saturating_add(tried.into());
        // Failures of sub-queries sent before the circuit opened do not extend the back-off.
        if tried || circuit.failures <= FAILURES_MAX {
            circuit.until = now + circuit.rest();
        }
        !was_open && circuit.is_open()
    }

    /// Circuits with failures since the last success.
    pub fn rows(&self, coordinator: NodeId, now: Instant) -> Vec<CircuitRow> {
        let row = |((source, edge), circuit): (&(SourceName, NodeId), &Circuit)| CircuitRow {
            coordinator,
            source: source.to_string(),
            edge: *edge,
            state: if circuit.is_open() { CircuitRow::OPEN } else { "closed" }.to_owned(),
            failures: circuit.failures,
            failing_ms: now.saturating_duration_since(circuit.since).as_millis() as u64,
            next_try_ms: circuit.rest_left(now).as_millis() as u64,
            error: circuit.error.clone(),
        };
        self.0.lock().iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const EDGE: NodeId = NodeId(2);

    fn source() -> SourceName {
        SourceName::new("orders").unwrap()
    }

    fn down() -> MeshError {
        MeshError::new(ErrorCode::SourceUnreachable, "no route")
    }

    fn after(circuits: &Circuits, failures: u32, now: Instant) -> Condition {
        let opened = (0..failures).filter(|_| circuits.failed(&source(), EDGE, &down(), now)).count();
        assert!(opened <= 1, "{opened}");
        circuits.condition(&source(), EDGE, now)
    }

    #[test]
    fn it_opens_after_failures_in_a_row_and_rests_longer_each_time() {
        let (circuits, now) = (Circuits::default(), Instant::now());
        assert_eq!(after(&circuits, FAILURES_MAX - 1, now).rest_ms, 0);
        assert_eq!(after(&circuits, 1, now).rest_ms, 250);
        assert_eq!(after(&circuits, 20, now).rest_ms, 250, "sub-queries sent earlier do not extend it");
        let mut now = now;
        let mut rest_after = |ms| {
            now += Duration::from_millis(ms);
            assert!(circuits.may_ask(&source(), EDGE, now));
            after(&circuits, 1, now).rest_ms
        };
        assert_eq!([250, 500, 1_000, 1_000].map(&mut rest_after), [500, 1_000, 1_000, 1_000]);
        assert_eq!(circuits.condition(&source(), NodeId(3), now), Condition::default(), "another edge is not affected");
    }

    #[test]
    fn one_tries_after_the_rest_and_closes_it_or_not() {
        let (circuits, now) = (Circuits::default(), Instant::now());
        after(&circuits, FAILURES_MAX, now);
        let later = now + REST.min;
        assert_eq!(circuits.condition(&source(), EDGE, later), Condition { rest_ms: 0, failing_ms: 250 });
        assert!(!circuits.may_ask(&source(), EDGE, now), "not before the back-off ends");
        assert!(circuits.may_ask(&source(), EDGE, later));
        assert!(!circuits.may_ask(&source(), EDGE, later), "one alone");
        assert_eq!(circuits.condition(&source(), EDGE, later).rest_ms, 250, "the others still wait");
        assert_eq!(after(&circuits, 1, later).rest_ms, 500);
        circuits.answered(&source(), EDGE);
        assert_eq!(circuits.condition(&source(), EDGE, later), Condition::default());
        assert_eq!(after(&circuits, 1, later), Condition::default(), "it counts from the start again");
    }

    #[test]
    fn a_ping_closes_only_an_idle_circuit() {
        let (circuits, now) = (Circuits::default(), Instant::now());
        after(&circuits, FAILURES_MAX, now);
        for (later, left) in [(IDLE_AFTER, 1), (IDLE_AFTER + REST.min, 0)] {
            circuits.close_idle(&source(), EDGE, now + later);
            assert_eq!(circuits.rows(NodeId(1), now).len(), left);
        }
    }

    #[test]
    fn what_is_not_the_sources_fault_does_not_count() {
        let (circuits, now) = (Circuits::default(), Instant::now());
        for code in [ErrorCode::PeerUnreachable, ErrorCode::SourceRefused, ErrorCode::SourceBusy] {
            let error = MeshError::new(code, "other");
            assert!((0..10).all(|_| !circuits.failed(&source(), EDGE, &error, now)), "{error}");
        }
        assert!(circuits.rows(NodeId(1), now).is_empty());
    }

    #[test]
    fn rows_tell_the_state_and_the_last_error() {
        let (circuits, now) = (Circuits::default(), Instant::now());
        after(&circuits, FAILURES_MAX, now);
        let rows = circuits.rows(NodeId(1), now + Duration::from_millis(100));
        let expected = CircuitRow {
            coordinator: NodeId(1),
            source: "orders".to_owned(),
            edge: EDGE,
            state: "open".to_owned(),
            failures: FAILURES_MAX,
            failing_ms: 100,
            next_try_ms: 150,
            error: down().to_string(),
        };
        assert_eq!(rows, [expected]);
    }
}
