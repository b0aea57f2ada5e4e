//! The replay buffer: the only place where rows pass from the network to the plan, each of them once. A producer pushes
//! the batches of one attempt and waits while there is no room; the consumer reads a stream that hides attempts. The
//! same buffer sits between a plan and the gateway, where an attempt is one run of the whole plan.
//!
//! Owned by a sub-query or query actor. Batches pass through the buffer and never through a mailbox.

pub mod check;
pub mod core;
pub mod idle;
pub mod share;

#[cfg(test)]
mod check_test;
#[cfg(test)]
mod core_test;
#[cfg(test)]
mod spill_test;

use std::{
    any::Any,
    fmt,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};

use arrow::array::RecordBatch;
use futures::{Stream, future::BoxFuture, task::AtomicWaker};
use greylag_protocol::{MeshError, Result, SourceName, resume::ResumePoint};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::{
    check::Verified,
    core::{BufferCore, BufferedBatch, Buffering, Fenced, KeyPosition, Offer, Refusal, Take},
    share::MemoryShare,
};
use crate::{
    NodeCtx,
    spill::{SpillFile, SpillSpace},
};

/// Memory and disk space for a query's waiting rows.
#[derive(Debug, Clone)]
pub struct Room {
    pub share: Arc<MemoryShare>,
    pub disk: Arc<SpillSpace>,
}

impl Room {
    /// That of one more query on this node.
    pub fn open(ctx: &NodeCtx) -> Self {
        let share = Arc::new(MemoryShare::of(ctx.held.clone(), ctx.limits.query_buffer_bytes_max()));
        Self { share, disk: ctx.spill.clone() }
    }
}

/// The producer's and supervisor's handle. Clones share one buffer.
#[derive(Clone)]
pub struct ReplayBuffer {
    inner: Arc<Inner>,
}

struct Inner {
    core: Mutex<BufferCore>,
    disk: SpillFile,
    /// Notified when the consumer has made room, or when nothing more is accepted.
    space: Notify,
    reader: AtomicWaker,
    /// Dropped once the consumer has taken everything. Locked after `core`.
    kept: Mutex<Option<Box<dyn Any + Send>>>,
}

impl Inner {
    /// Runs `change` on the buffer, and drops `kept` if no batches are waiting afterwards.
    fn change<T>(&self, change: impl FnOnce(&mut BufferCore) -> T) -> T {
        let mut core = self.core.lock();
        let done = change(&mut core);
        let mut kept = self.kept.lock();
        let over = if core.has_rows() { None } else { kept.take() };
        drop((kept, core));
        drop(over);
        done
    }
}

impl ReplayBuffer {
    /// Returns a buffer and its consumer's stream. `on_close` is called when the consumer drops the stream, with
    /// whether the buffer had been completed by then.
    pub fn new(
        hold: Buffering,
        room: &Room,
        source: Option<SourceName>,
        on_close: impl FnOnce(bool) + Send + 'static,
    ) -> (Self, Released) {
        Self::of(BufferCore::new(hold, room.share.clone(), source), room, on_close)
    }

    /// Like [`ReplayBuffer::new`], for a consumer that already has the rows in `taken`.
    pub fn after(taken: ResumePoint, room: &Room, on_close: impl FnOnce(bool) + Send + 'static) -> (Self, Released) {
        Self::of(BufferCore::new(Buffering::Nothing, room.share.clone(), None).after(taken), room, on_close)
    }

    fn of(core: BufferCore, room: &Room, on_close: impl FnOnce(bool) + Send + 'static) -> (Self, Released) {
        let (core, disk) = (Mutex::new(core), room.disk.file());
        let (space, reader, kept) = (Notify::new(), AtomicWaker::new(), Mutex::default());
        let inner = Arc::new(Inner { core, disk, space, reader, kept });
        let on_close: Option<Box<dyn FnOnce(bool) + Send>> = Some(Box::new(on_close));
        let released = Released { inner: inner.clone(), over: false, reading: None, on_close };
        (Self { inner }, released)
    }

    /// See [`BufferCore::fence`].
    pub fn fence(&self, attempt: u32) -> Fenced {
        let found = self.inner.core.lock().fence(attempt);
        self.inner.space.notify_waiters();
        found
    }

    /// See [`BufferCore::resume`].
    pub fn resume(&self, attempt: u32) {
        self.inner.core.lock().resume(attempt);
    }

    /// See [`BufferCore::reads`].
    pub fn reads(&self, attempt: u32, snapshot: Option<String>) {
        self.inner.core.lock().reads(attempt, snapshot);
    }

    /// See [`BufferCore::key_position`].
    pub fn key_position(&self) -> Option<KeyPosition> {
        self.inner.core.lock().key_position()
    }

    /// Adds a batch, waiting for room if necessary.
    pub async fn push(&self, attempt: u32, mut buffered: BufferedBatch) -> Result<(), Refusal> {
        loop {
            let mut space = pin!(self.inner.space.notified());
            space.as_mut().enable();
            let mut offer = self.inner.core.lock().offer(attempt, buffered);
            if let Offer::Spill(buffered) = offer {
                let written = self.inner.disk.write(buffered.batch.clone()).await;
                offer = self.inner.core.lock().spilled(attempt, buffered, written);
            }
            match offer {
                Offer::Stored { readable } => {
                    if readable {
                        self.inner.reader.wake();
                    }
                    return Ok(());
                }
                Offer::Full(back) | Offer::Spill(back) => buffered = back,
                Offer::Refused(refusal) => {
                    self.inner.reader.wake();
                    return Err(refusal);
                }
            }
            space.await;
        }
    }

    /// See [`BufferCore::complete`].
    pub fn complete(&self, verified: Verified) -> Result<(), Refusal> {
        let outcome = self.inner.core.lock().complete(verified);
        self.inner.reader.wake();
        outcome
    }

    /// See [`BufferCore::fail`].
    pub fn fail(&self, error: MeshError) {
        self.inner.change(|core| core.fail(error));
        self.inner.space.notify_waiters();
        self.inner.reader.wake();
    }

    /// Keeps a value alive until the consumer has taken all waiting rows or was dropped.
    pub fn keep_for_rows(&self, kept: impl Any + Send) {
        let core = self.inner.core.lock();
        if core.has_rows() {
            *self.inner.kept.lock() = Some(Box::new(kept));
        }
    }

    /// See [`BufferCore::unread`].
    pub fn unread(&self) -> Option<u64> {
        self.inner.core.lock().unread()
    }

    /// Whether the consumer was dropped.
    pub fn is_closed(&self) -> bool {
        self.inner.core.lock().is_closed()
    }
}

impl fmt::Debug for ReplayBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplayBuffer").finish_non_exhaustive()
    }
}

/// The consumer's stream: rows in order, each once, then the end or one error.
pub struct Released {
    inner: Arc<Inner>,
    over: bool,
    /// The batch being read from disk.
    reading: Option<BoxFuture<'static, Result<RecordBatch>>>,
    on_close: Option<Box<dyn FnOnce(bool) + Send>>,
}

impl Stream for Released {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.over {
            return Poll::Ready(None);
        }
        self.inner.reader.register(cx.waker());
        if self.reading.is_none() {
            let take = self.inner.change(BufferCore::take);
            match take {
                Take::Read(place) => {
                    let disk = self.inner.disk.clone();
                    self.reading = Some(Box::pin(async move { disk.read(place).await }));
                }
                Take::Batch(batch) => {
                    self.inner.space.notify_waiters();
                    return Poll::Ready(Some(Ok(batch)));
                }
                Take::Pending => return Poll::Pending,
                Take::Done => {
                    self.over = true;
                    return Poll::Ready(None);
                }
                Take::Failed(error) => {
                    self.over = true;
                    return Poll::Ready(Some(Err(error)));
                }
            }
        }
        let Some(reading) = &mut self.reading else { return Poll::Pending };
        let read = ready!(reading.as_mut().poll(cx));
        self.reading = None;
        self.over = read.is_err();
        Poll::Ready(Some(read))
    }
}

impl Drop for Released {
    fn drop(&mut self) {
        let complete = self.inner.change(BufferCore::close);
        self.inner.space.notify_waiters();
        if let Some(on_close) = self.on_close.take() {
            on_close(complete);
        }
    }
}
