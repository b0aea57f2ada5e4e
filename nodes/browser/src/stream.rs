//! Reads responses in the format `frames`, which `nodes/gateways/src/http/frames.rs` defines.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    frame::{Frame, FrameKind, FrameReader},
    ipc::Decoder,
};
use serde::Serialize;
use serde_json::Value;

use crate::table::Table;

#[derive(Default)]
pub(crate) struct Stream {
    pub(crate) table: Table,
    frames: FrameReader,
    decoder: Option<Decoder>,
    /// The resume point that holds once the next batch has arrived whole.
    announced: Option<String>,
    progress: Progress,
}

#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Progress {
    has_columns: bool,
    rows: usize,
    /// Memory that the rows take.
    bytes: usize,
    /// Where another node can continue.
    resume: Option<String>,
    is_complete: bool,
    /// The server's error, if it has ended the result with one.
    error: Option<Value>,
}

impl Stream {
    pub(crate) fn read_piece(&mut self, piece: &[u8]) -> Result<Progress> {
        self.frames.push(piece);
        while let Some(frame) = self.frames.next_frame()? {
            self.read_frame(frame)?;
        }
        Ok(self.progress.clone())
    }

    /// Forgets what has arrived of the last frame, and keeps the rows.
    pub(crate) fn reconnect(&mut self) {
        (self.frames, self.decoder, self.announced, self.progress.error) = (FrameReader::new(), None, None, None);
    }

    fn read_frame(&mut self, Frame { kind, payload }: Frame) -> Result<()> {
        let has_ended = self.progress.is_complete || self.progress.error.is_some();
        match (kind, &mut self.decoder) {
            _ if has_ended => return Err(report_damage("it continues after its end")),
            (FrameKind::Schema, None) => {
                let decoder = Decoder::new(&payload)?;
                if self.progress.rows > 0 && *decoder.schema().fields() != self.table.fields {
                    return Err(report_damage("it was resumed with other columns"));
                }
                self.table.fields = decoder.schema().fields().clone();
                (self.decoder, self.progress.has_columns) = (Some(decoder), true);
            }
            (FrameKind::Reply, Some(_)) => self.announced = Some(String::from_utf8_lossy(&payload).into_owned()),
            (FrameKind::Batch, Some(decoder)) => {
                let batch = decoder.batch(payload)?;
                let sizes = batch.columns().iter().filter_map(|column| column.to_data().get_slice_memory_size().ok());
                self.progress.bytes += sizes.sum::<usize>();
                self.table.add_batch(batch)?;
                (self.progress.rows, self.progress.resume) = (self.table.rows, self.announced.take());
            }
            (FrameKind::Trailer, Some(_)) => self.progress.is_complete = true,
            (FrameKind::Error, _) => {
                let error = serde_json::from_slice(&payload);
                self.progress.error = Some(error.map_err(|_| report_damage("its error is not JSON"))?);
            }
            _ => return Err(report_damage("a frame is out of order")),
        }
        Ok(())
    }
}

fn report_damage(how: &str) -> MeshError {
    MeshError::new(ErrorCode::MalformedFrame, format!("the result cannot be read: {how}"))
}
