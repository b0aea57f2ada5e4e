//! DataFusion matches conditions that operators push down to each other with columns by name alone: with two columns of
//! the same name, rows are lost (apache/datafusion #25259, merged after 55). Conditions are pushed down only in plans
//! without duplicate column names, and the keys of joins in such parts of a plan.
//!
//! DataFusion also pushes a condition through a projection that calls `random()`, which is then called anew for it.

use std::{collections::HashSet, sync::Arc};

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{ExecutionPlan, projection::ProjectionExec},
};

/// The rule with which joins have scans of files skip row groups and pages.
pub(super) const PASSES_KEYS: &str = "FilterPushdown(Post)";

/// Whether a rule pushes conditions down by column name.
pub(super) fn matches_by_name(rule: &str) -> bool {
    rule.starts_with("FilterPushdown")
}

/// Whether no operator has two columns of the same name, in its output or across its inputs, and no column is
/// volatile.
pub(super) fn is_safe(plan: &Arc<dyn ExecutionPlan>) -> bool {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>()
        && projection.expr().iter().any(|column| is_volatile(&column.expr))
    {
        return false;
    }
    let mut names = HashSet::new();
    let clear = match plan.children().as_slice() {
        [] | [_] => plan.schema().fields().iter().all(|field| names.insert(field.name().clone())),
        inputs => inputs
            .iter()
            .flat_map(|input| input.schema().fields().to_vec())
            .all(|field| names.insert(field.name().clone())),
    };
    clear && plan.children().into_iter().all(is_safe)
}

/// Applies a rule to each largest part that reads files and is safe for it.
pub(super) fn apply_where_safe(
    plan: Arc<dyn ExecutionPlan>,
    apply: impl Fn(Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    if !plan.exists(|node| Ok(node.name() == "DataSourceExec"))? {
        return Ok(plan);
    }
    plan.transform_down(|node| match is_safe(&node) {
        true => Ok(Transformed::new(apply(node)?, true, TreeNodeRecursion::Jump)),
        false => Ok(Transformed::no(node)),
    })
    .data()
}
