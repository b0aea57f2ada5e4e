//! Background statements, and cancelling queries.

use std::time::Duration;

use greylag_protocol::{
    ErrorCode, JobId, MeshError, QueryId, Result,
    statement::{JobState, Progress, Session, SessionOptions},
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use super::{
    call::Call,
    fault::ErrorDetail,
    handler::{Json, Path, Query},
    rows::{FormatQuery, Rows},
    sql::{StatementBody, respond},
};
use crate::identity::Need;

/// Longest wait of one call for the end of a job.
const WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Deserialize, IntoParams)]
pub(super) struct JobPath {
    /// The id that the job got when it was submitted.
    #[param(value_type = Uuid)]
    job: String,
}

#[derive(Deserialize, IntoParams)]
pub(super) struct QueryPath {
    /// The id in the header `greylag-query`, or in `system.queries`.
    #[param(value_type = Uuid)]
    query: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct WaitQuery {
    /// How long to wait for the job's end. No call waits for more than 30 seconds.
    #[param(value_type = Option<u64>)]
    wait_ms: Option<String>,
}

/// A background statement.
#[derive(Serialize, ToSchema)]
pub(super) struct Job {
    job: Uuid,
    state: State,
    /// Rows that are ready to be fetched.
    rows: u64,
    /// Where it runs or ran, such as `n3`. Only this node has its rows.
    node: String,
    /// Null unless it has failed.
    #[schema(required)]
    error: Option<ErrorDetail>,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = JobState)]
enum State {
    Running,
    Done,
    Failed,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Cancellation {
    /// False if the id is unknown.
    cancelled: bool,
}

fn parse_id(text: &str, what: &str) -> Result<Uuid> {
    text.parse().map_err(|_| MeshError::invalid_resource(format!("`{text}` is not the id of a {what}")))
}

fn unknown(job: JobId) -> MeshError {
    let message = format!("no coordinator knows the job `{}`: submit its statement again", job.0);
    MeshError::invalid_resource(message)
}

fn write_job(job: JobId, progress: &Progress) -> Result<Json<Job>> {
    let (state, error) = match &progress.state {
        JobState::Running => (State::Running, None),
        JobState::Done => (State::Done, None),
        JobState::Failed(error) => (State::Failed, Some(error.into())),
    };
    Json::new(&Job { job: job.0, state, rows: progress.rows, node: progress.node.to_string(), error })
}

pub(super) async fn submit(mut call: Call, body: StatementBody) -> Result<Json<Job>> {
    let session = call.session(Need::QUERY).await?;
    let statement = body.read(&mut call, &session).await?;
    let options = SessionOptions { resumable: true, ..session.options.clone() };
    let (session, job) = (Session { options, ..session }, JobId(Uuid::new_v4()));
    let progress = call.server.parts.front.service.submit(&session, job, &statement.sql, statement.row()?).await?;
    write_job(job, &progress)
}

pub(super) async fn progress(
    call: Call,
    Path(path): Path<JobPath>,
    Query(query): Query<WaitQuery>,
) -> Result<Json<Job>> {
    let (session, job) = (call.session(Need::QUERY).await?, JobId(parse_id(&path.job, "job")?));
    let wait = query.wait_ms.and_then(|millis| millis.parse().ok()).map_or(Duration::ZERO, Duration::from_millis);
    let progress = call.server.parts.front.service.progress(&session, job, wait.min(WAIT_MAX)).await?;
    write_job(job, &progress.ok_or_else(|| unknown(job))?)
}

pub(super) async fn rows(call: Call, Path(path): Path<JobPath>, Query(query): Query<FormatQuery>) -> Result<Rows> {
    let (session, job) = (call.session(Need::QUERY).await?, JobId(parse_id(&path.job, "job")?));
    let format = query.choose_format(&call)?;
    let service = &call.server.parts.front.service;
    if let Some(running) = service.results(&session, job).await? {
        return respond(running, format, &session, &call).await;
    }
    let progress = service.progress(&session, job, Duration::ZERO).await?.ok_or_else(|| unknown(job))?;
    let message = format!("the rows are at node {}: connect to it", progress.node);
    Err(MeshError::new(ErrorCode::ShuttingDown, message))
}

pub(super) async fn cancel(call: Call, Path(path): Path<JobPath>) -> Result<Json<Cancellation>> {
    let (session, job) = (call.session(Need::CANCEL).await?, JobId(parse_id(&path.job, "job")?));
    Json::new(&Cancellation { cancelled: call.server.parts.front.service.cancel_job(&session, job).await? })
}

pub(super) async fn cancel_query(call: Call, Path(path): Path<QueryPath>) -> Result<Json<Cancellation>> {
    let (session, query) = (call.session(Need::CANCEL).await?, QueryId(parse_id(&path.query, "query")?));
    Json::new(&Cancellation { cancelled: call.server.parts.front.service.cancel(&session, query).await? })
}
