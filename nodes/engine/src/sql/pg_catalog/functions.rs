//! Replaces the calls of PostgreSQL's functions about its catalog, its sessions and its settings with their `meanings`.

use std::{collections::BTreeMap, ops::ControlFlow, sync::LazyLock};

use datafusion::sql::sqlparser::{
    ast::{
        AccessExpr, Expr, Function, FunctionArguments, Ident, ObjectName, Spanned, TableAliasColumnDef, TableFactor,
        Value, VisitorMut,
    },
    dialect::GenericDialect,
    parser::Parser,
};
use greylag_ports::postgres_catalog::schema_of;
use greylag_protocol::{MeshError, Result, diagnosis::Condition};

use super::{
    SCHEMAS,
    empty::is_empty_query,
    lists,
    meanings::{FOR_READER, count_arguments, count_privilege_arguments, list_meanings},
    origins::{Origin, Origins, is_expansion},
    own_name,
};
use crate::{
    sql::ast::{self, literal},
    trees::{copy_expr, take_expr, visit_mut},
};

static PARSED: LazyLock<BTreeMap<&str, Expr>> =
    LazyLock::new(|| list_meanings().filter_map(|(name, sql)| Some((name, parse_template(&sql)?))).collect());

pub(super) fn parse_template(sql: &str) -> Option<Expr> {
    Parser::new(&GenericDialect {}).try_with_sql(sql).and_then(|mut parser| parser.parse_expr()).ok()
}

/// The meaning of one of these functions with these arguments.
pub(super) fn meaning(name: &str, args: &[Expr]) -> Option<Expr> {
    let template = PARSED.get(name)?.clone();
    match args {
        [role, rest @ ..] if count_privilege_arguments(name) == Some(rest.len()) => {
            let privilege = fill_template(template, rest);
            Some(fill_template(parse_template(FOR_READER)?, &[copy_expr(role), privilege]))
        }
        _ => Some(fill_template(template, args)),
    }
}

/// Puts the arguments in place. The template's own tables and columns get a prefix, so that the argument of
/// `to_regclass(name)` stays the user's column.
pub(super) fn fill_template(mut template: Expr, args: &[Expr]) -> Expr {
    let _ = visit_mut(&mut template, &mut Binding(args));
    template
}

fn add_prefix(name: &str) -> Ident {
    Ident::new(format!("__pg_{name}"))
}

struct Binding<'a>(&'a [Expr]);

impl VisitorMut for Binding<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Derived { alias: Some(alias), .. } = factor {
            alias.columns.iter_mut().for_each(|column| column.name = add_prefix(&column.name.value));
            alias.name = add_prefix(&alias.name.value);
        } else if let TableFactor::Table { name, alias: Some(alias), .. } = factor
            && let Some(schema) = schema_of(&name.to_string())
        {
            let names = schema.fields().iter().map(|field| add_prefix(field.name()));
            alias.columns = names.map(|name| TableAliasColumnDef { name, data_type: None }).collect();
            alias.name = add_prefix(&alias.name.value);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr {
            parts.iter_mut().for_each(|part| *part = add_prefix(&part.value));
        } else if let Expr::Value(value) = expr
            && let Value::Placeholder(name) = &value.value
            && let Some(number) = name.strip_prefix('$').and_then(|number| number.parse::<usize>().ok())
        {
            let arg = number.checked_sub(1).and_then(|at| self.0.get(at));
            *expr = arg.map_or_else(|| literal(Value::Null), copy_expr);
        }
        ControlFlow::Continue(())
    }
}

/// Returns GL1004 for a call of one of these functions with too many or too few arguments.
pub(super) fn check_arguments(function: &Function) -> Result<()> {
    let Some(name) = own_name(&function.name).filter(|name| PARSED.contains_key(name.as_str())) else { return Ok(()) };
    match ast::find_plain_arguments(function) {
        Some(args) if !count_arguments(&name).contains(&args.len()) => {
            let error =
                MeshError::invalid_statement(format!("function `{name}` does not take {} arguments", args.len()));
            Err(error.diagnose(Condition::UndefinedFunction, ast::find_position(function.name.span())))
        }
        _ => Ok(()),
    }
}

pub(super) fn call(expr: &mut Expr, origins: &Origins) {
    let Expr::Function(function) = expr else { return };
    if let FunctionArguments::Subquery(query) = &mut function.args {
        // `ARRAY(SELECT ...)`
        if own_name(&function.name).as_deref() == Some("array")
            && (is_empty_query(query, origins) || lists::is_null(query, origins))
            && let Some(empty) = parse_template("string_to_array('', ',')")
        {
            *expr = empty;
        }
        return;
    }
    let Some(name) = own_name(&function.name) else { return };
    if name == "_pg_expandarray" {
        // Its result has two fields: `x`, the element, and `n`, its position. See `field`.
        function.name = ObjectName::from(vec![Ident::new("unnest")]);
    } else if PARSED.contains_key(name.as_str())
        && ast::find_plain_values(function).is_some()
        && let Some(found) = meaning(&name, &take_arguments(function))
    {
        *expr = found;
    } else if function.name.0.len() > 1 {
        function.name = ObjectName::from(vec![Ident::new(name)]);
    }
}

pub(super) fn call_bare(expr: &mut Expr, origins: &Origins) {
    if let (Some(Origin::Call), Expr::Identifier(name)) = (origins.of_column(expr), &*expr) {
        *expr = ast::call(name.clone(), Vec::new());
        call(expr, origins);
    }
}

fn take_arguments(function: &mut Function) -> Vec<Expr> {
    ast::find_arguments(function).map(take_expr).collect()
}

/// `(_pg_expandarray(list)).n` is the position of an element, and `(keys).x` the element itself.
pub(super) fn field(expr: &mut Expr, origins: &Origins) {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return };
    let [AccessExpr::Dot(Expr::Identifier(field))] = access_chain.as_slice() else { return };
    let inside = match root.as_mut() {
        Expr::Nested(inside) => inside.as_mut(),
        root => root,
    };
    if !is_expansion(inside) && origins.of_column(inside) != Some(Origin::Element) {
        return;
    }
    match (field.value.to_lowercase().as_str(), inside) {
        ("x", inside) => *expr = take_expr(inside),
        ("n", Expr::Function(function)) => {
            *expr = ast::call(
                Ident::new("generate_subscripts"),
                [take_arguments(function), vec![ast::make_number(1)]].concat(),
            );
        }
        _ => {}
    }
}

/// Functions in FROM: without their schema, or the table that they stand for.
pub(super) fn table(factor: &mut TableFactor) {
    let TableFactor::Table { name, args, .. } = factor else { return };
    if args.is_none() {
        return;
    }
    match own_name(name) {
        Some(own) if own == "pg_get_keywords" => {
            let table = [SCHEMAS[0], "pg_keywords"].map(Ident::new);
            (*name, *args) = (ObjectName::from(table.to_vec()), None);
        }
        Some(own) if name.0.len() > 1 => *name = ObjectName::from(vec![Ident::new(own)]),
        _ => {}
    }
    lists::in_from(factor);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_function_has_one_meaning_that_can_be_parsed() {
        assert_eq!(PARSED.len(), list_meanings().count());
        assert!(parse_template(FOR_READER).is_some());
    }

    #[test]
    fn no_meaning_copies_an_argument() {
        for (name, sql) in list_meanings() {
            assert!(["$1", "$2", "$3"].iter().all(|argument| sql.matches(argument).count() < 2), "{name}");
        }
    }
}
