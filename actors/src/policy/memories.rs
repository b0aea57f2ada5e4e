//! Keeps memories private.
//!
//! Privacy is a row filter that is added to each decision, so caches, jobs and workers need no rule for it. It is no
//! policy, because a policy could be dropped.
//!
//! INVARIANT: whatever policies permit, and also to administrators, the table of memories has only the reader's rows.

use greylag_protocol::{
    Result,
    filter::{Comparison, FilterNode, FilterValue, Term},
    memories::OWNER_COLUMN,
    messages::control::Decision,
    obligation::TableObligation,
    principal::Principal,
    state::ControlState,
};

pub(super) fn add_owner_filter(state: &ControlState, reader: &Principal, decision: &mut Decision) -> Result<()> {
    let Some(table) = decision.requested.iter().find(|table| state.is_memory_table(table)) else { return Ok(()) };
    let decided = decision.obligations.extract_if(.., |obligation| obligation.table == *table).next();
    let (filter, masks, hidden, policies) =
        decided.map(|of| (of.filter, of.masks, of.hidden, of.policies)).unwrap_or_default();
    let mut nodes: Vec<FilterNode> = filter.map(Vec::from).unwrap_or_default();
    let (left, right) =
        (Term::Column(OWNER_COLUMN.into()), Term::Value(FilterValue::Text(state.name_memory_owner(reader))));
    let own = nodes.len() as u32;
    nodes.push(FilterNode::Compare { op: Comparison::Equal, left, right });
    nodes.extend(own.checked_sub(1).map(|decided| FilterNode::And(vec![decided, own])));
    let (table, filter) = (table.clone(), Some(nodes.try_into()?));
    decision.obligations.push(TableObligation { table, filter, masks, hidden, policies });
    Ok(())
}
