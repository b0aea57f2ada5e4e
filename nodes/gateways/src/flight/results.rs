//! Streams a running statement as Flight messages: the schema, then batches at the client's pace.
//!
//! For a resumable statement, `app_metadata` of the last message of each batch contains the client's new resume point.
//!
//! INVARIANT: the next batch is pulled from the statement only after all earlier ones have been handed to gRPC, so a
//! slow client slows down its own query. Dropping the stream drops the statement, which cancels it.

use std::collections::VecDeque;

use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use arrow_flight::{FlightData, SchemaAsIpc};
use arrow_ipc::writer::{DictionaryTracker, IpcDataGenerator, IpcWriteContext, IpcWriteOptions};
use futures::{StreamExt, stream::BoxStream};
use greylag_client::{status::to_status, wire::MESSAGE_BYTES_MAX};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    partial::find_position,
    resume::{Digests, ResumePoint},
    statement::{BatchStream, RunningStatement, SessionOptions},
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::Status;

use super::running::RunningGuard;
use crate::{
    client_types::{client_batch, client_schema, result_schema},
    front::shutting_down,
    wide_decimals::{choose_schema, find_choice, narrow_batch},
};

/// Batches whose encoding is larger are split by rows. This stays below 4 MiB, the default message limit of many gRPC
/// clients.
pub const MESSAGE_BYTES_SPLIT: usize = 3 << 20;

pub(super) type FlightStream = BoxStream<'static, Result<FlightData, Status>>;

/// Streams a statement until it ends, fails, or the gateway shuts down.
pub(super) fn stream(
    running: RunningStatement,
    options: &SessionOptions,
    guard: RunningGuard,
    closing: &CancellationToken,
) -> FlightStream {
    let schema = result_schema(&running.schema);
    let choice = find_choice(options);
    let progress = options.resumable.then(|| find_position(&schema, options.resume));
    let closing = closing.clone();
    let start = async move {
        let choosing = closing.run_until_cancelled(choose_schema(choice, &schema, running.batches));
        let Some((sent, batches)) = choosing.await else {
            return futures::stream::iter([Err(to_status(&shutting_down()))]).boxed();
        };
        let mut encoder = FlightEncoder { sent, ..FlightEncoder::new(schema) };
        let first = encoder.schema();
        let state = State {
            batches,
            digests: running.digests,
            encoder,
            ready: VecDeque::from([first]),
            closing: Box::pin(closing.cancelled_owned()),
            ended: false,
            progress,
            _guard: guard,
        };
        futures::stream::unfold(state, State::next).boxed()
    };
    futures::stream::once(start).flatten().boxed()
}

/// Streams a single batch as a complete result.
pub(super) fn one(batch: RecordBatch) -> Result<FlightStream> {
    let schema = client_schema(&batch.schema());
    let mut encoder = FlightEncoder::new(SchemaRef::clone(&schema));
    let mut messages = VecDeque::from([encoder.schema()]);
    encoder.batch(&batch, &mut messages)?;
    Ok(futures::stream::iter(messages.into_iter().map(Ok)).boxed())
}

/// Streams a result without columns and rows.
pub(super) fn nothing() -> FlightStream {
    let schema = FlightEncoder::new(SchemaRef::new(Schema::empty())).schema();
    futures::stream::iter([Ok(schema)]).boxed()
}

struct State {
    batches: BatchStream,
    digests: Digests,
    encoder: FlightEncoder,
    ready: VecDeque<FlightData>,
    closing: std::pin::Pin<Box<WaitForCancellationFutureOwned>>,
    ended: bool,
    /// The client's resume point once it has received everything in `ready`.
    progress: Option<ResumePoint>,
    _guard: RunningGuard,
}

impl State {
    async fn next(mut self) -> Option<(Result<FlightData, Status>, Self)> {
        loop {
            if self.ended {
                return None;
            }
            if let Some(message) = self.ready.pop_front() {
                return Some((Ok(message), self));
            }
            let pulled = tokio::select! {
                biased;
                () = &mut self.closing => Err(shutting_down()),
                batch = self.batches.next() => match batch {
                    None => return None,
                    Some(batch) => batch.and_then(|batch| self.take(&batch)),
                },
            };
            if let Err(error) = pulled {
                self.ended = true;
                return Some((Err(to_status(&error)), self));
            }
        }
    }
}

impl State {
    fn take(&mut self, batch: &RecordBatch) -> Result<()> {
        self.encoder.batch(batch, &mut self.ready)?;
        if let (Some(progress), Some(last)) = (&mut self.progress, self.ready.back_mut()) {
            progress.extend(batch.num_rows(), self.digests.of(batch));
            last.app_metadata = progress.to_string().into();
        }
        Ok(())
    }
}

/// Encodes batches as Flight messages of limited size.
struct FlightEncoder {
    schema: SchemaRef,
    /// The same with the decimals that the client takes.
    sent: SchemaRef,
    options: IpcWriteOptions,
    context: IpcWriteContext,
    /// Required by the encoder but unused: dictionaries are converted before encoding.
    dictionaries: DictionaryTracker,
}

impl FlightEncoder {
    fn new(schema: SchemaRef) -> Self {
        let options = IpcWriteOptions::default();
        let mut context = IpcWriteContext::default();
        // Each message begins with the room that the last one needed, and so is not copied while it grows.
        context.set_reserve_scratch(true);
        Self { sent: SchemaRef::clone(&schema), schema, options, context, dictionaries: DictionaryTracker::new(true) }
    }

    fn schema(&mut self) -> FlightData {
        SchemaAsIpc::new(&self.sent, &self.options).into()
    }

    fn batch(&mut self, batch: &RecordBatch, out: &mut VecDeque<FlightData>) -> Result<()> {
        let batch = narrow_batch(&self.sent, &client_batch(&self.schema, batch)?)?;
        self.part(&batch, out)
    }

    fn part(&mut self, batch: &RecordBatch, out: &mut VecDeque<FlightData>) -> Result<()> {
        let (_, encoded) = IpcDataGenerator::default()
            .encode(batch, &mut self.dictionaries, &self.options, &mut self.context)
            .map_err(|e| MeshError::internal(format!("a batch could not be encoded: {e}")))?;
        let bytes = encoded.ipc_message.len() + encoded.arrow_data.len();
        if bytes > MESSAGE_BYTES_SPLIT && batch.num_rows() > 1 {
            let half = batch.num_rows() / 2;
            self.part(&batch.slice(0, half), out)?;
            return self.part(&batch.slice(half, batch.num_rows() - half), out);
        }
        if bytes > MESSAGE_BYTES_MAX {
            return Err(MeshError::new(
                ErrorCode::FrameTooLarge,
                format!("a row of {bytes} bytes is over the limit of {MESSAGE_BYTES_MAX} of a Flight message"),
            ));
        }
        out.push_back(encoded.into());
        Ok(())
    }
}
