//! `submit_job`, `fetch_job` and `cancel_job`: background statements, as at the other gateways.

use std::time::Duration;

use greylag_protocol::{
    ErrorCode, JobId, MeshError, Result,
    statement::{JobState, Progress},
};
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Tools,
    page::{Cursor, Page, PageLimits},
    query::Statement,
};

/// Clients of MCP commonly give up after a minute.
pub(super) const WAIT_SECS_MAX: u64 = 30;
const WAIT_SECS_DEFAULT: u64 = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Fetch {
    job: Uuid,
    offset: Option<usize>,
    rows: Option<usize>,
    wait_seconds: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cancel {
    job: Uuid,
}

/// The error of a job that has failed.
fn describe_job(job: JobId, progress: &Progress) -> Result<Value> {
    let state = match &progress.state {
        JobState::Running => "running",
        JobState::Done => "done",
        JobState::Failed(error) => return Err(error.clone()),
    };
    Ok(json!({ "job": job.0, "state": state, "row_count": progress.rows }))
}

impl Tools<'_> {
    pub(super) async fn submit_job(self, statement: Statement) -> Result<Value> {
        let ((session, sql, parameters), job) = (statement.check(self.session)?, JobId(Uuid::new_v4()));
        describe_job(job, &self.service.submit(&session, job, &sql, parameters).await?)
    }

    pub(super) async fn fetch_job(self, Fetch { job, offset, rows, wait_seconds }: Fetch) -> Result<Value> {
        let (job, limits) = (JobId(job), PageLimits::for_model(rows)?);
        let wait = Duration::from_secs(wait_seconds.unwrap_or(WAIT_SECS_DEFAULT).min(WAIT_SECS_MAX));
        let unknown =
            || MeshError::invalid_resource(format!("no coordinator knows the job `{}`: submit its query again", job.0));
        let progress = self.service.progress(self.session, job, wait).await?.ok_or_else(unknown)?;
        let mut answer = describe_job(job, &progress)?;
        if progress.state == JobState::Running {
            return Ok(answer);
        }
        let elsewhere = || format!("the rows are at node {}: connect to it", progress.node);
        let running = self.service.results(self.session, job).await?;
        let running = running.ok_or_else(|| MeshError::new(ErrorCode::ShuttingDown, elsewhere()))?;
        let page = Page::read(running, &Cursor { rows: offset.unwrap_or_default(), digest: None }, limits).await?;
        let mut written = page.write();
        (answer["columns"], answer["rows"]) = (written["columns"].take(), written["rows"].take());
        for mark in ["missing_sources", "filtered_tables", "masked_columns"] {
            if let Some(names) = written.get(mark) {
                answer[mark] = names.clone();
            }
        }
        if let Some(next) = page.next {
            answer["next_offset"] = json!(next.rows);
        }
        Ok(answer)
    }

    pub(super) async fn cancel_job(self, Cancel { job }: Cancel) -> Result<Value> {
        Ok(json!({ "cancelled": self.service.cancel_job(self.session, JobId(job)).await? }))
    }
}
