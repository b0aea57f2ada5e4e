//! The decisions of the replay buffer: which batches it keeps, when it releases them, and what it discards when an
//! attempt fails. Pure: it receives frames and the consumer's steps and returns results; [`super::ReplayBuffer`] does
//! the waiting and waking.
//!
//! INVARIANT: the consumer gets the rows of one attempt. A fence before any row was taken discards everything. A later
//! fence freezes the buffer until an attempt proves that it begins with exactly the rows already taken.

use std::{collections::VecDeque, sync::Arc};

use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::{DataType, Int16Type, Int32Type, Int64Type},
};
use greylag_protocol::{
    ErrorCode, MeshError, SourceName,
    resume::{Digest, Digests, ResumePoint},
};

use super::{check::Verified, share::MemoryShare};
use crate::{rebatch::bytes_of, spill::Place};

/// Batches that an open buffer keeps ahead of its consumer. Two let decoding and planning overlap; more would only hide
/// a slow consumer from QUIC's flow control.
pub const BUFFER_BATCHES_MAX: usize = 4;
/// Bytes that an open buffer keeps ahead of its consumer. Beyond that, even a single further batch has to wait.
pub const BUFFER_BYTES_MAX: u64 = 8 << 20;

/// Bytes that one buffer holds back in memory; the rest goes to disk.
pub const BUFFER_MEMORY_BYTES_MAX: u64 = 32 << 20;

/// When a buffer releases rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Buffering {
    /// Immediately.
    Nothing,
    /// Once more than this many bytes are buffered, or at the end.
    Window { bytes: u64 },
    /// At the end, because the consumer cannot use anything earlier; or when neither memory nor disk has room.
    Build,
    /// At the end and never earlier: if neither memory nor disk has room, the buffer fails with GL5006.
    Spool,
}

/// A batch with its size in memory and the digest of its values.
#[derive(Debug)]
pub struct BufferedBatch {
    pub batch: RecordBatch,
    pub bytes: u64,
    pub content: Digest,
    /// Key of the batch's last row, if the rows are ordered by a key.
    pub key: Option<i64>,
}

impl BufferedBatch {
    pub fn new(batch: RecordBatch, digests: &Digests) -> Self {
        Self { content: digests.of(&batch), bytes: bytes_of(&batch), batch, key: None }
    }

    /// Wraps rows that no other attempt is meant to reproduce. An attempt that tries finds them different.
    pub fn without_digest(batch: RecordBatch) -> Self {
        Self { content: 0, bytes: bytes_of(&batch), batch, key: None }
    }

    /// For rows ordered by an integer column.
    pub fn by_key(batch: RecordBatch, column: Option<usize>, digests: &Digests) -> Self {
        let key = column.and_then(|column| last_key(&batch, column));
        Self { key, ..Self::new(batch, digests) }
    }
}

/// The last value of an integer column; `None` for any other type or NULL.
fn last_key(batch: &RecordBatch, column: usize) -> Option<i64> {
    let (column, last) = (batch.columns().get(column)?, batch.num_rows().checked_sub(1)?);
    let value = match column.data_type() {
        _ if column.is_null(last) => return None,
        DataType::Int16 => column.as_primitive::<Int16Type>().value(last).into(),
        DataType::Int32 => column.as_primitive::<Int32Type>().value(last).into(),
        DataType::Int64 => column.as_primitive::<Int64Type>().value(last),
        _ => return None,
    };
    Some(value)
}

/// Position of the last row taken, for a source that can continue from a key (R2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPosition {
    pub key: i64,
    /// The source's name for the state of the data that the rows came from.
    pub snapshot: String,
}

/// Why a producer has to stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// Another attempt has started, or the buffer has already ended.
    Fenced,
    /// The consumer was dropped.
    Closed,
    /// The rows cannot be stored or are inconsistent; the buffer has failed with this error.
    Failed(MeshError),
}

impl Refusal {
    /// Returns the error of a run whose rows were refused.
    pub fn into_error(self) -> MeshError {
        match self {
            Self::Failed(error) => error,
            Self::Fenced | Self::Closed => MeshError::new(ErrorCode::Cancelled, "nobody reads this run any more"),
        }
    }
}

/// Result of offering a batch.
#[derive(Debug)]
pub enum Offer {
    /// Stored. `readable` if the consumer can take something now.
    Stored {
        readable: bool,
    },
    /// There is no room until the consumer takes a batch. Returns the batch.
    Full(BufferedBatch),
    /// There is no room in memory: write the batch to disk and report the result to [`BufferCore::spilled`].
    Spill(BufferedBatch),
    Refused(Refusal),
}

/// Result of the consumer's next step.
#[derive(Debug)]
pub enum Take {
    Batch(RecordBatch),
    /// The next batch is on disk at this place.
    Read(Place),
    Pending,
    Done,
    Failed(MeshError),
}

/// State of the buffer when a fence is raised.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Fenced {
    /// Rows that the consumer has already taken.
    pub taken: ResumePoint,
    /// Rows that the fenced attempt had delivered, whether taken or discarded.
    pub received_rows: u64,
    /// The buffer had already ended, so nothing was changed.
    pub ended: bool,
    /// The rows taken end at a known [`KeyPosition`].
    pub has_key: bool,
}

/// A batch that waits for the consumer.
#[derive(Debug)]
enum Kept {
    InMemory(BufferedBatch),
    OnDisk { place: Place, content: Digest, key: Option<i64> },
}

#[derive(Debug)]
enum End {
    Complete,
    Failed(MeshError),
}

#[derive(Debug)]
pub struct BufferCore {
    hold: Buffering,
    share: Arc<MemoryShare>,
    /// The source of the rows, for errors.
    source: Option<SourceName>,
    /// The only attempt whose frames are accepted; 0 before the first fence.
    attempt: u32,
    queue: VecDeque<Kept>,
    /// Bytes of the batches in memory.
    queued_bytes: u64,
    received_rows: u64,
    taken: ResumePoint,
    /// Name of the data state that the current attempt reads.
    snapshot: Option<String>,
    key_position: Option<KeyPosition>,
    open: bool,
    frozen: bool,
    closed: bool,
    end: Option<End>,
}

impl BufferCore {
    pub fn new(hold: Buffering, share: Arc<MemoryShare>, source: Option<SourceName>) -> Self {
        Self {
            hold,
            share,
            source,
            attempt: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            received_rows: 0,
            taken: ResumePoint::default(),
            snapshot: None,
            key_position: None,
            open: hold == Buffering::Nothing,
            frozen: false,
            closed: false,
            end: None,
        }
    }

    /// Creates the buffer for a consumer that already has these rows.
    pub fn after(mut self, taken: ResumePoint) -> Self {
        self.taken = taken;
        self
    }

    /// Accepts only frames of `attempt` from now on, and discards waiting batches of older attempts.
    pub fn fence(&mut self, attempt: u32) -> Fenced {
        let ended = self.end.is_some();
        let has_key = self.key_position.is_some();
        let found = Fenced { taken: self.taken, received_rows: self.received_rows, ended, has_key };
        if ended || attempt <= self.attempt {
            return found;
        }
        self.attempt = attempt;
        self.snapshot = None;
        self.received_rows = 0;
        self.clear();
        self.open = self.hold == Buffering::Nothing;
        self.frozen = !self.taken.is_empty();
        found
    }

    /// The fenced attempt has proved that it begins with the rows already taken, and leaves them out.
    pub fn resume(&mut self, attempt: u32) {
        if attempt == self.attempt {
            self.frozen = false;
            self.open |= !self.taken.is_empty();
        }
    }

    /// Sets the name of the data state that an attempt reads. Called before its first batch.
    pub fn reads(&mut self, attempt: u32, snapshot: Option<String>) {
        if attempt == self.attempt {
            self.snapshot = snapshot;
        }
    }

    /// Key position after the last row taken, if known.
    pub fn key_position(&self) -> Option<KeyPosition> {
        self.key_position.clone()
    }

    /// Offers a batch of an attempt.
    pub fn offer(&mut self, attempt: u32, buffered: BufferedBatch) -> Offer {
        if let Some(refusal) = self.refuses(attempt) {
            return Offer::Refused(refusal);
        }
        if self.open {
            let full = self.queue.len() >= BUFFER_BATCHES_MAX || self.queued_bytes >= BUFFER_BYTES_MAX;
            if full && !self.queue.is_empty() {
                return Offer::Full(buffered);
            }
            self.share.take(buffered.bytes);
        } else if self.queued_bytes + buffered.bytes > BUFFER_MEMORY_BYTES_MAX || !self.share.reserve(buffered.bytes) {
            match self.hold {
                Buffering::Build | Buffering::Spool => return Offer::Spill(buffered),
                Buffering::Window { .. } | Buffering::Nothing => self.force_open(buffered.bytes),
            }
        }
        self.keep(buffered)
    }

    /// Reports whether a batch was written to disk.
    pub fn spilled(&mut self, attempt: u32, buffered: BufferedBatch, written: Result<Place, MeshError>) -> Offer {
        if let Some(refusal) = self.refuses(attempt) {
            return Offer::Refused(refusal);
        }
        match written {
            Ok(place) => {
                self.received_rows += place.rows;
                self.queue.push_back(Kept::OnDisk { place, content: buffered.content, key: buffered.key });
                Offer::Stored { readable: self.open }
            }
            Err(error) if self.hold == Buffering::Spool => Offer::Refused(Refusal::Failed(self.broken(error))),
            Err(_) => {
                self.force_open(buffered.bytes);
                self.keep(buffered)
            }
        }
    }

    /// Releases rows early, because there is no room to hold back more.
    fn force_open(&mut self, bytes: u64) {
        self.share.take(bytes);
        self.open = true;
    }

    fn keep(&mut self, buffered: BufferedBatch) -> Offer {
        self.received_rows += buffered.batch.num_rows() as u64;
        self.queued_bytes += buffered.bytes;
        self.queue.push_back(Kept::InMemory(buffered));
        if let Buffering::Window { bytes } = self.hold {
            self.open |= self.queued_bytes > bytes;
        }
        Offer::Stored { readable: self.open }
    }

    /// Completes the buffer after the trailer of the attempt was verified. The verified number of rows must equal the
    /// number received here.
    pub fn complete(&mut self, verified: Verified) -> Result<(), Refusal> {
        if let Some(refusal) = self.refuses(verified.attempt()) {
            return Err(refusal);
        }
        if verified.rows() != self.received_rows {
            let error = MeshError::internal(format!(
                "the buffer received {} rows of an attempt that verified {}",
                self.received_rows,
                verified.rows()
            ));
            return Err(Refusal::Failed(self.broken(error)));
        }
        self.end = Some(End::Complete);
        Ok(())
    }

    /// Ends the buffer with an error, unless it has already ended. Rows not yet taken are discarded.
    pub fn fail(&mut self, error: MeshError) {
        if self.end.is_none() || (matches!(self.end, Some(End::Complete)) && !self.queue.is_empty()) {
            self.clear();
            self.end = Some(End::Failed(error));
        }
    }

    /// Returns the next batch or the state of the buffer to the consumer.
    pub fn take(&mut self) -> Take {
        match &self.end {
            Some(End::Failed(error)) => return Take::Failed(error.clone()),
            None if self.frozen || !self.open => return Take::Pending,
            _ => {}
        }
        match self.queue.pop_front() {
            Some(Kept::InMemory(buffered)) => {
                self.share.release(buffered.bytes);
                self.queued_bytes -= buffered.bytes;
                self.taken.extend(buffered.batch.num_rows(), buffered.content);
                self.note_key(buffered.key);
                Take::Batch(buffered.batch)
            }
            Some(Kept::OnDisk { place, content, key }) => {
                self.note_key(key);
                self.taken.extend(usize::try_from(place.rows).unwrap_or(usize::MAX), content);
                Take::Read(place)
            }
            None if self.end.is_some() => Take::Done,
            None => Take::Pending,
        }
    }

    /// Whether batches are waiting for the consumer.
    pub fn has_rows(&self) -> bool {
        !self.closed && !self.queue.is_empty()
    }

    /// Number of batches the consumer has taken, if another one is ready for it.
    pub fn unread(&self) -> Option<u64> {
        let may_take = self.open && !self.frozen || matches!(self.end, Some(End::Complete));
        (may_take && self.has_rows()).then_some(self.taken.batches)
    }

    fn note_key(&mut self, key: Option<i64>) {
        self.key_position = key.zip(self.snapshot.clone()).map(|(key, snapshot)| KeyPosition { key, snapshot });
    }

    /// The consumer was dropped. Returns whether the buffer had been completed.
    pub fn close(&mut self) -> bool {
        self.closed = true;
        self.clear();
        matches!(self.end, Some(End::Complete))
    }

    pub fn is_closed(&self) -> bool {
        self.closed
    }

    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    fn refuses(&self, attempt: u32) -> Option<Refusal> {
        match &self.end {
            _ if self.closed => Some(Refusal::Closed),
            Some(_) => Some(Refusal::Fenced),
            None if attempt != self.attempt || self.frozen => Some(Refusal::Fenced),
            None => None,
        }
    }

    fn broken(&mut self, error: MeshError) -> MeshError {
        let error = match &self.source {
            Some(source) => error.of_source(source.clone()),
            None => error,
        };
        self.fail(error.clone());
        error
    }

    fn clear(&mut self) {
        self.queue.clear();
        self.share.release(self.queued_bytes);
        self.queued_bytes = 0;
    }
}

impl Drop for BufferCore {
    fn drop(&mut self) {
        self.clear();
    }
}
