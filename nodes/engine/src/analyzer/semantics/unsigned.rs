//! Unsigned counts. SQL has no unsigned types; DataFusion uses them for `row_number()`, `rank()`, `array_length` and
//! others, and turns them into decimals beside other integers, so that `row_number() OVER () / 2` begins with 0.5. Here
//! they are `bigint`. Unsigned columns of a source also use integer division.

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, DFSchema, Result, tree_node::Transformed},
    logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, cast},
    scalar::ScalarValue,
};

/// Scalar functions that return such a count.
const OF_VALUES: [&str; 4] = ["array_length", "array_ndims", "array_position", "cardinality"];
/// Aggregate and window functions that return such a count.
const OF_ROWS: [&str; 6] = ["approx_distinct", "dense_rank", "ntile", "rank", "regr_count", "row_number"];

/// Whether an expression is such a count.
pub(super) fn is_count(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if OF_VALUES.contains(&call.func.name()))
}

/// Adds a projection that casts the counts of windows and aggregates to `bigint`.
pub(super) fn columns(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (computed, from) = match &plan {
        LogicalPlan::Window(window) => (&window.window_expr, window.input.schema().fields().len()),
        LogicalPlan::Aggregate(aggregate) => {
            (&aggregate.aggr_expr, plan.schema().fields().len() - aggregate.aggr_expr.len())
        }
        _ => return Ok(Transformed::no(plan)),
    };
    let counts: Vec<bool> = computed.iter().map(counts_rows).collect();
    if !counts.contains(&true) {
        return Ok(Transformed::no(plan));
    }
    let columns = plan.schema().iter().enumerate().map(|(at, (qualifier, field))| {
        let column = Expr::Column(Column::from((qualifier, field)));
        match at.checked_sub(from).and_then(|at| counts.get(at)) {
            Some(true) => cast(column, DataType::Int64).alias_qualified(qualifier.cloned(), field.name()),
            _ => column,
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build().map(Transformed::yes)
}

fn counts_rows(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => counts_rows(&alias.expr),
        Expr::WindowFunction(call) => OF_ROWS.contains(&call.fun.name()),
        Expr::AggregateFunction(call) => OF_ROWS.contains(&call.func.name()),
        _ => false,
    }
}

/// Makes a division with an unsigned integer an integer division.
pub(super) fn divided(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> bool {
    let types = [&sides[0], &sides[1]].map(|side| side.get_type(schema).unwrap_or(DataType::Null));
    let at = match &types {
        [DataType::UInt64, other] if other.is_signed_integer() => 1,
        [other, DataType::UInt64] if other.is_signed_integer() => 0,
        _ => return false,
    };
    let is_positive = matches!(&sides[at], Expr::Literal(ScalarValue::Int64(Some(0..)), _));
    let common = if is_positive { DataType::UInt64 } else { DataType::Int64 };
    for side in sides.iter_mut() {
        **side = cast(std::mem::take(*side), common.clone());
    }
    true
}
