//! DataFusion finds no column of an outer query in `ARRAY[..]`. It does in the function that this stands for.

use datafusion::sql::sqlparser::ast::{AccessExpr, Expr, Ident, Subscript};

use crate::sql::ast::{call, make_number, uses_columns};

pub(crate) fn call_make_array(expr: &mut Expr) {
    if let Expr::Array(array) = expr
        && array.elem.iter().any(uses_columns)
    {
        *expr = call(Ident::new("make_array"), std::mem::take(&mut array.elem));
    }
}

/// DataFusion needs both bounds of a slice.
pub(crate) fn complete_slices(accesses: &mut [AccessExpr]) {
    for access in accesses {
        if let AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) = access {
            lower_bound.get_or_insert_with(|| make_number(1));
            upper_bound.get_or_insert_with(|| make_number(i32::MAX.into()));
        }
    }
}
