//! The life of a statement on one page.
//!
//! Types hold the order: planning needs a [`Grant`](crate::ports::planner::Grant), which only a policy decision makes,
//! and execution needs a [`Prepared`], which only planning makes. Dropping a future of this file cancels the statement,
//! down to its sources.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_config::AuditMode;
use greylag_protocol::{Result, step::Step};

use super::{
    admission, audit, cost, decision, execute, moved, pins,
    planning::{self, Authorized, Planned, Prepared},
    quota,
    restart::{Again, Restarts},
    state::Query,
    tables,
};
use crate::{audit::UnderWay, ports::planner::References, task::computed};

/// Longest text that begins on shared threads, bytes. A shorter one leaves them if it takes many steps to parse.
const SHORT_BYTES_MAX: usize = 4 << 10;

/// Runs a statement, from admission to its last row.
pub async fn run(query: Arc<Query>) -> Result<()> {
    let permit = query.step(Step::Admission, admission::enter(&query)).await?;
    let ctx = query.ctx().clone();
    if let Some(agreed) = query.moved.clone() {
        return computed(&ctx.computing, Cores::All, "a statement", permit, moved::run_here(query, agreed)).await;
    }
    let mut statement = Statement::of(&query, true);
    let mut cores = statement.cores(&query);
    loop {
        let work = statement.run(query.clone(), cores);
        match computed(&ctx.computing, cores, "a statement", permit.clone(), work).await? {
            Some(more) => (statement, cores) = more,
            None => return Ok(()),
        }
    }
}

/// Plans a statement without running it: what `GetFlightInfo` and prepared statements ask for.
pub async fn describe(query: Arc<Query>) -> Result<Prepared> {
    let permit = query.step(Step::Admission, admission::enter(&query)).await?;
    let ctx = query.ctx().clone();
    let mut statement = Statement::of(&query, false);
    let mut cores = statement.cores(&query);
    loop {
        let described = query.clone();
        let work = async move { Ok((statement.plan(&described, cores).await?, statement)) };
        match computed(&ctx.computing, cores, "planning", permit.clone(), work).await? {
            (Some(prepared), _) => return Ok(prepared),
            (None, unplanned) => (statement, cores) = (unplanned, Cores::One),
        }
    }
}

/// Gets the decision about a statement, and then, if it `pins`, the versions of its tables. If these have other columns,
/// it is decided on again.
pub async fn authorize(query: &Query, tables: References, restarts: &Restarts, pins: bool) -> Result<Authorized> {
    let grant = query.step(Step::Decision, decision::authorize(query, &tables, restarts)).await?;
    let pinned = if pins { query.step(Step::Snapshot, pins::pin(query, &tables, restarts)).await? } else { None };
    let Some(tables) = pinned else { return Ok((tables, grant)) };
    let grant = query.step(Step::Decision, decision::authorize(query, &tables, restarts)).await?;
    pins::check_past_columns(&tables, &grant)?;
    Ok((tables, grant))
}

/// A statement that has been admitted. It may compute for long, and then has threads of its own: one to plan on, and
/// more if its plan uses more. A look-up whose like has been planned before shares its threads from beginning to end.
struct Statement {
    /// Once it has been planned.
    prepared: Option<Prepared>,
    /// What is known of it otherwise, if it is to be planned on more cores.
    authorized: Option<Authorized>,
    restarts: Restarts,
    noted: Option<Arc<UnderWay>>,
    /// Whether it is to be run, and not only described.
    runs: bool,
    /// Whether `prepared` fits the versions that it is to read.
    is_pinned: bool,
}

impl Statement {
    fn of(query: &Query, runs: bool) -> Self {
        let (prepared, restarts) = (query.take_described(), Restarts::after(query.resumes_after()));
        Self { prepared, authorized: None, restarts, noted: None, runs, is_pinned: false }
    }

    /// What it begins on. In strict mode its note waits for the disk, and its thread with it.
    fn cores(&self, query: &Query) -> Cores {
        let least = if query.ctx().audit.mode() == AuditMode::Strict { Cores::One } else { Cores::Shared };
        match &self.prepared {
            Some(prepared) => prepared.plan.cores().max(least),
            None if query.sql.len() > SHORT_BYTES_MAX => Cores::One,
            None => least,
        }
    }

    /// Its plan, after the decision about its tables. `None` if making one would hold up other work on these cores.
    async fn plan(&mut self, query: &Query, cores: Cores) -> Result<Option<Prepared>> {
        if self.noted.is_none() {
            self.noted = Some(audit::under_way(query)?);
        }
        if let Some(prepared) = self.prepared.take() {
            // A description has not pinned anything for the run.
            let references = &prepared.references;
            if self.is_pinned
                || query.step(Step::Snapshot, pins::pin(query, references, &self.restarts)).await?.is_none()
            {
                self.is_pinned = true;
                return Ok(Some(prepared));
            }
        }
        loop {
            let authorized = match self.authorized.take() {
                Some(authorized) => authorized,
                None => {
                    let tables = tables::resolve_on(query, self.restarts.take_changed(), cores);
                    let Some(tables) = query.step(Step::Tables, tables).await? else { return Ok(None) };
                    self.is_pinned = self.runs || pins::needs_versions(query, &tables);
                    authorize(query, tables, &self.restarts, self.is_pinned).await?
                }
            };
            match query.step(Step::Planning, planning::plan(query, authorized, &self.restarts, cores)).await {
                Ok(Planned::Ready(prepared)) => return Ok(Some(prepared)),
                Ok(Planned::Later(authorized)) => {
                    self.authorized = Some(authorized);
                    return Ok(None);
                }
                Err(error) if self.restarts.replans(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Runs it to its last row. Returns it with the cores that it needs if these are too few.
    async fn run(mut self, query: Arc<Query>, cores: Cores) -> Result<Option<(Self, Cores)>> {
        loop {
            let Some(prepared) = self.plan(&query, cores).await? else { return Ok(Some((self, Cores::One))) };
            let needed = prepared.plan.cores();
            if needed > cores {
                self.prepared = Some(prepared);
                return Ok(Some((self, needed)));
            }
            let estimate = query.step(Step::Cost, cost::check(&query, &prepared)).await?;
            let account = query.step(Step::Quota, quota::reserve(&query, &estimate)).await?;
            query.step(Step::Audit, audit::begin(&query)).await?;
            query.announce(&prepared)?;
            loop {
                let run = execute::run(&query, &prepared, Some(&account), &self.restarts);
                let Err(failure) = query.step(Step::Execution, run).await else { return Ok(None) };
                let has_lost_version = query.pins.lock().note_failure(&failure)?;
                match execute::again(&query, &mut self.restarts, failure).await? {
                    Some(_) if has_lost_version => break self.restarts.forget_snapshot_loss(),
                    Some(Again::Run) => {}
                    Some(Again::Plan) => break,
                    // The result was complete without the lost rows.
                    None => return Ok(None),
                }
            }
        }
    }
}
