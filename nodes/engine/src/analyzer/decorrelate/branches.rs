//! Computes a sub-query in a branch of `CASE` or `coalesce` only for the rows that take that branch, since it may fail
//! for the others:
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
    logical_expr::{Case, Expr, LogicalPlan, lit, utils::conjunction, when},
};

use super::{
    Place, Unnesting,
    references::{find_subquery, has_subquery},
};
use crate::{functions::identity::OPAQUE, trees::rewriter};

impl Unnesting {
    /// Replaces the sub-queries of an expression that is computed for the rows of the current branch, or else for all
    /// rows of `input`.
    pub(super) fn replace_in_branches(&mut self, expr: Expr, input: &mut LogicalPlan, place: Place) -> Result<Expr> {
        match expr {
            _ if !has_subquery(&expr) => Ok(expr),
            Expr::Case(case) if has_repeatable_conditions(&case) => self.replace_results(case, input, place),
            Expr::ScalarFunction(mut call) if call.name() == "coalesce" => {
                self.replace_fallbacks(&mut call.args, input, place)?;
                Ok(Expr::ScalarFunction(call))
            }
            _ if computes_all_operands(&expr) => {
                let mut replace = |operand| self.replace_in_branches(operand, input, place).map(Transformed::yes);
                Ok(expr.map_children(rewriter(&mut replace))?.data)
            }
            other => self.replaced(other, input, place, false),
        }
    }

    /// Replaces the sub-queries of a `CASE` among the conditions of a filter, for the rows that pass the others.
    /// Returns `false`, and changes nothing, if there is no such `CASE` or the others cannot be repeated.
    pub(super) fn replace_in_filter(&mut self, conditions: &mut [Expr], input: &mut LogicalPlan) -> Result<bool> {
        let (plain, mut others): (Vec<&mut Expr>, Vec<&mut Expr>) =
            conditions.iter_mut().partition(|it| is_repeatable(it));
        let [case] = &mut others[..] else { return Ok(false) };
        if !matches!(case, Expr::Case(case) if has_repeatable_conditions(case)) {
            return Ok(false);
        }
        let passes = conjunction(plain.into_iter().map(|condition| condition.clone()));
        self.replace_in_branch(case, passes, input, Place::Plain)?;
        Ok(true)
    }

    fn replace_results(&mut self, mut case: Case, input: &mut LogicalPlan, place: Place) -> Result<Expr> {
        let numbered = case.when_then_expr.iter().zip(1_i64..).map(|((when, _), at)| (when.clone(), Box::new(lit(at))));
        let taken = Expr::Case(Case::new(case.expr.clone(), numbered.collect(), Some(Box::new(lit(0_i64)))));
        let results = case.when_then_expr.iter_mut().map(|(_, then)| then).zip(1_i64..);
        for (result, number) in results.chain(case.else_expr.as_mut().zip(Some(0))) {
            if has_subquery(result) {
                let is_taken = self.test_branch(taken.clone(), number)?;
                self.replace_in_branch(result, Some(is_taken), input, place)?;
            }
        }
        Ok(Expr::Case(case))
    }

    /// Replaces the sub-queries in the arguments of `coalesce`.
    fn replace_fallbacks(&mut self, args: &mut [Expr], input: &mut LogicalPlan, place: Place) -> Result<()> {
        let (earlier, later) = args.split_at_mut(args.iter().take_while(|arg| is_repeatable(arg)).count());
        let Some((first, rest)) = later.split_first_mut() else { return Ok(()) };
        let mut is_needed = self.branch_condition.clone();
        if !earlier.is_empty() {
            let found = earlier.iter().map(|arg| (Box::new(arg.clone().is_not_null()), Box::new(lit(1_i64))));
            let taken = Expr::Case(Case::new(None, found.collect(), Some(Box::new(lit(0_i64)))));
            is_needed = Some(self.test_branch(taken, 0)?);
        }
        self.replace_in_branch(first, is_needed, input, place)?;
        for arg in rest {
            *arg = self.replaced(mem::take(arg), input, place, false)?;
        }
        Ok(())
    }

    /// Makes the condition for the rows of the current branch in which `taken` is this number.
    fn test_branch(&self, taken: Expr, number: i64) -> Result<Expr> {
        let taken = match &self.branch_condition {
            Some(is_reached) => when(is_reached.clone(), taken).end()?,
            None => taken,
        };
        // The simplifier would turn the comparison into conditions that no longer guard each other.
        Ok(OPAQUE.call(vec![taken]).eq(lit(number)))
    }

    fn replace_in_branch(
        &mut self,
        expr: &mut Expr,
        condition: Option<Expr>,
        input: &mut LogicalPlan,
        place: Place,
    ) -> Result<()> {
        let outer = mem::replace(&mut self.branch_condition, condition);
        *expr = self.replace_in_branches(mem::take(expr), input, place)?;
        self.branch_condition = outer;
        Ok(())
    }
}

fn computes_all_operands(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(call) => call.params.filter.is_none(),
        Expr::WindowFunction(call) => call.params.filter.is_none(),
        _ => find_subquery(expr).is_none() && !expr.short_circuits(),
    }
}

/// Whether a copy of the expression can select the outer rows.
fn is_repeatable(expr: &Expr) -> bool {
    !has_subquery(expr) && !expr.is_volatile() && !expr.contains_outer()
}

fn has_repeatable_conditions(case: &Case) -> bool {
    let mut conditions = case.expr.iter().chain(case.when_then_expr.iter().map(|(when, _)| when));
    conditions.all(|condition| is_repeatable(condition))
}
