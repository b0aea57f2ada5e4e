//! Computes a sub-query in a branch of `CASE` only for the rows that take that branch, since it may fail for the others:
//!
//! ```text
//! CASE WHEN json_typeof(doc) = 'array' THEN (SELECT count(*) FROM json_array_elements(doc)) END
//! ```

use std::mem;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Case, Expr, LogicalPlan, lit},
};

use super::{Place, Unnesting, references::has_subquery};
use crate::{functions::identity::OPAQUE, trees::rewriter};

impl Unnesting {
    /// Replaces the sub-queries of an expression that is computed for every row of `input`.
    pub(super) fn replace_in_branches(&mut self, expr: Expr, input: &mut LogicalPlan, place: Place) -> Result<Expr> {
        let computes_all_operands = match &expr {
            Expr::Alias(_) | Expr::Cast(_) => true,
            Expr::AggregateFunction(call) => call.params.filter.is_none(),
            _ => false,
        };
        match expr {
            _ if computes_all_operands => {
                let mut replace = |operand| self.replace_in_branches(operand, input, place).map(Transformed::yes);
                Ok(expr.map_children(rewriter(&mut replace))?.data)
            }
            Expr::Case(case) if has_repeatable_conditions(&case) => self.replace_results(case, input, place),
            other => self.replaced(other, input, place, false),
        }
    }

    fn replace_results(&mut self, mut case: Case, input: &mut LogicalPlan, place: Place) -> Result<Expr> {
        let numbered = case.when_then_expr.iter().zip(1_i64..).map(|((when, _), at)| (when.clone(), Box::new(lit(at))));
        let taken = Expr::Case(Case::new(case.expr.clone(), numbered.collect(), Some(Box::new(lit(0_i64)))));
        let results = case.when_then_expr.iter_mut().map(|(_, then)| then).zip(1_i64..);
        for (result, number) in results.chain(case.else_expr.as_mut().zip(Some(0))) {
            if has_subquery(result) {
                // The simplifier would turn the comparison into conditions that no longer guard each other.
                self.branch_condition = Some(OPAQUE.call(vec![taken.clone()]).eq(lit(number)));
                **result = self.replaced(mem::take(result), input, place, false)?;
                self.branch_condition = None;
            }
        }
        Ok(Expr::Case(case))
    }
}

fn has_repeatable_conditions(case: &Case) -> bool {
    let mut conditions = case.expr.iter().chain(case.when_then_expr.iter().map(|(when, _)| when));
    !conditions.any(|condition| has_subquery(condition) || condition.is_volatile() || condition.contains_outer())
}
