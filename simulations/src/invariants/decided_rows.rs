//! No row leaves without a decision that permits it: none for a principal whom the model denies, none through nodes
//! that know of a revocation, and none without a permit in the audit log. Nodes that are cut off from the Raft log may
//! still decide by their last state.

use std::{collections::BTreeSet, io};

use greylag_governance::audit::{AuditFiles, Entries, Verdict, segment_files};
use greylag_protocol::{ErrorCode, MeshError, QueryId};

use super::{Check, violate};
use crate::model::Answer;

const NAME: &str = "decided-rows";

/// To a principal who may not know of a table or a column, it does not exist.
pub fn is_denial(error: &MeshError) -> bool {
    matches!(error.code, ErrorCode::Denied | ErrorCode::UnknownTable | ErrorCode::UnknownColumn)
}

/// For a statement that has returned rows.
pub fn check_permitted(answers: &[Answer]) -> Check {
    match answers.iter().all(|answer| answer.as_ref().is_err_and(is_denial)) {
        true => violate(NAME, "it returned rows, but the policies deny it".into()),
        false => Ok(()),
    }
}

/// For a statement that has returned rows. `aware` had applied the revocation of its principal before it began.
pub fn check_revocation(aware: &BTreeSet<usize>, coordinator: usize, edges: &BTreeSet<usize>) -> Check {
    let who = match aware.contains(&coordinator) {
        true => "coordinator",
        false if !edges.is_empty() && edges.is_subset(aware) => "edge",
        false => return Ok(()),
    };
    violate(NAME, format!("it returned rows although its {who} knew that the principal had lost access"))
}

pub fn check_recorded(node: &str, audit: &dyn AuditFiles, mut answered: impl Iterator<Item = QueryId>) -> Check {
    let permitted = list_permitted(audit).unwrap_or_default();
    match answered.find(|query| !permitted.contains(query)) {
        Some(query) => violate(NAME, format!("query {query} returned rows, but the audit log of {node} has no permit")),
        None => Ok(()),
    }
}

fn list_permitted(audit: &dyn AuditFiles) -> io::Result<BTreeSet<QueryId>> {
    let mut permitted = BTreeSet::new();
    for (_, file) in segment_files(audit)? {
        for record in Entries::of(audit, &file)?.filter_map(|entry| entry.ok()?.record()) {
            let facts =
                record.facts().filter(|facts| facts.decision.as_ref().is_some_and(|d| d.verdict == Verdict::Permit));
            permitted.extend(facts.map(|facts| facts.query));
        }
    }
    Ok(permitted)
}
