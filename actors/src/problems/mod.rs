//! The one list of problems. `greylag status`, `/health/ready`, `system.problems`, the console and the metrics all show
//! it, or a part of it, so that they cannot disagree.
//!
//! | file | what |
//! |---|---|
//! | `kinds` | the kinds of problem, with their severities |
//! | `finding` | one problem, and who may know of it |
//! | `core` | from signs to problems; pure |
//! | `signs` | reading what this node knows, without waiting |
//! | `sources` | the status of a source |
//! | `survey` | asking the other nodes, and reviewing policies |
//! | `gauges` | the list and its signs as metrics |
//! | `report` | the list for the owner of a node, who has no credentials |
//!
//! INVARIANT: the list needs no leader, no role and no other node. What cannot be asked is left out.

mod core;
#[cfg(test)]
mod core_test;
mod finding;
mod gauges;
mod kinds;
mod report;
mod signs;
mod sources;
mod survey;

use std::{sync::Arc, time::Duration};

use greylag_protocol::problem::{PROBLEMS_LISTED_MAX, Problem};
use tokio::time::timeout;

use self::survey::Survey;
pub(crate) use self::{
    finding::{Audience, Finding},
    sources::SourceCondition,
};
pub use self::{
    gauges::Gauges,
    report::{LinkReport, NodeReport, SourceReport},
};
use crate::NodeCtx;

/// Longest wait of an administrator's call for the review of policies, which takes seconds with thousands of tables.
const CALL_REVIEW_MAX: Duration = Duration::from_secs(20);
/// Longest wait of `system.problems` for that review. The console reads the table every second.
const TABLE_REVIEW_MAX: Duration = Duration::from_secs(2);

/// Lists why this node is unfit for clients, in words that anybody may read.
pub(crate) fn list_obstacles(ctx: &NodeCtx) -> Vec<String> {
    core::list_obstacles(&signs::read_node(ctx))
}

/// Lists the most urgent problems. It takes a few seconds if there is no leader.
pub(crate) async fn list_for_administrator(ctx: &Arc<NodeCtx>) -> Vec<Problem> {
    // A majority that was lost a moment ago is noticed by waiting for it.
    if ctx.vitals.measure_leaderless_time() < core::UNLINKED_GRACE {
        let _ = timeout(core::UNLINKED_GRACE, ctx.vitals.confirm_leader(&ctx.mesh)).await;
    }
    let survey = Survey::take(ctx, Some(CALL_REVIEW_MAX)).await;
    let findings = core::list_findings(&signs::read_all(ctx, survey));
    findings.into_iter().take(PROBLEMS_LISTED_MAX).map(|finding| finding.problem).collect()
}

/// Lists all problems. Those of policies, tags and shared views are looked for only on behalf of an administrator.
pub(crate) async fn list_for_table(ctx: &Arc<NodeCtx>, is_admin: bool) -> Vec<Finding> {
    let survey = Survey::take(ctx, is_admin.then_some(TABLE_REVIEW_MAX)).await;
    core::list_findings(&signs::read_all(ctx, survey))
}
