//! The records of statements and of the attempts of their sub-queries, and what a reader may see of them:
//! [`disclosure`](crate::disclosure) has the rules.

use std::sync::Arc;

use greylag_protocol::{
    Epoch, MeshError, NodeId, QueryId,
    messages::{
        control::{QueryRow, SubqueryRow, WorkerProgress},
        history::HistoryKind,
        observed::RepeatedTask,
    },
    owner::Owner,
    principal::{Principal, Priority},
    statement::Session,
    step::StepTimes,
};
use serde::{Deserialize, Serialize};

use super::records::{Record, RunningKey};
use crate::{
    disclosure::{self, VisibleMetrics},
    ports::planner::Undivided,
};

/// Characters of a statement's text that are kept.
pub const SQL_CHARS_MAX: usize = 16_000;
/// Shown instead of a statement whose values could not be removed because it cannot be parsed.
pub const UNREADABLE: &str = "(a statement that could not be read)";
pub(super) const RUNNING: &str = "running";
const FAILED: &str = "failed";

/// Resource use of a statement so far.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Totals {
    pub times: StepTimes,
    pub rows: u64,
    pub bytes: u64,
    /// Micro-credits.
    pub cost: u64,
    pub restarts: u32,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct QueryRecord {
    pub(super) query: QueryId,
    coordinator: NodeId,
    pub(super) owner: Owner,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) agent: Option<String>,
    priority: Priority,
    pub(super) gateway: String,
    pub(super) state: String,
    sql: String,
    /// The text without values, available once the statement has been parsed.
    pub(super) redacted: Option<String>,
    pub(super) started_unix_ms: u64,
    pub(super) ended_unix_ms: Option<u64>,
    pub(super) epoch: Option<Epoch>,
    /// See [`disclosure::is_kept_back`].
    pub(super) kept_back: bool,
    pub(super) totals: Totals,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<MeshError>,
    pub(super) plan: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) workers: Vec<WorkerProgress>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) missing_sources: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cache: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cache_age_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) repeated_tasks: Vec<RepeatedTask>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pool: Option<String>,
}

impl QueryRecord {
    pub fn new(query: QueryId, coordinator: NodeId, session: &Session, sql: &str, started_unix_ms: u64) -> Self {
        let principal = &session.principal;
        Self {
            query,
            coordinator,
            owner: Owner::from(principal),
            agent: principal.agent_id().map(str::to_owned),
            priority: principal.priority(),
            gateway: session.gateway.to_string(),
            state: String::new(),
            sql: cut_text(sql, SQL_CHARS_MAX).to_owned(),
            redacted: None,
            started_unix_ms,
            ended_unix_ms: None,
            epoch: None,
            kept_back: false,
            totals: Totals::default(),
            error: None,
            plan: None,
            workers: Vec::new(),
            missing_sources: Vec::new(),
            cache: None,
            cache_age_ms: None,
            repeated_tasks: Vec::new(),
            pool: None,
        }
    }

    /// A plan, its workers and its pool follow from the size of tables, so they count as metrics.
    pub fn show_to(self, reader: &Principal, chars_max: usize) -> QueryRow {
        let own = self.owner.is(reader);
        let visible_metrics = disclosure::visible_metrics(reader, &self.owner, self.kept_back);
        let (returned, all) = (visible_metrics >= VisibleMetrics::Returned, visible_metrics == VisibleMetrics::All);
        let sql = if own { &self.sql } else { self.redacted.as_deref().unwrap_or(UNREADABLE) };
        QueryRow {
            query: self.query,
            coordinator: self.coordinator,
            sql: cut_text(sql, chars_max).to_owned(),
            error: self.error.map(|error| disclosure::shown(&error, reader, &self.owner)),
            principal: self.owner.id,
            organisation: self.owner.organisation,
            agent: self.agent,
            priority: self.priority,
            gateway: self.gateway,
            state: self.state,
            started_unix_ms: self.started_unix_ms,
            queue_position: None,
            epoch: self.epoch,
            times: all.then_some(self.totals.times),
            rows: returned.then_some(self.totals.rows),
            bytes: returned.then_some(self.totals.bytes),
            cost: all.then_some(self.totals.cost),
            restarts: self.totals.restarts,
            own,
            ended_unix_ms: self.ended_unix_ms.filter(|_| all),
            plan: self.plan.filter(|_| all).map(|plan| cut_text(&plan, chars_max).to_owned()),
            workers: if all { self.workers } else { Vec::new() },
            missing_sources: if returned { self.missing_sources } else { Vec::new() },
            cache: self.cache.filter(|_| returned),
            cache_age_ms: self.cache_age_ms.filter(|_| returned),
            repeated_tasks: if all { self.repeated_tasks } else { Vec::new() },
            pool: if all { self.pool } else { None },
        }
    }
}

impl Record for QueryRecord {
    const KIND: HistoryKind = HistoryKind::Queries;

    fn get_unix_ms(&self) -> u64 {
        self.started_unix_ms
    }

    fn get_running_key(&self) -> Option<RunningKey> {
        Some((self.query, self.coordinator, 0, 0, 0))
    }

    fn is_running(&self) -> bool {
        self.ended_unix_ms.is_none()
    }

    fn mark_lost(&mut self) {
        (self.state, self.error) = (FAILED.to_owned(), Some(report_loss(self.coordinator)));
    }
}

/// One attempt of a sub-query.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Attempt {
    pub query: QueryId,
    pub ordinal: u32,
    pub attempt: u32,
    pub source: String,
    pub edge: NodeId,
    /// The node that receives its rows.
    pub node: NodeId,
    pub rule: String,
    pub state: String,
    pub sql: String,
    pub owner: Owner,
    pub kept_back: bool,
    pub undivided: Undivided,
    pub started_unix_ms: u64,
    pub elapsed_us: u64,
    pub rows: u64,
    pub bytes: u64,
    pub rows_expected: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<MeshError>,
}

impl Attempt {
    /// The metrics of an attempt describe what was read, not what was returned, so a reader sees all of them or none.
    /// Parts and moves follow from the size of tables, so they are such metrics too.
    pub fn show_to(mut self, reader: &Principal, chars_max: usize) -> Option<SubqueryRow> {
        let own = self.owner.is(reader);
        let all = disclosure::visible_metrics(reader, &self.owner, self.kept_back) == VisibleMetrics::All;
        if self.kept_back && !all {
            let Undivided::Shown { ordinal, sql } = self.undivided else { return None };
            (self.ordinal, self.sql) = (ordinal, sql.unwrap_or(self.sql));
        }
        let sql = cut_text(&self.sql, chars_max);
        Some(SubqueryRow {
            query: self.query,
            ordinal: self.ordinal,
            attempt: self.attempt,
            source: self.source,
            edge: self.edge,
            rule: self.rule,
            state: self.state,
            sql: if own { sql.to_owned() } else { disclosure::without_values(sql) },
            rows: all.then_some(self.rows),
            bytes: all.then_some(self.bytes),
            elapsed_us: all.then_some(self.elapsed_us),
            error: self.error.map(|error| disclosure::shown(&error, reader, &self.owner)),
            own,
            node: all.then_some(self.node),
            started_unix_ms: all.then_some(self.started_unix_ms),
            rows_expected: self.rows_expected.filter(|_| all),
        })
    }
}

impl Record for Attempt {
    const KIND: HistoryKind = HistoryKind::Subqueries;

    fn get_unix_ms(&self) -> u64 {
        self.started_unix_ms
    }

    fn get_running_key(&self) -> Option<RunningKey> {
        Some((self.query, self.node, self.ordinal, self.attempt, self.started_unix_ms))
    }

    fn is_running(&self) -> bool {
        self.state == RUNNING
    }

    fn mark_lost(&mut self) {
        (self.state, self.error) = (FAILED.to_owned(), Some(report_loss(self.node)));
    }
}

fn report_loss(node: NodeId) -> MeshError {
    MeshError::peer_unreachable("its node was lost while it ran").at_node(node)
}

pub(super) fn cut_text(text: &str, chars_max: usize) -> &str {
    if text.len() <= chars_max {
        return text;
    }
    text.char_indices().nth(chars_max).map_or(text, |(end, _)| &text[..end])
}
