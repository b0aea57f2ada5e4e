//! While it pushes conditions down, DataFusion drops those that others imply, but expects their constants on the right.
//! It takes `1 = x AND x = 1` for a contradiction, and `x >= 1 AND 1 < x` for `x >= 1`. Its simplifier does not turn the
//! conditions of joins round, nor those whose column has just been replaced with a constant, so that is done here.

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, binary_expr},
};

use crate::trees::rewriter;

/// Turns the comparisons of a filter round, and those of the filters that the rule will merge with it.
pub(super) fn put_constants_last(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
    let is_merged = matches!(*filter.input, LogicalPlan::Filter(_));
    let turned = node.map_expressions(rewriter(&mut |condition| {
        let turned = condition.transform_down(rewriter(&mut |part| Ok(turn_comparison(part))))?;
        Ok(Transformed::new_transformed(turned.data, turned.transformed))
    }))?;
    if is_merged { turned.transform_data(|node| node.map_children(put_constants_last)) } else { Ok(turned) }
}

fn turn_comparison(condition: Expr) -> Transformed<Expr> {
    if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &condition {
        match (&**left, op.swap(), &**right) {
            _ if *op == Operator::And => return Transformed::no(condition),
            (constant @ Expr::Literal(..), Some(swapped), column @ Expr::Column(_)) => {
                return Transformed::yes(binary_expr(column.clone(), swapped, constant.clone()));
            }
            _ => {}
        }
    }
    Transformed::new(condition, false, TreeNodeRecursion::Jump)
}
