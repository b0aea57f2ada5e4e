//! The coordinator's history of statements and sub-query attempts, for `system.queries` and `system.subqueries`.
//! [`disclosure`](crate::disclosure) decides which parts a reader can see.

use greylag_protocol::{
    Epoch, MeshError, NodeId, QueryId,
    messages::control::{QueryRow, SubqueryRow},
    owner::Owner,
    principal::Principal,
    step::{Step, StepTimes},
};
use tokio::time::{Duration, Instant};

use self::recent::{Entry, Recent};
use crate::{
    disclosure::{self, VisibleMetrics},
    limits::admission_queue::Position,
    metrics::{self, Outcome},
    ports::planner::{AttemptFigures, Undivided},
};

mod recent;

/// Finished statements kept in memory.
pub const QUERIES_KEPT_MAX: usize = 200;
/// Finished attempts kept in memory.
pub const ATTEMPTS_KEPT_MAX: usize = 1_000;
/// Characters of the statement text that are kept.
pub const SQL_CHARS_MAX: usize = 1_000;

#[derive(Debug, Clone)]
pub struct QueryHistory {
    queries: Recent<QueryProgress>,
    attempts: Recent<AttemptProgress>,
}

/// Where a statement is, as `system.queries` shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    At(Step),
    Done,
    Failed,
    Cancelled,
}

impl Stage {
    pub fn name(self) -> &'static str {
        match self {
            Self::At(Step::Admission) => "queued",
            Self::At(Step::Tables | Step::Decision) => "deciding",
            Self::At(Step::Execution) => "running",
            Self::At(_) => "planning",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    fn is_over(self) -> bool {
        !matches!(self, Self::At(_))
    }
}

/// Shown instead of a statement whose values could not be removed because it cannot be parsed.
pub const UNREADABLE: &str = "(a statement that could not be read)";

/// Resource use of a statement so far.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    pub times: StepTimes,
    pub rows: u64,
    pub bytes: u64,
    /// Micro-credits.
    pub cost: u64,
    pub restarts: u32,
}

/// A statement's row without the columns that depend on the reader, and when its current step began.
#[derive(Debug, Clone)]
struct QueryProgress {
    row: QueryRow,
    owner: Owner,
    /// The text without values, available once the statement has been parsed.
    redacted: Option<String>,
    /// See [`disclosure::is_kept_back`].
    kept_back: bool,
    totals: Totals,
    error: Option<MeshError>,
    stage: Stage,
    since: Instant,
    /// Set while the statement waits in the admission queue.
    position: Option<Position>,
}

impl QueryProgress {
    /// Adds the time since the last call to the current step.
    fn settle(&mut self, now: Instant) {
        let spent = now.saturating_duration_since(self.since).as_micros() as u64;
        self.since = now;
        if let Stage::At(step) = self.stage {
            self.totals.times.add(step, spent);
        }
    }

    fn shown_to(self, reader: &Principal) -> QueryRow {
        let own = self.owner.is(reader);
        let visible_metrics = disclosure::visible_metrics(reader, &self.owner, self.kept_back);
        let (returned, all) = (visible_metrics >= VisibleMetrics::Returned, visible_metrics == VisibleMetrics::All);
        QueryRow {
            sql: if own { self.row.sql } else { self.redacted.unwrap_or_else(|| UNREADABLE.to_owned()) },
            queue_position: self.position.and_then(|position| position.ahead()),
            times: all.then_some(self.totals.times),
            rows: returned.then_some(self.totals.rows),
            bytes: returned.then_some(self.totals.bytes),
            cost: all.then_some(self.totals.cost),
            restarts: self.totals.restarts,
            error: self.error.map(|error| disclosure::shown(&error, reader, &self.owner)),
            own,
            ..self.row
        }
    }
}

/// A sub-query attempt, for the audit log and for its row.
#[derive(Debug, Clone)]
pub struct Attempt {
    row: SubqueryRow,
    owner: Owner,
    kept_back: bool,
    undivided: Undivided,
    pub rows: u64,
    pub bytes: u64,
    elapsed_us: u64,
    error: Option<MeshError>,
}

impl Attempt {
    pub fn source(&self) -> &str {
        &self.row.source
    }

    pub fn edge(&self) -> NodeId {
        self.row.edge
    }

    /// The metrics of an attempt describe what was read, not what was returned, so a reader sees all of them or none.
    /// Parts and moves follow from the size of tables, so they are such metrics too.
    fn shown_to(mut self, reader: &Principal) -> Option<SubqueryRow> {
        let own = self.owner.is(reader);
        let all = disclosure::visible_metrics(reader, &self.owner, self.kept_back) == VisibleMetrics::All;
        if self.kept_back && !all {
            let Undivided::Shown { ordinal, sql } = self.undivided else { return None };
            self.row.ordinal = ordinal;
            self.row.sql = sql.as_deref().map_or(self.row.sql, cut);
        }
        Some(SubqueryRow {
            sql: if own { self.row.sql } else { disclosure::without_values(&self.row.sql) },
            rows: all.then_some(self.rows),
            bytes: all.then_some(self.bytes),
            elapsed_us: all.then_some(self.elapsed_us),
            error: self.error.map(|error| disclosure::shown(&error, reader, &self.owner)),
            own,
            ..self.row
        })
    }
}

#[derive(Debug, Clone)]
struct AttemptProgress {
    attempt: Attempt,
    started: Instant,
    over: bool,
}

impl AttemptProgress {
    fn settle(&mut self, now: Instant) {
        if !self.over {
            self.attempt.elapsed_us = now.saturating_duration_since(self.started).as_micros() as u64;
        }
    }
}

impl Default for QueryHistory {
    fn default() -> Self {
        Self { queries: Recent::new(QUERIES_KEPT_MAX), attempts: Recent::new(ATTEMPTS_KEPT_MAX) }
    }
}

impl QueryHistory {
    /// Opens a statement's row in the state `queued`.
    pub fn query(&self, mut row: QueryRow, owner: Owner) -> QueryEntry {
        row.sql = cut(&row.sql);
        let stage = Stage::At(Step::Admission);
        row.state = stage.name().into();
        QueryEntry(self.queries.open(
            row.query,
            QueryProgress {
                row,
                owner,
                redacted: None,
                kept_back: false,
                totals: Totals::default(),
                error: None,
                stage,
                since: Instant::now(),
                position: None,
            },
        ))
    }

    /// The entry of a statement that another coordinator lists. It keeps and counts nothing.
    pub fn unlisted(&self) -> QueryEntry {
        QueryEntry(self.queries.without_row())
    }

    /// Opens an attempt's row in the state `running`.
    pub fn attempt(&self, mut row: SubqueryRow, owner: Owner, kept_back: bool, undivided: Undivided) -> AttemptEntry {
        row.sql = cut(&row.sql);
        row.state = "running".into();
        let attempt = Attempt { row, owner, kept_back, undivided, rows: 0, bytes: 0, elapsed_us: 0, error: None };
        AttemptEntry(
            self.attempts.open(attempt.row.query, AttemptProgress { attempt, started: Instant::now(), over: false }),
        )
    }

    /// Running statements first, then the most recent, as this reader may see them.
    pub fn queries(&self, reader: &Principal) -> Vec<QueryRow> {
        let now = Instant::now();
        let settled = |mut progress: QueryProgress| {
            progress.settle(now);
            progress.shown_to(reader)
        };
        self.queries.rows().into_iter().map(settled).collect()
    }

    /// Visits the attempts of one statement that are still in the history.
    pub fn attempts_of(&self, query: QueryId, mut look: impl FnMut(&Attempt)) {
        self.attempts.visit(query, |progress| look(&progress.attempt));
    }

    pub fn measure_attempts(&self, query: QueryId) -> Vec<AttemptFigures> {
        let mut figures = Vec::new();
        self.attempts.visit(query, |AttemptProgress { attempt, started, over }| {
            let (source, ordinal) = (attempt.row.source.clone(), attempt.row.ordinal);
            let elapsed = if *over { Duration::from_micros(attempt.elapsed_us) } else { started.elapsed() };
            figures.push(AttemptFigures { source, ordinal, rows: attempt.rows, bytes: attempt.bytes, elapsed });
        });
        figures
    }

    /// Running attempts first, then the most recent, as this reader may see them.
    pub fn attempts(&self, reader: &Principal) -> Vec<SubqueryRow> {
        let now = Instant::now();
        let settled = |mut progress: AttemptProgress| {
            progress.settle(now);
            progress.attempt.shown_to(reader)
        };
        self.attempts.rows().into_iter().filter_map(settled).collect()
    }
}

/// The row of a running statement. If this is dropped before the statement has ended, the statement counts as failed.
#[derive(Debug)]
pub struct QueryEntry(Entry<QueryProgress>);

impl QueryEntry {
    pub fn stage(&self, stage: Stage) {
        self.0.change(|progress| {
            // What still computes for a statement that has ended says nothing new.
            if progress.stage.is_over() {
                return;
            }
            progress.settle(Instant::now());
            progress.stage = stage;
            progress.row.state = stage.name().into();
        });
    }

    pub fn waits(&self, position: Position) {
        self.0.change(|progress| progress.position = Some(position));
    }

    /// Sets the statement text without its values, after parsing.
    pub fn redacted(&self, sql: &str) {
        self.0.change(|progress| progress.redacted = Some(cut(sql)));
    }

    /// `kept_back` stays true after a new decision, because the totals include metrics from before it.
    pub fn decided(&self, epoch: Epoch, kept_back: bool) {
        self.0.change(|progress| {
            progress.row.epoch = Some(epoch);
            progress.kept_back |= kept_back;
        });
    }

    /// Adds the times of steps that run within another step and are also counted there.
    pub fn times(&self, times: &StepTimes) {
        self.0.change(|progress| times.iter().for_each(|(step, us)| progress.totals.times.add(step, us)));
    }

    pub fn rows(&self, rows: u64, bytes: u64) {
        self.0.change(|progress| {
            progress.totals.rows += rows;
            progress.totals.bytes += bytes;
            metrics::returned(rows, bytes);
        });
    }

    pub fn charged(&self, cost: u64) {
        self.0.change(|progress| progress.totals.cost = cost);
    }

    /// The statement that was described at `described` runs now. The time between belongs to its client.
    pub fn continued(&self, described: Instant) {
        self.0.change(|progress| {
            progress.settle(Instant::now());
            progress.row.started_unix_ms += described.elapsed().as_millis() as u64;
            progress.stage = Stage::At(Step::Admission);
        });
    }

    /// The totals, and the time at which the statement started.
    pub fn totals(&self) -> Option<(Totals, u64)> {
        self.0.change(|progress| {
            progress.settle(Instant::now());
            (progress.totals, progress.row.started_unix_ms)
        })
    }

    /// The query starts again, so the rows of the previous run do not count.
    pub fn restarted(&self) {
        metrics::query_restarted();
        self.0.change(|progress| {
            progress.totals.restarts += 1;
            progress.totals.rows = 0;
            progress.totals.bytes = 0;
        });
    }

    pub fn error(&self, error: &MeshError) {
        self.0.change(|progress| progress.error = Some(error.clone()));
    }
}

impl Drop for QueryEntry {
    fn drop(&mut self) {
        let ended = self.0.change(|progress| {
            progress.settle(Instant::now());
            if !progress.stage.is_over() {
                progress.stage = Stage::Failed;
                progress.row.state = Stage::Failed.name().into();
                progress.error.get_or_insert_with(|| MeshError::internal("the statement's actor was lost"));
            }
            let outcome = match progress.stage {
                Stage::Done => Outcome::Done,
                Stage::Cancelled => Outcome::Cancelled,
                _ => Outcome::Failed,
            };
            let code = progress.error.as_ref().map(|error| error.code);
            (progress.row.gateway.clone(), outcome, code, progress.totals.times)
        });
        if let Some((gateway, outcome, code, times)) = ended {
            metrics::statement(&gateway, outcome, code);
            let taken = times.iter().filter(|(_, us)| *us > 0);
            taken.for_each(|(step, us)| metrics::step(step.name(), Duration::from_micros(us)));
        }
    }
}

/// The row of a running attempt. If this is dropped before the attempt has ended, the attempt counts as cancelled.
#[derive(Debug)]
pub struct AttemptEntry(Entry<AttemptProgress>);

impl AttemptEntry {
    pub fn received(&self, rows: u64, bytes: u64) {
        self.0.change(|progress| {
            progress.attempt.rows += rows;
            progress.attempt.bytes += bytes;
        });
    }

    /// The attempt was started under a different rule than planned.
    pub fn rule(&self, rule: &str) {
        self.0.change(|progress| progress.attempt.row.rule = rule.into());
    }

    pub fn done(&self) {
        self.end(Outcome::Done, None);
    }

    pub fn failed(&self, error: &MeshError) {
        self.end(Outcome::Failed, Some(error));
    }

    fn end(&self, outcome: Outcome, error: Option<&MeshError>) {
        self.0.change(|progress| {
            if !progress.over {
                progress.settle(Instant::now());
                progress.over = true;
                let attempt = &mut progress.attempt;
                attempt.row.state = outcome.as_str().into();
                attempt.error = error.cloned();
                metrics::attempt(&attempt.row.source, &attempt.row.rule, outcome);
            }
        });
    }
}

impl Drop for AttemptEntry {
    fn drop(&mut self) {
        self.end(Outcome::Cancelled, None);
    }
}

fn cut(sql: &str) -> String {
    sql.chars().take(SQL_CHARS_MAX).collect()
}
