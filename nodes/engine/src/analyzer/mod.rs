//! Gives the binder's plan PostgreSQL's meaning where that depends on types, and provides its row filters and masks.
//!
//! | module | what it does |
//! |---|---|
//! | `context`, `operators` | answer the binder about tables, functions, operators and types |
//! | `governed` | puts row filters and masks directly above the scans |
//! | `workarounds` | reshape nodes that DataFusion would run wrongly |
//! | `floats` | gives equal floating-point numbers equal bits |
//! | `frames` | computes the frames of windows that DataFusion cannot |
//! | `partial` | leaves out the branches of unions whose sources are missing |
//! | `parameters`, `declared_types` | derive the types of placeholders, and bind values |
//! | `logical_types`, `semantics`, `infinity` | analyzer rules that decide by the types of expressions |
//! | `decorrelate` | turns sub-queries in expressions into joins |
//! | `limits`, `memory` | measure the plan, and make its functions charge memory |
//! | `keys`, `increments`, `lineage` | find a plan's keys, whether it can be stored in increments, and where its columns come from |
//! | `recipes` | says how workers make its functions again |

mod chance;
pub(crate) mod context;
pub(crate) mod declared_types;
pub(crate) mod decorrelate;
pub(crate) mod floats;
pub(crate) mod frames;
pub(crate) mod governed;
pub(crate) mod increments;
pub(crate) mod infinity;
pub(crate) mod keys;
pub(crate) mod limits;
pub(crate) mod lineage;
pub(crate) mod logical_types;
pub(crate) mod memory;
pub(crate) mod operators;
mod parameter_types;
pub(crate) mod parameters;
pub(crate) mod partial;
pub(crate) mod recipes;
pub(crate) mod semantics;
pub(crate) mod view_zone;
pub(crate) mod workarounds;

use std::sync::Arc;

use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{Transformed, TreeNode},
    },
    config::ConfigOptions,
    logical_expr::{Expr, LogicalPlan, ScalarUDF},
    optimizer::AnalyzerRule,
};

use self::{
    decorrelate::Decorrelate,
    infinity::InfiniteLiterals,
    logical_types::LogicalTypes,
    semantics::{numbers, overflow, quotient::QUOTIENT, time_zone::SessionZone, wide},
    workarounds::{grouping_sets, windows},
};
use crate::{
    functions::{identity::is_identity, row_marks::MARK_MEMBERS, unary},
    trees::rewriter,
};

/// Adds our analyzer rules before and after DataFusion's.
pub(crate) fn list_rules(own: Vec<Arc<dyn AnalyzerRule + Send + Sync>>) -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    let mut rules: Vec<Arc<dyn AnalyzerRule + Send + Sync>> =
        vec![Arc::new(LogicalTypes), Arc::new(numbers::ExactNumbers)];
    rules.extend(own);
    rules.push(Arc::new(Decorrelate));
    rules.push(Arc::new(frames::RecomputeFrames));
    rules.push(Arc::new(SessionZone));
    rules.push(Arc::new(overflow::CheckedArithmetic));
    rules.push(Arc::new(InfiniteLiterals));
    rules
}

/// The plan with the types that its columns will have, as far as they are known without its parameters.
pub(crate) fn derive_types(plan: LogicalPlan, config: &ConfigOptions) -> LogicalPlan {
    numbers::ExactNumbers.analyze(plan.clone(), config).unwrap_or(plan)
}

/// Applies the first of these rules to one expression, before type coercion.
pub(crate) fn keep_exact(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(rewriter(&mut |expr| numbers::expression(expr, schema)))?.data)
}

/// Applies the checked operators, which fail on integer overflow, to one expression after type coercion.
pub(crate) fn checked(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(overflow::checked(expr, schema)?.data)
}

/// Applies the workarounds to a plan of the binder.
pub(crate) fn planned(plan: LogicalPlan) -> Result<LogicalPlan> {
    let corrected = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Aggregate(aggregate) => grouping_sets::correct(aggregate),
        LogicalPlan::Window(window) => windows::correct(window),
        node => Ok(Transformed::no(node)),
    });
    Ok(corrected?.data)
}

/// Whether a function is one of these: they allocate at most a few times the size of their arguments.
fn is_ours(function: &ScalarUDF) -> bool {
    overflow::checked_operator(function).is_some()
        || *function == **QUOTIENT
        || wide::is_wide_arithmetic(function)
        || floats::is_ours(function)
        || infinity::is_ours(function)
        || logical_types::is_ours(function)
        || unary::is_unary(function)
        || is_identity(function)
        || *function == **MARK_MEMBERS
        || decorrelate::is_ours(function)
}
