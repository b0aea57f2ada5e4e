//! Background statements, through Flight's `PollFlightInfo`. The first poll contains a statement: it starts the job and
//! returns a descriptor for further polls. A reply without a descriptor means that the job is done. Rows can be fetched
//! at any time, through any gateway.
//!
//! The descriptor contains the whole statement, sealed. If the coordinator that ran it is lost, the next poll restarts
//! the statement at another one, and a client that has read part of the rows continues from there.

use std::time::Duration;

use arrow_flight::{
    FlightDescriptor, FlightInfo, PollInfo,
    sql::{Any, Command, CommandStatementQuery, ProstMessageExt, TicketStatementQuery},
};
use greylag_protocol::{
    JobId, MeshError, Result,
    statement::{JobState, Progress, RunningStatement, Session, SessionOptions},
};
use prost::Message;
use prost_types::Timestamp;

use super::{
    gateway::Gateway,
    messages::{command, schema_message},
    parameters,
    ticket::{Purpose, Ticket},
};
use crate::{client_types::result_schema, clock::now_unix_ms};

/// How long one poll waits for the job to finish.
pub const POLL_WAIT_MAX: Duration = Duration::from_secs(2);

/// Handles one poll. `follows`: whether the client supports failover to other servers.
pub(super) async fn poll(
    gateway: &Gateway,
    session: &Session,
    descriptor: &FlightDescriptor,
    follows: bool,
) -> Result<PollInfo> {
    let (ticket, progress) = match again(gateway, session, descriptor)? {
        Some(ticket) => {
            let job = JobId(ticket.nonce);
            let progress = match gateway.service.progress(session, job, POLL_WAIT_MAX).await? {
                Some(progress) => progress,
                None => submit(gateway, session, &ticket).await?,
            };
            (ticket, progress)
        }
        None => {
            let Command::CommandStatementQuery(query) = command(&descriptor.cmd)? else {
                return Err(MeshError::unsupported("only statements can be polled"));
            };
            let ticket = begin(gateway, session, &query).await?;
            let progress = submit(gateway, session, &ticket).await?;
            (ticket, progress)
        }
    };
    answer(gateway, &ticket, progress, follows)
}

/// The ticket in a poll after the first.
fn again(gateway: &Gateway, session: &Session, descriptor: &FlightDescriptor) -> Result<Option<Ticket>> {
    let handle = Any::decode(&*descriptor.cmd).ok().and_then(|any| any.unpack::<TicketStatementQuery>().ok()).flatten();
    let Some(handle) = handle else { return Ok(None) };
    let (sealer, sealed) = (gateway.sealer.as_ref(), &handle.statement_handle);
    Ticket::open(sealer, sealed, &[Purpose::Job], &session.principal, now_unix_ms()).map(Some)
}

async fn begin(gateway: &Gateway, session: &Session, query: &CommandStatementQuery) -> Result<Ticket> {
    let described = gateway.service.describe(session, &query.query, None).await?;
    let options = SessionOptions { resumable: true, ..session.options.clone() };
    let mut ticket = Ticket::new(Purpose::Job, &session.principal, &query.query, options, now_unix_ms());
    ticket.schema = schema_message(&result_schema(&described.schema))?.to_vec();
    Ok(ticket)
}

async fn submit(gateway: &Gateway, session: &Session, ticket: &Ticket) -> Result<Progress> {
    let session = Session { options: ticket.options.clone(), ..session.clone() };
    let parameters = ticket.parameters.as_ref().map(parameters::read).transpose()?;
    gateway.service.submit(&session, JobId(ticket.nonce), &ticket.sql, parameters).await
}

/// Streams the job's rows, from the beginning or from the session's resume point. If no coordinator knows the job, it
/// is started here. `None` if it runs at another coordinator.
pub(super) async fn results(gateway: &Gateway, session: &Session, ticket: &Ticket) -> Result<Option<RunningStatement>> {
    let job = JobId(ticket.nonce);
    if let Some(running) = gateway.service.results(session, job).await? {
        return Ok(Some(running));
    }
    submit(gateway, session, ticket).await?;
    gateway.service.results(session, job).await
}

fn answer(gateway: &Gateway, ticket: &Ticket, progress: Progress, follows: bool) -> Result<PollInfo> {
    let handle = TicketStatementQuery { statement_handle: ticket.seal(gateway.sealer.as_ref())?.into() };
    let descriptor = FlightDescriptor::new_cmd(handle.as_any().encode_to_vec());
    let info = gateway.statement_info(ticket, ticket.schema.clone().into(), descriptor.clone(), follows)?;
    let (total_records, next) = match progress.state {
        JobState::Running => (-1, Some(descriptor)),
        JobState::Done => (i64::try_from(progress.rows).unwrap_or(-1), None),
        JobState::Failed(error) => return Err(error),
    };
    let seconds = i64::try_from(ticket.expires_unix_ms / 1_000).unwrap_or(i64::MAX);
    let expires = Timestamp { seconds, nanos: 0 };
    let info = FlightInfo { total_records, ..info };
    // Progress is unknown until the statement ends.
    let progress = next.is_none().then_some(1.0);
    Ok(PollInfo { info: Some(info), flight_descriptor: next, progress, expiration_time: Some(expires) })
}
