//! What the rules that replace the calls of an aggregate have in common.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    functions_aggregate::count::count_udaf,
    logical_expr::{Aggregate, AggregateUDF, Expr, LogicalPlan, Projection, cast, expr::AggregateFunction, lit, when},
};

use crate::functions::{scalar_function, sum_avg};

/// Takes a call over finer groups and the function that combines its results, and returns the combined value. It
/// returns `None` if the finer groups do not have that call.
pub(super) type Combine<'a> = dyn FnMut(AggregateFunction, Arc<AggregateUDF>) -> Option<Expr> + 'a;

pub(super) fn find_call(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => find_call(&alias.expr),
        Expr::AggregateFunction(call) => Some(call),
        _ => None,
    }
}

/// Returns a node with the columns of `original`, which `values` compute from those of `replacement`.
pub(super) fn restore_columns(values: Vec<Expr>, replacement: Aggregate, original: &Aggregate) -> Result<LogicalPlan> {
    let named = values.into_iter().zip(original.schema.iter());
    let named = named.map(|(value, (relation, field))| value.alias_qualified(relation.cloned(), field.name()));
    let input = Arc::new(LogicalPlan::Aggregate(replacement));
    Projection::try_new_with_schema(named.collect(), input, Arc::clone(&original.schema)).map(LogicalPlan::Projection)
}

/// Returns what gives the result of a call from the results of finer groups, if anything does.
pub(super) fn combine_parts(
    call: &AggregateFunction,
    result: &DataType,
    combine: &mut Combine<'_>,
) -> Result<Option<Expr>> {
    if call.params.distinct || !call.params.order_by.is_empty() || call.params.args.iter().any(Expr::is_volatile) {
        return Ok(None);
    }
    let [sum, _] = sum_avg::functions();
    match call.func.name() {
        "bool_and" | "bool_or" | "max" | "min" => Ok(combine(call.clone(), Arc::clone(&call.func))),
        "count" => {
            let Some(count) = combine(call.clone(), sum) else { return Ok(None) };
            when(count.clone().is_not_null(), cast(count, DataType::Int64)).otherwise(lit(0_i64)).map(Some)
        }
        "sum" if result.is_numeric() => Ok(combine(call.clone(), sum).map(|total| cast(total, result.clone()))),
        "avg" if result.is_numeric() => {
            let total = combine(AggregateFunction { func: Arc::clone(&sum), ..call.clone() }, Arc::clone(&sum));
            let count = combine(AggregateFunction { func: count_udaf(), ..call.clone() }, sum);
            total.zip(count).map(|(total, count)| divide_total(total, count, result)).transpose()
        }
        _ => Ok(None),
    }
}

fn divide_total(total: Expr, count: Expr, result: &DataType) -> Result<Expr> {
    if result.is_floating() {
        return Ok(total / cast(count, DataType::Float64));
    }
    let arguments = vec![total, cast(count, DataType::Int64), lit(ScalarValue::try_new_null(result)?)];
    Ok(scalar_function("average_of_sum")?.call(arguments))
}
