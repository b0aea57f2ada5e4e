//! Sorts that DataFusion moves or drops incorrectly.
//!
//! - A sort with a limit is pushed below a window that needs all rows, if the window's output is already sorted:
//!   `count(*) OVER ()` then counts only the rows within the limit. The limit is kept separate while sorts are moved; a
//!   later rule merges it back into the sort.
//! - The sort below an OFFSET without a LIMIT is dropped. A later sort is pushed below an OFFSET, where it
//!   changes which rows are skipped, and gets the LIMIT without the rows to skip.
//! - Rows that are merged in the order of a column are not sorted by it first if the column was constant in one input
//!   of a join. DataFusion then rejects its own plan; the missing sort is added here.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    physical_expr::LexOrdering,
    physical_optimizer::output_requirements::OutputRequirementExec,
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, ReplaceChildrenOptions,
        limit::{GlobalLimitExec, LocalLimitExec},
        sorts::sort::SortExec,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};

use super::properties::Forget;
use crate::thresholds::TOP_ROWS_MAX;

/// The rule that moves sorts.
pub(super) const MOVES_SORTS: &str = "EnsureRequirements";
/// The rule that checks whether rows arrive in the order that each operator requires.
pub(super) const CHECKS_ORDER: &str = "SanityCheckPlan";

/// The limit of an OFFSET that has none, while sorts are moved.
const ALL_ROWS: usize = usize::MAX / 4;

/// Moves sorts, but none past an OFFSET.
pub(super) fn move_around_offsets(
    plan: Arc<dyn ExecutionPlan>,
    move_sorts: impl Fn(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let needs_order = |node: &Arc<dyn ExecutionPlan>| node.required_input_ordering().iter().any(Option::is_some);
    if !plan.exists(|node| Ok(node.is::<SortExec>() || needs_order(node)))? {
        return move_sorts(plan);
    }
    let guarded = plan.transform_up(guard_offset)?;
    let moved = move_sorts(guarded.data)?;
    if guarded.transformed { moved.transform_up(|node| Ok(remove_limit(node))).data() } else { Ok(moved) }
}

fn guard_offset(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(limit) = node.downcast_ref::<GlobalLimitExec>() else { return Ok(Transformed::no(node)) };
    if limit.skip() == 0 {
        return Ok(Transformed::no(node));
    }
    let fetch = limit.fetch().unwrap_or(ALL_ROWS);
    let input = Arc::clone(limit.input()).transform_down(|below| Ok(keep_sort(below)))?.data;
    let limited = Arc::new(GlobalLimitExec::new(input, limit.skip(), Some(fetch)));
    // No sort follows the one that orders the result, whose order must stay known.
    let is_last = node.exists(|below| Ok(below.is::<OutputRequirementExec>()))?;
    Ok(Transformed::yes(if is_last { limited } else { Forget::over(limited) }))
}

/// DataFusion never drops a sort that has a limit.
fn keep_sort(node: Arc<dyn ExecutionPlan>) -> Transformed<Arc<dyn ExecutionPlan>> {
    match node.downcast_ref::<SortExec>() {
        Some(sort) if sort.fetch().is_none() => Transformed::complete(Arc::new(sort.with_fetch(Some(ALL_ROWS)))),
        _ if node.maintains_input_order() == [true] => Transformed::no(node),
        _ => Transformed::new(node, false, TreeNodeRecursion::Stop),
    }
}

fn remove_limit(node: Arc<dyn ExecutionPlan>) -> Transformed<Arc<dyn ExecutionPlan>> {
    if node.fetch().is_none_or(|fetch| fetch < ALL_ROWS) {
        return Transformed::no(node);
    }
    if let Some(limit) = node.downcast_ref::<LocalLimitExec>() {
        return Transformed::yes(Arc::clone(limit.input()));
    }
    Transformed::yes(match node.downcast_ref::<GlobalLimitExec>() {
        Some(limit) => Arc::new(GlobalLimitExec::new(Arc::clone(limit.input()), limit.skip(), None)),
        None => node.with_fetch(None).unwrap_or(node),
    })
}

/// Splits sorts with a limit above windows into a sort and a separate limit.
pub(super) fn limits_apart(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let Some(sort) = node.downcast_ref::<SortExec>() else { return Ok(Transformed::no(node)) };
        if sort.fetch().is_none() || !has_window(sort.input()) {
            return Ok(Transformed::no(node));
        }
        let all = Arc::new(sort.with_fetch(None));
        Ok(Transformed::yes(Arc::new(GlobalLimitExec::new(all, 0, sort.fetch())) as _))
    })
    .data()
}

fn has_window(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>() || plan.children().into_iter().any(has_window)
}

/// Splits sorts with a large limit. DataFusion keeps the first rows of a sort in memory while it reads the others,
/// which takes long for many rows and cannot spill; a whole sort can. Sorts by arrays or rows are split too:
/// DataFusion skips rows by comparing them with the last one kept, and there takes NULL within a key for the least value.
pub(crate) fn large_limits_apart(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let Some(sort) = node.downcast_ref::<SortExec>() else { return Ok(Transformed::no(node)) };
        let Some(fetch) = sort.fetch().filter(|fetch| *fetch > TOP_ROWS_MAX || has_nested_key(sort)) else {
            return Ok(Transformed::no(node));
        };
        let all = Arc::new(sort.with_fetch(None));
        Ok(Transformed::yes(match sort.preserve_partitioning() {
            true => Arc::new(LocalLimitExec::new(all, fetch)) as Arc<dyn ExecutionPlan>,
            false => Arc::new(GlobalLimitExec::new(all, 0, Some(fetch))),
        }))
    })
    .data()
}

fn has_nested_key(sort: &SortExec) -> bool {
    let schema = sort.input().schema();
    sort.expr().iter().any(|key| key.expr.data_type(&schema).is_ok_and(|found| found.is_nested()))
}

/// Adds a sort wherever rows would not arrive in the order that an operator requires.
pub(super) fn complete(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let mut added = false;
        let needed = node.required_input_ordering();
        let children = node.children().into_iter().zip(needed).map(|(child, needed)| {
            let Some(order) = needed.map(|needed| needed.into_single()) else { return Ok(Arc::clone(child)) };
            if child.equivalence_properties().ordering_satisfy_requirement(order.clone())? {
                return Ok(Arc::clone(child));
            }
            added = true;
            let several = child.output_partitioning().partition_count() > 1;
            let sort = SortExec::new(LexOrdering::from(order), Arc::clone(child)).with_preserve_partitioning(several);
            Ok(Arc::new(sort) as _)
        });
        let children = children.collect::<Result<Vec<_>>>()?;
        if !added {
            return Ok(Transformed::no(node));
        }
        let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        node.replace_children(children, options).map(Transformed::yes)
    })
    .data()
}
