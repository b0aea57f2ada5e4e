//! DataFusion merges two `IN` lists of one value as if they were sets of different constants. That is wrong if an item is
//! a column, a placeholder or NULL, or if the value is NULL: `x NOT IN (1, 2) OR x NOT IN (3, 4)` becomes true. The second
//! list is hidden while a node is simplified. So is the second operand of `x # x`, which would become 0 for NULL too.
//! Equations of doubles are kept apart as well, because a list would tell -0.0 from 0.0.

use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator},
};

use crate::{
    functions::identity::SEPARATE_LIST,
    trees::{rewrite_keeping_names, rewriter},
};

/// Applies DataFusion's simplifier to one node of a plan.
pub(super) fn simplify_node(
    node: LogicalPlan,
    simplify: impl FnOnce(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    let mut has_lists = false;
    node.apply_expressions(|expr| {
        has_lists |= has_part(expr, |part| matches!(part, Expr::BinaryExpr(both) if may_be_merged(both)));
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !has_lists {
        return simplify(node);
    }
    let hidden = rewrite_keeping_names(node, &mut |expr| expr.transform_up(rewriter(&mut hide_list)))?;
    let simplified = simplify(hidden.data)?;
    let revealed = rewrite_keeping_names(simplified.data, &mut |expr| expr.transform_up(rewriter(&mut reveal_list)))?;
    Ok(Transformed::yes(revealed.data))
}

fn hide_list(expr: Expr) -> Result<Transformed<Expr>> {
    match expr {
        Expr::BinaryExpr(mut both) if may_be_merged(&both) => {
            *both.right = SEPARATE_LIST.call(vec![*both.right]);
            Ok(Transformed::yes(Expr::BinaryExpr(both)))
        }
        expr => Ok(Transformed::no(expr)),
    }
}

fn reveal_list(expr: Expr) -> Result<Transformed<Expr>> {
    match expr {
        Expr::ScalarFunction(mut call) if call.func == *SEPARATE_LIST => Ok(Transformed::yes(call.args.remove(0))),
        expr => Ok(Transformed::no(expr)),
    }
}

/// Whether both sides may become lists of one value. Only the union of two lists without NOT is always right.
fn may_be_merged(BinaryExpr { left, op, right }: &BinaryExpr) -> bool {
    let are_lists = matches!(op, Operator::And | Operator::Or)
        && has_part(right, may_become_list)
        && has_part(left, may_become_list)
        && (*op == Operator::And || has_part(left, is_negated) || has_part(right, is_negated));
    let are_doubles = *op == Operator::Or && (equals_double(left) || equals_double(right));
    (are_lists || are_doubles || *op == Operator::BitwiseXor) && !left.column_refs().is_disjoint(&right.column_refs())
}

fn equals_double(condition: &Expr) -> bool {
    let is_double = |side: &Expr| side.get_type(&DFSchema::empty()).is_ok_and(|found| found.is_floating());
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return false };
    [left, right].into_iter().any(|side| !side.any_column_refs() && is_double(side))
}

fn may_become_list(part: &Expr) -> bool {
    match part {
        Expr::InList(_) | Expr::Not(_) => true,
        Expr::BinaryExpr(both) => matches!(both.op, Operator::Or | Operator::RegexMatch | Operator::RegexNotMatch),
        Expr::ScalarFunction(call) => matches!(call.name(), "array_has" | "compare_elements"),
        _ => false,
    }
}

fn is_negated(part: &Expr) -> bool {
    match part {
        Expr::InList(list) => list.negated,
        Expr::BinaryExpr(both) => both.op == Operator::RegexNotMatch,
        other => may_become_list(other),
    }
}

fn has_part(expr: &Expr, is_sought: fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(is_sought(part))).unwrap_or_default()
}
