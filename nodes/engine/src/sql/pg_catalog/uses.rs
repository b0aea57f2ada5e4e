//! Gives a `regclass` and its like the form that their use needs: the name where it is shown or becomes a text, and the
//! oid where it is a number or meets another oid. It only adds and removes casts, which `objects` then rewrites.

use std::iter::once;

use datafusion::sql::sqlparser::ast::{BinaryOperator, DataType, Expr, Ident, ObjectName, SelectItem, SetExpr};

use super::{
    forms::{Form, Kind, find_form, is_text_type, name_kind, plain, text_of},
    meanings::is_about_relation,
    origins::{Origin, Origins},
    own_name,
};
use crate::{
    sql::{
        ast::{call, cast, find_arguments, strip_brackets},
        semantics::names::column_name,
    },
    trees::take_expr,
};

/// Functions that write their arguments as texts.
const WRITING: [&str; 10] = [
    "concat",
    "concat_ws",
    "format",
    "json_build_array",
    "json_build_object",
    "jsonb_build_array",
    "jsonb_build_object",
    "quote_literal",
    "to_json",
    "to_jsonb",
];
/// Functions whose first argument is an oid, and cannot be a name.
const TAKING_OIDS: [&str; 4] = ["col_description", "format_type", "obj_description", "pg_get_indexdef"];

/// Shows the objects in a statement's result by their names.
pub(super) fn name_results(body: &mut SetExpr, origins: &Origins) {
    let mut open = vec![body];
    while let Some(body) = open.pop() {
        match body {
            SetExpr::Select(select) => select.projection.iter_mut().for_each(|item| name_result(item, origins)),
            SetExpr::Query(query) => open.push(&mut query.body),
            SetExpr::SetOperation { left, right, .. } => open.extend([left.as_mut(), right.as_mut()]),
            _ => {}
        }
    }
}

fn name_result(item: &mut SelectItem, origins: &Origins) {
    let is_shown = |expr: &Expr| matches!(trace_form(expr, origins), Some(Form::Oid(_)));
    match item {
        SelectItem::ExprWithAlias { expr, .. } if is_shown(expr) => use_name(expr, origins),
        SelectItem::UnnamedExpr(expr) if is_shown(expr) => {
            let alias = Ident::with_quote('"', column_name(expr));
            use_name(expr, origins);
            *item = SelectItem::ExprWithAlias { expr: take_expr(expr), alias };
        }
        _ => {}
    }
}

/// Converts the operands of an expression. Call it before they are rewritten.
pub(super) fn convert_operands(expr: &mut Expr, origins: &Origins) {
    match expr {
        Expr::Cast { expr: value, data_type, .. } if is_text_type(data_type) => use_name(value, origins),
        Expr::Cast { expr: value, data_type, .. } if holds_oids(data_type) => use_oid(value, origins),
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
            use_name(left, origins);
            use_name(right, origins);
        }
        Expr::BinaryOp { left, op: BinaryOperator::Eq | BinaryOperator::NotEq, right }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => compare_oids(vec![left, right], origins),
        Expr::InList { expr: value, list, .. } => {
            if let Some(Form::Name(kind) | Form::Oid(kind)) = trace_form(value, origins) {
                list.iter_mut().filter(|item| text_of(item).is_some()).for_each(|name| cast_to_object(name, kind));
            }
            compare_oids(once(value.as_mut()).chain(list).collect(), origins);
        }
        Expr::Case { operand: Some(value), conditions, .. } => {
            let others = conditions.iter_mut().map(|when| &mut when.condition);
            compare_oids(once(value.as_mut()).chain(others).collect(), origins);
        }
        Expr::Function(function) => {
            let name = own_name(&function.name).unwrap_or_default();
            let arguments = find_arguments(function);
            if WRITING.contains(&name.as_str()) {
                arguments.for_each(|argument| use_name(argument, origins));
            } else if TAKING_OIDS.contains(&name.as_str()) {
                arguments.take(1).for_each(|argument| use_oid(argument, origins));
            } else if is_about_relation(&name) {
                arguments.for_each(remove_class_cast);
            }
        }
        _ => {}
    }
}

fn trace_form(expr: &Expr, origins: &Origins) -> Option<Form> {
    match origins.of_column(strip_brackets(expr)) {
        Some(Origin::Object(form)) => Some(form),
        _ => find_form(expr),
    }
}

fn holds_oids(data_type: &DataType) -> bool {
    use DataType::{BigInt, Int, Int4, Int8, Integer};
    let is_integer =
        matches!(plain(data_type).as_ref().unwrap_or(data_type), BigInt(_) | Int(_) | Int4(_) | Int8(_) | Integer(_));
    is_integer || Kind::of(&name_kind(data_type)).is_some()
}

/// Compares all operands as oids, if one of them is the oid of an object.
fn compare_oids(operands: Vec<&mut Expr>, origins: &Origins) {
    if operands.iter().any(|operand| matches!(trace_form(operand, origins), Some(Form::Oid(_) | Form::Number(_)))) {
        operands.into_iter().for_each(|operand| use_oid(operand, origins));
    }
}

fn use_name(expr: &mut Expr, origins: &Origins) {
    if let Some(Form::Oid(kind) | Form::Number(kind)) = trace_form(expr, origins) {
        cast_to_object(expr, kind);
    }
}

fn cast_to_object(expr: &mut Expr, kind: Kind) {
    let type_name = ObjectName::from(vec![Ident::new(kind.name_type())]);
    *expr = cast(take_expr(expr), DataType::Custom(type_name, Vec::new()));
}

fn use_oid(expr: &mut Expr, origins: &Origins) {
    while let Some(Form::Name(kind)) = trace_form(expr, origins) {
        *expr = match expr {
            Expr::Cast { expr: inside, .. } | Expr::Nested(inside) => take_expr(inside),
            _ => call(Ident::new(kind.name_function()), vec![take_expr(expr)]),
        };
    }
}

/// Removes the cast of `pg_table_size(x::regclass)`, since such a function takes names and oids as they are.
fn remove_class_cast(argument: &mut Expr) {
    if let Expr::Cast { expr: value, data_type, .. } = argument
        && Kind::of(&name_kind(data_type)) == Some(Kind::Class)
    {
        *argument = take_expr(value);
    }
}
