//! Turns the distinct values of aggregates into groups, which can spill. DataFusion does that only if all aggregates have
//! the same argument; otherwise it keeps a set of values for each, in memory.
//!
//! Each row is repeated once for each call with `DISTINCT`, and once for all other calls:
//!
//! ```text
//! SELECT k, count(DISTINCT a), count(DISTINCT b), sum(c) FROM t GROUP BY k
//!
//! SELECT k, count(a1), count(b2), max(c0) FILTER (WHERE copy = 0)
//! FROM (SELECT k, copy, CASE WHEN copy = 1 THEN a END AS a1, CASE WHEN copy = 2 THEN b END AS b2,
//!              sum(c) FILTER (WHERE copy = 0) AS c0
//!       FROM t, unnest(ARRAY[0, 1, 2]) AS copy GROUP BY 1, 2, 3, 4)
//! GROUP BY k
//! ```

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    functions_aggregate::min_max::max_udaf,
    logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, expr::AggregateFunction, ident, lit, when},
};

use crate::optimizer::calls::find_call;

/// These aggregates skip NULLs, so with `DISTINCT` they need only their distinct values.
const OF_DISTINCT_VALUES: [&str; 5] = ["avg", "count", "max", "min", "sum"];
/// These aggregates return a value that `max` can pass on, and NULL for no rows, except for `count`.
const OF_ALL_ROWS: [&str; 11] =
    ["avg", "bool_and", "bool_or", "count", "max", "min", "stddev", "stddev_pop", "sum", "var", "var_pop"];
/// The column that says which copy of a row this is. Copy 0 is for the calls without `DISTINCT`.
const COPY: &str = "copy";

/// Returns the calls of an aggregate, if one has `DISTINCT` and all can be rewritten.
fn list_calls(aggregate: &Aggregate) -> Option<Vec<&AggregateFunction>> {
    let calls: Vec<&AggregateFunction> = aggregate.aggr_expr.iter().map(find_call).collect::<Option<_>>()?;
    let is_known = |call: &&AggregateFunction| {
        let names: &[&str] = if call.params.distinct { &OF_DISTINCT_VALUES } else { &OF_ALL_ROWS };
        names.contains(&call.func.name()) && call.params.args.len() == 1 && call.params.order_by.is_empty()
    };
    let has_sets = aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)));
    (calls.iter().any(|call| call.params.distinct) && calls.iter().all(is_known) && !has_sets).then_some(calls)
}

/// The expressions of the nodes that replace an aggregate, from the lowest node to the highest.
#[derive(Default)]
struct Layers {
    /// What is computed of each row before it is repeated.
    inputs: Vec<Expr>,
    copies: Vec<ScalarValue>,
    distinct_values: Vec<Expr>,
    inner_calls: Vec<Expr>,
    outer_calls: Vec<Expr>,
    results: Vec<Expr>,
}

impl Layers {
    fn compute_input(&mut self, value: Expr) -> Expr {
        let name = format!("input{}", self.inputs.len());
        self.inputs.push(value.unalias().alias(&name));
        ident(name)
    }

    /// Returns the condition under which a copy of a row counts for a call.
    fn choose_rows(&mut self, call: &AggregateFunction, copy: usize) -> Expr {
        let number = ScalarValue::Int64(Some(copy as i64));
        if !self.copies.contains(&number) {
            self.copies.push(number.clone());
        }
        let is_copy = ident(COPY).eq(lit(number));
        match call.params.filter.as_deref() {
            Some(filter) => is_copy.and(self.compute_input(filter.clone())),
            None => is_copy,
        }
    }

    fn add_call(&mut self, call: &AggregateFunction) -> Result<()> {
        let number = self.outer_calls.len() + 1;
        let inner = format!("inner{number}");
        let outer = format!("outer{number}");
        let value = self.compute_input(call.params.args[0].clone());
        let counts = self.choose_rows(call, if call.params.distinct { number } else { 0 });
        let make_call = |function, value, filter: Option<Expr>| {
            let call = AggregateFunction::new_udf(function, vec![value], false, filter.map(Box::new), Vec::new(), None);
            Expr::AggregateFunction(call)
        };
        let outer_call = if call.params.distinct {
            self.distinct_values.push(when(counts, value).end()?.alias(&inner));
            make_call(Arc::clone(&call.func), ident(inner), None)
        } else {
            self.inner_calls.push(make_call(Arc::clone(&call.func), value, Some(counts)).alias(&inner));
            make_call(max_udaf(), ident(inner), Some(ident(COPY).eq(lit(0_i64))))
        };
        self.outer_calls.push(outer_call.alias(&outer));
        let result = ident(outer);
        self.results.push(match call.func.name() {
            "count" => when(result.clone().is_not_null(), result).otherwise(lit(0_i64))?,
            _ => result,
        });
        Ok(())
    }
}

pub(super) fn rewrite_aggregate(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let Some(calls) = list_calls(aggregate) else { return Ok(None) };
    let mut layers = Layers::default();
    let keys: Vec<Expr> = aggregate.group_expr.iter().map(|key| layers.compute_input(key.clone())).collect();
    calls.into_iter().try_for_each(|call| layers.add_call(call))?;
    let Layers { inputs, copies, distinct_values, inner_calls, outer_calls, results } = layers;
    let copies = lit(ScalarValue::List(ScalarValue::new_list_nullable(&copies, &DataType::Int64)));
    let inner_keys = keys.iter().cloned().chain([ident(COPY)]).chain(distinct_values);
    let outputs = keys.iter().cloned().chain(results).zip(aggregate.schema.iter());
    let outputs = outputs.map(|(value, (relation, field))| value.alias_qualified(relation.cloned(), field.name()));
    LogicalPlanBuilder::new_from_arc(Arc::clone(&aggregate.input))
        .project(inputs.into_iter().chain([copies.alias(COPY)]))?
        .unnest_column(COPY)?
        .aggregate(inner_keys, inner_calls)?
        .aggregate(keys.clone(), outer_calls)?
        .project(outputs)?
        .build()
        .map(Some)
}
