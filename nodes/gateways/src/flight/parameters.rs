//! Values bound to a prepared statement, as uploaded by a client: a schema and one batch. They are decoded
//! by the mesh's own validating reader, not by Arrow's, and stored unchanged in the statement's handle.

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::{Field, Schema},
};
use arrow_flight::FlightData;
use futures::{Stream, StreamExt};
use greylag_client::status::from_status;
pub use greylag_client::wire::PARAMETER_BYTES_MAX;
use greylag_protocol::{MeshError, Result, ipc};
use tonic::Status;

/// A schema and a batch, as IPC messages.
pub(super) type Bound = (Vec<u8>, Vec<u8>);

/// Receives the values. GL1007 unless the upload is exactly one row.
pub(super) async fn receive(upload: impl Stream<Item = Result<FlightData, Status>>) -> Result<Bound> {
    let bound = receive_upload(upload).await?.ok_or_else(|| MeshError::invalid_parameters("no values are bound"))?;
    match read(&bound)?.num_rows() {
        1 => Ok(bound),
        rows => {
            Err(MeshError::invalid_parameters(format!("{rows} rows of values are bound, but exactly one is required")))
        }
    }
}

/// Receives any number of rows for an update. Its upload has no batch or no columns if it has no placeholders.
pub(super) async fn receive_if_any(upload: impl Stream<Item = Result<FlightData, Status>>) -> Result<Option<Bound>> {
    match receive_upload(upload).await? {
        Some(bound) if read(&bound)?.num_columns() > 0 => Ok(Some(bound)),
        _ => Ok(None),
    }
}

async fn receive_upload(upload: impl Stream<Item = Result<FlightData, Status>>) -> Result<Option<Bound>> {
    let mut upload = std::pin::pin!(upload);
    let (mut schema, mut batch, mut bytes): (_, Option<Vec<u8>>, _) = (None, None, 0);
    while let Some(data) = upload.next().await {
        let data = data.map_err(|status| from_status(&status))?;
        bytes += data.data_header.len() + data.data_body.len();
        if bytes > PARAMETER_BYTES_MAX {
            return Err(MeshError::invalid_parameters(format!(
                "bound values are over the limit of {PARAMETER_BYTES_MAX} bytes"
            )));
        }
        if data.data_header.is_empty() {
            continue;
        }
        let message = message(&data);
        match (&schema, &batch) {
            (None, _) => schema = Some(message),
            (Some(_), None) => batch = Some(message),
            (Some(_), Some(_)) => return Err(MeshError::invalid_parameters("bound values must be a single batch")),
        }
    }
    Ok(schema.zip(batch))
}

/// Decodes the bound rows. Their columns are named `$1`, `$2`, ... in order, whatever the client called them.
pub(super) fn read((schema, batch): &Bound) -> Result<RecordBatch> {
    let read = ipc::Decoder::new(schema).and_then(|mut decoder| decoder.batch(batch.clone().into()));
    let row = read.map_err(|e| MeshError::invalid_parameters(format!("bound values cannot be read: {}", e.message)))?;
    let columns = row.columns().iter().enumerate();
    let fields = columns.map(|(at, column)| Field::new(format!("${}", at + 1), column.data_type().clone(), true));
    let options = RecordBatchOptions::new().with_row_count(Some(row.num_rows()));
    let schema = Schema::new(fields.collect::<Vec<_>>()).into();
    RecordBatch::try_new_with_options(schema, row.columns().to_vec(), &options)
        .map_err(|e| MeshError::internal(format!("bound values could not be named: {e}")))
}

/// Joins an IPC message that Flight sent in parts.
fn message(data: &FlightData) -> Vec<u8> {
    let length = u32::try_from(data.data_header.len()).unwrap_or(u32::MAX).to_le_bytes();
    [&[0xff; 4], &length[..], &data.data_header, &data.data_body].concat()
}
