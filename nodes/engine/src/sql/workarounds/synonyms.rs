//! DataFusion gives a call by a synonym, such as `length` for `character_length`, an alias with the text of its
//! arguments and their aliases, which doubles with each level. Where such calls are nested, functions get their own
//! names instead.

use std::ops::ControlFlow;

use datafusion::{
    execution::SessionState,
    sql::sqlparser::ast::{Expr, Ident, ObjectName, Statement, Visitor, VisitorMut},
};

use crate::{
    sql::ast::function_name,
    trees::{visit, visit_mut},
};

/// Deepest nesting of synonyms that is left as it is.
const NESTED_MAX: usize = 2;

/// Replaces all synonyms or none, so that the select list still matches GROUP BY.
pub(crate) fn replace_synonyms(statement: &mut Statement, state: &SessionState) {
    let mut synonyms = Synonyms { state, depth: 0 };
    if visit(statement, &mut synonyms).is_break() {
        let _ = visit_mut(statement, &mut synonyms);
    }
}

struct Synonyms<'a> {
    state: &'a SessionState,
    depth: usize,
}

impl Synonyms<'_> {
    /// `None` unless the expression calls a function by a synonym.
    fn find_own_name(&self, expr: &Expr) -> Option<&str> {
        let Expr::Function(call) = expr else { return None };
        let written = function_name(&call.name);
        Some(self.state.scalar_functions().get(&written)?.name()).filter(|own| *own != written)
    }
}

/// Stops where they are nested too deeply.
impl Visitor for Synonyms<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.depth += usize::from(self.find_own_name(expr).is_some());
        if self.depth > NESTED_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.depth -= usize::from(self.find_own_name(expr).is_some());
        ControlFlow::Continue(())
    }
}

impl VisitorMut for Synonyms<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let (Some(own), Expr::Function(call)) = (self.find_own_name(expr), expr) {
            call.name = ObjectName::from(vec![Ident::new(own)]);
        }
        ControlFlow::Continue(())
    }
}
