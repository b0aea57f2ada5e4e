//! Shared by the Flight SQL calls: reading the session and the command, encoding schemas and errors.

use arrow::datatypes::Schema;
use arrow_flight::{
    FlightDescriptor, FlightInfo, IpcMessage, SchemaAsIpc,
    sql::{Any, Command},
};
use arrow_ipc::writer::IpcWriteOptions;
use bytes::Bytes;
use greylag_client::status::to_status;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    statement::{OPERAND_MARK, Session, SessionOptions, StatementInfo, WideDecimals},
};
use prost::Message;
use tonic::{
    Request, Status,
    metadata::{AsciiMetadataValue, MetadataValue},
};

use crate::{
    client_types::result_schema,
    wide_decimals::{find_choice, has_wide, narrow_schema},
};

pub(super) type Answer<T> = Result<T, Status>;

/// Converts an error into a gRPC status.
pub(super) fn or_status<T>(result: Result<T>) -> Answer<T> {
    result.map_err(|error| to_status(&error))
}

/// The session added by `sessions`.
pub(super) fn session<T>(request: &Request<T>) -> Answer<Session> {
    let session = request.extensions().get::<Session>().cloned();
    session.ok_or_else(|| to_status(&MeshError::unauthenticated("the call has no session")))
}

/// A schema in the encoding that Flight uses outside of streams.
pub(super) fn schema_message(schema: &Schema) -> Result<Bytes> {
    let options = IpcWriteOptions::default();
    let message: Result<IpcMessage, _> = SchemaAsIpc::new(schema, &options).try_into();
    message.map(|m| m.0).map_err(|e| MeshError::internal(format!("a schema could not be encoded: {e}")))
}

/// GL1006 for the calls that modify data in another way than by one writing statement.
pub(super) fn read_only<T>(what: &str) -> Answer<T> {
    Err(to_status(&MeshError::new(
        ErrorCode::ReadOnly,
        format!("{what} is not supported: Flight SQL writes only by single statements"),
    )))
}

/// Decodes a Flight SQL command. GL1005 for anything else.
pub(super) fn command(bytes: &[u8]) -> Result<Command> {
    let read = Any::decode(bytes).ok().and_then(|any| Command::try_from(any).ok());
    read.ok_or_else(|| MeshError::unsupported("not a Flight SQL command"))
}

pub(super) fn header_value(text: String) -> Result<AsciiMetadataValue> {
    MetadataValue::try_from(text).map_err(|_| MeshError::internal("a header is not plain text"))
}

/// Info of a statement that returns no rows.
pub(super) fn no_result(descriptor: FlightDescriptor) -> Result<FlightInfo> {
    let info = FlightInfo { schema: schema_message(&Schema::empty())?, total_records: 0, ..FlightInfo::new() };
    Ok(info.with_descriptor(descriptor))
}

/// Encodes the schema of a prepared statement's result. It is marked if the values of parameters can change its types, as
/// in `SELECT ?` and `price * ?`.
pub(super) fn encode_prepared_schema(described: &StatementInfo) -> Result<Vec<u8>> {
    let mut schema = Schema::clone(&result_schema(&described.schema));
    if described.parameters.fields().iter().any(|field| field.metadata().contains_key(OPERAND_MARK)) {
        schema.metadata.insert(OPERAND_MARK.into(), true.to_string());
    }
    Ok(schema_message(&schema)?.to_vec())
}

/// Whether a column's type may depend on the values that are bound.
pub(super) fn has_open_type(schema: &[u8]) -> Result<bool> {
    let schema = read_schema(schema.to_vec().into())?;
    Ok(schema.metadata.contains_key(OPERAND_MARK) || schema.fields().iter().any(|field| field.data_type().is_null()))
}

/// The encoded schema of a result with the types that a session always gets: `Decimal128` if it narrows decimals.
pub(super) fn adapt_schema(schema: Bytes, options: &SessionOptions) -> Result<Bytes> {
    match find_choice(options) {
        WideDecimals::Narrow => schema_message(&narrow_schema(&read_schema(schema)?.into())),
        _ => Ok(schema),
    }
}

/// The schema in a `FlightInfo`. It is left out if it depends on the rows: ADBC then takes that of the stream, and
/// would otherwise refuse a stream with another.
pub(super) fn announce_schema(schema: Bytes, options: &SessionOptions) -> Result<Bytes> {
    if find_choice(options) == WideDecimals::Fit && has_wide(&read_schema(schema.clone())?) {
        return Ok(Bytes::new());
    }
    adapt_schema(schema, options)
}

fn read_schema(schema: Bytes) -> Result<Schema> {
    Schema::try_from(IpcMessage(schema))
        .map_err(|e| MeshError::internal(format!("an encoded schema cannot be decoded: {e}")))
}
