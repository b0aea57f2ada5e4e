//! Statements that clients send in place of a ticket. That saves them `GetFlightInfo`, which would plan the statement and
//! return a ticket and its columns; the result begins with the columns anyway.

use greylag_client::wire::GATEWAYS_HEADER;
use greylag_protocol::{ErrorCode, MeshError, Result, sql::writes::is_write, statement::Session};
use tonic::{Response, metadata::MetadataMap};

use super::{
    gateway::Gateway,
    headers::{follows, resume},
    messages::header_value,
    results::{self, FlightStream},
    ticket::{Purpose, Ticket},
};
use crate::{clock::now_unix_ms, session::Setting};

/// Runs a statement, or changes an option of the session. A client that can continue at another gateway learns the
/// others from a header.
pub(super) async fn run(
    gateway: &Gateway,
    session: Session,
    mut sql: String,
    headers: &MetadataMap,
) -> Result<Response<FlightStream>> {
    if let Some(setting) = Setting::parse(&sql)? {
        match setting.question(&session.options)? {
            Some(question) => sql = question,
            None => return gateway.set(&session, &setting, results::nothing()),
        }
    }
    if follows(headers) && is_write(&sql) {
        let message =
            "a client that repeats lost calls can write only with a ticket; upgrade it, or call GetFlightInfo first";
        return Err(MeshError::new(ErrorCode::ReadOnly, message));
    }
    let learns = session.options.resumable && follows(headers);
    let ticket = Ticket::new(Purpose::Statement, &session.principal, &sql, session.options.clone(), now_unix_ms());
    let mut response = gateway.run(session, ticket, resume(headers)?).await?;
    let others: Vec<_> = gateway.locations(learns).into_iter().map(|location| location.uri).collect();
    if !others.is_empty() {
        response.metadata_mut().insert(GATEWAYS_HEADER, header_value(others.join(" "))?);
    }
    Ok(response)
}
