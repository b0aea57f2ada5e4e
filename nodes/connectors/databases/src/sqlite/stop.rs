//! Stops a running statement from outside its thread, without a race.
//!
//! `sqlite3_interrupt` alone is not enough: called a moment before the statement starts, it has no effect, and called a
//! moment after it ends, it hits the next one. So the request is kept in a flag that SQLite checks while it works, and
//! the interrupt, which takes effect faster, is sent only while the statement holds its connection.

use std::{
    sync::atomic::{AtomicU8, Ordering},
    time::Instant,
};

use greylag_protocol::{ErrorCode, MeshError};
use parking_lot::Mutex;
use rusqlite::InterruptHandle;
use tokio_util::sync::CancellationToken;

/// Why a statement must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Reason {
    /// The rows are no longer needed.
    Cancelled = 1,
    /// The time limit has passed.
    Deadline = 2,
}

/// The request to stop one statement.
pub(super) struct Stop {
    reason: AtomicU8,
    deadline: Instant,
    interrupt: Mutex<Option<InterruptHandle>>,
    token: CancellationToken,
}

impl Stop {
    pub(super) fn new(deadline: Instant) -> Self {
        Self { reason: AtomicU8::new(0), deadline, interrupt: Mutex::new(None), token: CancellationToken::new() }
    }

    /// Requests a stop. The first reason is kept.
    pub(super) fn halt(&self, reason: Reason) {
        let _ = self.reason.compare_exchange(0, reason as u8, Ordering::AcqRel, Ordering::Acquire);
        self.token.cancel();
        if let Some(handle) = self.interrupt.lock().as_ref() {
            handle.interrupt();
        }
    }

    /// The error to end with, if the statement must stop. Called often, while the statement runs.
    pub(super) fn wish(&self) -> Option<MeshError> {
        if self.reason.load(Ordering::Acquire) == 0 && Instant::now() >= self.deadline {
            self.halt(Reason::Deadline);
        }
        match self.reason.load(Ordering::Acquire) {
            0 => None,
            reason if reason == Reason::Deadline as u8 => {
                Some(MeshError::new(ErrorCode::Deadline, "the sub-query exceeded its time limit"))
            }
            _ => Some(MeshError::new(ErrorCode::Cancelled, "the sub-query was cancelled")),
        }
    }

    /// Resolves once the statement must stop.
    pub(super) async fn halted(&self) {
        self.token.cancelled().await;
    }

    /// The statement now holds this connection.
    pub(super) fn attach(&self, handle: InterruptHandle) {
        *self.interrupt.lock() = Some(handle);
    }

    /// The statement no longer holds the connection.
    pub(super) fn detach(&self) {
        *self.interrupt.lock() = None;
    }
}
