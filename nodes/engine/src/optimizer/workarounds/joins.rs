//! Optimizer rules that rebuild joins and lose their NULL semantics:
//!
//! - `eliminate_cross_join` flattens a chain of joins. It applies the NULL equality of one join to all of them and so
//!   loses rows or returns too many: a plan in which NULL equals NULL somewhere (`IS NOT DISTINCT FROM`, `INTERSECT`)
//!   keeps its joins. It also compares each table with all others, which takes minutes for some hundreds of them: a
//!   chain without a cross join is left as it was written.
//! - `extract_equijoin_predicate` adds `a = b` to the keys of a join in which NULL equals NULL, so that rows where both
//!   are NULL match.

use datafusion::{
    common::{
        JoinType, NullEquality, Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::LogicalPlan,
    optimizer::{OptimizerConfig, OptimizerRule},
};

/// Names of the rules.
pub(super) const ELIMINATE_CROSS_JOIN: &str = "eliminate_cross_join";
pub(super) const EXTRACT_EQUIJOIN: &str = "extract_equijoin_predicate";

/// Applies the first rule only to plans that it improves.
pub(super) fn eliminate_cross_join(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    if does_good(&plan)? { rule.rewrite(plan, config) } else { Ok(Transformed::no(plan)) }
}

/// Applies the second rule only to joins in which NULL equals nothing.
pub(super) fn extract_equijoin(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull => Ok(Transformed::no(plan)),
        _ => rule.rewrite(plan, config),
    }
}

fn does_good(plan: &LogicalPlan) -> Result<bool> {
    let (mut crossed, mut nulls_join) = (false, false);
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Join(join) = node
            && join.join_type == JoinType::Inner
        {
            // This includes joins whose condition compares no columns for equality.
            crossed |= join.on.is_empty();
            nulls_join |= join.null_equality == NullEquality::NullEqualsNull;
        }
        Ok(if nulls_join { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(crossed && !nulls_join)
}
