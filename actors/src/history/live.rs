//! The statements and sub-query attempts of this node that run or have just ended, for `system.queries` and
//! `system.subqueries`. Each goes to the journal when it ends.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use greylag_protocol::{
    Epoch, ErrorClass, ErrorCode, MeshError, NodeId, QueryId,
    messages::{
        control::{OBSERVED_ROWS_MAX, QueryRow, SubqueryRow, WorkerProgress},
        history::HistoryKind,
        observed::RepeatedTask,
    },
    principal::Principal,
    step::{Step, StepTimes},
};
use tokio::time::{Duration, Instant};

use super::{
    Journal,
    recent::{Entry, Recent},
    records::Waiting,
    statements::{Attempt, QueryRecord, RUNNING, SQL_CHARS_MAX, Totals, cut_text},
};
use crate::{
    limits::admission_queue::Position,
    metrics::{self, Outcome},
    ports::planner::AttemptFigures,
};

/// Finished statements kept in memory.
const QUERIES_KEPT_MAX: usize = 200;
/// Finished attempts kept in memory.
const ATTEMPTS_KEPT_MAX: usize = 1_000;
/// Characters of a text in these two tables, whose rows have to fit into one message.
const SHOWN_CHARS_MAX: usize = 1_000;
/// Most repeated tasks that a statement's row lists.
const REPEATED_TASKS_MAX: usize = 100;

#[derive(Clone)]
pub struct QueryHistory(Arc<Shared>);

struct Shared {
    queries: Recent<QueryProgress>,
    attempts: Recent<AttemptProgress>,
    journal: Arc<Journal>,
    /// Statements that have ended, and those of them that have failed.
    ended: [AtomicU64; 2],
    /// Statements that have failed through no fault of their own.
    mesh_errors: AtomicU64,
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
            Self::At(Step::Execution) => RUNNING,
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

#[derive(Debug, Clone)]
struct QueryProgress {
    record: QueryRecord,
    stage: Stage,
    /// The moment of `started_unix_ms`.
    started: Instant,
    /// When the current step began.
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
            self.record.totals.times.add(step, spent);
        }
    }

    fn enter(&mut self, stage: Stage) {
        self.settle(Instant::now());
        self.stage = stage;
        stage.name().clone_into(&mut self.record.state);
        let elapsed_ms = self.since.saturating_duration_since(self.started).as_millis() as u64;
        self.record.ended_unix_ms = stage.is_over().then(|| self.record.started_unix_ms + elapsed_ms);
    }
}

#[derive(Debug, Clone)]
struct AttemptProgress {
    record: Attempt,
    started: Instant,
    over: bool,
}

impl AttemptProgress {
    fn settle(&mut self, now: Instant) {
        if !self.over {
            self.record.elapsed_us = now.saturating_duration_since(self.started).as_micros() as u64;
        }
    }
}

/// The journal shares the finished rows with the recent ones, so that ending a statement copies nothing.
macro_rules! write_as_record {
    ($($progress:ty),*) => {$(
        impl Waiting for $progress {
            fn get_kind(&self) -> HistoryKind {
                self.record.get_kind()
            }

            fn get_time(&self) -> u64 {
                self.record.get_time()
            }

            fn write_json(&self, out: &mut Vec<u8>) -> std::io::Result<()> {
                self.record.write_json(out)
            }
        }
    )*};
}

write_as_record!(QueryProgress, AttemptProgress);

impl QueryHistory {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        let queries = Recent::new(QUERIES_KEPT_MAX, journal.clone());
        let attempts = Recent::new(ATTEMPTS_KEPT_MAX, journal.clone());
        Self(Arc::new(Shared {
            queries,
            attempts,
            journal,
            ended: Default::default(),
            mesh_errors: Default::default(),
        }))
    }

    /// Opens a statement's row in the state `queued`.
    pub fn query(&self, mut record: QueryRecord) -> QueryEntry {
        let (stage, now) = (Stage::At(Step::Admission), Instant::now());
        record.state = stage.name().into();
        let (query, progress) =
            (record.query, QueryProgress { record, stage, started: now, since: now, position: None });
        QueryEntry(self.0.queries.open(query, progress), self.clone())
    }

    /// The entry of a statement that another coordinator lists. It keeps and counts nothing.
    pub fn unlisted(&self) -> QueryEntry {
        QueryEntry(self.0.queries.without_row(), self.clone())
    }

    /// Opens an attempt's row in the state `running`.
    pub fn attempt(&self, mut record: Attempt) -> AttemptEntry {
        record.sql.truncate(cut_text(&record.sql, SQL_CHARS_MAX).len());
        record.state = RUNNING.into();
        AttemptEntry(
            self.0.attempts.open(record.query, AttemptProgress { record, started: Instant::now(), over: false }),
        )
    }

    /// Running statements first, then queued ones, then the most recent, as this reader may see them.
    pub fn queries(&self, reader: &Principal) -> Vec<QueryRow> {
        let now = Instant::now();
        let show = |(at, mut progress): (usize, QueryProgress)| {
            progress.settle(now);
            let queue_position = progress.position.filter(|_| at < OBSERVED_ROWS_MAX).and_then(|place| place.ahead());
            QueryRow { queue_position, ..progress.record.show_to(reader, SHOWN_CHARS_MAX) }
        };
        // Only so many rows of another node arrive, and a burst in the queue must not hide what runs.
        let mut rows = self.0.queries.rows();
        rows.sort_by_key(|progress| (progress.stage.is_over(), progress.stage == Stage::At(Step::Admission)));
        rows.into_iter().enumerate().map(show).collect()
    }

    /// Visits the attempts of one statement that are still in memory.
    pub fn attempts_of(&self, query: QueryId, mut look: impl FnMut(&Attempt)) {
        self.0.attempts.visit(query, |progress| look(&progress.record));
    }

    pub fn measure_attempts(&self, query: QueryId) -> Vec<AttemptFigures> {
        let mut figures = Vec::new();
        self.0.attempts.visit(query, |AttemptProgress { record, started, over }| {
            let (source, ordinal) = (record.source.clone(), record.ordinal);
            let elapsed = if *over { Duration::from_micros(record.elapsed_us) } else { started.elapsed() };
            figures.push(AttemptFigures { source, ordinal, rows: record.rows, bytes: record.bytes, elapsed });
        });
        figures
    }

    /// Running attempts first, then the most recent, as this reader may see them.
    pub fn attempts(&self, reader: &Principal) -> Vec<SubqueryRow> {
        let now = Instant::now();
        let show = |mut progress: AttemptProgress| {
            progress.settle(now);
            progress.record.show_to(reader, SHOWN_CHARS_MAX)
        };
        self.0.attempts.rows().into_iter().filter_map(show).collect()
    }

    /// A run of the statement has these workers, which have done nothing yet.
    pub fn note_workers(&self, query: QueryId, nodes: &[NodeId]) {
        let workers = nodes.iter().map(|node| WorkerProgress { node: *node, tasks: 0, cpu_ms: 0 });
        self.0.queries.change_open(query, |progress| progress.record.workers = workers.collect());
    }

    /// Notes that a task of the statement has been started again.
    pub fn note_repeated_task(&self, query: QueryId, task: RepeatedTask) {
        self.0.queries.change_open(query, |progress| {
            if progress.record.repeated_tasks.len() < REPEATED_TASKS_MAX {
                progress.record.repeated_tasks.push(task);
            }
        });
    }

    pub fn change_worker(&self, query: QueryId, node: NodeId, change: impl FnOnce(&mut WorkerProgress)) {
        self.0.queries.change_open(query, |progress| {
            progress.record.workers.iter_mut().find(|worker| worker.node == node).map(change);
        });
    }

    /// Statements that have ended since the node started, and those of them that have failed.
    pub(crate) fn count_ended(&self) -> [u64; 2] {
        self.0.ended.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    /// Statements that have ended since the node started, and those of them that the mesh has failed.
    pub(crate) fn count_mesh_errors(&self) -> [u64; 2] {
        [&self.0.ended[0], &self.0.mesh_errors].map(|count| count.load(Ordering::Relaxed))
    }

    /// Counts a statement that has ended, with its error if it has failed.
    pub(crate) fn count_statement(&self, failure: Option<ErrorCode>) {
        let is_mesh_error = failure.is_some_and(|code| match code {
            ErrorCode::Deadline | ErrorCode::NodesLost => true,
            ErrorCode::RateExceeded | ErrorCode::PoolFull => false,
            code => code.class() != ErrorClass::Permanent,
        });
        let [all, failed] = &self.0.ended;
        all.fetch_add(1, Ordering::Relaxed);
        failed.fetch_add(failure.is_some().into(), Ordering::Relaxed);
        self.0.mesh_errors.fetch_add(is_mesh_error.into(), Ordering::Relaxed);
    }

    /// The rows of this kind that have not gone to the journal, as they are now.
    pub(crate) fn list_open(&self, kind: HistoryKind) -> Vec<Arc<dyn Waiting>> {
        match kind {
            HistoryKind::Queries => settle_all(self.0.queries.list_open(), QueryProgress::settle),
            HistoryKind::Subqueries => settle_all(self.0.attempts.list_open(), AttemptProgress::settle),
            _ => Vec::new(),
        }
    }

    /// Records once what has been running since the call before, so that it is known if it ends with the process.
    pub(crate) fn record_lasting(&self) {
        let mut queries = self.0.queries.take_lasting();
        queries.retain(|progress| !progress.stage.is_over());
        let attempts = settle_all(self.0.attempts.take_lasting(), AttemptProgress::settle);
        settle_all(queries, QueryProgress::settle).into_iter().chain(attempts).for_each(|row| self.0.journal.add(row));
    }
}

fn settle_all<R: Waiting + 'static>(rows: Vec<R>, settle: fn(&mut R, Instant)) -> Vec<Arc<dyn Waiting>> {
    let now = Instant::now();
    let share = |mut row: R| -> Arc<dyn Waiting> {
        settle(&mut row, now);
        Arc::new(row)
    };
    rows.into_iter().map(share).collect()
}

/// The row of a running statement. If this is dropped before the statement has ended, the statement counts as failed.
pub struct QueryEntry(Entry<QueryProgress>, QueryHistory);

impl QueryEntry {
    pub fn stage(&self, stage: Stage) {
        self.0.change(|progress| {
            // What still computes for a statement that has ended says nothing new.
            if !progress.stage.is_over() {
                progress.enter(stage);
            }
        });
    }

    pub fn waits(&self, position: Position) {
        self.0.change(|progress| progress.position = Some(position));
    }

    /// Sets the statement text without its values, after parsing.
    pub fn redacted(&self, sql: &str) {
        self.0.change(|progress| progress.record.redacted = Some(cut_text(sql, SQL_CHARS_MAX).to_owned()));
    }

    /// `kept_back` stays true after a new decision, because the totals include metrics from before it.
    pub fn decided(&self, epoch: Epoch, kept_back: bool) {
        self.0.change(|progress| {
            progress.record.epoch = Some(epoch);
            progress.record.kept_back |= kept_back;
        });
    }

    /// `times` are those of steps that run within planning and are also counted there.
    pub fn note_plan(&self, outline: Option<Arc<str>>, times: &StepTimes) {
        self.0.change(|QueryProgress { record, .. }| {
            record.plan = outline;
            times.iter().for_each(|(step, us)| record.totals.times.add(step, us));
        });
    }

    pub fn note_pool(&self, pool: &str) {
        self.0.change(|progress| progress.record.pool = Some(pool.to_owned()));
    }

    pub fn note_missing(&self, sources: Vec<String>) {
        self.0.change(|progress| progress.record.missing_sources = sources);
    }

    pub fn note_cache(&self, outcome: &'static str, age_ms: Option<u64>) {
        metrics::count_cache_lookup(outcome);
        self.0
            .change(|progress| (progress.record.cache, progress.record.cache_age_ms) = (Some(outcome.into()), age_ms));
    }

    /// Counts time that was spent for the statement before it arrived.
    pub fn add_time(&self, step: Step, time: Duration) {
        self.0.change(|progress| progress.record.totals.times.add(step, time.as_micros() as u64));
    }

    pub fn rows(&self, rows: u64, bytes: u64) {
        self.0.change(|progress| {
            progress.record.totals.rows += rows;
            progress.record.totals.bytes += bytes;
            metrics::returned(rows, bytes);
        });
    }

    pub fn charged(&self, cost: u64) {
        self.0.change(|progress| progress.record.totals.cost = cost);
    }

    /// The statement that was described at `described` runs now. The time between belongs to its client.
    pub fn continued(&self, described: Instant) {
        self.0.change(|progress| {
            let waited = described.elapsed();
            progress.record.started_unix_ms += waited.as_millis() as u64;
            progress.started += waited;
            progress.enter(Stage::At(Step::Admission));
        });
    }

    /// The totals, and the time at which the statement started.
    pub fn totals(&self) -> Option<(Totals, u64)> {
        self.0.change(|progress| {
            progress.settle(Instant::now());
            (progress.record.totals, progress.record.started_unix_ms)
        })
    }

    /// The query starts again, so the rows of the previous run do not count.
    pub fn restarted(&self) {
        metrics::query_restarted();
        self.0.change(|QueryProgress { record: QueryRecord { totals, .. }, .. }| {
            (totals.restarts, totals.rows, totals.bytes) = (totals.restarts + 1, 0, 0);
        });
    }

    pub fn error(&self, error: &MeshError) {
        self.0.change(|progress| progress.record.error = Some(error.clone()));
    }
}

impl Drop for QueryEntry {
    fn drop(&mut self) {
        let ended = self.0.change(|progress| {
            if !progress.stage.is_over() {
                progress.enter(Stage::Failed);
                progress.record.error.get_or_insert_with(|| MeshError::internal("the statement's actor was lost"));
            }
            let outcome = match progress.stage {
                Stage::Done => Outcome::Done,
                Stage::Cancelled => Outcome::Cancelled,
                _ => Outcome::Failed,
            };
            let record = &progress.record;
            let code = record.error.as_ref().map(|error| error.code);
            if let (Outcome::Failed, Some(agent), Some(code)) = (outcome, &record.agent, code) {
                metrics::count_agent_error(record.owner.organisation.as_deref().unwrap_or_default(), agent, code);
            }
            let latency = progress.since.saturating_duration_since(progress.started);
            (record.gateway.clone(), outcome, code, record.totals.times, latency)
        });
        if let Some((gateway, outcome, code, times, latency)) = ended {
            self.1.count_statement(matches!(outcome, Outcome::Failed).then(|| code.unwrap_or(ErrorCode::Internal)));
            metrics::statement(&gateway, outcome, code);
            metrics::record_latency(&gateway, outcome, latency);
            let taken = times.iter().filter(|(_, us)| *us > 0);
            taken.for_each(|(step, us)| metrics::step(step.name(), Duration::from_micros(us)));
        }
    }
}

/// The row of a running attempt. If this is dropped before the attempt has ended, the attempt counts as cancelled.
pub struct AttemptEntry(Entry<AttemptProgress>);

impl AttemptEntry {
    pub fn received(&self, rows: u64, bytes: u64) {
        self.0.change(|progress| {
            progress.record.rows += rows;
            progress.record.bytes += bytes;
        });
    }

    pub fn count_rows(&self) -> u64 {
        self.0.change(|progress| progress.record.rows).unwrap_or_default()
    }

    /// The attempt was started under a different rule than planned.
    pub fn rule(&self, rule: &str) {
        self.0.change(|progress| progress.record.rule = rule.into());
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
                let attempt = &mut progress.record;
                attempt.state = outcome.as_str().into();
                attempt.error = error.cloned();
                metrics::attempt(&attempt.source, &attempt.rule, outcome);
            }
        });
    }
}

impl Drop for AttemptEntry {
    fn drop(&mut self) {
        self.end(Outcome::Cancelled, None);
    }
}
