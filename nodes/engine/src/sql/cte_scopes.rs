//! Knows which names stand for CTEs, during a walk over a syntax tree. In `WITH t AS (SELECT * FROM t)`, the inner `t` is a
//! table.

use std::collections::BTreeSet;

use datafusion::sql::sqlparser::ast::Query;

use super::ast::folded;

/// The CTEs of the queries that the walk has entered, the innermost query last.
#[derive(Default)]
pub(super) struct CteScopes(Vec<Ctes>);

/// The CTEs of one query. The walk visits their queries first, in order.
struct Ctes {
    in_scope: BTreeSet<String>,
    /// These CTEs come into scope after their own query, the next one last.
    pending: Vec<String>,
}

impl CteScopes {
    pub(super) fn enter_query(&mut self, query: &Query) {
        let names = query.with.iter().flat_map(|with| &with.cte_tables).map(|table| folded(&table.alias.name));
        self.0.push(match query.with.as_ref().is_some_and(|with| with.recursive) {
            true => Ctes { in_scope: names.collect(), pending: Vec::new() },
            false => Ctes { in_scope: BTreeSet::new(), pending: names.rev().collect() },
        });
    }

    pub(super) fn leave_query(&mut self) {
        self.0.pop();
        if let Some(outer) = self.0.last_mut() {
            outer.in_scope.extend(outer.pending.pop());
        }
    }

    /// Whether a name stands for a CTE in the body of the innermost query.
    pub(super) fn contains(&self, name: &str) -> bool {
        let is_own = self.0.last().is_some_and(|own| own.pending.iter().any(|pending| pending == name));
        is_own || self.0.iter().any(|ctes| ctes.in_scope.contains(name))
    }

    /// Whether a CTE of this name is being defined, or follows the one that is.
    pub(super) fn is_pending(&self, name: &str) -> bool {
        self.0.iter().flat_map(|ctes| &ctes.pending).any(|pending| pending == name)
    }
}
