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

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    logical_expr::{
        Aggregate, AggregateUDF, Expr, GroupingSet, LogicalPlan, LogicalPlanBuilder, expr::AggregateFunction, ident,
    },
};

use super::calls::{combine_parts, find_call, restore_columns};
use crate::{functions::identity::OPAQUE, trees::rewriter};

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
    /// Has the finest groups compute `inner`. Returns the column in which `outer` combines their results.
    fn add(&mut self, inner: AggregateFunction, outer: Arc<AggregateUDF>) -> Expr {
        let number = self.inner.len();
        let part = format!("part{number}");
        let whole = format!("whole{number}");
        self.inner.push(Expr::AggregateFunction(inner).alias(&part));
        self.outer.push(outer.call(vec![ident(part)]).alias(&whole));
        ident(whole)
    }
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
        let combined = combine_parts(call, field.data_type(), &mut |inner, outer| Some(calls.add(inner, outer)))?;
        let Some(output) = combined else { return Ok(None) };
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
