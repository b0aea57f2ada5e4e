//! Puts the arguments of PostgreSQL's functions with named parameters in order, and adds their defaults.
//!
//! ```text
//! jsonb_set_lax(doc, path, NULL, null_value_treatment => 'delete_key')
//! jsonb_set_lax(doc, path, NULL, true, 'delete_key')
//! ```

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use greylag_protocol::{MeshError, Result};

use crate::sql::ast::{folded, function_name, literal, make_number, make_text};

/// What a call gets that omits an argument.
#[derive(Clone, Copy)]
enum Omitted {
    Error,
    Zero,
    Flag(bool),
    Text(&'static str),
}

impl Omitted {
    fn make_value(self) -> Option<Expr> {
        match self {
            Self::Error => None,
            Self::Zero => Some(make_number(0)),
            Self::Flag(flag) => Some(literal(Value::Boolean(flag))),
            Self::Text(text) => Some(make_text(text)),
        }
    }
}

/// Lists the parameters of a function in their order.
fn find_parameters(function: &str) -> Option<Vec<(&'static str, Omitted)>> {
    use Omitted::{Flag, Text, Zero};
    const EDIT: &[&str] = &["jsonb_in", "path", "replacement"];
    const CREATE: (&str, Omitted) = ("create_if_missing", Flag(true));
    let declare = |required: &[&'static str], optional: &[(&'static str, Omitted)]| {
        let required = required.iter().map(|name| (*name, Omitted::Error));
        Some(required.chain(optional.iter().copied()).collect())
    };
    match function {
        "jsonb_insert" => declare(EDIT, &[("insert_after", Flag(false))]),
        "jsonb_path_exists" | "jsonb_path_match" | "jsonb_path_query_array" | "jsonb_path_query_first" => {
            declare(&["target", "path"], &[("vars", Text("{}")), ("silent", Flag(false))])
        }
        "jsonb_set" => declare(EDIT, &[CREATE]),
        "jsonb_set_lax" => declare(EDIT, &[CREATE, ("null_value_treatment", Text("use_json_null"))]),
        "make_date" => declare(&["year", "month", "day"], &[]),
        "make_interval" => {
            declare(&[], &["years", "months", "weeks", "days", "hours", "mins", "secs"].map(|name| (name, Zero)))
        }
        "make_time" => declare(&["hour", "min", "sec"], &[]),
        "make_timestamp" => declare(&["year", "month", "mday", "hour", "min", "sec"], &[]),
        _ => None,
    }
}

pub(super) fn order_arguments(function: &mut Function) -> Result<()> {
    let name = function_name(&function.name);
    let Some(parameters) = find_parameters(&name) else { return Ok(()) };
    let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
    // The other functions have forms without their optional arguments.
    if name != "make_interval" && list.args.iter().all(|arg| matches!(arg, FunctionArg::Unnamed(_))) {
        return Ok(());
    }
    let declared = parameters.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let reject = || MeshError::invalid_statement(format!("`{name}` takes each of these once: {declared}"));
    let mut given: Vec<Option<FunctionArgExpr>> = vec![None; parameters.len()];
    for (position, arg) in list.args.drain(..).enumerate() {
        let (place, value) = match arg {
            FunctionArg::Unnamed(value) => (Some(position), value),
            FunctionArg::Named { name, arg, operator: _ }
            | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, operator: _ } => {
                (parameters.iter().position(|(known, _)| *known == folded(&name)), arg)
            }
            FunctionArg::ExprNamed { .. } => return Err(reject()),
        };
        let Some(free @ None) = place.and_then(|at| given.get_mut(at)) else { return Err(reject()) };
        *free = Some(value);
    }
    for (value, (_, omitted)) in given.into_iter().zip(parameters) {
        let value = value.or_else(|| omitted.make_value().map(FunctionArgExpr::Expr));
        list.args.push(FunctionArg::Unnamed(value.ok_or_else(reject)?));
    }
    Ok(())
}
