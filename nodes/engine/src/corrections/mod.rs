//! Makes SQL behave as in the standard and PostgreSQL where DataFusion or its parser deviates. One file per fault, with
//! the number of its upstream issue: a file is deleted once the release that fixes the fault is in use.
//!
//! A fault is corrected at the first step that has enough information:
//!
//! 1. tokens are changed before they are parsed (`tokens`), and the parser's operator precedence is overridden
//!    (`precedence`);
//! 2. the syntax tree is changed before it is planned (`syntax`): `clauses`, `ties`, `names`, `table_functions`,
//!    `calls`, `common_tables`, `patterns`, `casts`, `rows`, `synonyms`;
//! 3. the logical plan is changed right after planning ([`planned`]): `any`, `set_operations`, `star`, `using`,
//!    `order_by`, `grouping_sets`, `windows`;
//! 4. the analyzer runs additional rules before and after DataFusion's ([`analyzer`]): `numbers`, which uses `exact`,
//!    `dates`, `rounding`, `texts`, `unsigned`, `wide`; then `overflow` and `guards`;
//! 5. optimizer rules are skipped for plans whose result they would change: `joins`, `projections`, `aggregates`,
//!    `filters`, `sorts`, `properties`; `nested_casts` runs between them, and `timestamp_casts` around the simplifier;
//! 6. functions replace DataFusion's: `totals`, with its `accumulators`.
//!
//! `unary` holds the common parts of the one-argument functions that some corrections add to plans.
//!
//! Sub-queries have a module of their own, [`crate::subqueries`].

mod accumulators;
mod aggregates;
mod any;
mod as_of;
mod calls;
mod casts;
mod clauses;
mod common_tables;
mod dates;
mod exact;
mod filters;
mod grouping_sets;
mod guards;
mod joins;
mod names;
mod nested_casts;
mod numbers;
mod order_by;
mod overflow;
mod patterns;
mod precedence;
mod projections;
mod properties;
mod rounding;
mod rows;
mod set_operations;
mod sorts;
mod star;
mod synonyms;
mod syntax;
mod table_functions;
mod texts;
mod ties;
mod timestamp_casts;
mod tokens;
mod totals;
mod unary;
mod unsigned;
mod using;
mod wide;
mod windows;

use std::sync::Arc;

use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{Transformed, TreeNode},
    },
    execution::SessionState,
    logical_expr::{Expr, JoinConstraint, LogicalPlan, ScalarUDF, registry::FunctionRegistry},
    optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::ExecutionPlan,
    sql::sqlparser::ast::Statement,
};

pub(crate) use calls::{check_calls, function_name};
pub(crate) use common_tables::check_common_tables;
pub(crate) use dates::choose_text_type;
pub(crate) use names::{as_written, column_name, distinct, name_columns};
pub(crate) use overflow::checked_operator;
pub(crate) use precedence::{infix, next_precedence, precedence_of};
pub(crate) use sorts::large_limits_apart;
pub(crate) use synonyms::replace_synonyms;
pub(crate) use syntax::{call, correct as correct_syntax, literal};
pub(crate) use texts::find_conversion;
pub(crate) use tokens::understood;
pub(crate) use wide::{ANY_SCALE, is_wide, plan_wide_operation};
pub(crate) use windows::correct as compute_window_keys;

use crate::{
    infinity::{self, InfiniteLiterals},
    logical_types::{self, LogicalTypes},
    subqueries::Subqueries,
    trees::rewriter,
};

/// Adds our analyzer rules before and after DataFusion's.
pub(crate) fn analyzer(own: Vec<Arc<dyn AnalyzerRule + Send + Sync>>) -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    let mut rules: Vec<Arc<dyn AnalyzerRule + Send + Sync>> =
        vec![Arc::new(LogicalTypes), Arc::new(numbers::ExactNumbers)];
    rules.extend(own);
    rules.push(Arc::new(Subqueries));
    rules.push(Arc::new(overflow::CheckedArithmetic));
    rules.push(Arc::new(InfiniteLiterals));
    rules
}

/// Applies the first of these rules to one expression, before type coercion.
pub(crate) fn exact(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(rewriter(&mut |expr| numbers::expression(expr, schema)))?.data)
}

/// Applies the checked operators, which fail on integer overflow, to one expression after type coercion.
pub(crate) fn checked(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(overflow::checked(expr, schema)?.data)
}

/// Registers the functions that replace DataFusion's.
pub(crate) fn register(state: &mut SessionState) -> Result<()> {
    for function in totals::functions() {
        state.register_udaf(function)?;
    }
    Ok(())
}

/// Corrects a plan as the SQL planner produced it.
pub(crate) fn planned(plan: LogicalPlan, statement: &Statement) -> Result<LogicalPlan> {
    let corrected = any::correct(star::correct(plan)?)?.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Join(join) if join.join_constraint == JoinConstraint::Using => using::correct(join, statement),
        LogicalPlan::Join(join) => set_operations::correct(join),
        LogicalPlan::Sort(sort) => order_by::correct(sort),
        LogicalPlan::Aggregate(aggregate) => grouping_sets::correct(aggregate),
        LogicalPlan::Window(window) => windows::correct(window),
        node => Ok(Transformed::no(node)),
    });
    Ok(corrected?.data)
}

/// Applies an optimizer rule unless it would change the plan's result.
pub(crate) fn optimize(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match rule.name() {
        joins::ELIMINATE_CROSS_JOIN => joins::eliminate_cross_join(rule, plan, config),
        joins::EXTRACT_EQUIJOIN => joins::extract_equijoin(rule, plan, config),
        aggregates::MOVES_CONDITIONS => aggregates::move_condition(rule, plan, config),
        aggregates::GROUPS_DISTINCT => aggregates::group_distinct(rule, plan, config),
        projections::RULE => projections::rewrite(rule, plan, config)?.transform_data(nested_casts::separate_all_casts),
        nested_casts::SIMPLIFIES => nested_casts::separate_casts(plan)?
            .transform_data(|plan| timestamp_casts::simplify_node(plan, |plan| rule.rewrite(plan, config))),
        _ => rule.rewrite(plan, config),
    }
}

/// DataFusion's rule that makes leaves yield to other tasks.
const COOPERATES: &str = "EnsureCooperative";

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
    apply: impl FnOnce(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    match rule.name() {
        name if name != COOPERATES && is_bare_scan(&plan) => Ok(plan),
        // This rule pushes limits below windows that need all rows.
        "LimitPushPastWindows" => Ok(plan),
        sorts::MOVES_SORTS => apply(properties::true_ones(sorts::limits_apart(plan)?)?),
        sorts::CHECKS_ORDER => apply(sorts::complete(plan)?),
        // This rule may fail on constants, and only saves time.
        "aggregate_statistics" => apply(Arc::clone(&plan)).or(Ok(plan)),
        name if filters::matches_by_name(name) && !filters::names_are_clear(&plan) => Ok(plan),
        _ => apply(plan),
    }
}

/// Whether a function is one of these: they allocate at most a few times the size of their arguments.
pub(crate) fn is_ours(function: &ScalarUDF) -> bool {
    checked_operator(function).is_some()
        || wide::is_wide_arithmetic(function)
        || infinity::is_ours(function)
        || logical_types::is_ours(function)
        || unary::is_unary(function)
        || grouping_sets::is_opaque(function)
        || timestamp_casts::is_hidden(function)
        || crate::subqueries::is_ours(function)
}
