//! Unsigned counts. SQL has no unsigned types; DataFusion uses them for `row_number()`, `rank()`, `array_length` and
//! others, and turns them into decimals beside other integers, so that `row_number() OVER () / 2` begins with 0.5. Here
//! they are `bigint`. Unsigned columns of a source also use integer division.
//!
//! Variances of exact numbers get their type in the same place: they are `numeric`.

use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, Result, tree_node::Transformed},
    logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, cast, utils::merge_schema},
    scalar::ScalarValue,
};

use crate::{functions::scalar_function, trees::list_lasting_columns};

/// Scalar functions that return such a count.
const OF_VALUES: [&str; 2] = ["array_length", "cardinality"];
/// Aggregate and window functions that return such a count.
const OF_ROWS: [&str; 6] = ["approx_distinct", "dense_rank", "ntile", "rank", "regr_count", "row_number"];
pub(crate) const VARIANCES: [&str; 4] = ["stddev", "stddev_pop", "var", "var_pop"];

/// Whether an expression is such a count.
pub(crate) fn is_count(expr: &Expr) -> bool {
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
    let input = merge_schema(&plan.inputs());
    let conversions: Vec<_> = computed.iter().map(|call| choose_conversion(call, &input)).collect();
    if conversions.iter().all(Option::is_none) {
        return Ok(Transformed::no(plan));
    }
    // The projection copies the types of the other columns, which may just have been corrected.
    let plan = plan.recompute_schema()?;
    let columns = list_lasting_columns(plan.schema()).map(|(at, column)| {
        Ok(match at.checked_sub(from).and_then(|at| *conversions.get(at)?) {
            Some(convert) => convert(column.clone().into())?.alias_qualified(column.relation, column.name),
            None => column.into(),
        })
    });
    let columns = columns.collect::<Result<Vec<Expr>>>()?;
    LogicalPlanBuilder::from(plan).project(columns)?.build().map(Transformed::yes)
}

fn choose_conversion(call: &Expr, input: &DFSchema) -> Option<fn(Expr) -> Result<Expr>> {
    let (name, args) = match call {
        Expr::Alias(alias) => return choose_conversion(&alias.expr, input),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        _ => return None,
    };
    let is_exact = |arg: &Expr| arg.get_type(input).is_ok_and(|of| of.is_integer() || of.is_decimal());
    match name {
        _ if OF_ROWS.contains(&name) => Some(|count| Ok(cast(count, DataType::Int64))),
        _ if VARIANCES.contains(&name) && args.iter().all(is_exact) => {
            Some(|variance| Ok(scalar_function("round_to_numeric")?.call(vec![variance])))
        }
        _ => None,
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
    let is_positive =
        matches!(&sides[at], Expr::Literal(ScalarValue::Int64(Some(0..)) | ScalarValue::Int32(Some(0..)), _));
    let common = if is_positive { DataType::UInt64 } else { DataType::Int64 };
    for side in sides.iter_mut() {
        **side = cast(std::mem::take(*side), common.clone());
    }
    true
}
