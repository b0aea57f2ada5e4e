//! The name of a table as a value. For a function in FROM with one column it is that column, and for a function that
//! writes JSON it is an object of all columns that the principal sees.

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Select, SelectItem, Value,
};

use super::{
    ast::{ORDER_KEY, SCALAR_ALIAS, call, folded, function_name, literal, make_text},
    binder::{Relation, Scope},
    semantics::names::strip_suffix,
};

const WRITING_JSON: [&str; 11] = [
    "json_agg",
    "json_build_array",
    "json_build_object",
    "json_object_agg",
    "jsonb_agg",
    "jsonb_build_array",
    "jsonb_build_object",
    "jsonb_object_agg",
    "row_to_json",
    "to_json",
    "to_jsonb",
];

pub(super) fn expand_row<T: Clone>(expr: &mut Expr, scopes: &[Scope<T>]) {
    match expr {
        Expr::Identifier(name) => {
            if let Some(relation) = find_table(name, scopes, false).filter(|relation| relation.is_scalar)
                && let Some(column) = relation.columns.first()
            {
                let column = Ident { span: SCALAR_ALIAS, ..Ident::with_quote('"', &*column.name) };
                *expr = Expr::CompoundIdentifier(vec![name.clone(), column]);
            }
        }
        Expr::Function(function) if WRITING_JSON.contains(&function_name(&function.name).as_str()) => {
            let FunctionArguments::List(list) = &mut function.args else { return };
            for arg in &mut list.args {
                let (name, has_star) = match &*arg {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) => (Some(name), false),
                    FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                        (name.0.last().and_then(|part| part.as_ident()), true)
                    }
                    _ => continue,
                };
                if let Some((name, relation)) = name.and_then(|name| Some((name, find_table(name, scopes, has_star)?)))
                    && !relation.is_scalar
                {
                    *arg = FunctionArg::Unnamed(FunctionArgExpr::Expr(write_object(name, relation)));
                }
            }
        }
        _ => {}
    }
}

/// `SELECT e` keeps its name.
pub(super) fn name_expanded(select: &mut Select) {
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(parts)) = &*item
            && let [table, column] = &parts[..]
            && column.span == SCALAR_ALIAS
        {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: table.clone() };
        }
    }
}

/// A column of the same name wins, unless `.*` follows.
fn find_table<'a, T: Clone>(name: &Ident, scopes: &'a [Scope<T>], has_star: bool) -> Option<&'a Relation<T>> {
    let name = folded(name);
    let relations = || scopes.iter().rev().flat_map(|scope| &scope.relations);
    let table = relations().find(|relation| relation.name.as_ref() == Some(&name)).filter(|table| !table.is_open)?;
    (has_star || !relations().flat_map(Relation::columns).any(|column| column.name.eq_ignore_ascii_case(&name)))
        .then_some(table)
}

fn write_object<T: Clone>(table: &Ident, relation: &Relation<T>) -> Expr {
    let members = relation.columns().filter(|column| !column.name.starts_with(ORDER_KEY)).flat_map(|column| {
        [
            make_text(strip_suffix(&column.name)),
            Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', &*column.name)]),
        ]
    });
    call(
        Ident::new("json_of_row"),
        [literal(Value::Boolean(relation.may_be_missing))].into_iter().chain(members).collect(),
    )
}
