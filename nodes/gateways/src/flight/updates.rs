//! Runs the statements that write: those that clients send as updates, and those that they send as queries.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow_flight::{FlightDescriptor, FlightEndpoint, FlightInfo, Ticket, sql::Any};
use greylag_protocol::{
    MeshError, Result,
    statement::{Session, StatementService},
    workspace::Workspace,
};
use prost::Message;

use super::{
    messages::{announce_schema, schema_message},
    results::{self, FlightStream},
};
use crate::writes::run_write;

/// The type of a ticket that contains the tag of a statement which has run. It gives no rights, so it is not sealed.
const TAG_TYPE: &str = "type.greylag/WriteTag";
/// Most rows of values for one update. Each of them is staged by itself.
const VALUE_ROWS_MAX: usize = 1_000;

/// Runs an update once for each row of values, in one transaction. Returns the number of rows that it has changed.
pub(super) async fn run(
    service: &dyn StatementService,
    session: &Session,
    sql: &str,
    parameters: Option<RecordBatch>,
) -> Result<i64> {
    let Some(values) = parameters.as_ref().filter(|values| values.num_rows() != 1) else {
        return Ok(count_rows(&run_write(service, session, sql, parameters).await?));
    };
    if values.num_rows() > VALUE_ROWS_MAX {
        let message = format!("an update takes at most {VALUE_ROWS_MAX} rows of values; put several into one VALUES");
        return Err(MeshError::invalid_parameters(message));
    }
    let mut session = session.clone();
    session.options.workspace = Workspace::open(Arc::default());
    let outcome = write_each(service, &session, sql, values).await;
    session.options.workspace.clear();
    service.release_writes(&session.options.workspace);
    outcome
}

/// Runs a statement that has come as a query, and returns an info whose ticket only repeats its tag. Drivers such as
/// ADBC's report success after this call, and abandon a result that their user does not fetch.
pub(super) async fn run_at_once(
    service: &dyn StatementService,
    session: &Session,
    sql: &str,
    parameters: Option<RecordBatch>,
    descriptor: FlightDescriptor,
) -> Result<FlightInfo> {
    let tag = run_write(service, session, sql, parameters).await?;
    let schema = announce_schema(schema_message(&build_result(&tag)?.schema())?, &session.options)?;
    let ticket = Ticket::new(Any { type_url: TAG_TYPE.to_owned(), value: tag.into() }.encode_to_vec());
    let endpoint = FlightEndpoint::new().with_ticket(ticket);
    Ok(FlightInfo { schema, ..FlightInfo::new() }.with_endpoint(endpoint).with_descriptor(descriptor))
}

/// Returns the result for a ticket of [`run_at_once`], and `None` for any other.
pub(super) fn repeat_tag(ticket: &Any) -> Option<Result<FlightStream>> {
    if ticket.type_url != TAG_TYPE {
        return None;
    }
    let tag = str::from_utf8(&ticket.value).ok()?;
    Some(build_result(tag).and_then(results::one))
}

async fn write_each(service: &dyn StatementService, session: &Session, sql: &str, values: &RecordBatch) -> Result<i64> {
    let mut count = 0;
    for row in 0..values.num_rows() {
        count += count_rows(&run_write(service, session, sql, Some(values.slice(row, 1))).await?);
    }
    service.commit_writes(session).await?;
    Ok(count)
}

/// Returns the number at the end of a tag, or 0 if it has none.
fn count_rows(tag: &str) -> i64 {
    tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)
}

fn build_result(tag: &str) -> Result<RecordBatch> {
    let tags: ArrayRef = Arc::new(StringArray::from(vec![tag]));
    RecordBatch::try_from_iter([("result", tags)]).map_err(|error| MeshError::internal(error.to_string()))
}
