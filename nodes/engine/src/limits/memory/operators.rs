//! The memory of a query's operators, except for its sorts.
//!
//! DataFusion's fair pool gives each operator that can spill an equal share, whether or not the others use theirs: a
//! grouping on two cores has six such operators, and would spill at a sixth of the limit. Here an operator may exceed its
//! share while a quarter of the limit stays free, from which the others can begin.

use std::fmt;

use datafusion::{
    common::{Result, resources_datafusion_err},
    execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation},
};
use parking_lot::Mutex;

/// An operator that exceeds its share leaves `1 / OTHERS_PART` of the limit free.
const OTHERS_PART: usize = 4;
/// Operators that can spill leave `1 / UNSPILLED_PART` of the limit to those that cannot.
const UNSPILLED_PART: usize = 32;
/// DataFusion's name for a join of sorted rows, which spills without saying so.
const MERGE_JOIN: &str = "SMJStream[";

#[derive(Debug)]
pub(super) struct OperatorPool {
    limit: usize,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    spilling_operators: usize,
    total_bytes: usize,
    /// The part of the total that operators hold which cannot spill.
    unspilled_bytes: usize,
}

fn can_spill(consumer: &MemoryConsumer) -> bool {
    consumer.can_spill() || consumer.name().starts_with(MERGE_JOIN)
}

impl Usage {
    fn grow(&mut self, reservation: &MemoryReservation, bytes: usize) {
        self.total_bytes += bytes;
        if !can_spill(reservation.consumer()) {
            self.unspilled_bytes += bytes;
        }
    }
}

impl OperatorPool {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, usage: Mutex::default() }
    }

    /// Returns the total up to which an operator may take more.
    fn find_ceiling(&self, usage: &Usage, reservation: &MemoryReservation, bytes: usize) -> usize {
        if !can_spill(reservation.consumer()) {
            // Their part stays theirs even if a merge join has taken it without asking, to read spilled rows again.
            let spilling_bytes = usage.total_bytes - usage.unspilled_bytes;
            return self.limit.max(spilling_bytes + self.limit / UNSPILLED_PART);
        }
        let share = self.limit.saturating_sub(usage.unspilled_bytes) / usage.spilling_operators.max(1);
        let is_within_share = reservation.size().saturating_add(bytes) <= share;
        self.limit - self.limit / if is_within_share { UNSPILLED_PART } else { OTHERS_PART }
    }
}

impl fmt::Display for OperatorPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes for operators", self.limit)
    }
}

impl MemoryPool for OperatorPool {
    fn name(&self) -> &str {
        "operators"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.usage.lock().spilling_operators += usize::from(can_spill(consumer));
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.usage.lock().spilling_operators -= usize::from(can_spill(consumer));
    }

    fn grow(&self, reservation: &MemoryReservation, bytes: usize) {
        self.usage.lock().grow(reservation, bytes);
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        let mut usage = self.usage.lock();
        usage.total_bytes -= bytes;
        if !can_spill(reservation.consumer()) {
            usage.unspilled_bytes -= bytes;
        }
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        let mut usage = self.usage.lock();
        let left = self.find_ceiling(&usage, reservation, bytes).saturating_sub(usage.total_bytes);
        if bytes > left {
            let name = reservation.consumer().name();
            return Err(resources_datafusion_err!(
                "`{name}` has {} bytes and needs {bytes} more, but can get only {left} of the query's {}",
                reservation.size(),
                self.limit
            ));
        }
        usage.grow(reservation, bytes);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.usage.lock().total_bytes
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.limit)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use super::*;

    #[test]
    fn an_operator_may_use_what_the_others_leave() {
        let pool: Arc<dyn MemoryPool> = Arc::new(OperatorPool::new(3_200));
        let spilling = [(); 4].map(|()| MemoryConsumer::new("grouping").with_can_spill(true).register(&pool));
        spilling[0].try_grow(2_400).unwrap();
        assert!(spilling[0].try_grow(1).is_err(), "a quarter stays free");
        spilling[1].try_grow(700).unwrap();
        assert!(spilling[2].try_grow(1).is_err(), "the rest is for operators that cannot spill");
        let total = MemoryConsumer::new("total").register(&pool);
        total.try_grow(100).unwrap();
        assert!(total.try_grow(1).is_err());
        drop((spilling, total));
        assert_eq!(pool.reserved(), 0);
    }

    #[test]
    fn a_merge_join_leaves_memory_to_the_aggregate_above_it() {
        let pool: Arc<dyn MemoryPool> = Arc::new(OperatorPool::new(3_200));
        let join = MemoryConsumer::new("SMJStream[0]").register(&pool);
        while join.try_grow(1).is_ok() {}
        let aggregate = MemoryConsumer::new("AggregateStream[0]").register(&pool);
        aggregate.try_grow(64).unwrap();
        join.grow(2_000);
        aggregate.try_grow(36).unwrap();
        assert!(aggregate.try_grow(1).is_err());
    }
}
