//! Metering: what a statement uses, as it uses it. Sub-queries count what passes their buffers and how long their
//! sources worked; the output counts what leaves, and pays before it does.
//!
//! INVARIANT: rows that came are counted once, however many attempts it took; the time of sources is that of all
//! attempts.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arrow::{array::RecordBatch, datatypes::Field};

use greylag_cluster::environment::LaneClock;
use greylag_governance::quota::Usage;
use greylag_protocol::{ErrorCode, MeshError, Result};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::ports::coordinator::Scanned;

/// Bytes taken for a text or binary value where its length must not show.
const VARIABLE_BYTES: usize = 24;

/// The bytes of a batch as its types and rows alone say. What is charged for true values under a mask, or of rows that
/// a filter keeps back, must not depend on how long they are.
pub fn even_bytes_of(batch: &RecordBatch) -> u64 {
    let width = |field: &Arc<Field>| field.data_type().primitive_width().unwrap_or(VARIABLE_BYTES);
    let row: usize = batch.schema_ref().fields().iter().map(width).sum();
    (row as u64).saturating_mul(batch.num_rows() as u64)
}

/// One statement's counters. Shared by everything that works for it.
#[derive(Debug, Default)]
pub struct Meter {
    rows_returned: AtomicU64,
    bytes_returned: AtomicU64,
    rows_scanned: AtomicU64,
    bytes_scanned: AtomicU64,
    source_us: AtomicU64,
    open_attempts: Mutex<OpenAttempts>,
    compute_us: AtomicU64,
    /// The part of `compute_us` that another coordinator has spent, and has charged to the statement's pool itself.
    moved_us: AtomicU64,
    /// The lane of the current run, with its time that has been counted.
    lane: Mutex<Option<(LaneClock, Duration)>>,
    /// Most that may be scanned; [`u64::MAX`]: anything.
    rows_max: AtomicU64,
    bytes_max: AtomicU64,
    /// How far any task has read each sub-query, by ordinal.
    furthest: Mutex<BTreeMap<u32, Scanned>>,
}

/// The attempts at sub-queries whose time is running.
#[derive(Debug, Default)]
struct OpenAttempts {
    count: u32,
    /// Their time before this moment has been counted.
    counted_until: Option<Instant>,
}

/// Counts the time of one attempt at a sub-query, until it is dropped.
pub(crate) struct SourceWatch<'a>(&'a Meter);

impl Drop for SourceWatch<'_> {
    fn drop(&mut self) {
        self.0.count_open_attempts().count -= 1;
    }
}

impl Meter {
    pub fn limit(&self, rows_max: Option<u64>, bytes_max: Option<u64>) {
        self.rows_max.store(rows_max.unwrap_or(u64::MAX), Ordering::Relaxed);
        self.bytes_max.store(bytes_max.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Rows have come from a source. GL2010 once they are more than the principal's budget.
    pub fn scanned(&self, rows: u64, bytes: u64) -> Result<()> {
        let rows = self.rows_scanned.fetch_add(rows, Ordering::Relaxed).saturating_add(rows);
        let bytes = self.bytes_scanned.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        let over = |used: u64, max: &AtomicU64| {
            let max = max.load(Ordering::Relaxed);
            (max > 0 && used > max).then_some(max)
        };
        for (what, used, max) in
            [("rows", rows, over(rows, &self.rows_max)), ("bytes", bytes, over(bytes, &self.bytes_max))]
        {
            if let Some(max) = max {
                let message = format!("it has read {used} {what}, and the budget is {max}; narrow it");
                return Err(MeshError::new(ErrorCode::BudgetExceeded, message));
            }
        }
        Ok(())
    }

    /// A task has read this much of a sub-query. Only what no other attempt at the task has read counts as scanned.
    pub fn scanned_up_to(&self, ordinal: u32, so_far: Scanned) -> Result<()> {
        let mut furthest = self.furthest.lock();
        let counted = furthest.entry(ordinal).or_default();
        let rows = so_far.rows.saturating_sub(counted.rows);
        let bytes = so_far.bytes.saturating_sub(counted.bytes);
        counted.rows += rows;
        counted.bytes += bytes;
        self.scanned(rows, bytes)
    }

    /// Lists how far tasks have read each sub-query.
    pub fn list_furthest(&self) -> Vec<(u32, Scanned)> {
        self.furthest.lock().clone().into_iter().collect()
    }

    /// The plan is run again, and reads all of it once more.
    pub fn read_again(&self) {
        self.furthest.lock().clear();
        self.rows_scanned.store(0, Ordering::Relaxed);
        self.bytes_scanned.store(0, Ordering::Relaxed);
    }

    pub fn source_worked(&self, time: Duration) {
        self.source_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
    }

    /// Counts the time of an attempt while it passes, so that one which never ends is paid for too.
    pub(crate) fn watch_source(&self) -> SourceWatch<'_> {
        self.count_open_attempts().count += 1;
        SourceWatch(self)
    }

    /// Adds the time that the open attempts have taken since the last call.
    fn count_open_attempts(&self) -> MutexGuard<'_, OpenAttempts> {
        let mut open = self.open_attempts.lock();
        let now = Instant::now();
        if let Some(before) = open.counted_until.replace(now) {
            self.source_worked((now - before) * open.count);
        }
        open
    }

    pub fn computed(&self, time: Duration) {
        self.compute_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
    }

    /// Another coordinator has run the statement for this long.
    pub(crate) fn computed_elsewhere(&self, time: Duration) {
        self.moved_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
        self.computed(time);
    }

    /// Counts the processor time of this lane from now on, and no longer that of the one before.
    pub(crate) fn follow_lane(&self, lane: Option<LaneClock>) {
        self.count_lane();
        *self.lane.lock() = lane.map(|lane| (lane, Duration::ZERO));
    }

    /// Adds the time that the lane has used since the last call.
    pub(crate) fn count_lane(&self) {
        if let Some((lane, counted)) = &mut *self.lane.lock() {
            let more = lane.read().saturating_sub(*counted);
            *counted += more;
            self.computed(more);
        }
    }

    /// Returns the processor time of this coordinator and its workers up to this moment.
    pub(crate) fn measure_own_compute(&self) -> Duration {
        self.count_lane();
        let all_us = self.compute_us.load(Ordering::Relaxed);
        Duration::from_micros(all_us.saturating_sub(self.moved_us.load(Ordering::Relaxed)))
    }

    pub fn returned(&self, rows: u64, bytes: u64) {
        self.rows_returned.fetch_add(rows, Ordering::Relaxed);
        self.bytes_returned.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn bytes_returned(&self) -> u64 {
        self.bytes_returned.load(Ordering::Relaxed)
    }

    pub fn usage(&self) -> Usage {
        drop(self.count_open_attempts());
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Usage {
            statements: 1,
            rows_returned: of(&self.rows_returned),
            bytes_returned: of(&self.bytes_returned),
            rows_scanned: of(&self.rows_scanned),
            bytes_scanned: of(&self.bytes_scanned),
            source_ms: of(&self.source_us) / 1_000,
            cpu_ms: of(&self.compute_us) / 1_000,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn what_is_read_over_the_budget_is_an_error_and_what_comes_again_counts_once() {
        let meter = Meter::default();
        meter.scanned(1_000, 1_000).unwrap();
        meter.limit(Some(1_010), None);
        meter.scanned(10, 1 << 40).unwrap();
        assert_eq!(meter.scanned(1, 1).unwrap_err().code, ErrorCode::BudgetExceeded);
        meter.read_again();
        meter.scanned(1_010, 5).unwrap();
        let usage = meter.usage();
        assert_eq!((usage.rows_scanned, usage.bytes_scanned, usage.statements), (1_010, 5, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_of_sources_counts_while_their_attempts_are_open() {
        let meter = Meter::default();
        let first = meter.watch_source();
        tokio::time::sleep(Duration::from_millis(100)).await;
        let second = meter.watch_source();
        tokio::time::sleep(Duration::from_millis(10)).await;
        assert_eq!(meter.usage().source_ms, 120);
        drop(first);
        tokio::time::sleep(Duration::from_millis(5)).await;
        drop(second);
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(meter.usage().source_ms, 125);
    }

    #[test]
    fn what_a_repeated_task_reads_again_is_not_counted() {
        let meter = Meter::default();
        meter.limit(Some(15), None);
        for (ordinal, rows) in [(0, 6), (1, 5), (0, 3), (0, 10), (1, 5)] {
            meter.scanned_up_to(ordinal, Scanned { rows, bytes: rows * 8 }).unwrap();
        }
        assert_eq!((meter.usage().rows_scanned, meter.usage().bytes_scanned), (15, 120));
        assert_eq!(meter.scanned_up_to(1, Scanned { rows: 6, bytes: 48 }).unwrap_err().code, ErrorCode::BudgetExceeded);
    }
}
