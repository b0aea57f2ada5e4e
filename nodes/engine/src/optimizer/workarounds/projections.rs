//! Keeps consecutive projections with identical expressions apart. DataFusion's rule `optimize_projections` drops a
//! projection if the one below it has the same expressions. But `x + 1 AS x` over `x + 1 AS x` adds two: the upper `x`
//! is a different column.
//!
//! INVARIANT: where one projection is directly above another, no column of the lower one has the name of a column that
//! it is computed from, so the two never have identical expressions, nor do two that the rule merges.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use datafusion::{
    common::{
        Column, Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, LogicalPlan, Projection, expr_rewriter::NamePreserver},
    optimizer::{OptimizerConfig, OptimizerRule},
};

use crate::trees::rewriter;

/// Name of the affected rule.
pub(super) const RULE: &str = "optimize_projections";

/// Applies the rule after making all consecutive projections distinct.
pub(super) fn rewrite(
    rule: &dyn OptimizerRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let mut renamed = 0;
    let apart = plan.transform_up_with_subqueries(|node| apart(node, &mut renamed))?;
    let changed = apart.transformed;
    let mut done = rule.rewrite(apart.data, config)?;
    done.transformed |= changed;
    Ok(done)
}

/// Renames columns of a projection directly below this one.
fn apart(node: LogicalPlan, renamed: &mut usize) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(upper) = &node else { return Ok(Transformed::no(node)) };
    let LogicalPlan::Projection(lower) = upper.input.as_ref() else { return Ok(Transformed::no(node)) };
    let read: HashSet<&str> =
        lower.expr.iter().flat_map(Expr::column_refs).map(|column| column.name.as_str()).collect();
    let mut names: HashMap<Column, Column> = HashMap::new();
    let mut below = Vec::with_capacity(lower.expr.len());
    for expr in &lower.expr {
        let (relation, name) = expr.qualified_name();
        if matches!(expr, Expr::Column(_)) || !read.contains(name.as_str()) {
            below.push(expr.clone());
            continue;
        }
        *renamed += 1;
        let new = Column::new(relation.clone(), format!("{name} ({renamed})"));
        below.push(expr.clone().unalias().alias_qualified(relation.clone(), new.name.clone()));
        names.insert(Column::new(relation, name), new);
    }
    if names.is_empty() {
        return Ok(Transformed::no(node));
    }
    let preserver = NamePreserver::new_for_projection();
    let above = upper.expr.iter().map(|expr| {
        let saved = preserver.save(expr);
        let renamed = expr.clone().transform_up(rewriter(&mut |expr| match &expr {
            Expr::Column(column) => match names.get(column) {
                Some(new) => Ok(Transformed::yes(Expr::Column(new.clone()))),
                None => Ok(Transformed::no(expr)),
            },
            _ => Ok(Transformed::no(expr)),
        }))?;
        Ok(saved.restore(renamed.data))
    });
    let above = above.collect::<Result<Vec<Expr>>>()?;
    let lower = Projection::try_new(below, Arc::clone(&lower.input))?;
    let upper =
        Projection::try_new_with_schema(above, Arc::new(LogicalPlan::Projection(lower)), Arc::clone(&upper.schema))?;
    Ok(Transformed::yes(LogicalPlan::Projection(upper)))
}
