//! Verifies that a stream is complete: counts what was received and compares it with the trailer. Only a stream that
//! matches its trailer yields a [`Verified`], and only that completes a buffer. TLS has already checked that nobody has
//! changed the frames.

use greylag_protocol::{AttemptId, ErrorCode, MeshError, Result, messages::edge::Trailer};

/// Proof that all rows of an attempt were received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verified {
    attempt: u32,
    rows: u64,
}

impl Verified {
    /// For a stream that reports its own end and its rows: one within this process, or of another coordinator.
    pub fn in_process(attempt: u32, rows: u64) -> Self {
        Self { attempt, rows }
    }
    pub fn attempt(self) -> u32 {
        self.attempt
    }
    pub fn rows(self) -> u64 {
        self.rows
    }
}

/// Running totals of one attempt.
#[derive(Clone)]
pub struct StreamCheck {
    attempt: AttemptId,
    /// Most rows in a batch.
    batch_rows: u64,
    batches: u64,
    rows: u64,
}

impl StreamCheck {
    pub fn new(attempt: AttemptId, batch_rows: u32) -> Self {
        Self { attempt, batch_rows: batch_rows.into(), batches: 0, rows: 0 }
    }

    /// GL4011 for an empty batch or one with too many rows. Batches of wide rows may be short anywhere in the stream.
    pub fn batch(&mut self, rows: usize) -> Result<()> {
        let rows = rows as u64;
        if rows == 0 || rows > self.batch_rows {
            let message =
                format!("batch {} of attempt {} has an invalid number of rows: {rows}", self.batches + 1, self.attempt);
            return Err(MeshError::malformed_frame(message));
        }
        self.batches += 1;
        self.rows += rows;
        Ok(())
    }

    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// The error for a stream that ended without a trailer.
    pub fn truncated(&self) -> MeshError {
        MeshError::new(
            ErrorCode::TruncatedStream,
            format!("attempt {} ended after {} rows without a trailer", self.attempt, self.rows),
        )
    }

    /// GL3007 if the trailer belongs to another attempt, or counts other rows or batches than were received.
    pub fn verify(self, trailer: &Trailer) -> Result<Verified> {
        if trailer.attempt != self.attempt {
            return Err(MeshError::new(
                ErrorCode::TruncatedStream,
                format!("attempt {} received the trailer of attempt {}", self.attempt, trailer.attempt),
            ));
        }
        if (trailer.batches, trailer.rows) != (self.batches, self.rows) {
            return Err(MeshError::new(
                ErrorCode::TruncatedStream,
                format!(
                    "attempt {} sent {} rows in {} batches, but {} rows in {} batches were received",
                    self.attempt, trailer.rows, trailer.batches, self.rows, self.batches
                ),
            ));
        }
        Ok(Verified { attempt: self.attempt.attempt, rows: self.rows })
    }
}
