//! What is known of a statement for its audit record. A statement can end at any moment and on another thread, so the
//! pipeline notes here what each step has returned.
//!
//! INVARIANT: no literal of the statement and no value of a row is in a record.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::{DataType, SchemaRef};
use greylag_governance::audit::{DecisionRecord, RowsRead, SourceRead, StatementFacts, TableRead, Who};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, QueryId, Result,
    messages::control::{Action, Decision, TableName, Verdict},
    source_role::name_grants,
    statement::Session,
};
use parking_lot::Mutex;

use super::prepared::Prepared;
use crate::{
    NodeCtx,
    disclosure::VisibleMetrics,
    history::{QueryHistory, UNREADABLE},
    ports::planner::{ColumnsRead, Grant, References},
};

/// What the steps have found out about a statement, for its record.
pub struct Findings {
    pub references: Option<References>,
    pub grant: Option<Grant>,
    pub denial: Option<Box<Decision>>,
    /// What the plan reads, once there is one that says so.
    pub reads: Option<Vec<ColumnsRead>>,
    /// Sources that the plan leaves out.
    pub missing: Vec<String>,
    /// What its principal may know of its metrics, by the strictest decision so far.
    pub visible_metrics: VisibleMetrics,
    /// Whether it has had a plan with a shared view.
    pub(super) reads_shared_view: bool,
    /// Names and types of the result's columns, once its caller knows them.
    announced: Option<Vec<(String, DataType)>>,
}

impl Default for Findings {
    fn default() -> Self {
        Self {
            references: None,
            grant: None,
            denial: None,
            reads: None,
            missing: Vec::new(),
            visible_metrics: VisibleMetrics::All,
            reads_shared_view: false,
            announced: None,
        }
    }
}

impl Findings {
    /// Returns the findings of a statement that was described before.
    pub fn of(prepared: &Prepared) -> Self {
        let mut findings = Self { references: Some(prepared.references.clone()), ..Self::default() };
        findings.granted(prepared.grant.clone());
        findings.planned(prepared);
        findings
    }

    pub(super) fn planned(&mut self, prepared: &Prepared) {
        self.reads = prepared.plan.reads().map(<[_]>::to_vec);
        self.reads_shared_view |= !prepared.grant.shared_views().is_empty();
    }

    pub fn granted(&mut self, grant: Grant) {
        self.visible_metrics = self.visible_metrics.min(grant.visible_metrics());
        self.grant = Some(grant);
    }

    /// GL2009 if a plan that was made anew has other columns than the caller has been told.
    pub fn announce(&mut self, schema: &SchemaRef) -> Result<()> {
        // Whether a column can have NULLs is no part of it.
        let columns: Vec<_> =
            schema.fields().iter().map(|field| (field.name().clone(), field.data_type().clone())).collect();
        if self.announced.get_or_insert_with(|| columns.clone()) == &columns {
            return Ok(());
        }
        let message = "policies or tables have changed while it ran, and its columns with them";
        Err(MeshError::new(ErrorCode::StaleDecision, message))
    }
}

/// What all records of a statement contain.
pub fn facts(ctx: &NodeCtx, query: QueryId, session: &Session, findings: &Findings) -> StatementFacts {
    let references = findings.references.as_ref();
    // A table that the plan does not read any more has no columns that are read.
    let columns = |table: &TableName| {
        findings.reads.as_ref().map(|reads| {
            reads.iter().find(|read| read.table == *table).map(|read| read.columns.clone()).unwrap_or_default()
        })
    };
    let read = |table: &TableName| TableRead { table: table.to_string(), columns: columns(table) };
    let decision = match (&findings.grant, &findings.denial) {
        (Some(grant), _) => Some(record_grant(grant)),
        (None, Some(denial)) => Some(DecisionRecord::of(denial)),
        (None, None) => None,
    };
    StatementFacts {
        query,
        coordinator: ctx.node,
        gateway: session.gateway.to_string(),
        client: session.client.map(|client| client.to_string()),
        who: Who::of(&session.principal, &session.claims),
        action: references.map_or(Action::Select, |references| references.statement.action()).as_str().to_owned(),
        statement: references.map_or(UNREADABLE, |references| references.statement.redacted()).to_owned(),
        tables: references.map(|references| references.tables.iter().map(read).collect()).unwrap_or_default(),
        decision,
        written_by: session.options.written_by.map(|task| task.name().to_owned()),
        missing_sources: findings.missing.clone(),
    }
}

/// A database's row security is recorded like a row filter.
fn record_grant(grant: &Grant) -> DecisionRecord {
    let mut record = DecisionRecord::of(&permitted(grant));
    for (table, _) in grant.table_roles().iter().filter(|(_, role)| role.has_row_security) {
        let name = table.to_string();
        match record.row_filters.iter_mut().find(|filter| filter.table == name) {
            Some(filter) => filter.policies.push(name_grants(table)),
            None => record.row_filters.push(RowsRead { table: name, policies: vec![name_grants(table)] }),
        }
    }
    record
}

/// The decision behind a grant.
fn permitted(grant: &Grant) -> Decision {
    let reasons = grant.reasons();
    Decision {
        query: grant.query(),
        verdict: Verdict::Permit,
        epoch: grant.epoch(),
        decided_by: reasons.decided_by.first().copied().unwrap_or(NodeId(0)),
        tables: Vec::new(),
        requested: Vec::new(),
        obligations: grant.list_all_obligations().concat(),
        policies: reasons.policies.clone(),
        notices: reasons.notices.clone(),
    }
}

/// The attempts of one statement by source and edge, those of this coordinator added to those of another.
pub fn sources_read(history: &QueryHistory, query: QueryId, elsewhere: &[SourceRead]) -> Vec<SourceRead> {
    let mut all = BTreeMap::new();
    let mut add = |source: &str, edge: NodeId, attempts: u32, rows: u64, bytes: u64| {
        let none = || SourceRead { source: source.to_owned(), edge, attempts: 0, rows: 0, bytes: 0 };
        let read = all.entry((source.to_owned(), edge)).or_insert_with(none);
        read.attempts += attempts;
        read.rows += rows;
        read.bytes += bytes;
    };
    elsewhere.iter().for_each(|read| add(&read.source, read.edge, read.attempts, read.rows, read.bytes));
    history.attempts_of(query, |attempt| add(&attempt.source, attempt.edge, 1, attempt.rows, attempt.bytes));
    all.into_values().collect()
}

/// What other nodes have read for a statement, by node.
pub type ReadElsewhere = Arc<Mutex<BTreeMap<NodeId, Vec<SourceRead>>>>;
