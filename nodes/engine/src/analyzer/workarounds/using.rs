//! `a FULL JOIN b USING (k)` has one column `k`, with the value of whichever side has the row. DataFusion returns
//! `a.k`, which is NULL for rows that only `b` has; RIGHT and NATURAL joins have the same fault.

use std::{ops::ControlFlow, sync::Arc};

use datafusion::{
    common::{Column, ExprSchema, Result, tree_node::Transformed},
    functions::core::expr_fn::coalesce,
    logical_expr::{Expr, ExprSchemable, Join, JoinConstraint, JoinType, LogicalPlan, LogicalPlanBuilder},
    sql::sqlparser::ast::{self, Statement, Visitor},
};

use crate::{
    error::{external, unsupported},
    sql::workarounds::using::OURS,
    trees::visit,
};

/// Adds the merged column above the join, under the name of the left one, since plain `k` has been resolved to that.
pub(crate) fn correct(join: Join, statement: &Statement) -> Result<Transformed<LogicalPlan>> {
    let merges =
        join.join_constraint == JoinConstraint::Using && matches!(join.join_type, JoinType::Right | JoinType::Full);
    if !merges {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    }
    let keys = join.on.iter().filter_map(|(left, right)| match (left, right) {
        (Expr::Column(left), Expr::Column(right)) => Some((left.clone(), right.clone())),
        _ => None,
    });
    let keys: Vec<(Column, Column)> = keys.collect();
    for (left, right) in &keys {
        let types = [join.left.schema().field_from_column(left)?, join.right.schema().field_from_column(right)?];
        let [one, other] = types.map(|field| field.data_type());
        if one != other && !(one.is_signed_integer() && other.is_signed_integer()) {
            let what = format_args!("a RIGHT or FULL JOIN USING `{}` with different types", left.name);
            return Err(external(unsupported(what)));
        }
        if names(statement, left) {
            let what = format_args!(
                "`{left}` with a RIGHT or FULL JOIN USING `{}`: with ON, or with the plain name, it",
                left.name
            );
            return Err(external(unsupported(what)));
        }
    }
    let full = join.join_type == JoinType::Full;
    let columns = join.schema.columns().into_iter().map(|column| {
        let Some((left, right)) = keys.iter().find(|(left, _)| *left == column) else { return Expr::Column(column) };
        let (left, right) = (Expr::Column(left.clone()), Expr::Column(right.clone()));
        let is_alike = left.get_type(&join.schema).ok() == right.get_type(&join.schema).ok();
        let merged = if full || !is_alike { coalesce(vec![left, right]) } else { right };
        merged.alias_qualified(column.relation, column.name)
    });
    let columns: Vec<Expr> = columns.collect();
    let plan = LogicalPlanBuilder::new_from_arc(Arc::new(LogicalPlan::Join(join))).project(columns)?.build()?;
    Ok(Transformed::yes(plan))
}

/// Whether a statement contains this column qualified with its table.
pub(crate) fn names(statement: &Statement, column: &Column) -> bool {
    struct Qualified<'a>(&'a Column);
    impl Visitor for Qualified<'_> {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
            let ast::Expr::CompoundIdentifier(parts) = expr else { return ControlFlow::Continue(()) };
            let [.., table, name] = parts.as_slice() else { return ControlFlow::Continue(()) };
            if name.span == OURS {
                return ControlFlow::Continue(());
            }
            let of = self.0.relation.as_ref().map(|relation| relation.table());
            let same = of.is_some_and(|of| of.eq_ignore_ascii_case(&table.value));
            if same && name.value.eq_ignore_ascii_case(&self.0.name) {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        }
    }
    visit(statement, &mut Qualified(column)).is_break()
}
