//! Makes the rows of `system.audit`, its history, and `system.decisions` from records of the nodes' audit chains. The
//! rows prove nothing: the chains themselves are files, which `greylag audit verify` checks.
//!
//! INVARIANT: only administrators see the cost and duration of a statement, which depend on what it read.

use arrow::array::RecordBatch;
use greylag_protocol::{Result, messages::control, principal::Principal};

use super::lists::join_unless_empty;
use crate::system_catalog::{
    Table, UnixMs,
    audit::{AuditRow, DECISIONS, DecisionsRow},
};

pub fn list_records(
    table: &Table<AuditRow>,
    records: Vec<control::AuditRow>,
    reader: &Principal,
) -> Result<RecordBatch> {
    table.build_batch(records.into_iter().map(|record| describe_record(record, reader)))
}

fn describe_record(record: control::AuditRow, reader: &Principal) -> AuditRow {
    let decision = record.decision.as_ref();
    AuditRow {
        node: record.node.to_string(),
        sequence: record.sequence,
        at: UnixMs(record.at_unix_ms),
        kind: record.kind,
        query: record.query.map(|query| query.to_string()),
        principal: record.principal,
        organisation: record.organisation,
        acts_for: record.acts_for,
        agent: record.agent,
        credential: record.credential,
        gateway: record.gateway,
        client: record.client,
        action: record.action,
        statement: record.statement,
        tables: record.tables.join(", "),
        columns: record.query.is_some().then(|| record.columns.join(", ")),
        policies: decision.map(|decision| decision.policies.join(", ")),
        epoch: decision.map(|decision| decision.epoch),
        row_filters: decision.map(|decision| decision.row_filters.join(", ")),
        masks: decision.map(|decision| decision.masks.join(", ")),
        hidden: decision.map(|decision| decision.hidden.join(", ")),
        epoch_before: record.epochs.map(|(before, _)| before),
        epoch_after: record.epochs.and_then(|(_, after)| after),
        rows: record.rows,
        bytes: record.bytes,
        attempts: record.attempts,
        cost: reader.is_admin().then_some(record.cost),
        duration_us: reader.is_admin().then_some(record.duration_us),
        outcome: record.outcome,
        code: record.code,
        claimed: record.claimed.join(", "),
        written_by: record.written_by,
        missing_sources: join_unless_empty(&record.missing_sources, ", "),
        issuer: record.issuer,
        impersonated_by: record.impersonated_by,
    }
}

/// Lists the decisions of the statements that have ended. A record of the kind `began` would repeat a decision.
pub fn list_decisions(records: Vec<control::AuditRow>) -> Result<RecordBatch> {
    let statements = records.into_iter().filter(|record| record.kind == "statement");
    DECISIONS.build_batch(statements.filter_map(describe_decision))
}

fn describe_decision(record: control::AuditRow) -> Option<DecisionsRow> {
    let decision = record.decision?;
    Some(DecisionsRow {
        node: record.node.to_string(),
        at: UnixMs(record.at_unix_ms),
        query: record.query.map(|query| query.to_string()),
        principal: record.principal,
        organisation: record.organisation,
        action: record.action,
        tables: record.tables.join(", "),
        permitted: decision.permitted,
        reason: decision.reason,
        policies: decision.policies.join(", "),
        epoch: decision.epoch,
        decided_by: decision.decided_by.to_string(),
        row_filters: decision.row_filters.join(", "),
        masks: decision.masks.join(", "),
        hidden: decision.hidden.join(", "),
        notices: decision.notices.join("; "),
    })
}
