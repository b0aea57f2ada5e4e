//! Records of the audit chain as rows of `system.audit` and `system.decisions`.

use greylag_governance::audit::{AuditRecord, DecisionRecord, StatementFacts, TableRead, Verdict, Who};
use greylag_protocol::{
    NodeId,
    messages::control::{AuditRow, DecisionRow},
    name::part,
};

use super::Audit;

impl Audit {
    /// Recent records about statements and changes, newest first. `node` is this node.
    pub fn rows(&self, node: NodeId) -> Vec<AuditRow> {
        self.recent()
            .iter()
            .rev()
            .filter_map(|recorded| describe_record(node, recorded.sequence, &recorded.record))
            .collect()
    }
}

/// `None` for a record that is about neither a statement nor a change.
pub(crate) fn describe_record(node: NodeId, sequence: u64, record: &AuditRecord) -> Option<AuditRow> {
    let mut row = match record {
        AuditRecord::Statement(statement) => AuditRow {
            rows: statement.rows,
            bytes: statement.bytes,
            attempts: statement.attempts,
            cost: statement.cost_micro_credits,
            duration_us: statement.duration_us,
            outcome: Some(statement.outcome.name().to_owned()),
            code: statement.code.clone(),
            ..of_facts(&statement.facts)
        },
        AuditRecord::Began(began) => of_facts(&began.facts),
        AuditRecord::Change(change) => AuditRow {
            gateway: change.gateway.clone(),
            client: change.client.clone(),
            action: change.call.clone(),
            statement: change.what.clone(),
            epochs: Some((change.epoch_before, change.epoch_after)),
            outcome: Some(change.outcome.name().to_owned()),
            code: change.code.clone(),
            ..of(&change.who)
        },
        AuditRecord::Segment(_)
        | AuditRecord::Opened(_)
        | AuditRecord::Heads(_)
        | AuditRecord::Retired(_)
        | AuditRecord::Closed(_) => return None,
    };
    row.node = node;
    row.sequence = sequence;
    row.at_unix_ms = record.at_unix_ms();
    record.kind().clone_into(&mut row.kind);
    Some(row)
}

fn of(who: &Who) -> AuditRow {
    AuditRow {
        node: NodeId(0),
        sequence: 0,
        at_unix_ms: 0,
        kind: String::new(),
        query: None,
        principal: who.principal.clone(),
        organisation: who.organisation.clone(),
        acts_for: who.acts_for.clone(),
        agent: who.agent_id.clone(),
        credential: who.credential.clone(),
        gateway: String::new(),
        client: None,
        action: String::new(),
        statement: String::new(),
        tables: Vec::new(),
        columns: Vec::new(),
        decision: None,
        epochs: None,
        rows: 0,
        bytes: 0,
        attempts: 0,
        cost: 0,
        duration_us: 0,
        outcome: None,
        code: None,
        claimed: who.claimed.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        written_by: None,
        missing_sources: Vec::new(),
        issuer: who.issuer.clone(),
        impersonated_by: who.impersonated_by.clone(),
    }
}

fn of_facts(facts: &StatementFacts) -> AuditRow {
    AuditRow {
        query: Some(facts.query),
        gateway: facts.gateway.clone(),
        client: facts.client.clone(),
        action: facts.action.clone(),
        statement: facts.statement.clone(),
        tables: facts.tables.iter().map(|read| read.table.clone()).collect(),
        columns: facts.tables.iter().flat_map(TableRead::columns_read).collect(),
        decision: facts.decision.as_ref().map(decision),
        written_by: facts.written_by.clone(),
        missing_sources: facts.missing_sources.clone(),
        ..of(&facts.who)
    }
}

fn decision(record: &DecisionRecord) -> DecisionRow {
    DecisionRow {
        permitted: record.verdict == Verdict::Permit,
        reason: record.reason.clone(),
        policies: record.policies.clone(),
        epoch: record.epoch,
        decided_by: record.decided_by,
        row_filters: record.row_filters.iter().map(|filter| filter.table.clone()).collect(),
        masks: record
            .masks
            .iter()
            .map(|mask| format!("{}.{}: {}", mask.table, part(&mask.column), mask.mask))
            .collect(),
        hidden: record.hidden.iter().map(|hidden| format!("{}.{}", hidden.table, part(&hidden.column))).collect(),
        notices: record
            .notices
            .iter()
            .map(|notice| format!("{} {}: {}", notice.mode, notice.policies.join(", "), notice.change))
            .collect(),
    }
}
