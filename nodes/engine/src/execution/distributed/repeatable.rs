//! Decides whether every attempt at a task returns the same rows, in whatever order its inputs arrive. If so, the tasks
//! of the next stage may read different attempts, and still get each row once.
//!
//! For example, `LIMIT 10` without an order may keep other rows each time. If one reader got its share of the first
//! attempt's rows and another one its share of the second's, the result could have 7 rows or 12.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::Volatility,
    physical_expr::{PhysicalExpr, ScalarFunctionExpr},
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
        limit::GlobalLimitExec,
    },
};

use crate::{
    analyzer::decorrelate,
    execution::{
        edge_scan::EdgeScanExec,
        operators::list_operators,
        resumable::{EXACT_AGGREGATES, is_exact},
    },
    optimizer::workarounds::properties::find_window_calls,
};

/// The answer assumes that the task's sub-queries read the same versions of their tables again.
pub(super) fn is_repeatable(task: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    for node in list_operators(task) {
        if depends_on_order(node.as_ref()) || calls_volatile(node.as_ref())? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn depends_on_order(node: &dyn ExecutionPlan) -> bool {
    if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        return groups.limit_options().is_some() || !has_exact_groups(groups);
    }
    if let Some(leaf) = node.downcast_ref::<EdgeScanExec>() {
        return leaf.scan().query.may_vary();
    }
    // Rows that tie in the order of a window may get each other's values.
    node.fetch().is_some() || node.is::<GlobalLimitExec>() || find_window_calls(node).is_some()
}

fn has_exact_groups(groups: &AggregateExec) -> bool {
    // Partial states differ between attempts. But one reader gets all states of a group from the same attempt, and it is
    // judged by the aggregates that it finishes.
    if *groups.mode() == AggregateMode::Partial {
        return true;
    }
    let has_exact_types = groups.schema().fields().iter().all(|field| is_exact(field.data_type()));
    let is_exact_function = |name: &str| name == "count" || EXACT_AGGREGATES.contains(&name);
    has_exact_types && groups.aggr_expr().iter().all(|call| is_exact_function(call.fun().name()))
}

/// Returns whether an operator uses `random()` or a similar function.
fn calls_volatile(node: &dyn ExecutionPlan) -> Result<bool> {
    let is_volatile = |expr: &Arc<dyn PhysicalExpr>| match expr.downcast_ref::<ScalarFunctionExpr>() {
        // Ours are called volatile only so that they are not replaced with constants.
        Some(call) => call.fun().signature().volatility == Volatility::Volatile && !decorrelate::is_ours(call.fun()),
        None => expr.is_volatile_node(),
    };
    let mut found = false;
    node.apply_expressions(&mut |expr| {
        found |= expr.exists(|part| Ok(is_volatile(part)))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}
