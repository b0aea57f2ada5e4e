//! DataFusion takes an `IN` list for constant if its items have single values over a batch without rows. A `CASE` may
//! have one there, so `x IN (CASE WHEN y > 2 THEN 1 ELSE y END, 7)` would become `x IN (1, 7)`.

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Expr, LogicalPlan},
};

use crate::{
    functions::identity::FOR_EACH_ROW,
    trees::{is_literal, rewrite_keeping_names, rewriter},
};

/// Marks a computed item of each list. The plan is optimised and cut already, because the mark would hinder its push-down.
pub(crate) fn mark_computed_lists(plan: LogicalPlan) -> Result<LogicalPlan> {
    let marked = plan.transform_up_with_subqueries(|node| match has_computed_list(&node)? {
        true => rewrite_keeping_names(node, &mut |expr| expr.transform_up(rewriter(&mut mark_item))),
        false => Ok(Transformed::no(node)),
    });
    marked.data()
}

fn has_computed_list(node: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(|expr| {
        found |= expr.exists(|part| Ok(matches!(part, Expr::InList(it) if !it.list.iter().all(is_literal))))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn mark_item(mut expr: Expr) -> Result<Transformed<Expr>> {
    if let Expr::InList(list) = &mut expr
        && let Some(item) = list.list.iter_mut().find(|item| !is_literal(item))
    {
        *item = FOR_EACH_ROW.call(vec![std::mem::take(item)]);
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}
