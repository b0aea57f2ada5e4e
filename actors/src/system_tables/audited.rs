//! `system.audit` and `system.decisions`: recent records of the nodes' audit chains. They prove nothing: the chains
//! themselves are files, which `greylag audit verify` checks.

use arrow::array::RecordBatch;
use greylag_protocol::{
    Result,
    messages::control::{AuditRow, DecisionRow},
    principal::Principal,
};

use super::cells::{Cell, batch};

/// Cost and duration of a statement depend on what it read, so only administrators see them. The result is visible to
/// everybody whom policies allow to read the record.
pub fn audit(table: &str, rows: Vec<AuditRow>, reader: &Principal) -> Result<RecordBatch> {
    let read = |figure: u64| Cell::from(reader.is_admin().then_some(figure));
    batch(
        table,
        rows.into_iter().map(|row| {
            let decided = row.decision.as_ref();
            let listed = |of: fn(&DecisionRow) -> &Vec<String>| Cell::from(decided.map(|d| of(d).join(", ")));
            vec![
                row.node.to_string().into(),
                row.sequence.into(),
                Cell::Time(row.at_unix_ms),
                row.kind.clone().into(),
                row.query.map(|query| query.to_string()).into(),
                row.principal.clone().into(),
                row.organisation.clone().into(),
                row.acts_for.clone().into(),
                row.agent.clone().into(),
                row.credential.clone().into(),
                row.gateway.clone().into(),
                row.client.clone().into(),
                row.action.clone().into(),
                row.statement.clone().into(),
                row.tables.join(", ").into(),
                (row.query.is_some()).then(|| row.columns.join(", ")).into(),
                listed(|d| &d.policies),
                decided.map(|d| d.epoch).into(),
                listed(|d| &d.row_filters),
                listed(|d| &d.masks),
                listed(|d| &d.hidden),
                row.epochs.map(|(before, _)| before).into(),
                row.epochs.and_then(|(_, after)| after).into(),
                row.rows.into(),
                row.bytes.into(),
                row.attempts.into(),
                read(row.cost),
                read(row.duration_us),
                row.outcome.clone().into(),
                row.code.clone().into(),
                row.claimed.join(", ").into(),
                row.written_by.clone().into(),
                (!row.missing_sources.is_empty()).then(|| row.missing_sources.join(", ")).into(),
            ]
        }),
    )
}

/// One row for each statement's policy decision.
pub fn decisions(rows: Vec<AuditRow>) -> Result<RecordBatch> {
    let decided = rows.into_iter().filter(|row| row.kind == "statement");
    batch(
        "decisions",
        decided.filter_map(|row| {
            let decision = row.decision?;
            Some(vec![
                row.node.to_string().into(),
                Cell::Time(row.at_unix_ms),
                row.query.map(|query| query.to_string()).into(),
                row.principal.into(),
                row.organisation.into(),
                row.action.into(),
                row.tables.join(", ").into(),
                decision.permitted.into(),
                decision.reason.into(),
                decision.policies.join(", ").into(),
                decision.epoch.into(),
                decision.decided_by.to_string().into(),
                decision.row_filters.join(", ").into(),
                decision.masks.join(", ").into(),
                decision.hidden.join(", ").into(),
                decision.notices.join("; ").into(),
            ])
        }),
    )
}
