//! Keeps a stopping node waiting until a gateway has taken the last rows of a result. The statement itself may end
//! earlier, when its rows are in a buffer or in the cache.
//!
//! INVARIANT: a result that has ended or failed delays no stop, even if its gateway keeps the stream.

use std::task::{Poll, ready};

use futures::{StreamExt, stream};
use greylag_protocol::statement::RunningStatement;

use crate::roles::drain::Delivering;

pub(super) fn hold_until_read(running: RunningStatement, delivering: Delivering) -> RunningStatement {
    let mut rows = running.batches;
    let mut delivering = Some(delivering);
    let batches = stream::poll_fn(move |context| {
        let batch = ready!(rows.poll_next_unpin(context));
        if !matches!(batch, Some(Ok(_))) {
            drop(delivering.take());
        }
        Poll::Ready(batch)
    });
    RunningStatement { batches: Box::pin(batches), ..running }
}
