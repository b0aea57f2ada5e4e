//! Merges the partitions of a plan into its result, in an order that another run can repeat. A table that is read in
//! parts loses its snapshot with the edge that holds it; the next run then has to reproduce what the client has.
//!
//! The first run takes batches as they come, and notes their order. Fixed turns would need no notes, but would wait for
//! a part that waits for the connection of another.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use arrow::array::RecordBatch;
use datafusion::{
    common::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, execute_stream,
        stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter},
    },
};
use futures::{Stream, StreamExt, stream};
use greylag_ports::planner::MergeOrder;

/// Batches whose order is noted. Later ones cannot be reproduced.
const NOTED_MAX: usize = 1 << 20;
/// Most partitions that are merged here, where each is polled for every batch. DataFusion merges larger unions.
const PARTITIONS_MAX: usize = 256;

/// Runs all partitions of a plan, each in a task of its own.
pub(crate) fn merged(
    plan: &Arc<dyn ExecutionPlan>,
    task: &Arc<TaskContext>,
    order: MergeOrder,
) -> Result<SendableRecordBatchStream> {
    let count @ 2..=PARTITIONS_MAX = plan.output_partitioning().partition_count() else {
        return execute_stream(Arc::clone(plan), Arc::clone(task));
    };
    let partition = |at| {
        let mut builder = RecordBatchReceiverStream::builder(plan.schema(), 1);
        let (plan, task, to) = (Arc::clone(plan), Arc::clone(task), builder.tx());
        builder.spawn(async move {
            let mut batches = plan.execute(at, task)?;
            while let Some(batch) = batches.next().await {
                if to.send(Ok(batch?)).await.is_err() {
                    break;
                }
            }
            Ok(())
        });
        builder.build()
    };
    let batches = in_order((0..count).map(partition).collect(), order);
    Ok(Box::pin(RecordBatchStreamAdapter::new(plan.schema(), batches)))
}

fn in_order<S: Stream<Item = Result<RecordBatch>> + Unpin>(
    partitions: Vec<S>,
    order: MergeOrder,
) -> impl Stream<Item = Result<RecordBatch>> {
    let mut partitions: Vec<_> = partitions.into_iter().map(StreamExt::fuse).collect();
    let mut taken = 0;
    stream::poll_fn(move |cx| {
        let mut order = order.lock();
        if let Some(noted) = order.get(taken).and_then(|at| partitions.get_mut(usize::from(*at)))
            && let Some(batch) = ready!(noted.poll_next_unpin(cx))
        {
            taken += 1;
            return Poll::Ready(Some(batch));
        }
        // If notes are left, the rows are others than before. Their digest shows whether that matters.
        order.truncate(taken);
        let count = partitions.len();
        for at in (taken..taken + count).map(|at| at % count) {
            if let Poll::Ready(Some(batch)) = partitions[at].poll_next_unpin(cx) {
                order.extend((taken < NOTED_MAX).then_some(at as u16));
                taken += 1;
                return Poll::Ready(Some(batch));
            }
        }
        if partitions.iter().all(|partition| partition.is_done()) { Poll::Ready(None) } else { Poll::Pending }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::{
        array::{ArrayRef, AsArray, Int64Array},
        datatypes::Int64Type,
    };

    use super::*;

    /// Two partitions, one of which is slow.
    async fn run(slow: i64, order: &MergeOrder, batches: usize) -> Vec<i64> {
        let partition = |at: i64| {
            let batch = move |number| async move {
                for _ in 0..3 * usize::from(at == slow) {
                    tokio::task::yield_now().await;
                }
                Ok(RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from(vec![number])) as ArrayRef)])?)
            };
            stream::iter(at * 10..at * 10 + 10).then(batch).boxed()
        };
        let all = in_order(vec![partition(0), partition(1)], Arc::clone(order)).take(batches);
        all.map(|batch| batch.unwrap().column(0).as_primitive::<Int64Type>().value(0)).collect().await
    }

    #[tokio::test]
    async fn a_second_run_begins_with_the_batches_of_the_first() {
        let order = MergeOrder::default();
        let first = run(0, &order, 12).await;
        assert_ne!(run(1, &MergeOrder::default(), 12).await, first);
        let mut second = run(1, &order, usize::MAX).await;
        assert_eq!(second[..12], first);
        second.sort_unstable();
        assert_eq!(second, (0..20).collect::<Vec<_>>());
        let other_plan = MergeOrder::new([vec![0; 15], vec![7]].concat().into());
        assert_eq!(run(0, &other_plan, usize::MAX).await.len(), 20);
    }
}
