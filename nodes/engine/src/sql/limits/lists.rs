//! Limits the lists of a query whose items DataFusion compares with each other, in passes that cannot be stopped.

use std::{collections::HashSet, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, NamedWindowExpr, OrderByKind, Query, Select, Statement, Visitor, WindowSpec,
    WindowType,
};
use greylag_protocol::{MeshError, Result};

use crate::{
    functions::is_aggregate,
    limits::{COLUMNS_MAX, too_much},
    sql::ast::function_name,
    trees::{into_result, visit},
};

/// Most keys of one sort. The work for them is cubic.
const SORT_KEYS_MAX: usize = 500;
/// Most different aggregates of one SELECT. PostgreSQL allows 1,664 columns.
const AGGREGATES_MAX: usize = 2_000;
/// Most different windows of one SELECT. Each is a plan node with the columns of all before it.
const WINDOWS_MAX: usize = 128;

/// Returns GL1005 for a list that is too long.
pub(crate) fn check(statement: &Statement) -> Result<()> {
    into_result(visit(statement, &mut Lists::default()))
}

/// The calls of each query and SELECT that is being visited.
#[derive(Default)]
struct Lists(Vec<Calls>);

/// Calls are told apart by their text.
#[derive(Default)]
struct Calls {
    aggregates: HashSet<String>,
    windows: HashSet<String>,
}

impl Visitor for Lists {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<MeshError> {
        self.0.push(Calls::default());
        match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(keys)) => check_length(keys.len(), SORT_KEYS_MAX, "keys in ORDER BY"),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<MeshError> {
        self.0.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<MeshError> {
        self.0.push(Calls::default());
        if let GroupByExpr::Expressions(keys, _) = &select.group_by {
            check_length(keys.len(), COLUMNS_MAX, "keys in GROUP BY")?;
        }
        if let Some(Distinct::On(keys)) = &select.distinct {
            check_length(keys.len(), SORT_KEYS_MAX, "keys in DISTINCT ON")?;
        }
        for named in &select.named_window {
            if let NamedWindowExpr::WindowSpec(window) = &named.1 {
                check_window(window)?;
            }
        }
        check_length(select.projection.len(), COLUMNS_MAX, "columns in a select list")
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<MeshError> {
        self.0.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<MeshError> {
        let (Expr::Function(call), Some(calls)) = (expr, self.0.last_mut()) else { return ControlFlow::Continue(()) };
        calls.windows.extend(match &call.over {
            Some(WindowType::WindowSpec(window)) => {
                check_window(window)?;
                Some(WindowSpec { window_frame: None, ..window.clone() }.to_string())
            }
            named => named.as_ref().map(ToString::to_string),
        });
        if call.over.is_some() || is_aggregate(&function_name(&call.name)) {
            calls.aggregates.insert(call.to_string());
        }
        check_length(calls.windows.len(), WINDOWS_MAX, "different windows in one SELECT")?;
        check_length(calls.aggregates.len(), AGGREGATES_MAX, "aggregates and window functions in one SELECT")
    }
}

fn check_window(window: &WindowSpec) -> ControlFlow<MeshError> {
    check_length(window.partition_by.len() + window.order_by.len(), SORT_KEYS_MAX, "keys in a window")
}

fn check_length(length: usize, max: usize, what: &str) -> ControlFlow<MeshError> {
    if length > max { ControlFlow::Break(too_much(format_args!("{max} {what}"))) } else { ControlFlow::Continue(()) }
}
