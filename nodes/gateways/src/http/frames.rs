//! The format `frames`, which the browser's client library reads. It is Arrow with what `fetch` cannot get from an Arrow
//! stream: the error of a result that has begun, and the points at which another node can resume it.
//!
//! A frame is its kind (one byte), its length (four bytes, little endian) and its payload:
//!
//! | kind | payload |
//! |---|---|
//! | 3 | first: the schema, as a message of Arrow IPC |
//! | 2 | before each batch of a resumable statement: the value of `greylag-resume` once that batch has been read |
//! | 4 | a batch, as a message of Arrow IPC |
//! | 5 | last, if the result is complete: empty |
//! | 6 | last, if it has failed: the error as JSON |

use std::convert::Infallible;

use arrow::array::RecordBatch;
use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use greylag_protocol::{
    MeshError, Result,
    frame::{FrameHead, FrameKind},
    ipc::{Compression, Encoder},
    partial::find_position,
    resume::{Digests, ResumePoint},
    statement::{RunningStatement, SessionOptions},
};

use super::{call::Call, fault};
use crate::{
    client_types::{client_batch, marked_schema},
    front::shutting_down,
};

struct Writer {
    encoder: Encoder,
    schema: arrow::datatypes::SchemaRef,
    digests: Digests,
    /// Set for a resumable statement.
    point: Option<ResumePoint>,
}

/// The response begins before the first row, so that the client has the query's id while it waits.
pub(super) fn stream_frames(running: RunningStatement, options: &SessionOptions, call: &Call) -> Result<Body> {
    let schema = marked_schema(&running.schema);
    let compression =
        if call.server.is_local && call.server.parts.hosts.is_empty() { Compression::None } else { Compression::Lz4 };
    let mut encoder = Encoder::new(schema.clone(), compression)?;
    let first = write_frame(FrameKind::Schema, encoder.schema()?)?;
    let point = options.resumable.then(|| find_position(&schema, options.resume));
    let writer = Writer { encoder, schema, digests: running.digests, point };
    let state = Some((writer, running.batches, call.server.closing.clone(), call.charge.clone()));
    let rest = stream::unfold(state, |state| async move {
        let (mut writer, mut batches, closing, charge) = state?;
        let batch = closing.run_until_cancelled(batches.next()).await.unwrap_or_else(|| Some(Err(shutting_down())));
        Some(match batch.map(|batch| writer.write_batch(&batch?)) {
            Some(Ok(pieces)) => (pieces, Some((writer, batches, closing, charge))),
            Some(Err(error)) => (write_error(&error), None),
            None => (write_frame(FrameKind::Trailer, Vec::new()).unwrap_or_default(), None),
        })
    });
    Ok(Body::from_stream(stream::iter(first).chain(rest.flat_map(stream::iter)).map(Ok::<_, Infallible>)))
}

impl Writer {
    fn write_batch(&mut self, batch: &RecordBatch) -> Result<Vec<Bytes>> {
        let mut pieces = Vec::new();
        if let Some(point) = &mut self.point {
            point.extend(batch.num_rows(), self.digests.of(batch));
            pieces = write_frame(FrameKind::Reply, point.to_string().into_bytes())?;
        }
        pieces.extend(write_frame(FrameKind::Batch, self.encoder.batch(&client_batch(&self.schema, batch)?)?)?);
        Ok(pieces)
    }
}

fn write_frame(kind: FrameKind, payload: Vec<u8>) -> Result<Vec<Bytes>> {
    Ok(vec![Bytes::copy_from_slice(&FrameHead::of(kind, &payload)?.encode()), payload.into()])
}

/// Nothing for an error that is too long: a result without an end has failed too.
fn write_error(error: &MeshError) -> Vec<Bytes> {
    write_frame(FrameKind::Error, fault::object(error).to_string().into_bytes()).unwrap_or_default()
}
