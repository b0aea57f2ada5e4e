//! Finds the sub-queries that a plan needs completely before it can use any of their rows: those that fill the build
//! side of a join or the value of a scalar sub-query, with only streaming operators in between. Buffering such a
//! sub-query until its trailer has arrived costs nothing and makes it restartable.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::physical_plan::ExecutionPlan;

use super::{edge_scan::EdgeScanExec, operators::list_inputs};

/// Streaming operators.
const PASSING: [&str; 16] = [
    "CoalesceBatchesExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "FilterExec",
    "InterleaveExec",
    "ProjectionExec",
    "RepartitionExec",
    "UnionExec",
    "BufferExec",
    "AsyncFuncExec",
    "BuildKeysExec",
    "BuildSideExec",
    "ViewTextsExec",
    "WriteTextsExec",
    "UnnestRowsExec",
    "GatherRowsExec",
];
/// Joins that read their first input completely before their second.
const BUILDING: [&str; 3] = ["CrossJoinExec", "HashJoinExec", "NestedLoopJoinExec"];
/// Runs its first input after all others have returned their single value.
const SCALAR: &str = "ScalarSubqueryExec";

/// Ordinals of the blocking sub-queries.
pub(crate) fn blocking(plan: &Arc<dyn ExecutionPlan>) -> BTreeSet<u32> {
    let mut found = BTreeSet::new();
    let mut open = vec![(plan, false)];
    while let Some((node, blocks)) = open.pop() {
        if let Some(scan) = node.downcast_ref::<EdgeScanExec>() {
            if blocks {
                found.insert(scan.scan().ordinal);
            }
            continue;
        }
        let name = node.name();
        for (at, child) in list_inputs(node).into_iter().enumerate() {
            let child_blocks = if BUILDING.contains(&name) {
                at == 0
            } else if name == SCALAR {
                at > 0 || blocks
            } else {
                blocks && PASSING.contains(&name)
            };
            open.push((child, child_blocks));
        }
    }
    found
}
