//! Windows over computed expressions. DataFusion rejects `max(m) OVER (ORDER BY abs(i * 2))`, because it does not
//! recognise the order that it has produced itself. Here the expression is computed below the window, which then sorts
//! by a column.

use std::sync::Arc;

use datafusion::{
    common::{Column, Result, tree_node::Transformed},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Window, expr_rewriter::NamePreserver},
};

use crate::{analyzer::decorrelate::has_subquery, limits::stop::check, trees::list_lasting_columns};

/// Prefix of the computed columns' names.
const COMPUTED: &str = "__window_order";

pub(crate) fn correct(window: Window) -> Result<Transformed<LogicalPlan>> {
    check()?;
    // The correction of a window below may have removed the column that tells grouping sets apart.
    if window.schema.fields().len() != window.input.schema().fields().len() + window.window_expr.len() {
        return Ok(Transformed::yes(correct(Window::try_new(window.window_expr, window.input)?)?.data));
    }
    let columns: Vec<Expr> = list_lasting_columns(&window.schema).map(|(_, column)| column.into()).collect();
    let mut below: Vec<Expr> = list_lasting_columns(window.input.schema()).map(|(_, column)| column.into()).collect();
    let own = below.len();
    let names = NamePreserver::new_for_projection();
    let exprs = window.window_expr.iter().map(|expr| {
        let name = names.save(expr);
        let mut expr = expr.clone();
        if let Expr::WindowFunction(function) = &mut expr {
            let params = &mut function.params;
            let sorted = params.order_by.iter_mut().map(|key| &mut key.expr);
            sorted.chain(&mut params.partition_by).for_each(|key| computed(key, &mut below));
        }
        name.restore(expr)
    });
    let exprs: Vec<Expr> = exprs.collect();
    if below.len() == own {
        return Ok(Transformed::no(LogicalPlan::Window(window)));
    }
    let input = LogicalPlanBuilder::new_from_arc(window.input).project(below)?.build()?;
    let windowed = LogicalPlan::Window(Window::try_new(exprs, Arc::new(input))?);
    LogicalPlanBuilder::from(windowed).project(columns)?.build().map(Transformed::yes)
}

/// Replaces an expression with a column, and adds the expression to `below`.
fn computed(key: &mut Expr, below: &mut Vec<Expr>) {
    if matches!(key, Expr::Column(_)) || !key.any_column_refs() && !has_subquery(key) {
        return;
    }
    let known = below.iter().find_map(|expr| match expr {
        Expr::Alias(alias) if *alias.expr == *key => Some(alias.name.clone()),
        _ => None,
    });
    let name = known.unwrap_or_else(|| {
        let name = format!("{COMPUTED}{}", below.len());
        below.push(key.clone().alias(&name));
        name
    });
    *key = Expr::Column(Column::from_name(name));
}
