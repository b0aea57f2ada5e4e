//! Columns that every table of PostgreSQL has, such as `xmin`, for clients that look for changes in the catalog. Here
//! they are always 0.

use datafusion::sql::sqlparser::ast::{Expr, Ident, Select, SelectItem, Value};

use super::origins::{Origin, Origins};
use crate::sql::{ast::literal, semantics::names::column_name};

/// Keeps the names of these columns in a select list.
pub(super) fn keep_names(select: &mut Select, origins: &Origins) {
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) = item
            && matches!(origins.of_column(expr), Some(Origin::Version | Origin::Call))
        {
            *item = SelectItem::ExprWithAlias { alias: Ident::new(column_name(expr)), expr: expr.clone() };
        }
    }
}

pub(super) fn replace_column(expr: &mut Expr, origins: &Origins) {
    if origins.of_column(expr) == Some(Origin::Version) {
        *expr = literal(Value::Number("0".into(), false));
    }
}
