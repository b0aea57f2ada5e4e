//! `SELECT -id AS id FROM t ORDER BY id + 0` sorts by the table's `id`: an alias counts only where it stands alone.
//! DataFusion resolves the alias anywhere. It also rejects sorting by a sub-query with columns of the outer query.

use std::sync::Arc;

use datafusion::{
    common::{
        Column, Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection, Sort, SortExpr},
};

use crate::{analyzer::decorrelate::has_subquery, trees::rewriter};

/// Sorts by the table's columns. The sort keys are computed beside the result and dropped after the sort.
pub(crate) fn correct(sort: Sort) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    };
    let mut computed = projection.expr.clone();
    let mut keys = Vec::with_capacity(sort.expr.len());
    for key in &sort.expr {
        match by_input(projection, &key.expr)? {
            Some(expr) => {
                let name = format!("__order{}", computed.len());
                computed.push(expr.alias(&name));
                let expr = Expr::Column(Column::from_name(name));
                keys.push(SortExpr { expr, asc: key.asc, nulls_first: key.nulls_first });
            }
            None => keys.push(key.clone()),
        }
    }
    if computed.len() == projection.expr.len() {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    let result = projection.schema.columns().into_iter().map(Expr::Column);
    let below = Projection::try_new(computed, Arc::clone(&projection.input))?;
    let sorted =
        LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(LogicalPlan::Projection(below)), fetch: sort.fetch });
    LogicalPlanBuilder::from(sorted).project(result)?.build().map(Transformed::yes)
}

/// The expression over the projection's input, if it names a column there that an alias hides, or contains a sub-query.
fn by_input(projection: &Projection, expr: &Expr) -> Result<Option<Expr>> {
    let hidden = |column: &Column| {
        let aliased = aliased(projection, column)?;
        let (qualifier, field) = projection.input.schema().qualified_field_with_unqualified_name(&column.name).ok()?;
        let below = Expr::Column(Column::from((qualifier, field)));
        (*aliased != below).then_some(below)
    };
    let is_hidden = !matches!(expr, Expr::Column(_)) && expr.column_refs().into_iter().any(|c| hidden(c).is_some());
    if !is_hidden && !has_subquery(expr) {
        return Ok(None);
    }
    let over_input = expr.clone().transform_up(rewriter(&mut |expr| match &expr {
        Expr::Column(column) => {
            let below = hidden(column).or_else(|| aliased(projection, column).cloned());
            Ok(below.map_or(Transformed::no(expr), Transformed::yes))
        }
        _ => Ok(Transformed::no(expr)),
    }))?;
    Ok(Some(over_input.data))
}

/// The expression behind an alias.
fn aliased<'a>(projection: &'a Projection, column: &Column) -> Option<&'a Expr> {
    projection.expr.iter().find_map(|expr| match expr {
        Expr::Alias(alias) if alias.name == column.name && alias.relation == column.relation => {
            Some(alias.expr.as_ref())
        }
        _ => None,
    })
}
