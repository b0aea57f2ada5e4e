//! Puts the arguments of PostgreSQL's functions with named parameters in order, and adds their defaults.
//!
//! ```text
//! jsonb_set_lax(doc, path, NULL, null_value_treatment => 'delete_key')
//! jsonb_set_lax(doc, path, NULL, true, 'delete_key')
//! ```

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use greylag_protocol::{MeshError, Result};

use crate::sql::ast::{folded, function_name, literal, make_number, make_text};

/// The parameters of a function, each with `=` and its default if it has one.
fn find_parameters(function: &str) -> Option<&'static str> {
    Some(match function {
        "jsonb_insert" => "jsonb_in, path, replacement, insert_after=false",
        "jsonb_path_exists" | "jsonb_path_match" | "jsonb_path_query_array" | "jsonb_path_query_first" => {
            "target, path, vars={}, silent=false"
        }
        "jsonb_set" => "jsonb_in, path, replacement, create_if_missing=true",
        "jsonb_set_lax" => "jsonb_in, path, replacement, create_if_missing=true, null_value_treatment=use_json_null",
        "make_date" => "year, month, day",
        "make_interval" => "years=0, months=0, weeks=0, days=0, hours=0, mins=0, secs=0",
        "make_time" => "hour, min, sec",
        "make_timestamp" => "year, month, mday, hour, min, sec",
        _ => return None,
    })
}

pub(super) fn order_arguments(function: &mut Function) -> Result<()> {
    let name = function_name(&function.name);
    let Some(declared) = find_parameters(&name) else { return Ok(()) };
    let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
    // The other functions have forms without their optional arguments.
    if name != "make_interval" && list.args.iter().all(|arg| matches!(arg, FunctionArg::Unnamed(_))) {
        return Ok(());
    }
    let parameters: Vec<(&str, &str)> = declared.split(", ").map(|it| it.split_once('=').unwrap_or((it, ""))).collect();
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
    for (value, (_, default)) in given.into_iter().zip(parameters) {
        let value = value.or_else(|| read_default(default).map(FunctionArgExpr::Expr));
        list.args.push(FunctionArg::Unnamed(value.ok_or_else(reject)?));
    }
    Ok(())
}

fn read_default(written: &str) -> Option<Expr> {
    match written {
        "" => None,
        "0" => Some(make_number(0)),
        "true" | "false" => Some(literal(Value::Boolean(written == "true"))),
        text => Some(make_text(text)),
    }
}
