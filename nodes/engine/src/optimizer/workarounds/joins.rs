//! Optimizer rules that rebuild joins and lose a part of their meaning:
//!
//! - `eliminate_cross_join` flattens a chain of joins. It applies the NULL equality of one join to all of them and so
//!   loses rows or returns too many: a plan in which NULL equals NULL somewhere (`IS NOT DISTINCT FROM`, `INTERSECT`)
//!   keeps its joins. It also compares each table with all others, which takes minutes for some hundreds of them: a
//!   chain without a cross join is left as it was written. And it drops a key that fits none of the new joins, as the
//!   second one in `a CROSS JOIN b JOIN c ON a.k = c.k AND a.v + b.v = c.v`. Such a key is repeated as a filter.
//! - `extract_equijoin_predicate` adds `a = b` to the keys of a join in which NULL equals NULL, so that rows where both
//!   are NULL match.

use datafusion::{
    common::{
        DFSchema, JoinType, NullEquality, Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan,
        utils::{can_hash, conjunction},
    },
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
    match survey_joins(&plan)? {
        Survey { has_cross_join: false, .. } | Survey { matches_nulls: true, .. } => Ok(Transformed::no(plan)),
        Survey { has_fragile_key: false, .. } => rule.rewrite(plan, config),
        _ => rule.rewrite(plan.transform_up_with_subqueries(repeat_fragile_keys)?.data, config),
    }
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

/// What the inner joins of a plan have among them.
#[derive(Default)]
struct Survey {
    /// A join counts as a cross join if its condition compares no columns for equality.
    has_cross_join: bool,
    matches_nulls: bool,
    has_fragile_key: bool,
}

fn survey_joins(plan: &LogicalPlan) -> Result<Survey> {
    let mut survey = Survey::default();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Join(join) = node
            && join.join_type == JoinType::Inner
        {
            survey.has_cross_join |= join.on.is_empty();
            survey.matches_nulls |= join.null_equality == NullEquality::NullEqualsNull;
            survey.has_fragile_key |= join.on.iter().any(|key| is_fragile(key, &join.schema));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(survey)
}

fn repeat_fragile_keys(mut node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Join(join) = &mut node
        && join.join_type == JoinType::Inner
    {
        let fragile = join.on.iter().filter(|key| is_fragile(key, &join.schema));
        let equations = fragile.cloned().map(|(left, right)| left.eq(right));
        join.filter = conjunction(equations.chain(join.filter.take()));
    }
    Ok(Transformed::yes(node))
}

/// Whether a key may fit no join in another order of the tables. One that hashes a column of each side always does.
fn is_fragile((left, right): &(Expr, Expr), schema: &DFSchema) -> bool {
    [left, right].into_iter().any(|side| {
        let is_hashed = side.get_type(schema).is_ok_and(|found| can_hash(&found));
        !is_hashed || side.column_refs().len() != 1
    })
}
