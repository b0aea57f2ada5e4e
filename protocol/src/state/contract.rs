//! Contracts: what is promised about a table or view, and what a run has found.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::Schedule;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contract {
    /// `source.schema.table` or `greylag.views.NAME`, which need not exist yet.
    pub name: String,
    /// Whom to ask. It grants nothing.
    pub owner: Option<String>,
    /// Types in SQL, by column. Empty if none are promised.
    pub columns: BTreeMap<String, String>,
    /// By name: a condition that no row may contradict, or a query that must return none.
    pub checks: BTreeMap<String, String>,
    pub freshness_ms: Option<u64>,
    /// Its greatest value says how fresh the rows are. Without it, a materialized view's last refresh does.
    pub freshness_column: Option<String>,
    /// A materialized view is checked with each refresh instead.
    pub every_ms: u64,
    /// The values that it publishes, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, ContractMetric>,
}

/// A number that each check of a contract computes and publishes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ContractMetric {
    /// A query that returns one number.
    pub sql: String,
    /// A text that [`Goal::parse`] reads.
    pub goal: Option<String>,
}

/// The bound that the value of a metric should keep.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Goal {
    operator: &'static str,
    bound: f64,
}

impl ContractMetric {
    pub fn new(sql: String, goal: Option<String>) -> Self {
        Self { sql, goal }
    }
}

impl Goal {
    /// Completes "must be".
    pub const FORM: &str = "one of `<`, `<=`, `=`, `>=` and `>` with a number, such as `<= 100`";

    pub fn parse(text: &str) -> Option<Self> {
        let operator = ["<=", ">=", "<", ">", "="].into_iter().find(|operator| text.trim().starts_with(operator))?;
        let bound: f64 = text.trim()[operator.len()..].trim_start().parse().ok()?;
        bound.is_finite().then_some(Self { operator, bound })
    }

    pub fn is_met_by(self, value: f64) -> bool {
        (value < self.bound && self.operator.contains('<'))
            || (value == self.bound && self.operator.contains('='))
            || (value > self.bound && self.operator.contains('>'))
    }
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.operator, self.bound)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PromiseKind {
    Columns,
    Check,
    Freshness,
    Metric,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PromiseStatus {
    Unchecked,
    Kept,
    /// There are further columns, which breaks no reader.
    Drifted,
    Breached,
    /// The check itself cannot be run.
    Failed,
}

/// The state of one promise. It contains no value of a row, unless a metric publishes that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: PromiseKind,
    /// Of a check or a metric.
    pub name: Option<String>,
    pub status: PromiseStatus,
    pub detail: Option<String>,
    /// The bits of a metric's `f64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_bits: Option<u64>,
}

impl PromiseKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Columns => "columns",
            Self::Check => "check",
            Self::Freshness => "freshness",
            Self::Metric => "metric",
        }
    }
}

impl PromiseStatus {
    pub const ALL: [Self; 5] = [Self::Unchecked, Self::Kept, Self::Drifted, Self::Breached, Self::Failed];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unchecked => "unchecked",
            Self::Kept => "kept",
            Self::Drifted => "drifted",
            Self::Breached => "breached",
            Self::Failed => "failed",
        }
    }
}

impl Finding {
    /// Stale rows are still better than older ones, and a missed goal says nothing against the rows.
    pub fn blocks_publishing(&self) -> bool {
        matches!(self.kind, PromiseKind::Columns | PromiseKind::Check)
            && matches!(self.status, PromiseStatus::Breached | PromiseStatus::Failed)
    }

    pub fn get_value(&self) -> Option<f64> {
        self.value_bits.map(f64::from_bits)
    }
}

impl Contract {
    /// Whether it has a promise whose breach keeps the rows of a materialized view from being published.
    pub fn guards_rows(&self) -> bool {
        !self.columns.is_empty() || !self.checks.is_empty()
    }

    /// One for each promise. Published rows grow older between runs, so their freshness is judged now.
    pub fn list_findings(&self, schedule: Option<&Schedule>, now_unix_ms: u64) -> Vec<Finding> {
        let (last, published) = schedule.map_or((None, None), |of| (of.last.as_ref(), of.published.as_ref()));
        let columns = (!self.columns.is_empty()).then_some((PromiseKind::Columns, None));
        let checks = self.checks.keys().map(|name| (PromiseKind::Check, Some(name.clone())));
        let find = |(kind, name)| {
            let found = last.and_then(|run| run.findings.iter().find(|found| found.kind == kind && found.name == name));
            let detail = last.and_then(|run| run.error.as_ref()).map(ToString::to_string);
            let status = if detail.is_some() { PromiseStatus::Failed } else { PromiseStatus::Unchecked };
            let fresh_unix_ms = published.and_then(|of| of.fresh_unix_ms).filter(|_| kind == PromiseKind::Freshness);
            match fresh_unix_ms {
                Some(_) => self.judge_freshness(fresh_unix_ms, now_unix_ms),
                None => found.cloned().unwrap_or(Finding { kind, name, status, detail, value_bits: None }),
            }
        };
        columns
            .into_iter()
            .chain(checks)
            .chain(self.freshness_ms.map(|_| (PromiseKind::Freshness, None)))
            .chain(self.metrics.keys().map(|name| (PromiseKind::Metric, Some(name.clone()))))
            .map(find)
            .collect()
    }

    /// `fresh_unix_ms` is `None` if no row has a time.
    pub fn judge_freshness(&self, fresh_unix_ms: Option<u64>, now_unix_ms: u64) -> Finding {
        let goal_ms = self.freshness_ms.unwrap_or(u64::MAX);
        let detail = match fresh_unix_ms.map(|at| now_unix_ms.saturating_sub(at)) {
            Some(age_ms) if age_ms <= goal_ms => None,
            Some(_) => Some(format!("its rows are older than {}", crate::duration::write_duration(goal_ms))),
            None => Some("no row has a time".to_owned()),
        };
        let status = if detail.is_some() { PromiseStatus::Breached } else { PromiseStatus::Kept };
        Finding { kind: PromiseKind::Freshness, name: None, status, detail, value_bits: None }
    }
}
