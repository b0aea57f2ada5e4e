//! The calls about background statements. Any coordinator answers them, and asks the others about a job that it does
//! not run itself. `jobs` keeps the jobs of this node.
//!
//! A background statement is a ticket, not an entry of the log. The ticket contains the whole statement, and a
//! coordinator that does not know it starts it.

use std::time::Duration;

use arrow::array::RecordBatch;
use greylag_protocol::{
    JobId, Result,
    messages::control::{ControlReply, ControlRequest, JobNote},
    resume::ResumePoint,
    statement::{Progress, RunningStatement, Session, SessionOptions},
};
use tokio::time::timeout;

use super::{
    jobs::{Job, access, notes::Known},
    statements::Statements,
};

impl Statements {
    pub async fn submit(
        &self,
        session: &Session,
        job: JobId,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<Progress> {
        if let Some(known) = self.progress(session, job, Duration::ZERO).await? {
            return Ok(known);
        }
        self.check_stays()?;
        let coordinator = self.coordinator().await?;
        let statements = Self::new(self.ctx.clone());
        self.note(job, JobNote::Begins).await?.check()?;
        let mut session = session.clone();
        let sql = sql.to_owned();
        let principal = session.principal.clone();
        session.options = SessionOptions { resumable: true, resume: ResumePoint::default(), ..session.options };
        let start = |access| async move { statements.run(&session, &sql, parameters, Some(access)).await };
        let begun = coordinator.jobs.begin(&self.ctx, job, &principal, start);
        self.note_end(job, begun.as_ref().ok().cloned());
        Ok(begun?.progress(self.ctx.node))
    }

    pub async fn progress(&self, session: &Session, job: JobId, wait: Duration) -> Result<Option<Progress>> {
        if let Some(found) = self.coordinator().await?.granted(job, &session.principal, &session.gateway).await? {
            // Whether it has ended or the time is up, this is how far it is.
            let _ = timeout(wait, found.ended()).await;
            return Ok(Some(found.progress(self.ctx.node)));
        }
        let request = ControlRequest::JobProgress {
            job,
            principal: session.principal.clone(),
            origin: session.gateway.to_string(),
        };
        let answers = self.ask_others(request).await?;
        Ok(answers.into_iter().find_map(|answer| match answer {
            Ok(ControlReply::Progress(progress)) => progress,
            _ => None,
        }))
    }

    pub async fn results(&self, session: &Session, job: JobId) -> Result<Option<RunningStatement>> {
        let coordinator = self.coordinator().await?;
        let Some(found) = coordinator.granted(job, &session.principal, &session.gateway).await? else {
            return Ok(None);
        };
        let results = found.results(session.options.resume).await?;
        // Whoever has waited for the first row may have lost the permission meanwhile.
        let Some(access) = found.access().get() else { return Ok(Some(results)) };
        if !access.holds(&self.ctx, &session.principal, &session.gateway).await? {
            return Ok(None);
        }
        let batches = access::watched(&self.ctx, session, access, results.batches);
        Ok(Some(RunningStatement { batches, ..results }))
    }

    pub async fn cancel_job(&self, session: &Session, job: JobId) -> Result<bool> {
        let here = self.coordinator().await?.cancel_job(job, &session.principal);
        let request = ControlRequest::CancelJob { job, principal: session.principal.clone() };
        let there = self.ask_others(request).await?;
        let cancelled = here || there.into_iter().any(|answer| matches!(answer, Ok(ControlReply::Cancelled(true))));
        if cancelled {
            // The one that ran it knows already, so that no poll begins it in between.
            self.note(job, JobNote::Cancelled).await?;
        }
        Ok(cancelled)
    }

    /// Has every coordinator remember something of a job. Returns what was known of it before.
    async fn note(&self, job: JobId, note: JobNote) -> Result<Known> {
        let here = self.coordinator().await?.notes.note(job, note);
        let answers = self.ask_others(ControlRequest::NoteJob { job, note }).await?;
        let there = answers.into_iter().filter_map(|answer| match answer {
            Ok(ControlReply::JobNoted { begun, cancelled }) => Some(Known { begun, cancelled }),
            _ => None,
        });
        Ok(there.fold(here, Known::and))
    }

    /// Tells that a job has ended as soon as it has; one that did not begin has ended.
    fn note_end(&self, id: JobId, job: Option<Job>) {
        let statements = Self::new(self.ctx.clone());
        let noting = async move {
            if let Some(job) = job {
                job.ended().await;
            }
            // Who is not told takes this coordinator for lost with it, and counts that once.
            let _ = statements.note(id, JobNote::Ended).await;
        };
        drop(self.ctx.environment.queries.spawn(Box::pin(noting)));
    }
}
