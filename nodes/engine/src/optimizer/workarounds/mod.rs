//! Skips or surrounds those of DataFusion's optimizer rules that would change a result. Each file has a case in
//! `tests/it/upstream.rs`, which fails once DataFusion is right: then delete both.

mod aggregates;
mod comparisons;
pub(crate) mod computed_lists;
pub(crate) mod dependencies;
mod filters;
mod in_lists;
mod joins;
pub(crate) mod key_filters;
mod nested_casts;
pub(crate) mod nested_loops;
mod outer_joins;
mod projections;
pub(crate) mod properties;
pub(crate) mod sorts;
mod timestamp_casts;
mod top_groups;

use std::sync::Arc;

use datafusion::{
    common::{Result, tree_node::Transformed},
    logical_expr::LogicalPlan,
    optimizer::{OptimizerConfig, OptimizerRule},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::ExecutionPlan,
};

use crate::analyzer::{decorrelate::keep_subqueries_nullable, semantics::guards::keep_filter_order};

/// Applies an optimizer rule unless it would change the plan's result.
pub(crate) fn optimize(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match rule.name() {
        joins::ELIMINATE_CROSS_JOIN => joins::eliminate_cross_join(rule, plan, config),
        joins::EXTRACT_EQUIJOIN => joins::extract_equijoin(rule, plan, config),
        aggregates::MOVES_CONDITIONS => keep_filter_order(plan)?
            .transform_data(comparisons::put_constants_last)?
            .transform_data(|plan| aggregates::move_condition(rule, plan, config)),
        aggregates::GROUPS_DISTINCT => aggregates::group_distinct(rule, plan, config),
        outer_joins::RULE if outer_joins::filters_opaque_values(&plan)? => Ok(Transformed::no(plan)),
        dependencies::DROPS_DISTINCT | dependencies::DROPS_SORT_KEYS => {
            rule.rewrite(dependencies::forget_in_input(plan)?, config)
        }
        dependencies::DROPS_JOINS => rule.rewrite(dependencies::forget_everywhere(plan)?, config),
        projections::RULE => projections::rewrite(rule, dependencies::forget_everywhere(plan)?, config)?
            .transform_data(nested_casts::separate_all_casts),
        nested_casts::SIMPLIFIES => nested_casts::separate_casts(plan)?
            .transform_data(keep_subqueries_nullable)?
            .transform_data(|plan| {
                let simplify = |plan| in_lists::simplify_node(plan, |plan| rule.rewrite(plan, config));
                timestamp_casts::simplify_node(plan, simplify)
            })?
            .transform_data(aggregates::drop_repeated_order),
        _ => rule.rewrite(plan, config),
    }
}

/// DataFusion's rule that makes leaves yield to other tasks.
const COOPERATES: &str = "EnsureCooperative";
/// This rule pushes limits below windows that need later rows.
const LIMITS_WINDOWS: &str = "LimitPushPastWindows";
/// This rule may fail on constants, and only saves time.
const AGGREGATES_STATISTICS: &str = "aggregate_statistics";

/// Whether one sub-query does all the work but the choice of columns: no other rule can improve such a plan.
fn is_bare_scan(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let mut node = plan;
    loop {
        match (node.name(), node.children().as_slice()) {
            ("EdgeScanExec", []) => return true,
            ("ProjectionExec" | "CooperativeExec", [input]) => node = input,
            _ => return false,
        }
    }
}

/// Applies a physical optimizer rule unless it would change the result.
pub(crate) fn optimize_operators(
    rule: &dyn PhysicalOptimizerRule,
    plan: Arc<dyn ExecutionPlan>,
    apply: impl Fn(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    match rule.name() {
        name if name != COOPERATES && is_bare_scan(&plan) => Ok(plan),
        LIMITS_WINDOWS => Ok(plan),
        top_groups::RULE if top_groups::may_lose_groups(&plan)? => Ok(plan),
        sorts::MOVES_SORTS => sorts::move_around_offsets(properties::true_ones(sorts::limits_apart(plan)?)?, apply),
        sorts::CHECKS_ORDER => apply(sorts::complete(plan)?),
        AGGREGATES_STATISTICS => apply(Arc::clone(&plan)).or(Ok(plan)),
        filters::PASSES_KEYS => key_filters::remove_harmful_filters(match filters::is_safe(&plan) {
            true => apply(plan)?,
            false => filters::apply_where_safe(plan, apply)?,
        }),
        name if filters::matches_by_name(name) && !filters::is_safe(&plan) => Ok(plan),
        _ => apply(plan),
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{optimizer::Optimizer, physical_optimizer::optimizer::PhysicalOptimizer};

    use super::*;

    /// After a rename, a workaround would be skipped without an error.
    #[test]
    fn every_named_rule_exists() {
        let (logical, physical) = (Optimizer::new().rules, PhysicalOptimizer::new().rules);
        let names: Vec<&str> =
            logical.iter().map(|rule| rule.name()).chain(physical.iter().map(|rule| rule.name())).collect();
        for name in [
            joins::ELIMINATE_CROSS_JOIN,
            joins::EXTRACT_EQUIJOIN,
            aggregates::MOVES_CONDITIONS,
            aggregates::GROUPS_DISTINCT,
            dependencies::DROPS_DISTINCT,
            dependencies::DROPS_SORT_KEYS,
            dependencies::DROPS_JOINS,
            outer_joins::RULE,
            projections::RULE,
            nested_casts::SIMPLIFIES,
            sorts::MOVES_SORTS,
            sorts::CHECKS_ORDER,
            top_groups::RULE,
            COOPERATES,
            LIMITS_WINDOWS,
            AGGREGATES_STATISTICS,
        ] {
            assert!(names.contains(&name), "{name}");
        }
        assert!(names.into_iter().any(filters::matches_by_name));
    }
}
