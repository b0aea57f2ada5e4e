//! An aggregate without GROUP BY returns one row, also for no input. DataFusion pushes conditions below it, where they
//! filter its input instead: `SELECT 1 FROM (SELECT max(k) AS m, 2 AS two FROM t) x WHERE two = 3` then returns a row.
//! ROLLUP, CUBE and GROUPING SETS contain such a grand total among their rows.
//!
//! `count(DISTINCT a), sum(b)` becomes a sum of sums, whose type differs from that of the sum: `HAVING sum(b) > 0` then
//! fails.

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, LogicalPlan},
    optimizer::{OptimizerConfig, OptimizerRule},
};

use crate::trees::{drop_repeated_keys, rewrite_keeping_names, rewriter};

/// The rule that pushes conditions down.
pub(super) const MOVES_CONDITIONS: &str = "push_down_filter";
/// The rule that turns DISTINCT aggregates into GROUP BY.
pub(super) const GROUPS_DISTINCT: &str = "single_distinct_aggregation_to_group_by";

/// Applies the rule unless it would sum up sums, or leave distinct values unsorted.
pub(super) fn group_distinct(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let is_harmed = |expr: &Expr| matches!(expr, Expr::AggregateFunction(call) if matches!(call.func.name(), "sum" | "array_agg" | "string_agg"));
    match &plan {
        LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.iter().any(is_harmed) => Ok(Transformed::no(plan)),
        _ => rule.rewrite(plan, config),
    }
}

/// Applies the rule unless it would push a condition below such an aggregate.
pub(super) fn move_condition(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    // The rule merges consecutive filters, and pushes them on at once.
    let mut input = &plan;
    while let LogicalPlan::Filter(filter) = input {
        input = &filter.input;
    }
    if let LogicalPlan::Aggregate(aggregate) = input
        && aggregate.group_expr.iter().all(|expr| matches!(expr, Expr::GroupingSet(_)))
    {
        return Ok(Transformed::no(plan));
    }
    rule.rewrite(plan, config)
}

/// Simplification can make two sort keys of an aggregate equal, as in `ORDER BY id, coalesce(id, 1)`.
pub(super) fn drop_repeated_order(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let has_keys = |part: &Expr| Ok(matches!(part, Expr::AggregateFunction(call) if call.params.order_by.len() > 1));
    let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
    if !aggregate.aggr_expr.iter().any(|call| call.exists(has_keys).unwrap_or_default()) {
        return Ok(Transformed::no(node));
    }
    rewrite_keeping_names(node, &mut |expr| {
        expr.transform_down(rewriter(&mut |expr| {
            let Expr::AggregateFunction(mut call) = expr else { return Ok(Transformed::no(expr)) };
            let count = call.params.order_by.len();
            call.params.order_by = drop_repeated_keys(call.params.order_by);
            let is_shorter = call.params.order_by.len() < count;
            Ok(Transformed::new_transformed(Expr::AggregateFunction(call), is_shorter))
        }))
    })
}
