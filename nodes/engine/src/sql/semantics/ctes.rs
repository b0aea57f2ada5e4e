//! PostgreSQL computes a common table once, wherever it is named. Here its query stands at each of these places, where
//! functions such as `random()` would return other values. Such statements are rejected.

use std::{collections::BTreeSet, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{Expr, ObjectName, Query, SetExpr, Statement, Visit, Visitor};
use greylag_protocol::{MeshError, Result};

use crate::{
    sql::ast::{folded, function_name},
    trees::{visit, visit_expressions},
};

/// In `(WITH t AS (..) SELECT ..) LIMIT ..`, the clauses after the brackets belong to the query within them, and see `t`.
pub(crate) fn lift_from_brackets(query: &mut Query) {
    if let SetExpr::Query(inner) = query.body.as_mut()
        && query.with.is_none()
        && query.pipe_operators.is_empty()
    {
        query.with = inner.with.take();
    }
}

/// Returns GL1005 for a common table with volatile functions that is named more than once.
pub(crate) fn check_common_tables(statement: &Statement, is_volatile: impl Fn(&str) -> bool) -> Result<()> {
    match visit(statement, &mut CommonTables { is_volatile }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct CommonTables<F> {
    is_volatile: F,
}

impl<F: Fn(&str) -> bool> CommonTables<F> {
    /// The first volatile function that is called.
    fn volatile(&self, tree: &impl Visit) -> Option<String> {
        let called = visit_expressions(tree, &mut |expr| match expr {
            Expr::Function(function) if (self.is_volatile)(&function_name(&function.name)) => {
                ControlFlow::Break(function_name(&function.name))
            }
            _ => ControlFlow::Continue(()),
        });
        called.break_value()
    }
}

impl<F: Fn(&str) -> bool> Visitor for CommonTables<F> {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<MeshError> {
        let mut volatile: Vec<(String, String)> = Vec::new();
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            let used = named(&table.query);
            let inherited = volatile.iter().find(|(name, _)| used.iter().any(|used| used == name));
            let function = self.volatile(&*table.query).or_else(|| inherited.map(|(_, function)| function.clone()));
            volatile.extend(function.map(|function| (folded(&table.alias.name), function)));
        }
        if volatile.is_empty() {
            return ControlFlow::Continue(());
        }
        let (mut seen, all) = (BTreeSet::new(), named(query));
        match all.iter().filter(|name| !seen.insert(*name)).find_map(|name| volatile.iter().find(|(n, _)| n == name)) {
            Some((name, function)) => ControlFlow::Break(MeshError::unsupported(format!(
                "`{name}` contains `{function}()` and is named more than once: each place would get other values"
            ))),
            None => ControlFlow::Continue(()),
        }
    }
}

/// The names without a schema at which a query reads tables.
fn named(query: &Query) -> Vec<String> {
    struct Names(Vec<String>);
    impl Visitor for Names {
        type Break = ();

        fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<()> {
            self.0.extend(matches!(&name.0[..], [_]).then(|| function_name(name)));
            ControlFlow::Continue(())
        }
    }
    let mut names = Names(Vec::new());
    let _ = visit(query, &mut names);
    names.0
}
