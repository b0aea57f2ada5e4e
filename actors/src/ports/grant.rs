//! What a policy decision hands to planning.

use std::sync::Arc;

use greylag_protocol::{
    Epoch, NodeId, QueryId,
    messages::control::{Decision, TableName},
    obligation::{Notice, TableObligation},
};

use crate::disclosure::VisibleMetrics;

/// Proof that a policy actor permitted this statement. Only the policy role can make one; the engine refuses
/// (GL2005) to plan a table that it does not list.
#[derive(Debug, Clone)]
pub struct Grant {
    query: QueryId,
    epoch: Epoch,
    tables: Vec<TableName>,
    /// Sorted by table.
    obligations: Vec<TableObligation>,
    /// For masks that keep equal values equal.
    salt: Arc<[u8]>,
    reasons: Arc<Reasons>,
    visible_metrics: VisibleMetrics,
    versions: Vec<(TableName, String)>,
}

/// Why a statement is permitted, for `EXPLAIN` and the audit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reasons {
    /// Nodes whose policy actors decided, each once.
    pub decided_by: Vec<NodeId>,
    /// Ids of the policies that determined it, sorted.
    pub policies: Vec<String>,
    /// What policies that do not enforce would have changed.
    pub notices: Vec<Notice>,
}

impl Reasons {
    /// The grounds of one more decision about the same statement.
    pub(crate) fn add(&mut self, decision: &Decision) {
        if !self.decided_by.contains(&decision.decided_by) {
            self.decided_by.push(decision.decided_by);
        }
        self.policies.extend(decision.policies.iter().cloned());
        self.policies.sort();
        self.policies.dedup();
        self.notices.extend(decision.notices.iter().cloned());
    }
}

impl Grant {
    /// Crate-private on purpose: see `policy`.
    pub(crate) fn new(query: QueryId, epoch: Epoch, tables: Vec<TableName>) -> Self {
        let (obligations, salt, reasons) = (Vec::new(), Arc::from([]), Arc::default());
        Self {
            query,
            epoch,
            tables,
            obligations,
            salt,
            reasons,
            visible_metrics: VisibleMetrics::All,
            versions: Vec::new(),
        }
    }
    /// With what is asked of the statement's tables.
    pub(crate) fn with_obligations(self, obligations: Vec<TableObligation>, salt: Arc<[u8]>) -> Self {
        Self { obligations, salt, ..self }
    }
    /// For the tables that a statement names, after a decision about the inputs of those with `versions`.
    pub(crate) fn with_versions(mut self, tables: Vec<TableName>, versions: Vec<(TableName, String)>) -> Self {
        self.obligations.retain(|obligation| tables.contains(&obligation.table));
        Self { tables, versions, ..self }
    }
    /// It covers the tables of materialized views only in these versions.
    pub fn versions(&self) -> &[(TableName, String)] {
        &self.versions
    }
    pub(crate) fn on(self, reasons: Reasons) -> Self {
        Self { reasons: Arc::new(reasons), ..self }
    }
    pub(crate) fn telling(self, visible_metrics: VisibleMetrics) -> Self {
        Self { visible_metrics, ..self }
    }
    /// Which figures of the statement its principal may have.
    pub fn visible_metrics(&self) -> VisibleMetrics {
        self.visible_metrics
    }
    pub fn reasons(&self) -> &Reasons {
        &self.reasons
    }
    pub fn query(&self) -> QueryId {
        self.query
    }
    /// Tables that the statement may read, sorted.
    pub fn tables(&self) -> &[TableName] {
        &self.tables
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }
    pub fn covers(&self, table: &TableName) -> bool {
        self.tables.contains(table)
    }
    /// What is asked of one table, if anything is.
    pub fn obligation(&self, table: &TableName) -> Option<&TableObligation> {
        self.obligations.iter().find(|obligation| obligation.table == *table)
    }
    pub fn obligations(&self) -> &[TableObligation] {
        &self.obligations
    }
    pub fn salt(&self) -> &Arc<[u8]> {
        &self.salt
    }
}
