//! Finds percentiles and the most frequent value without a list of each group's values. Windows sort and count the
//! values, and the aggregate sees only the rows that decide its result:
//!
//! ```text
//! SELECT k, percentile_disc(0.9) WITHIN GROUP (ORDER BY x) FROM t GROUP BY k
//!
//! SELECT k, first_value(x) FILTER (WHERE place = greatest(ceil(0.9 * n), 1))
//! FROM (SELECT k, x, count(x) OVER (PARTITION BY k) AS n, row_number() OVER (PARTITION BY k ORDER BY x) AS place FROM t)
//! GROUP BY k
//! ```

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    functions::math::expr_fn::ceil,
    functions_aggregate::{first_last::first_value_udaf, min_max::max_udaf},
    functions_window::row_number::row_number_udwf,
    logical_expr::{
        Aggregate, AggregateUDF, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection, SortExpr, cast,
        expr::AggregateFunction, ident, lit, when,
    },
};

use super::windows::{Over, Windows};
use crate::{
    optimizer::calls::{find_call, restore_columns},
    trees::rewriter,
};

/// Replaces the calls of `median` and `percentile_cont`.
pub(super) fn rewrite_aggregate(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let Some(mut picker) = Picker::new(aggregate, "__picked") else { return Ok(None) };
    let mut outputs: Vec<Expr> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
    for (at, expr) in (aggregate.group_expr.len()..).zip(&aggregate.aggr_expr) {
        let Some(call) = find_call(expr).filter(|call| !call.params.distinct) else { continue };
        outputs[at] = match (call.func.name(), &call.params.args[..]) {
            ("median", [_]) => picker.pick_middle(call)?,
            ("percentile_cont", [value, Expr::Literal(ScalarValue::Float64(Some(fraction)), _)])
                if value.get_type(aggregate.input.schema())?.is_floating() =>
            {
                picker.interpolate(call, *fraction)?
            }
            _ => continue,
        };
    }
    picker.finish(&outputs)?.map(|picking| restore_columns(outputs, picking, aggregate)).transpose()
}

/// Replaces the functions that `percentile_disc` and `mode` apply to the sorted list of the aggregate below.
pub(super) fn rewrite_projection(projection: &Projection) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = projection.input.as_ref() else { return Ok(None) };
    let Some(mut picker) = Picker::new(aggregate, "__listed") else { return Ok(None) };
    let mut replace = |expr: Expr| {
        let Expr::ScalarFunction(function) = &expr else { return Ok(Transformed::no(expr)) };
        let list = function.args.first().and_then(|list| find_sorted_list(aggregate, list.try_as_col()?));
        Ok(match (function.name(), list, function.args.get(1)) {
            (
                "value_at_fraction",
                Some(list),
                Some(Expr::Literal(ScalarValue::Float64(Some(fraction @ 0.0..=1.0)), _)),
            ) => Transformed::yes(picker.pick_fraction(list, *fraction)?),
            ("value_most_frequent", Some(list), None) => Transformed::yes(picker.pick_most_frequent(list)?),
            _ => Transformed::no(expr),
        })
    };
    let mut outputs = Vec::new();
    for (expr, (relation, field)) in projection.expr.iter().zip(projection.schema.iter()) {
        let replaced = expr.clone().unalias().transform_up(rewriter(&mut replace))?.data;
        outputs.push(replaced.alias_qualified(relation.cloned(), field.name()));
    }
    let Some(picking) = picker.finish(&outputs)? else { return Ok(None) };
    let input = Arc::new(LogicalPlan::Aggregate(picking));
    Ok(Some(LogicalPlan::Projection(Projection::try_new_with_schema(outputs, input, Arc::clone(&projection.schema))?)))
}

/// Returns the call behind a column if it collects values in their own order. Its filter leaves NULLs out.
fn find_sorted_list<'a>(aggregate: &'a Aggregate, column: &Column) -> Option<&'a AggregateFunction> {
    let at = aggregate.schema.maybe_index_of_column(column)?.checked_sub(aggregate.group_expr.len())?;
    let call = find_call(aggregate.aggr_expr.get(at)?)?;
    let ([value], [key]) = (&call.params.args[..], &call.params.order_by[..]) else { return None };
    let is_own_order = value.clone().unalias() == key.expr.clone().unalias();
    (call.func.name() == "array_agg" && !call.params.distinct && is_own_order).then_some(call)
}

/// The columns with which the rows of one call are picked.
struct Ranked {
    value: Expr,
    /// The number of the group's values.
    count: Expr,
    /// The number of values that sort before this one.
    before: Expr,
}

/// Collects the windows and the calls of the aggregate that replaces another.
struct Picker<'a> {
    original: &'a Aggregate,
    /// The names of the new calls begin like this. One aggregate can be replaced twice, and keeps the earlier calls.
    prefix: &'static str,
    keys: Vec<Expr>,
    windows: Windows,
    calls: Vec<Expr>,
}

impl<'a> Picker<'a> {
    fn new(original: &'a Aggregate, prefix: &'static str) -> Option<Self> {
        let is_plain = |key: &Expr| !matches!(key, Expr::GroupingSet(_)) && !key.is_volatile();
        original.group_expr.iter().all(is_plain).then(|| Self {
            original,
            prefix,
            keys: original.group_expr.iter().map(|key| key.clone().unalias()).collect(),
            windows: Windows { plan: LogicalPlan::clone(&original.input) },
            calls: Vec::new(),
        })
    }

    /// Adds a column with the argument of a call. It is NULL in the rows that fail the call's filter.
    fn add_value(&mut self, call: &AggregateFunction) -> Result<Expr> {
        let mut value = call.params.args[0].clone().unalias();
        if let Some(filter) = call.params.filter.as_deref() {
            value = when(filter.clone(), value).end()?;
        }
        let columns = self.windows.plan.schema().columns();
        let name = format!("__value{}", columns.len());
        let columns = columns.into_iter().map(Expr::Column).chain([value.alias(&name)]);
        self.windows.plan = LogicalPlanBuilder::from(self.windows.plan.clone()).project(columns)?.build()?;
        Ok(ident(name))
    }

    fn rank_values(&mut self, call: &AggregateFunction) -> Result<Ranked> {
        let value = self.add_value(call)?;
        let over = Over { keys: &self.keys, order: &[sort_like(call, &value)] };
        let count = self.windows.count_all(value.clone(), over)?;
        let before = self.windows.number_rows(row_number_udwf().into(), over)? - lit(1_i64);
        Ok(Ranked { value, count: cast(count, DataType::Float64), before: cast(before, DataType::Float64) })
    }

    fn add_call(&mut self, function: Arc<AggregateUDF>, value: Expr, filter: Expr, order: Vec<SortExpr>) -> Expr {
        let name = format!("{}{}", self.prefix, self.calls.len());
        let call = AggregateFunction::new_udf(function, vec![value], false, Some(Box::new(filter)), order, None);
        self.calls.push(Expr::AggregateFunction(call).alias(&name));
        ident(name)
    }

    /// The median of the one or two values in the middle is that of all.
    fn pick_middle(&mut self, call: &AggregateFunction) -> Result<Expr> {
        let Ranked { value, count, before } = self.rank_values(call)?;
        let distance = before - (count - lit(1.0)) / lit(2.0);
        let is_in_middle = distance.clone().gt(lit(-1.0)).and(distance.lt(lit(1.0)));
        Ok(self.add_call(Arc::clone(&call.func), value, is_in_middle, Vec::new()))
    }

    fn interpolate(&mut self, call: &AggregateFunction, fraction: f64) -> Result<Expr> {
        let Ranked { value, count, before } = self.rank_values(call)?;
        let distance = lit(fraction) * (count - lit(1.0)) - before;
        let is_below = distance.clone().gt_eq(lit(0.0)).and(distance.clone().lt(lit(1.0)));
        let is_above = distance.clone().lt(lit(0.0)).and(distance.clone().gt_eq(lit(-1.0)));
        let part = self.add_call(max_udaf(), distance, is_below.clone(), Vec::new());
        let below = self.add_call(max_udaf(), value.clone(), is_below, Vec::new());
        let above = self.add_call(max_udaf(), value, is_above, Vec::new());
        when(part.clone().eq(lit(0.0)), below.clone()).otherwise(below.clone() + part * (above - below))
    }

    fn pick_fraction(&mut self, call: &AggregateFunction, fraction: f64) -> Result<Expr> {
        let Ranked { value, count, before } = self.rank_values(call)?;
        let is_reached = match fraction == 0.0 {
            true => before.eq(lit(0.0)),
            false => (before + lit(1.0)).eq(ceil(lit(fraction) * count)),
        };
        Ok(self.add_call(first_value_udaf(), value, is_reached, Vec::new()))
    }

    /// Of several values that are equally frequent, the first in the call's order counts.
    fn pick_most_frequent(&mut self, call: &AggregateFunction) -> Result<Expr> {
        let value = self.add_value(call)?;
        let keys = [&self.keys[..], std::slice::from_ref(&value)].concat();
        let count = self.windows.count_all(value.clone(), Over { keys: &keys, order: &[] })?;
        let order = vec![count.sort(false, false), sort_like(call, &value)];
        Ok(self.add_call(first_value_udaf(), value.clone(), value.is_not_null(), order))
    }

    /// Returns the new aggregate, which keeps those of the original's calls that `outputs` still read. There is none if no
    /// rows are picked.
    fn finish(mut self, outputs: &[Expr]) -> Result<Option<Aggregate>> {
        if self.calls.is_empty() {
            return Ok(None);
        }
        let results = self.original.schema.columns().into_iter().skip(self.keys.len());
        for (call, column) in self.original.aggr_expr.iter().zip(results) {
            if outputs.iter().any(|output| output.column_refs().contains(&column)) {
                self.calls.push(call.clone());
            }
        }
        Aggregate::try_new(Arc::new(self.windows.plan), self.original.group_expr.clone(), self.calls).map(Some)
    }
}

/// Sorts a value in the direction of a call, and its NULLs last.
fn sort_like(call: &AggregateFunction, value: &Expr) -> SortExpr {
    value.clone().sort(call.params.order_by.first().is_none_or(|key| key.asc), false)
}
