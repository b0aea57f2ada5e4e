//! Collects the keys in the output of one task, while its rows pass.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use arrow::{
    array::{RecordBatch, new_null_array},
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::{
    common::{Result, internal_datafusion_err},
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, repartition::RepartitionExec, stream::RecordBatchStreamAdapter,
    },
};
use datafusion_distributed::BroadcastExec;
use futures::{Stream, StreamExt, stream};
use greylag_protocol::{row_bytes::batch_bytes, statement::BatchStream};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::routes::KeyOffer;
use crate::{
    display_as_name,
    limits::memory::QueryMemory,
    operator::{replace_inputs, take_only_input},
    operator_methods,
};

/// The keys of one column of a task's output.
#[derive(Debug)]
pub(in crate::execution::distributed) struct OfferedKeys {
    offer: KeyOffer,
    schema: SchemaRef,
    /// The keys so far, or `None` once they are published.
    collecting: Mutex<Option<Collecting>>,
    memory: MemoryReservation,
    published: SetOnce<Vec<RecordBatch>>,
}

#[derive(Debug)]
struct Collecting {
    batches: Vec<RecordBatch>,
    /// The partitions whose rows have not all passed.
    partitions: usize,
}

/// The operators of a task, and the keys of each of its offers.
type OfferingPlan = (Arc<dyn ExecutionPlan>, Vec<Arc<OfferedKeys>>);

/// Has a task collect keys.
pub(in crate::execution::distributed) fn offer_keys(
    root: Arc<dyn ExecutionPlan>,
    offers: &[KeyOffer],
    memory: &QueryMemory,
) -> Result<OfferingPlan> {
    if offers.is_empty() {
        return Ok((root, Vec::new()));
    }
    // Above these operators, rows pass only when each reader asks for them, and above a broadcast several times.
    let divides_rows = root.is::<RepartitionExec>() || root.is::<BroadcastExec>();
    let input = match root.children()[..] {
        [input] if divides_rows => input,
        _ => &root,
    };
    let keys = offers.iter().map(|offer| OfferedKeys::new(*offer, input, memory).map(Arc::new));
    let keys: Vec<Arc<OfferedKeys>> = keys.collect::<Result<_>>()?;
    let offering = Arc::new(OfferKeysExec { input: Arc::clone(input), keys: keys.clone() });
    let root = if divides_rows { replace_inputs(&root, vec![offering])? } else { offering };
    Ok((root, keys))
}

impl OfferedKeys {
    fn new(offer: KeyOffer, input: &Arc<dyn ExecutionPlan>, memory: &QueryMemory) -> Result<Self> {
        let unknown = || internal_datafusion_err!("a task is to offer a column that it does not have");
        let data_type = input.schema().fields().get(offer.column).ok_or_else(unknown)?.data_type().clone();
        let beginning = new_null_array(&data_type, 1);
        let schema = Arc::new(Schema::new(vec![Field::new("key", data_type, true)]));
        let batches = vec![RecordBatch::try_new(Arc::clone(&schema), vec![beginning])?];
        let partitions = input.output_partitioning().partition_count();
        Ok(Self {
            offer,
            schema,
            collecting: Mutex::new(Some(Collecting { batches, partitions })),
            memory: MemoryConsumer::new("keys for other stages").register(memory.operators()),
            published: SetOnce::new(),
        })
    }

    /// Returns the keys once the task has passed all its rows. They can be read any number of times.
    pub(in crate::execution::distributed) fn read_keys(self: Arc<Self>) -> BatchStream {
        let published = async move { stream::iter(self.published.wait().await.clone()).map(Ok) };
        stream::once(published).flatten().boxed()
    }

    fn add_rows(&self, rows: &RecordBatch) -> Result<()> {
        let mut guard = self.collecting.lock();
        let Some(collecting) = guard.as_mut() else { return Ok(()) };
        let keys = RecordBatch::try_new(Arc::clone(&self.schema), vec![Arc::clone(rows.column(self.offer.column))])?;
        let bytes = batch_bytes(&keys) as usize;
        if self.memory.size() + bytes <= self.offer.bytes_max && self.memory.try_grow(bytes).is_ok() {
            collecting.batches.push(keys);
            return Ok(());
        }
        drop(guard);
        self.give_up();
        Ok(())
    }

    fn end_partition(&self) {
        let complete = self.collecting.lock().take_if(|collecting| {
            collecting.partitions = collecting.partitions.saturating_sub(1);
            collecting.partitions == 0
        });
        if let Some(Collecting { batches, .. }) = complete {
            let _ = self.published.set(batches);
        }
    }

    /// Tells the readers that the keys are not known, unless they are complete.
    fn give_up(&self) {
        if self.collecting.lock().take().is_some() {
            self.memory.free();
            let _ = self.published.set(Vec::new());
        }
    }
}

#[derive(Debug)]
struct OfferKeysExec {
    input: Arc<dyn ExecutionPlan>,
    keys: Vec<Arc<OfferedKeys>>,
}

display_as_name!(OfferKeysExec);

impl ExecutionPlan for OfferKeysExec {
    operator_methods!(name("OfferKeysExec"), properties_from(input), input(input), no_expressions);

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: take_only_input(self.name(), children)?, keys: self.keys.clone() }))
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let passing = Passing { rows: self.input.execute(partition, context)?, keys: self.keys.clone() };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), passing)))
    }
}

/// The rows of one partition. If they fail or are dropped before their end, the keys are given up.
struct Passing {
    rows: SendableRecordBatchStream,
    /// The offers that collect from these rows. The list is emptied when the rows end.
    keys: Vec<Arc<OfferedKeys>>,
}

impl Stream for Passing {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(batch) = ready!(self.rows.poll_next_unpin(cx)) else {
            self.keys.drain(..).for_each(|keys| keys.end_partition());
            return Poll::Ready(None);
        };
        let batch = batch.and_then(|batch| self.keys.iter().try_for_each(|keys| keys.add_rows(&batch)).map(|()| batch));
        if batch.is_err() {
            self.keys.iter().for_each(|keys| keys.give_up());
        }
        Poll::Ready(Some(batch))
    }
}

impl Drop for Passing {
    fn drop(&mut self) {
        self.keys.iter().for_each(|keys| keys.give_up());
    }
}
