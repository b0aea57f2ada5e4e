//! Keeps the work for nested casts linear. DataFusion's operator for a cast asks its operand twice whether it is
//! nullable, so `x / 1.5 / 1.5 / ...`, with casts around each quotient, triples the work with each division. The
//! operator for a function remembers its field, so one that returns its argument is put below every few casts.

use std::sync::{Arc, LazyLock};

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Expr, LogicalPlan, ScalarUDF, expr_rewriter::NamePreserver},
};

use super::unary::Unary;
use crate::trees::rewriter;

/// The rule that makes operators for constants.
pub(super) const SIMPLIFIES: &str = "simplify_expressions";
/// Most visits of one node for one question about an expression.
const VISITS_MAX: usize = 32;

static BARRIER: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Unary::function("identity", Clone::clone, |values| Ok(Arc::clone(values))));

/// Adds the function to the expressions of one plan node that need it.
pub(super) fn separate_casts(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let mut is_needed = false;
    node.apply_expressions(|expr| {
        count_visits(expr, &mut is_needed)?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !is_needed {
        return Ok(Transformed::no(node));
    }
    let names = NamePreserver::new(&node);
    node.map_expressions(rewriter(&mut |expr| {
        let name = names.save(&expr);
        let separated = expr.transform_up(rewriter(&mut |expr| {
            if !matches!(expr, Expr::Cast(_)) || count_visits(&expr, &mut false)?.0 <= VISITS_MAX {
                return Ok(Transformed::no(expr));
            }
            expr.map_children(rewriter(&mut |operand| Ok(Transformed::yes(BARRIER.call(vec![operand])))))
        }))?;
        Ok(separated.update_data(|expr| name.restore(expr)))
    }))
}

/// Most visits of one node to find the expression's nullability, and its field.
fn count_visits(expr: &Expr, is_exceeded: &mut bool) -> Result<(usize, usize)> {
    let (mut nullable, mut field) = (1_usize, 1_usize);
    expr.apply_children(|operand| {
        let visits = count_visits(operand, is_exceeded)?;
        (nullable, field) = (nullable.max(visits.0), field.max(visits.1));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let visits = match expr {
        Expr::Cast(_) => (nullable.saturating_add(field), field),
        Expr::ScalarFunction(_) => (1, 1),
        _ => (nullable, nullable),
    };
    *is_exceeded |= visits.0 > VISITS_MAX;
    Ok(visits)
}
