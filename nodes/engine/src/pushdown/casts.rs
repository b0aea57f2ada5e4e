//! Lets the source cast columns whose values may not fit Arrow's types, such as `NaN` in a decimal or MySQL's time
//! `838:00:00`. The cast is then a way to read them.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, cast},
};
use greylag_protocol::schema::Dialect;

use super::{capability::Traits, convert::BaseColumn, find_capabilities, ir::Scalar, remote_plan::RemotePlan};
use crate::{analyzer::semantics::texts::find_conversion, trees::rewriter};

/// Replaces such casts in what is left to compute with columns of their own.
pub(super) fn push_casts(plan: &mut RemotePlan) -> Result<()> {
    let RemotePlan { source, base, output, residual, .. } = plan;
    for expr in output.iter_mut().chain(residual) {
        let pushed = std::mem::take(expr).transform_up(rewriter(&mut |expr| {
            Ok(push_cast(&expr, source.dialect, base).map_or(Transformed::no(expr), Transformed::yes))
        }));
        *expr = pushed?.data;
    }
    Ok(())
}

fn push_cast(expr: &Expr, dialect: Dialect, columns: &mut Vec<BaseColumn>) -> Option<Expr> {
    let (value, to) = match expr {
        Expr::Cast(cast) if cast.field.data_type().is_string() => (&*cast.expr, cast.field.data_type().clone()),
        other => find_conversion(other)?,
    };
    let from = columns.iter().find(|base| Some(&base.column) == value.try_as_col())?;
    if !matches!(from.scalar, Scalar::Column { .. }) || !may_not_fit(dialect, from) {
        return None;
    }
    let sent = if to.is_string() { DataType::Utf8 } else { to.clone() };
    let scalar = Scalar::Cast { scalar: Box::new(from.scalar.clone()), to: sent.clone(), trying: false };
    let mut column = from.column.clone();
    match columns.iter().find(|base| base.scalar == scalar) {
        Some(known) => column = known.column.clone(),
        None => {
            // Under the column's own name, it would take its place in ORDER BY.
            while columns.iter().any(|base| base.column.name == column.name) {
                column.name.insert(0, '_');
            }
            let field = Arc::new(Field::new(&column.name, sent, true));
            columns.push(BaseColumn { column: column.clone(), field, scalar, traits: Traits::NOTHING, ..from.clone() });
        }
    }
    Some(cast(Expr::Column(column), to))
}

fn may_not_fit(dialect: Dialect, column: &BaseColumn) -> bool {
    find_capabilities(dialect).may_not_fit(column.field.data_type(), column.traits.agreement)
}
