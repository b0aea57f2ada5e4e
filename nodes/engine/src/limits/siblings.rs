//! Lets the partitions of a scan start on all cores.
//!
//! tokio keeps the task that a thread has woken last in a slot from which no other thread can take it. The partition
//! that finishes the build side of a join wakes its sibling, and goes on with its own rows. The sibling would then wait
//! beside an idle core, until DataFusion has the first one yield after 128 batches. tokio has only an unstable option
//! against this.

use std::task::Poll;

use datafusion::{execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter};
use futures::{StreamExt, stream};

/// A scan yields again after so many batches that it has returned without waiting. With two, TPC-DS was no faster.
const RUN_BATCHES_MAX: usize = 8;

/// Returns the same batches, but yields before the first one and after each run.
pub(super) fn make_way(mut batches: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = batches.schema();
    let mut remaining = 0;
    let yielding = stream::poll_fn(move |context| {
        if remaining == 0 {
            remaining = RUN_BATCHES_MAX;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let polled = batches.poll_next_unpin(context);
        remaining = if polled.is_ready() { remaining - 1 } else { RUN_BATCHES_MAX };
        polled
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, yielding))
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, task::Context};

    use arrow::{array::RecordBatch, datatypes::Schema};
    use futures::task::noop_waker_ref;

    use super::*;

    #[test]
    fn a_scan_that_never_waits_yields_before_each_run_of_batches() {
        let schema = Arc::new(Schema::empty());
        let batch = RecordBatch::new_empty(Arc::clone(&schema));
        let endless = stream::repeat_with(move || Ok(batch.clone()));
        let mut batches = make_way(Box::pin(RecordBatchStreamAdapter::new(schema, endless)));
        let mut context = Context::from_waker(noop_waker_ref());
        let mut yields = Vec::new();
        for poll in 0..2 * (RUN_BATCHES_MAX + 1) {
            let polled = batches.poll_next_unpin(&mut context);
            if polled.is_pending() {
                yields.push(poll);
            }
        }
        assert_eq!(yields, [0, RUN_BATCHES_MAX + 1]);
    }
}
