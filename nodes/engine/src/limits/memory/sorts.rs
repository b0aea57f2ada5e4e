//! The memory in which sorts work. DataFusion's sorts charge the rows that they collect, and separately what they need
//! to merge them, which is up to three times as much. If that is missing, a sort fails instead of spilling. So the
//! first gets a quarter of a query's memory, the second the rest, and each sort an equal share of both: a statement
//! with five joins may have twenty sorts.

use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::{
    common::{Result, resources_datafusion_err},
    execution::memory_pool::{MemoryConsumer, MemoryReservation},
};

/// DataFusion's names for the rows that a sort collects, and for what it needs to merge them.
const ROWS: &str = "ExternalSorter[";
const MERGES: &str = "ExternalSorterMerge[";
const ROWS_PART: usize = 4;

/// Memory for all sorts of a query.
#[derive(Debug)]
pub(super) struct Sorts {
    rows: Shares,
    merges: Shares,
    /// Bytes for all operators of the query.
    limit: usize,
}

impl Sorts {
    pub(super) fn new(limit: usize) -> Self {
        let rows = limit / ROWS_PART;
        Self { rows: Shares::new(rows), merges: Shares::new(limit - rows), limit }
    }

    /// The shares that a consumer takes part in, if it is a sort.
    pub(super) fn of(&self, consumer: &MemoryConsumer) -> Option<&Shares> {
        match consumer.name() {
            name if name.starts_with(ROWS) => Some(&self.rows),
            name if name.starts_with(MERGES) => Some(&self.merges),
            _ => None,
        }
    }

    pub(super) fn used(&self) -> usize {
        self.rows.used.load(Ordering::Relaxed) + self.merges.used.load(Ordering::Relaxed)
    }

    /// Takes memory for a sort. One that has none yet can neither spill nor do with less, so it may exceed its share
    /// while the query's operators together, which use `others` besides, stay within their limit.
    pub(super) fn try_grow(
        &self,
        shares: &Shares,
        reservation: &MemoryReservation,
        bytes: usize,
        others: usize,
    ) -> Result<()> {
        let share = shares.limit / shares.consumers.load(Ordering::Relaxed).max(1);
        let has = reservation.size();
        let fits = has.saturating_add(bytes) <= share;
        if !fits && (has > 0 || self.used().saturating_add(others).saturating_add(bytes) > self.limit) {
            let name = reservation.consumer().name();
            return Err(resources_datafusion_err!(
                "`{name}` needs {bytes} bytes, but has {has} of its share of {share}"
            ));
        }
        shares.grow(bytes);
        Ok(())
    }
}

/// Memory that is shared equally.
#[derive(Debug)]
pub(super) struct Shares {
    limit: usize,
    used: AtomicUsize,
    consumers: AtomicUsize,
}

impl Shares {
    fn new(limit: usize) -> Self {
        Self { limit, used: AtomicUsize::new(0), consumers: AtomicUsize::new(0) }
    }

    pub(super) fn register(&self) {
        self.consumers.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn unregister(&self) {
        self.consumers.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn grow(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn shrink(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}
