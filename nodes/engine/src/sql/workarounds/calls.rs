//! Clauses that only aggregates support: DISTINCT, ORDER BY, FILTER, WITHIN GROUP, OVER and IGNORE NULLS. DataFusion
//! ignores them in calls of other functions, so that `upper(DISTINCT name)` means `upper(name)`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{DuplicateTreatment, Expr, Function, FunctionArguments, Statement, Visitor};
use greylag_protocol::{MeshError, Result};

use crate::{sql::ast::function_name, trees::visit};

/// Returns GL1003 for a scalar function that is called like an aggregate.
pub(crate) fn check_calls(statement: &Statement, is_scalar: impl Fn(&str) -> bool) -> Result<()> {
    match visit(statement, &mut Calls { is_scalar }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Calls<F> {
    is_scalar: F,
}

impl<F: Fn(&str) -> bool> Visitor for Calls<F> {
    type Break = MeshError;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<MeshError> {
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        let Some(clause) = aggregates_clause(function) else { return ControlFlow::Continue(()) };
        let name = function_name(&function.name);
        if (self.is_scalar)(&name) {
            let message = format!("`{name}` is not an aggregate function, so it does not take {clause}");
            return ControlFlow::Break(MeshError::invalid_statement(message));
        }
        ControlFlow::Continue(())
    }
}

fn aggregates_clause(function: &Function) -> Option<&'static str> {
    let (distinct, clauses) = match &function.args {
        FunctionArguments::List(list) => {
            (list.duplicate_treatment == Some(DuplicateTreatment::Distinct), !list.clauses.is_empty())
        }
        _ => (false, false),
    };
    [
        (distinct, "DISTINCT"),
        (clauses, "ORDER BY among the arguments"),
        (function.filter.is_some(), "FILTER"),
        (function.over.is_some(), "OVER"),
        (function.null_treatment.is_some(), "IGNORE NULLS"),
        (!function.within_group.is_empty(), "WITHIN GROUP"),
    ]
    .into_iter()
    .find_map(|(present, clause)| present.then_some(clause))
}
