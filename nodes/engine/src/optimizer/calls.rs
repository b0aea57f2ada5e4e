//! What the rules that replace the calls of an aggregate have in common.

use std::sync::Arc;

use datafusion::{
    common::Result,
    logical_expr::{Aggregate, Expr, LogicalPlan, Projection, expr::AggregateFunction},
};

pub(super) fn find_call(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => find_call(&alias.expr),
        Expr::AggregateFunction(call) => Some(call),
        _ => None,
    }
}

/// Returns a node with the columns of `original`, which `values` compute from those of `replacement`.
pub(super) fn restore_columns(values: Vec<Expr>, replacement: Aggregate, original: &Aggregate) -> Result<LogicalPlan> {
    let named = values.into_iter().zip(original.schema.iter());
    let named = named.map(|(value, (relation, field))| value.alias_qualified(relation.cloned(), field.name()));
    let input = Arc::new(LogicalPlan::Aggregate(replacement));
    Projection::try_new_with_schema(named.collect(), input, Arc::clone(&original.schema)).map(LogicalPlan::Projection)
}
