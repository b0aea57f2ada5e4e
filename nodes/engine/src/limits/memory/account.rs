//! Charges the memory that functions allocate to the run of a statement, or to its planning.
//!
//! The result of a function stays charged until its bytes are dropped, wherever it goes in the plan: the buffers
//! themselves hold the reservation.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering},
};

use arrow::{
    array::{Array, ArrayData, ArrayRef, make_array},
    buffer::Buffer,
};
use bytes::Bytes;
use datafusion::{
    common::{Result, resources_datafusion_err},
    execution::memory_pool::MemoryReservation,
};
use greylag_protocol::row_bytes;

use super::QueryMemory;

/// Most bytes of constants that are computed while a statement is planned: as many as the longest statement can
/// contain. Larger constants are computed when the plan runs, and charged to that run.
const CONSTANT_BYTES_MAX: u64 = crate::limits::STATEMENT_BYTES_MAX as u64;
/// Smaller constants are not counted: there are no more of them than calls in the statement.
const CONSTANT_BYTES_MIN: u64 = 256;
/// Most bytes that the results of all functions of a plan may have together without being charged, so that small
/// batches cost nothing. Never more than the fraction `1 / UNCHARGED_PART` of the pool.
const UNCHARGED_BYTES_MAX: usize = 16 << 20;
const UNCHARGED_PART: usize = 16;

/// The account to which the functions of one plan charge their allocations.
#[derive(Debug, Clone)]
pub(crate) struct Account(Arc<Kind>);

#[derive(Debug)]
enum Kind {
    Planning { used: AtomicU64 },
    Run { memory: QueryMemory, functions: AtomicUsize, uncharged: usize },
}

/// The reservation for one result; none for a small one.
#[derive(Debug)]
pub(crate) struct Charge {
    reservation: Option<MemoryReservation>,
    account: Account,
}

impl Account {
    /// An account for the constants of one statement.
    pub(crate) fn planning() -> Self {
        Self(Arc::new(Kind::Planning { used: AtomicU64::new(0) }))
    }

    /// An account for a plan that runs with this memory.
    pub(crate) fn run(memory: &QueryMemory) -> Self {
        let uncharged = (memory.limit() / UNCHARGED_PART).min(UNCHARGED_BYTES_MAX);
        Self(Arc::new(Kind::Run { memory: memory.clone(), functions: AtomicUsize::new(0), uncharged }))
    }

    /// Whether the account is for constants only.
    pub(crate) fn is_planning(&self) -> bool {
        matches!(self.0.as_ref(), Kind::Planning { .. })
    }

    /// Registers one more function that charges this account.
    pub(crate) fn join(&self) {
        if let Kind::Run { functions, .. } = self.0.as_ref() {
            functions.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Reserves bytes before they are allocated. Returns GL5004 if they are not available. Small results are free.
    pub(crate) fn charge(&self, function: &str, bytes: u64, rows: usize) -> Result<Charge> {
        if !self.is_planning() && bytes <= self.uncharged() {
            return Ok(Charge { reservation: None, account: self.clone() });
        }
        self.charge_all(function, bytes, rows)
    }

    /// As [`Self::charge`], but small results are not free.
    pub(crate) fn charge_all(&self, function: &str, bytes: u64, rows: usize) -> Result<Charge> {
        let reservation = match self.0.as_ref() {
            Kind::Planning { used } => {
                let left = CONSTANT_BYTES_MAX.saturating_sub(used.load(Ordering::Relaxed));
                if bytes > left {
                    return Err(resources_datafusion_err!(
                        "`{function}` needs {bytes} bytes for a constant, but this statement has only {left} left"
                    ));
                }
                None
            }
            Kind::Run { memory, .. } => Some(memory.reserve(function, bytes).ok_or_else(|| {
                resources_datafusion_err!(
                    "`{function}` needs {bytes} bytes for {rows} rows, but {}",
                    memory.describe_room()
                )
            })?),
        };
        Ok(Charge { reservation, account: self.clone() })
    }

    /// Adds a constant to the total, since it stays in the plan.
    fn count(&self, bytes: u64) {
        if let Kind::Planning { used } = self.0.as_ref()
            && bytes >= CONSTANT_BYTES_MIN
        {
            used.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Bytes that the result of one function may have without being charged.
    fn uncharged(&self) -> u64 {
        match self.0.as_ref() {
            Kind::Planning { .. } => 0,
            Kind::Run { functions, uncharged, .. } => (uncharged / functions.load(Ordering::Relaxed).max(1)) as u64,
        }
    }
}

impl Charge {
    /// Charges the result's real size until it is dropped.
    pub(crate) fn keep(self, result: ArrayRef) -> ArrayRef {
        if self.account.is_planning() {
            self.account.count(row_bytes::bytes(&result));
            return result;
        }
        let bytes = result.get_buffer_memory_size();
        match self.reservation {
            Some(reservation) if bytes as u64 > self.account.uncharged() => {
                reservation.resize(bytes);
                held(&result, &Arc::new(reservation))
            }
            _ => result,
        }
    }

    /// Charges a constant of this size. A constant has no buffers to hold the reservation, so the caller holds it.
    pub(crate) fn keep_constant(self, bytes: u64) -> Option<MemoryReservation> {
        self.account.count(bytes);
        let reservation = self.reservation?;
        reservation.resize(usize::try_from(bytes).unwrap_or(usize::MAX));
        Some(reservation)
    }
}

/// A buffer that stays charged until it is dropped.
struct Held {
    buffer: Buffer,
    _charged: Arc<MemoryReservation>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_slice()
    }
}

/// The same array, with the reservation attached to its buffers.
pub(super) fn held(array: &ArrayRef, reservation: &Arc<MemoryReservation>) -> ArrayRef {
    make_array(held_data(&array.to_data(), reservation))
}

fn held_data(data: &ArrayData, reservation: &Arc<MemoryReservation>) -> ArrayData {
    let hold = |buffer: &Buffer| {
        if buffer.is_empty() {
            return buffer.clone();
        }
        let held = Held { buffer: buffer.clone(), _charged: Arc::clone(reservation) };
        Buffer::from(Bytes::from_owner(held))
    };
    let buffers = data.buffers().iter().map(hold).collect();
    let children = data.child_data().iter().map(|child| held_data(child, reservation)).collect();
    let builder = data.clone().into_builder().buffers(buffers).child_data(children);
    // SAFETY: these are the bytes of a valid array, at the same addresses and in the same order.
    unsafe { builder.build_unchecked() }
}
