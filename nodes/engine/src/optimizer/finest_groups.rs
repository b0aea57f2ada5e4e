//! Computes `ROLLUP` and `CUBE` from their finest groups. DataFusion would group each row once for each level, and no
//! source is asked for grouping sets, whereas the finest groups can be left to it.
//!
//! ```text
//! SELECT a, b, count(*), avg(x) FROM t GROUP BY ROLLUP (a, b)
//!
//! SELECT a, b, coalesce(sum(n), 0), sum(total) / sum(counted)
//! FROM (SELECT a, b, count(*) AS n, sum(x) AS total, count(x) AS counted FROM t GROUP BY a, b)
//! GROUP BY ROLLUP (a, b)
//! ```

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    functions_aggregate::count::count_udaf,
    logical_expr::{
        Aggregate, AggregateUDF, Expr, GroupingSet, LogicalPlan, LogicalPlanBuilder, cast, expr::AggregateFunction,
        ident, lit, when,
    },
};

use super::calls::{find_call, restore_columns};
use crate::{
    functions::{identity::OPAQUE, scalar_function, sum_avg},
    trees::rewriter,
};

/// The plan is optimised already, so the new nodes get exactly the types that their functions take.
pub(super) fn group_finest_first(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        Ok(rewrite_aggregate(aggregate)?.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

/// Whether one of several sets has all keys. Otherwise the finest groups could be more than those of all sets together.
fn has_finest_set(sets: &GroupingSet) -> bool {
    let keys = sets.distinct_expr();
    let has_all_keys = |set: &Vec<Expr>| keys.iter().all(|key| set.contains(key));
    match sets {
        _ if keys.is_empty() => false,
        GroupingSet::Rollup(_) | GroupingSet::Cube(_) => true,
        GroupingSet::GroupingSets(sets) => sets.len() > 1 && sets.iter().any(has_all_keys),
    }
}

/// The calls of the two aggregates that replace one.
#[derive(Default)]
struct Calls {
    inner: Vec<Expr>,
    outer: Vec<Expr>,
}

impl Calls {
    /// Has the finest groups compute `inner` over the rows of a call. Returns the column in which `outer` combines them.
    fn add(&mut self, call: &AggregateFunction, inner: Arc<AggregateUDF>, outer: Arc<AggregateUDF>) -> Expr {
        let number = self.inner.len();
        let part = format!("part{number}");
        let whole = format!("whole{number}");
        self.inner.push(Expr::AggregateFunction(AggregateFunction { func: inner, ..call.clone() }).alias(&part));
        self.outer.push(outer.call(vec![ident(part)]).alias(&whole));
        ident(whole)
    }

    /// Returns what gives the result of a call, unless that cannot be computed from parts.
    fn split(&mut self, call: &AggregateFunction, result: &DataType) -> Result<Option<Expr>> {
        if call.params.distinct || !call.params.order_by.is_empty() || call.params.args.iter().any(Expr::is_volatile) {
            return Ok(None);
        }
        let [sum, _] = sum_avg::functions();
        let own = || Arc::clone(&call.func);
        Ok(Some(match call.func.name() {
            "bool_and" | "bool_or" | "max" | "min" => self.add(call, own(), own()),
            "count" => {
                let count = self.add(call, own(), sum);
                when(count.clone().is_not_null(), cast(count, DataType::Int64)).otherwise(lit(0_i64))?
            }
            "sum" if result.is_numeric() => cast(self.add(call, own(), sum), result.clone()),
            "avg" if result.is_numeric() => {
                let total = self.add(call, Arc::clone(&sum), Arc::clone(&sum));
                let count = self.add(call, count_udaf(), sum);
                divide_total(total, count, result)?
            }
            _ => return Ok(None),
        }))
    }
}

fn divide_total(total: Expr, count: Expr, result: &DataType) -> Result<Expr> {
    if result.is_floating() {
        return Ok(total / cast(count, DataType::Float64));
    }
    let arguments = vec![total, cast(count, DataType::Int64), lit(ScalarValue::try_new_null(result)?)];
    Ok(scalar_function("average_of_sum")?.call(arguments))
}

fn rewrite_aggregate(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let [Expr::GroupingSet(sets)] = &aggregate.group_expr[..] else { return Ok(None) };
    if !has_finest_set(sets) {
        return Ok(None);
    }
    let keys = sets.distinct_expr();
    let name_key = |at: usize| format!("key{at}");
    let mut outputs: Vec<Expr> = (0..keys.len()).map(|at| ident(name_key(at))).collect();
    outputs.push(ident(Aggregate::INTERNAL_GROUPING_ID));
    let mut calls = Calls::default();
    for (expr, field) in aggregate.aggr_expr.iter().zip(&aggregate.schema.fields()[outputs.len()..]) {
        let Some(call) = find_call(expr) else { return Ok(None) };
        let Some(output) = calls.split(call, field.data_type())? else { return Ok(None) };
        outputs.push(output);
    }
    let inner_keys = keys.iter().enumerate().map(|(at, key)| Expr::clone(key).unalias().alias(name_key(at)));
    let finest = LogicalPlanBuilder::from(reveal_keys(&aggregate.input)?).aggregate(inner_keys, calls.inner)?;
    // `analyzer::workarounds::grouping_sets` says why the keys of grouping sets are opaque.
    let hidden = finest.schema().columns().into_iter().enumerate().map(|(at, column)| match at < keys.len() {
        true => OPAQUE.call(vec![column.into()]).alias(name_key(at)),
        false => column.into(),
    });
    let hidden = finest.project(hidden)?.build()?;
    let outer_sets = aggregate.group_expr[0].clone().map_children(rewriter(&mut |key| {
        let at = keys.iter().take_while(|known| ***known != key).count();
        Ok(Transformed::yes(ident(name_key(at))))
    }))?;
    let levels = Aggregate::try_new(Arc::new(hidden), vec![outer_sets.data], calls.outer)?;
    restore_columns(outputs, levels, aggregate).map(Some)
}

/// Returns the input of grouping sets without the calls that hide its keys, since those cannot be pushed down.
fn reveal_keys(input: &LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(mut projection) = input.clone() else { return Ok(input.clone()) };
    for expr in &mut projection.expr {
        if let Expr::Alias(alias) = expr
            && let Expr::ScalarFunction(call) = alias.expr.as_mut()
            && call.func == *OPAQUE
        {
            *alias.expr = call.args.remove(0);
        }
    }
    Ok(LogicalPlan::Projection(projection))
}
