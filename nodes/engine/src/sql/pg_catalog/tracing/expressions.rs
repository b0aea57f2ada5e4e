//! Finds the names of columns and the sub-queries in expressions.

use std::{mem, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{AccessExpr, Expr, Ident, Query, VisitMut, VisitorMut};
use greylag_protocol::{MeshError, Result};

use super::{Relation, Resolver, Scope, Tracer};
use crate::{
    functions::is_aggregate,
    sql::ast::{folded, function_name},
    trees::{into_flow, into_result, take_query, visit_mut},
};

/// Where a clause can name columns of the select list.
pub(super) enum Aliases<'a, T> {
    None,
    /// As whole keys.
    Alone(&'a Relation<T>),
    OutsideAggregates(&'a Relation<T>),
}

impl<R: Resolver> Tracer<'_, R> {
    pub(super) fn trace_expressions(&mut self, tree: &mut impl VisitMut, aliases: Aliases<'_, R::Tag>) -> Result<()> {
        let mut names = Names { tracer: self, aliases, without_aliases: 0, query: None, fields: Vec::new() };
        into_result(visit_mut(tree, &mut names))
    }

    /// The same for a clause that reads the result of a query.
    pub(super) fn trace_over(&mut self, result: &Relation<R::Tag>, tree: &mut impl VisitMut) -> Result<()> {
        self.scopes.push(Scope::new(vec![result.clone()]));
        self.trace_expressions(tree, Aliases::None)?;
        self.scopes.pop();
        Ok(())
    }
}

struct Names<'a, 'b, R: Resolver> {
    tracer: &'a mut Tracer<'b, R>,
    aliases: Aliases<'a, R::Tag>,
    /// Expressions around the current one in which aliases do not count.
    without_aliases: usize,
    /// A sub-query that has been bound, kept aside so that the walk does not enter it again.
    query: Option<Query>,
    /// Addresses of the parts of `a.b[1].c` that are not names of their own, the next one last.
    fields: Vec<*const Expr>,
}

impl<R: Resolver> Names<'_, '_, R> {
    fn hides_aliases(&self, expr: &Expr) -> bool {
        match (&self.aliases, expr) {
            (Aliases::Alone(_), Expr::Nested(_) | Expr::Tuple(_)) => false,
            (Aliases::Alone(_), Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_)) => false,
            (Aliases::Alone(_), _) => true,
            (Aliases::OutsideAggregates(_), Expr::Function(call)) => {
                call.over.is_none() && is_aggregate(&function_name(&call.name))
            }
            _ => false,
        }
    }

    fn trace_name(&mut self, parts: &mut [Ident]) -> Result<()> {
        let result = if let [name] = &*parts { self.find_result(name) } else { None };
        let Tracer { resolver, scopes, .. } = &mut *self.tracer;
        match result {
            Some(result) => resolver.resolve_column(parts, &[Scope::new(vec![result])]),
            None => resolver.resolve_column(parts, scopes),
        }
    }

    /// The select list, if the name stands for one of its columns here.
    fn find_result(&self, name: &Ident) -> Option<Relation<R::Tag>> {
        let (Aliases::Alone(result) | Aliases::OutsideAggregates(result)) = &self.aliases else { return None };
        let name = folded(name);
        let has_name = |relation: &Relation<R::Tag>| relation.columns().any(|column| *column.name == *name);
        // Within an expression, a column of FROM wins over an alias. The origin of a whole key decides nothing.
        let is_input = || self.tracer.scopes.last().is_some_and(|scope| scope.relations.iter().any(has_name));
        (self.without_aliases == 0 && has_name(result) && !is_input()).then(|| Relation::clone(result))
    }

    /// The parser reads `t.list[1]` as `t`, a field and an element.
    fn trace_access(&mut self, root: &mut Expr, chain: &mut [AccessExpr]) -> Result<()> {
        for access in chain.iter().rev() {
            if let AccessExpr::Dot(field) = access {
                self.fields.push(std::ptr::from_ref(field));
            }
        }
        let address = std::ptr::from_ref(root);
        let Expr::Identifier(first) = root else { return Ok(()) };
        self.fields.push(address);
        let rest = chain.iter_mut().map_while(|access| match access {
            AccessExpr::Dot(Expr::Identifier(part)) => Some(part),
            _ => None,
        });
        let places: Vec<&mut Ident> = std::iter::once(first).chain(rest).collect();
        let mut parts: Vec<Ident> = places.iter().map(|part| Ident::clone(part)).collect();
        self.trace_name(&mut parts)?;
        places.into_iter().zip(&mut parts).for_each(|(place, part)| mem::swap(place, part));
        Ok(())
    }
}

impl<R: Resolver> VisitorMut for Names<'_, '_, R> {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        into_flow(self.tracer.trace_query(query, None).map(drop))?;
        self.query = Some(take_query(query));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        if let Some(bound) = self.query.take() {
            *query = bound;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        let is_field = self.fields.pop_if(|field| std::ptr::eq(*field, expr)).is_some();
        into_flow(match expr {
            _ if is_field => Ok(()),
            Expr::Identifier(name) => self.trace_name(std::slice::from_mut(name)),
            Expr::CompoundIdentifier(parts) => self.trace_name(parts),
            Expr::CompoundFieldAccess { root, access_chain } => self.trace_access(root, access_chain),
            _ => self.tracer.resolver.check_expression(expr),
        })?;
        self.without_aliases += usize::from(self.hides_aliases(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        self.without_aliases -= usize::from(self.hides_aliases(expr));
        ControlFlow::Continue(())
    }
}
