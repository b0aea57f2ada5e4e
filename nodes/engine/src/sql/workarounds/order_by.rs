//! With ROLLUP, DataFusion fails to find a computed column by its position in ORDER BY. Here it is named.

use datafusion::sql::sqlparser::ast::{
    self, GroupByExpr, OrderByKind, Query, SelectItem, SetExpr, Value, ValueWithSpan,
};

/// Replaces positions in ORDER BY with names, for ROLLUP, CUBE and GROUPING SETS.
pub(crate) fn by_position(query: &mut Query) {
    let (SetExpr::Select(select), Some(order)) = (query.body.as_mut(), &mut query.order_by) else { return };
    let has_sets = match &select.group_by {
        GroupByExpr::Expressions(exprs, modifiers) => {
            let is_set = |expr: &ast::Expr| {
                matches!(expr, ast::Expr::Rollup(_) | ast::Expr::Cube(_) | ast::Expr::GroupingSets(_))
            };
            !modifiers.is_empty() || exprs.iter().any(is_set)
        }
        GroupByExpr::All(_) => false,
    };
    let OrderByKind::Expressions(keys) = &mut order.kind else { return };
    for key in keys.iter_mut().filter(|_| has_sets) {
        let ast::Expr::Value(ValueWithSpan { value: Value::Number(position, _), .. }) = &key.expr else { continue };
        let position: usize = position.parse().unwrap_or(0);
        let Some(item) = position.checked_sub(1).and_then(|at| select.projection.get(at)) else { continue };
        let name = match item {
            SelectItem::ExprWithAlias { alias, .. } => alias.clone(),
            _ => continue,
        };
        key.expr = ast::Expr::Identifier(name);
    }
}
