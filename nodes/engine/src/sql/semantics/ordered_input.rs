//! An aggregate that collects values gets them in the order of its sub-query, as in PostgreSQL. A plan keeps no such order,
//! so it becomes the aggregate's own.
//!
//! ```text
//! SELECT array_agg(name) FROM (SELECT name FROM t ORDER BY id) s
//! SELECT array_agg(name ORDER BY __key0) FROM (SELECT name, id AS __key0 FROM t ORDER BY id) s
//! ```

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident, OrderBy, OrderByExpr, OrderByKind,
    Query, Select, SelectItem, SetExpr, TableAlias, TableAliasColumnDef, TableFactor, Value,
};

use crate::{
    sql::ast::{ORDER_KEY, folded, function_name},
    trees::{copy_expr, visit_own_expressions},
};

const COLLECTING: [&str; 5] = ["array_agg", "json_agg", "json_object_agg", "jsonb_agg", "string_agg"];

pub(crate) fn pass_order(select: &mut Select) {
    let [from] = &mut select.from[..] else { return };
    let TableFactor::Derived { subquery, alias, .. } = &mut from.relation else { return };
    let has_wildcard = select
        .projection
        .iter()
        .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
    if !from.joins.is_empty() || subquery.order_by.is_none() || has_wildcard {
        return;
    }
    let mut keys = None;
    let _ = visit_own_expressions(&mut select.projection, &mut |expr| {
        if let Some(args) = find_unordered(expr)
            && let Some(keys) = keys.get_or_insert_with(|| expose_keys(subquery, alias.as_mut()))
        {
            args.clauses.push(FunctionArgumentClause::OrderBy(keys.clone()));
        }
        ControlFlow::<()>::Continue(())
    });
}

fn find_unordered(expr: &mut Expr) -> Option<&mut FunctionArgumentList> {
    let Expr::Function(call) = expr else { return None };
    let FunctionArguments::List(list) = &mut call.args else { return None };
    let is_plain = call.over.is_none()
        && call.within_group.is_empty()
        && list.clauses.is_empty()
        && list.duplicate_treatment.is_none();
    (is_plain && COLLECTING.contains(&function_name(&call.name).as_str())).then_some(list)
}

/// The sub-query's sort keys as its columns. Those that it lacks are added, unless that would change its rows.
fn expose_keys(query: &mut Query, mut alias: Option<&mut TableAlias>) -> Option<Vec<OrderByExpr>> {
    let (Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }), SetExpr::Select(select)) =
        (&query.order_by, &mut *query.body)
    else {
        return None;
    };
    let mut exposed = Vec::new();
    for key in keys {
        let name = match find_column(select, &key.expr) {
            Some((at, own)) => {
                alias.as_ref().and_then(|alias| alias.columns.get(at)).map_or(own, |column| column.name.clone())
            }
            None if select.distinct.is_some() || matches!(key.expr, Expr::Value(_)) => return None,
            None => {
                let name = Ident::new(format!("{ORDER_KEY}{}", exposed.len()));
                select.projection.push(SelectItem::ExprWithAlias { expr: copy_expr(&key.expr), alias: name.clone() });
                if let Some(alias) = alias.as_mut().filter(|alias| !alias.columns.is_empty()) {
                    alias.columns.push(TableAliasColumnDef { name: name.clone(), data_type: None });
                }
                name
            }
        };
        exposed.push(OrderByExpr { expr: Expr::Identifier(name), options: key.options, with_fill: None });
    }
    Some(exposed)
}

/// The position and the name of the column that a key names, numbers or repeats.
fn find_column(select: &Select, key: &Expr) -> Option<(usize, Ident)> {
    let columns = select.projection.iter().enumerate().map_while(|(at, item)| match item {
        SelectItem::ExprWithAlias { expr, alias } => Some((at, expr, alias)),
        SelectItem::UnnamedExpr(expr @ Expr::Identifier(name)) => Some((at, expr, name)),
        SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(parts)) => Some((at, expr, parts.last()?)),
        _ => None,
    });
    let named = columns.clone().find(|(at, _, name)| match key {
        Expr::Identifier(key) => folded(key) == folded(name),
        Expr::Value(value) => value.value == Value::Number((at + 1).to_string(), false),
        _ => false,
    });
    named.or_else(|| columns.clone().find(|(_, expr, _)| *expr == key)).map(|(at, _, name)| (at, name.clone()))
}
