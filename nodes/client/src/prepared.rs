//! Statements with values for their placeholders, as prepared statements of Flight SQL. Values never become SQL text.
//!
//! A handle contains the statement and its values, so gateways keep nothing that would have to be closed.

use arrow::array::RecordBatch;
use arrow_flight::{
    Action, FlightDescriptor, FlightInfo,
    sql::{
        ActionCreatePreparedStatementRequest, ActionCreatePreparedStatementResult, Any, CommandPreparedStatementQuery,
        DoPutPreparedStatementResult, ProstMessageExt,
    },
    utils::batches_to_flight_data,
};
use bytes::Bytes;
use greylag_protocol::{MeshError, Result};
use prost::Message;

use crate::{
    client::{Client, mesh_error},
    wire::PARAMETER_BYTES_MAX,
};

impl Client {
    /// Plans a statement for one row of values, with a column for each placeholder. [`Client::fetch`] runs it.
    pub async fn bind_parameters(&self, sql: &str, parameters: &RecordBatch) -> Result<FlightInfo> {
        let mut upload = batches_to_flight_data(&parameters.schema(), vec![parameters.clone()])
            .map_err(|error| MeshError::invalid_parameters(format!("bound values cannot be encoded: {error}")))?;
        // An upload that gRPC refuses would look like a lost server.
        if upload.iter().map(|data| data.data_header.len() + data.data_body.len()).sum::<usize>() > PARAMETER_BYTES_MAX
        {
            return Err(MeshError::invalid_parameters(format!(
                "bound values are over the limit of {PARAMETER_BYTES_MAX} bytes"
            )));
        }
        let handle = self.prepare_statement(sql).await?;
        if let Some(first) = upload.first_mut() {
            first.flight_descriptor = Some(describe_handle(handle.clone()));
        }
        let upload = self.request(futures::stream::iter(upload));
        let mut replies = self.service.clone().do_put(upload).await.map_err(mesh_error)?.into_inner();
        let reply = replies.message().await.map_err(mesh_error)?.unwrap_or_default();
        let bound = DoPutPreparedStatementResult::decode(reply.app_metadata).map_err(|_| reject_reply())?;
        self.request_info(self.request(describe_handle(bound.prepared_statement_handle.unwrap_or(handle)))).await
    }

    async fn prepare_statement(&self, sql: &str) -> Result<Bytes> {
        let body = ActionCreatePreparedStatementRequest { query: sql.to_owned(), transaction_id: None };
        let action = self.request(Action::new("CreatePreparedStatement", body.as_any().encode_to_vec()));
        let mut replies = self.service.clone().do_action(action).await.map_err(mesh_error)?.into_inner();
        let reply = replies.message().await.map_err(mesh_error)?.unwrap_or_default();
        let prepared: Option<ActionCreatePreparedStatementResult> =
            Any::decode(reply.body).ok().and_then(|any| any.unpack().ok()?);
        Ok(prepared.ok_or_else(reject_reply)?.prepared_statement_handle)
    }
}

fn describe_handle(prepared_statement_handle: Bytes) -> FlightDescriptor {
    FlightDescriptor::new_cmd(CommandPreparedStatementQuery { prepared_statement_handle }.as_any().encode_to_vec())
}

fn reject_reply() -> MeshError {
    MeshError::malformed_frame("the server's reply about a prepared statement cannot be read")
}
