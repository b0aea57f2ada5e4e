//! What a policy decision hands to planning.

use std::sync::Arc;

use greylag_protocol::{
    Epoch, NodeId, QueryId,
    ids::SourceName,
    messages::control::{Decision, TableName},
    obligation::{Notice, TableObligation},
    source_role::{SourceRoles, TableRole},
    state::qualify_view,
};

/// The metrics of a statement that a reader may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum VisibleMetrics {
    None,
    /// Rows and bytes of the result.
    Returned,
    /// Also rows and bytes read, cost and times.
    All,
}

/// Proof that a policy actor permitted this statement. Only the policy role makes one, which `tests/tidy` checks; the engine refuses
/// (GL2005) to plan a table that it does not list.
#[derive(Debug, Clone)]
pub struct Grant {
    query: QueryId,
    epoch: Epoch,
    tables: Vec<TableName>,
    /// Sorted by table.
    obligations: Vec<TableObligation>,
    /// The salt of masks that keep equal values equal.
    salt: Arc<[u8]>,
    reasons: Arc<Reasons>,
    visible_metrics: VisibleMetrics,
    versions: Vec<(TableName, String)>,
    /// The grant of each shared view's owner, by the view's name.
    shared: Vec<(String, Grant)>,
    /// This list has the entries of `tables` that only shared views may read.
    behind_views: Vec<TableName>,
    table_roles: Vec<(TableName, TableRole)>,
    is_for_scheduler: bool,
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
    /// Adds the reasons of one more decision about the same statement.
    pub fn add(&mut self, decision: &Decision) {
        if !self.decided_by.contains(&decision.decided_by) {
            self.decided_by.push(decision.decided_by);
        }
        self.policies.extend(decision.policies.iter().cloned());
        self.policies.sort();
        self.policies.dedup();
        self.notices.extend(decision.notices.iter().cloned());
    }
}

/// The policy role builds a grant with these functions.
#[doc(hidden)]
impl Grant {
    pub fn new(query: QueryId, epoch: Epoch, tables: Vec<TableName>) -> Self {
        Self {
            query,
            epoch,
            tables,
            obligations: Vec::new(),
            salt: Arc::from([]),
            reasons: Arc::default(),
            visible_metrics: VisibleMetrics::All,
            versions: Vec::new(),
            shared: Vec::new(),
            behind_views: Vec::new(),
            table_roles: Vec::new(),
            is_for_scheduler: false,
        }
    }

    pub fn for_scheduler(self, is_for_scheduler: bool) -> Self {
        Self { is_for_scheduler, ..self }
    }

    /// Whether the statement is a stored text that the scheduler runs, such as the query of a materialized view.
    pub fn is_for_scheduler(&self) -> bool {
        self.is_for_scheduler
    }

    /// Adds the row filters and masks of the statement's tables.
    pub fn with_obligations(self, obligations: Vec<TableObligation>, salt: Arc<[u8]>) -> Self {
        Self { obligations, salt, ..self }
    }

    /// Turns a grant for the inputs of materialized views into one for the `tables` that the statement names.
    pub fn with_versions(mut self, tables: Vec<TableName>, versions: Vec<(TableName, String)>) -> Self {
        self.obligations.retain(|obligation| tables.contains(&obligation.table));
        Self { tables, versions, ..self }
    }

    /// Adds what the owner of a shared view may read in that view.
    pub fn with_shared_view(mut self, view: String, owners: Grant) -> Self {
        for table in &owners.tables {
            if let Err(position) = self.tables.binary_search(table) {
                self.tables.insert(position, table.clone());
                self.behind_views.push(table.clone());
            }
        }
        self.epoch = self.epoch.min(owners.epoch);
        self.versions.extend_from_slice(&owners.versions);
        self.shared.push((view, owners));
        self
    }

    pub fn with_table_roles(self, table_roles: Vec<(TableName, TableRole)>) -> Self {
        Self { table_roles, ..self }
    }

    pub fn with_reasons(self, reasons: Reasons) -> Self {
        Self { reasons: Arc::new(reasons), ..self }
    }

    pub fn with_visible_metrics(self, visible_metrics: VisibleMetrics) -> Self {
        Self { visible_metrics, ..self }
    }
}

/// These return grants for plans that are only inspected, and never run. `tests/tidy` lists their callers.
#[doc(hidden)]
impl Grant {
    pub fn lift_masks(&self) -> Self {
        let mut lifted = self.clone();
        lifted.obligations.iter_mut().for_each(|obligation| obligation.masks.clear());
        lifted
    }

    pub fn lift_obligations(&self) -> Self {
        Self { obligations: Vec::new(), ..self.clone() }
    }
}

impl Grant {
    /// The grant covers the tables of materialized views only in these versions.
    pub fn versions(&self) -> &[(TableName, String)] {
        &self.versions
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
    /// Whether the statement's own text may name the table.
    pub fn covers(&self, table: &TableName) -> bool {
        self.tables.contains(table) && !self.behind_views.contains(table)
    }

    /// The tables that are read in the principal's own database role.
    pub fn table_roles(&self) -> &[(TableName, TableRole)] {
        &self.table_roles
    }

    pub fn list_source_roles(&self) -> SourceRoles {
        let roles = self.table_roles.iter();
        roles.filter_map(|(table, role)| Some((SourceName::new(&table.source).ok()?, role.name.clone()))).collect()
    }

    pub fn shared_views(&self) -> &[(String, Grant)] {
        &self.shared
    }

    /// Lists its own obligations, and then those of each shared view's owner.
    pub fn list_all_obligations(&self) -> Vec<&[TableObligation]> {
        let of_owners = self.shared.iter().flat_map(|(_, grant)| grant.list_all_obligations());
        std::iter::once(&self.obligations[..]).chain(of_owners).collect()
    }
    /// Lists the obligations of the owners of shared views, each with the full name of the view that the statement
    /// names.
    pub fn list_owners_obligations(&self) -> Vec<(String, &TableObligation)> {
        let mut all = Vec::new();
        for (view, owners) in &self.shared {
            all.extend(
                owners.list_all_obligations().into_iter().flatten().map(|obligation| (qualify_view(view), obligation)),
            );
        }
        all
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
