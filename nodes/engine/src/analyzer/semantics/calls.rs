//! Corrects the calls of scalar functions that need the final types of their arguments.

use std::mem;

use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, Result, tree_node::Transformed},
    logical_expr::{Expr, ExprSchemable, expr::ScalarFunction},
};

use super::{places, texts, wide::plan_wide_operation};
use crate::functions::scalar_function;

pub(super) fn correct(mut call: ScalarFunction, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let derive_type = |arg: &Expr| arg.get_type(schema).unwrap_or(DataType::Null);
    match (call.func.name(), &mut call.args[..]) {
        (name, _) if places::ROUNDING.contains(&name) => return Ok(Transformed::yes(places::correct(call, schema))),
        // DataFusion would treat bytes as text.
        ("character_length", [value]) if derive_type(value).is_binary() => call.func = texts::byte_length(),
        // A NULL that `CASE` or `nullif` has made of an array still has elements, which DataFusion would copy.
        ("array_append", [list, _]) | ("array_prepend", [_, list])
            if matches!(derive_type(list), DataType::List(_)) =>
        {
            *list = scalar_function("array_or_empty")?.call(vec![mem::take(list)]);
        }
        // `div` and `mark_members` count as changes, because earlier steps add them and leave the schemas as they were.
        (name @ ("div" | "mod"), [left, right]) => {
            if let Some(wide) = plan_wide_operation(name, [left, right], schema) {
                return Ok(Transformed::yes(wide));
            }
        }
        ("mark_members", _) => {}
        _ => return Ok(Transformed::no(Expr::ScalarFunction(call))),
    }
    Ok(Transformed::yes(Expr::ScalarFunction(call)))
}
