//! `GROUP BY ROLLUP (a)` returns rows in which `a` is NULL, whatever the input guarantees about `a`. DataFusion keeps
//! relying on the input's guarantees: with `WHERE a = 1` it treats `a` as constant and drops `ORDER BY a`; with `WHERE
//! a = b` it treats the two as equal. Here the columns pass through an opaque function, which hides these guarantees.

use std::{collections::HashSet, sync::Arc};

use datafusion::{
    common::{Column, Result, tree_node::Transformed},
    logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, expr::ScalarFunction},
};

use crate::functions::identity::OPAQUE;

/// The aggregate over opaque columns.
pub(crate) fn correct(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    if !aggregate.group_expr.iter().any(|expr| matches!(expr, Expr::GroupingSet(_))) {
        return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate)));
    }
    let grouped: HashSet<Column> =
        aggregate.group_expr.iter().flat_map(|expr| expr.column_refs().into_iter().cloned()).collect();
    let columns = aggregate.input.schema().columns().into_iter().map(|column| {
        if !grouped.contains(&column) {
            return Expr::Column(column);
        }
        let (relation, name) = (column.relation.clone(), column.name.clone());
        let args = vec![Expr::Column(column)];
        Expr::ScalarFunction(ScalarFunction { func: Arc::clone(&OPAQUE), args }).alias_qualified(relation, name)
    });
    let input = LogicalPlanBuilder::from(Arc::unwrap_or_clone(aggregate.input)).project(columns)?.build()?;
    let aggregate = Aggregate::try_new(Arc::new(input), aggregate.group_expr, aggregate.aggr_expr)?;
    Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)))
}
