//! The faults that a chaos experiment has at this node, and its lease. `crate::chaos` chooses and applies them.
//!
//! INVARIANT: a fault is a deadline in memory, never later than the end of the lease. Nothing has to run to end it.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    messages::chaos::{ChaosProgress, DELAY_MS_MAX, Fault, HOLD_MS_MAX},
};
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

/// How long a node waits for the driver of an experiment, and the driver for its caller.
pub const LEASE: Duration = Duration::from_secs(5);

/// A node's part in experiments.
#[derive(Default)]
pub struct Chaos {
    pub faults: Mutex<Faults>,
    /// The latest experiments that this node has driven.
    pub driven: Mutex<VecDeque<Arc<Mutex<Driven>>>>,
}

/// What a driver shares with its caller.
pub struct Driven {
    pub progress: ChaosProgress,
    pub polled: Instant,
}

#[derive(Default)]
pub struct Faults(Option<Lease>);

struct Lease {
    id: Uuid,
    driver: NodeId,
    until: Instant,
    is_stopped: bool,
    ends: BTreeMap<Fault, Instant>,
}

impl Faults {
    /// Returns whether the experiment was stopped. GL4021 if another one has the lease.
    pub fn renew_lease(&mut self, id: Uuid, driver: NodeId, now: Instant) -> Result<bool> {
        self.0.take_if(|lease| lease.until <= now);
        let lease = self.0.get_or_insert(Lease { id, driver, until: now, is_stopped: false, ends: BTreeMap::new() });
        if lease.id != id {
            let message = format!("another experiment is running, started at {}", lease.driver);
            return Err(MeshError::new(ErrorCode::ChaosRunning, message));
        }
        lease.until = now + LEASE;
        lease.ends.retain(|_, end| now < *end);
        Ok(lease.is_stopped)
    }

    /// False, here and below, if the experiment has no lease.
    pub fn add_fault(&mut self, id: Uuid, fault: Fault, hold_ms: u64, now: Instant) -> bool {
        let Some(lease) = self.find_lease(Some(id), now).filter(|lease| !lease.is_stopped) else { return false };
        lease.ends.insert(fault, now + Duration::from_millis(hold_ms.min(HOLD_MS_MAX)));
        true
    }

    pub fn end_faults(&mut self, id: Uuid, now: Instant) -> bool {
        self.find_lease(Some(id), now).map(|lease| lease.ends.clear()).is_some()
    }

    pub fn stop_experiment(&mut self, id: Option<Uuid>, now: Instant) -> bool {
        let Some(lease) = self.find_lease(id, now) else { return false };
        lease.ends.clear();
        lease.is_stopped = true;
        true
    }

    pub fn release_lease(&mut self, id: Uuid) -> bool {
        self.0.take_if(|lease| lease.id == id).is_some()
    }

    /// How long a sub-query that arrives now has to wait.
    pub fn find_delay(&self, of: &SourceName, now: Instant) -> Option<Duration> {
        self.list_faults().find_map(|(fault, end)| match fault {
            Fault::DelayEdge { source, delay_ms } if source == of && now < end => {
                Some(Duration::from_millis(DELAY_MS_MAX.min(*delay_ms)))
            }
            _ => None,
        })
    }

    /// Until when each peer gets no link.
    pub fn list_blocked_peers(&self) -> BTreeMap<NodeId, Instant> {
        let blocked = self.list_faults().filter_map(|(fault, end)| match fault {
            Fault::DropLink { peer } => Some((*peer, end)),
            _ => None,
        });
        blocked.collect()
    }

    fn list_faults(&self) -> impl Iterator<Item = (&Fault, Instant)> {
        self.0.iter().flat_map(|lease| lease.ends.iter().map(move |(fault, end)| (fault, lease.until.min(*end))))
    }

    fn find_lease(&mut self, id: Option<Uuid>, now: Instant) -> Option<&mut Lease> {
        self.0.as_mut().filter(|lease| now < lease.until && id.is_none_or(|id| id == lease.id))
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    const OURS: Uuid = Uuid::from_u128(1);
    const OTHER: Uuid = Uuid::from_u128(2);
    const PEER: NodeId = NodeId(2);

    #[test]
    fn a_lease_excludes_other_experiments_until_it_ends() {
        let (mut faults, now) = (Faults::default(), Instant::now());
        assert_eq!(faults.renew_lease(OURS, PEER, now), Ok(false));
        assert_eq!(faults.renew_lease(OTHER, PEER, now + LEASE / 2).unwrap_err().code, ErrorCode::ChaosRunning);
        assert!(!faults.add_fault(OTHER, Fault::DropLink { peer: PEER }, 1, now));
        assert!(!faults.release_lease(OTHER) && !faults.stop_experiment(Some(OTHER), now));
        assert_eq!(faults.renew_lease(OTHER, PEER, now + LEASE), Ok(false));
        assert!(faults.release_lease(OTHER));
        assert_eq!(faults.renew_lease(OURS, PEER, now + LEASE), Ok(false));
    }

    #[test]
    fn a_fault_ends_with_its_hold_time_or_its_lease() {
        let (source, start) = (SourceName::new("orders").unwrap(), Instant::now());
        let at = |secs| start + Duration::from_secs(secs);
        // A renewal that comes too late brings no fault back.
        for (hold_ms, renewed, seen, lasts) in [
            (2_000, 0, 1, true),
            (2_000, 0, 2, false),
            (60_000, 0, 5, false),
            (60_000, 4, 8, true),
            (60_000, 5, 6, false),
        ] {
            let mut faults = Faults::default();
            faults.renew_lease(OURS, PEER, start).unwrap();
            faults.add_fault(OURS, Fault::DropLink { peer: PEER }, hold_ms, start);
            faults.add_fault(OURS, Fault::DelayEdge { source: source.clone(), delay_ms: u64::MAX }, hold_ms, start);
            faults.renew_lease(OURS, PEER, at(renewed)).unwrap();
            assert_eq!(faults.find_delay(&source, at(seen)), lasts.then_some(Duration::from_millis(DELAY_MS_MAX)));
            assert_eq!(faults.list_blocked_peers().get(&PEER).is_some_and(|end| at(seen) < *end), lasts);
        }
    }

    #[test]
    fn a_stopped_experiment_has_no_faults_and_gets_none() {
        let (mut faults, now) = (Faults::default(), Instant::now());
        faults.renew_lease(OURS, PEER, now).unwrap();
        assert!(faults.add_fault(OURS, Fault::DropLink { peer: PEER }, 1, now));
        assert!(faults.stop_experiment(None, now));
        assert!(!faults.add_fault(OURS, Fault::DropLink { peer: PEER }, 1, now));
        assert!(faults.list_blocked_peers().is_empty());
        assert_eq!(faults.renew_lease(OURS, PEER, now), Ok(true));
    }
}
