//! The rows of one sub-query as they leave the edge: canonical batches until the source ends, fails, is stopped or
//! reaches the deadline. Reads from the source only on demand.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::Stream;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    resume::{Replay, ResumePoint},
    statement::BatchStream,
};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};

use crate::{limits::admission_queue::Permit, rebatch::Rebatcher, roles::drain::Busy};

pub fn report_stop() -> MeshError {
    MeshError::new(ErrorCode::ShuttingDown, "the edge is stopping")
}

/// Cancels its token when dropped, unless disarmed.
pub struct CancelOnDrop {
    token: CancellationToken,
    guard: Option<DropGuard>,
}

impl CancelOnDrop {
    pub fn new(token: CancellationToken) -> Self {
        Self { guard: Some(token.clone().drop_guard()), token }
    }

    pub fn token(&self) -> CancellationToken {
        self.token.clone()
    }

    /// Before the drop only the edge's stop cancels the token, and the connector may notice that first. Its error would
    /// end the statement, which another edge can finish.
    pub fn classify_error(&self, error: MeshError) -> MeshError {
        if error.code == ErrorCode::Cancelled && self.token.is_cancelled() { report_stop() } else { error }
    }

    /// The query has ended, so there is nothing to cancel.
    fn disarm(&mut self) {
        if let Some(guard) = self.guard.take() {
            guard.disarm();
        }
    }
}

/// The requested form of the rows.
pub struct Format {
    pub schema: SchemaRef,
    /// Most rows per batch.
    pub batch_rows: usize,
    /// Rows to leave out because an earlier attempt delivered them.
    pub resume: ResumePoint,
    /// Whether batches pass as the source has made them, and not as canonical ones.
    pub is_direct: bool,
}

pub struct EdgeStream {
    /// `None` once the stream has ended or failed.
    rows: Option<BatchStream>,
    rebatcher: Rebatcher,
    is_direct: bool,
    /// Leaves out the rows that an earlier attempt has delivered.
    replay: Replay,
    last: Option<RecordBatch>,
    deadline: Pin<Box<Sleep>>,
    stopped: Pin<Box<WaitForCancellationFutureOwned>>,
    owner: (SourceName, NodeId),
    /// Declared before the permit, so that the query is cancelled before the permit is released.
    cancel: CancelOnDrop,
    _held: (Permit, Busy),
}

impl EdgeStream {
    pub fn new(
        rows: BatchStream,
        desired: Format,
        deadline: Instant,
        owner: (SourceName, NodeId),
        cancel: CancelOnDrop,
        held: (Permit, Busy),
    ) -> Self {
        Self {
            rows: Some(rows),
            rebatcher: Rebatcher::new(desired.schema, desired.batch_rows),
            is_direct: desired.is_direct,
            replay: Replay::new(desired.resume),
            last: None,
            deadline: Box::pin(sleep_until(deadline)),
            stopped: Box::pin(cancel.token().cancelled_owned()),
            owner,
            cancel,
            _held: held,
        }
    }

    /// Returns the next batch after those to be left out.
    fn step(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<RecordBatch>>> {
        loop {
            match self.cut(cx) {
                Poll::Ready(Ok(Some(batch))) => {
                    if let Some(batch) = self.replay.pass(batch)? {
                        return Poll::Ready(Ok(Some(batch)));
                    }
                }
                Poll::Ready(Ok(None)) => return Poll::Ready(self.replay.finish().map(|()| None)),
                other => return other,
            }
        }
    }

    /// Returns the next canonical batch, including those to be left out.
    fn cut(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<RecordBatch>>> {
        loop {
            if let Some(batch) = self.rebatcher.next() {
                return Poll::Ready(Ok(Some(batch)));
            }
            let Some(rows) = &mut self.rows else { return Poll::Ready(Ok(self.last.take())) };
            match rows.as_mut().poll_next(cx) {
                Poll::Ready(Some(batch)) if self.is_direct => {
                    let batch = self.rebatcher.conform(batch?)?;
                    if batch.num_rows() > 0 {
                        return Poll::Ready(Ok(Some(batch)));
                    }
                }
                Poll::Ready(Some(batch)) => {
                    if let Some(batch) = self.rebatcher.push(batch?)? {
                        return Poll::Ready(Ok(Some(batch)));
                    }
                }
                Poll::Ready(None) => {
                    self.rows = None;
                    self.cancel.disarm();
                    self.last = self.rebatcher.finish()?;
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn over(&mut self, cx: &mut Context<'_>) -> Option<MeshError> {
        self.rows.as_ref()?;
        if self.stopped.as_mut().poll(cx).is_ready() {
            return Some(report_stop());
        }
        let late = self.deadline.as_mut().poll(cx).is_ready();
        late.then(|| MeshError::new(ErrorCode::Deadline, "the sub-query's deadline has passed"))
    }
}

impl Stream for EdgeStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        let step = match this.over(cx) {
            Some(error) => Poll::Ready(Err(error)),
            None => this.step(cx),
        };
        match step {
            Poll::Ready(Ok(batch)) => Poll::Ready(batch.map(Ok)),
            Poll::Ready(Err(error)) => {
                this.rows = None;
                this.rebatcher = Rebatcher::new(this.rebatcher.schema(), 1);
                let (source, node) = this.owner.clone();
                Poll::Ready(Some(Err(this.cancel.classify_error(error).of_source(source).at_node(node))))
            }
            Poll::Pending => Poll::Pending,
        }
    }
}
