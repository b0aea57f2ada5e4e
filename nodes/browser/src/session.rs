//! What one instance holds, and the requests that it answers.

use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};

use crate::{error::refuse, order::sort_rows, plot::Plot, proof::Proof, stream::Stream};

#[derive(Default)]
pub(crate) struct Session {
    stream: Stream,
    proof: Proof,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Request {
    /// Another response follows, which continues the result.
    Reconnect {},
    Columns {},
    Cells {
        first: usize,
        count: usize,
        first_column: usize,
        column_count: usize,
        chars_max: usize,
    },
    /// Without a column: the order of arrival.
    Sort {
        column: Option<usize>,
        descending: bool,
    },
    Plot(Plot),
    Csv {
        first: usize,
        count: usize,
    },
    BeginLog {
        node: String,
        file: String,
    },
    Verify {
        copied_unix_ms: Option<u64>,
    },
}

impl Session {
    pub(crate) fn read_response(&mut self, piece: &[u8]) -> Result<Vec<u8>> {
        write_json(&self.stream.read_piece(piece)?)
    }

    pub(crate) fn read_log(&mut self, piece: &[u8]) -> Result<Vec<u8>> {
        write_json(&self.proof.extend_log(piece)?)
    }

    pub(crate) fn answer_request(&mut self, request: &[u8]) -> Result<Vec<u8>> {
        let request = serde_json::from_slice(request).map_err(|cause| refuse(format!("bad arguments: {cause}")))?;
        let table = &mut self.stream.table;
        match request {
            Request::Reconnect {} => self.stream.reconnect(),
            Request::Columns {} => return write_json(&table.describe_columns()),
            Request::Cells { first, count, first_column, column_count, chars_max } => {
                let columns = first_column..first_column.saturating_add(column_count);
                return write_json(&table.spell_cells(first..first.saturating_add(count), columns, chars_max)?);
            }
            Request::Sort { column, descending } => {
                table.order = column.map_or(Ok(Vec::new()), |column| sort_rows(table, column, descending))?;
            }
            Request::Plot(plot) => return write_json(&plot.reduce_rows(table)?),
            Request::Csv { first, count } => return table.write_csv(first..first.saturating_add(count)),
            Request::BeginLog { node, file } => self.proof.begin_log(node, file),
            Request::Verify { copied_unix_ms } => return write_json(&self.proof.verify_logs(copied_unix_ms)?),
        }
        write_json(&())
    }
}

fn write_json(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|cause| MeshError::internal(format!("a reply cannot be written: {cause}")))
}
