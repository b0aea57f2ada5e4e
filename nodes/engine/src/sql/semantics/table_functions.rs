//! Functions in FROM. In PostgreSQL `generate_series(1, 3) g` has a column `g`, and the arguments may be columns of
//! tables before it. DataFusion names the column differently and accepts only constants.

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, TableAlias, TableAliasColumnDef, TableFactor,
    TableFunctionArgs, Value, ValueWithSpan,
};

use crate::{sql::ast::call, trees::copy_expr};

/// Table functions that also exist as scalar functions returning a list.
const SERIES: [&str; 2] = ["generate_series", "range"];

pub(crate) fn correct(factor: &mut TableFactor) {
    // `LATERAL unnest(list)`
    if let TableFactor::Function { name, args, alias, .. } = factor
        && let Some((_, array_exprs)) = called(name, args, &["unnest"])
    {
        let alias = alias.take();
        *factor = TableFactor::UNNEST {
            alias,
            array_exprs,
            with_offset: false,
            with_offset_alias: None,
            with_ordinality: false,
        };
    }
    let series = match factor {
        TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), alias, .. }
        | TableFactor::Function { name, args, alias, .. } => {
            called(name, args, &SERIES).map(|(name, args)| (name, args, alias))
        }
        _ => None,
    };
    if let Some((name, args, alias)) = series {
        named(alias);
        if !args.iter().all(is_constant) {
            *factor = TableFactor::UNNEST {
                alias: alias.take(),
                array_exprs: vec![call(name, args)],
                with_offset: false,
                with_offset_alias: None,
                with_ordinality: false,
            };
        }
    } else if let TableFactor::UNNEST { alias, array_exprs, .. } = factor
        && array_exprs.len() == 1
    {
        named(alias);
    }
}

/// The function's name and arguments, if it is one of `functions`.
fn called(name: &ObjectName, args: &[FunctionArg], functions: &[&str]) -> Option<(Ident, Vec<Expr>)> {
    let [part] = name.0.as_slice() else { return None };
    let name = part.as_ident().filter(|name| functions.iter().any(|known| name.value.eq_ignore_ascii_case(known)))?;
    let args = args.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(copy_expr(expr)),
        _ => None,
    });
    Some((name.clone(), args.collect::<Option<_>>()?))
}

/// Names the column after the table unless the alias names it.
fn named(alias: &mut Option<TableAlias>) {
    if let Some(TableAlias { name, columns, .. }) = alias
        && columns.is_empty()
    {
        columns.push(TableAliasColumnDef { name: name.clone(), data_type: None });
    }
}

fn is_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Value(ValueWithSpan { value, .. }) => !matches!(value, Value::Placeholder(_)),
        Expr::UnaryOp { expr, .. } | Expr::Cast { expr, .. } | Expr::Nested(expr) => is_constant(expr),
        Expr::TypedString(_) | Expr::Interval(_) => true,
        _ => false,
    }
}
