//! Flattens a syntax tree, and rejects it if it is still too deep.
//!
//! The parser nests `a + b + c` and `a UNION b UNION c` from the left, so the tree is as deep as the chain is long. A
//! long chain of operators becomes one call ([`super::chain`]), a long chain of unions a balanced tree. Both happen at
//! the top of a chain, before anything recurses into it.
//!
//! This also predicts the depth of the plan: joins, windows and common tables make it deeper without any nesting.

use std::{collections::HashMap, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{
    Expr, ObjectName, Query, Select, SetExpr, SetOperator, SetQuantifier, Statement, TableFactor, VisitorMut,
};
use greylag_protocol::{MeshError, Result};

use super::chain::shorten_chain;
use crate::{limits::too_much, sql::ast::folded, trees::visit_mut};

/// Deepest nesting of expressions and sub-queries, after chains have been shortened.
const DEPTH_MAX: usize = 1_500;
/// Longest chain of unions that is left as it is.
const UNIONS_KEPT: usize = 64;
/// Deepest tree of set operations: only unions are balanced.
const SET_OPERATIONS_DEPTH_MAX: usize = 500;
/// Deepest predicted plan. `plan` measures the real one.
const PLAN_DEPTH_FORESEEN_MAX: usize = 20_000;
/// Plan nodes that a plain SELECT may become.
const PLAN_STEPS_OF_SELECT: usize = 8;
/// Most tables joined in one SELECT. Each join has the columns of all tables before it, so the plan grows
/// quadratically.
const TABLES_JOINED_MAX: usize = 500;
/// Deepest nesting of `map(...)`: the planner plans its arguments twice.
const MAPS_NESTED_MAX: usize = 8;
/// Deepest nesting of sub-queries in expressions: DataFusion checks each one together with the one around it, and again
/// on its own.
const SUBQUERIES_NESTED_MAX: usize = 12;

/// Most uses of tables, including those inside each use of a common table: the planner copies it for each use.
const TABLE_USES_MAX: u64 = 50_000;
/// Most expressions in these copies.
const EXPRESSIONS_COPIED_MAX: u64 = 1_000_000;

/// Shortens chains and measures the rest. Returns GL1005 for a tree that is too deep.
pub(crate) fn shorten(statement: &mut Statement) -> Result<()> {
    let mut shortening = Shortening::default();
    match visit_mut(statement, &mut shortening) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

/// A query whose parts are being visited.
#[derive(Default)]
struct Open {
    /// Common tables that have not been visited yet; they are visited first.
    common_left: usize,
    /// Sum of the depths of all common tables, since each may use the one before.
    common: usize,
    /// Depth of the deepest other sub-query.
    deepest: usize,
    /// Plan nodes of its own.
    own: usize,
    /// Uses of tables in it; those inside a common table count once per use of that table.
    uses: u64,
    /// Its expressions, counted in the same way.
    expressions: u64,
    /// Its common tables, in order.
    names: Vec<String>,
    /// Uses of tables and expressions in each common table that has been visited.
    known: HashMap<String, (u64, u64)>,
}

#[derive(Default)]
struct Shortening {
    depth: usize,
    /// Expressions so far, as written.
    expressions: u64,
    maps: usize,
    subqueries: usize,
    /// Sum of the squares of the numbers of joined tables.
    joined: usize,
    queries: Vec<Open>,
}

impl Shortening {
    fn deeper(&mut self) -> ControlFlow<MeshError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return ControlFlow::Break(too_much(format_args!("{DEPTH_MAX} nested expressions")));
        }
        ControlFlow::Continue(())
    }

    fn steps(&mut self, steps: usize) {
        if let Some(query) = self.queries.last_mut() {
            query.own += steps;
        }
    }
}

impl VisitorMut for Shortening {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        self.deeper()?;
        let (mut common_left, mut names) = (0, Vec::new());
        if let Some(with) = &mut query.with {
            common_left = with.cte_tables.len();
            names = with.cte_tables.iter().map(|table| folded(&table.alias.name)).collect();
            for table in with.cte_tables.iter_mut().filter(|_| with.recursive) {
                // The topmost union of a recursive table separates its initial from its recursive part, so it stays.
                if let SetExpr::SetOperation { left, .. } = table.query.body.as_mut() {
                    balance(left);
                }
            }
        }
        balance(&mut query.body);
        let operations = set_depth(&query.body);
        if operations > SET_OPERATIONS_DEPTH_MAX {
            let what = format_args!("{SET_OPERATIONS_DEPTH_MAX} chained INTERSECT or EXCEPT");
            return ControlFlow::Break(too_much(what));
        }
        let own = PLAN_STEPS_OF_SELECT + operations + query.pipe_operators.len();
        self.queries.push(Open { common_left, own, names, ..Open::default() });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<MeshError> {
        self.depth -= 1;
        let Some(done) = self.queries.pop() else { return ControlFlow::Continue(()) };
        let depth = done.own + done.common + done.deepest;
        if depth > PLAN_DEPTH_FORESEEN_MAX {
            return ControlFlow::Break(too_much(format_args!("{PLAN_DEPTH_FORESEEN_MAX} levels in its plan")));
        }
        if done.uses > TABLE_USES_MAX {
            let what = format_args!("{TABLE_USES_MAX} uses of tables, counting each use of a common table,");
            return ControlFlow::Break(too_much(what));
        }
        if done.expressions > self.expressions + EXPRESSIONS_COPIED_MAX {
            let what = format_args!("{EXPRESSIONS_COPIED_MAX} expressions in repeated uses of common tables");
            return ControlFlow::Break(too_much(what));
        }
        if let Some(outer) = self.queries.last_mut() {
            if outer.common_left > 0 {
                let at = outer.names.len() - outer.common_left;
                outer.known.insert(std::mem::take(&mut outer.names[at]), (done.uses, done.expressions));
                outer.common_left -= 1;
                outer.common += depth;
            } else {
                outer.deepest = outer.deepest.max(depth);
                outer.uses = outer.uses.saturating_add(done.uses);
                outer.expressions += done.expressions;
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<MeshError> {
        // The planner takes `a.b` for the common table `"a.b"`.
        let name = name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect::<Vec<_>>().join(".");
        let (uses, expressions) =
            self.queries.iter().rev().find_map(|query| query.known.get(&name).copied()).unwrap_or_default();
        if let Some(query) = self.queries.last_mut() {
            query.uses = query.uses.saturating_add(uses.max(1));
            query.expressions += expressions;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        let joined: usize = select.from.iter().map(|from| 1 + from.joins.len()).sum();
        self.joined = self.joined.saturating_add(joined.saturating_sub(1).saturating_mul(joined));
        if self.joined > TABLES_JOINED_MAX * TABLES_JOINED_MAX {
            return ControlFlow::Break(too_much(format_args!("{TABLES_JOINED_MAX} tables joined")));
        }
        self.steps(joined + select.lateral_views.len());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            self.steps(table_with_joins.joins.len());
        }
        self.deeper()
    }

    fn post_visit_table_factor(&mut self, _: &mut TableFactor) -> ControlFlow<MeshError> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        shorten_chain(expr);
        self.expressions += 1;
        if let Some(query) = self.queries.last_mut() {
            query.expressions += 1;
        }
        match expr {
            // Each `[..]` or `.x` becomes a call around the one before.
            Expr::CompoundFieldAccess { access_chain, .. } if access_chain.len() > DEPTH_MAX - self.depth => {
                return ControlFlow::Break(too_much(format_args!("{DEPTH_MAX} nested expressions")));
            }
            Expr::Function(function) => {
                self.steps(usize::from(function.over.is_some()));
                self.maps += usize::from(is_map(expr));
            }
            _ => {}
        }
        if self.maps > MAPS_NESTED_MAX {
            return ControlFlow::Break(too_much(format_args!("{MAPS_NESTED_MAX} nested maps")));
        }
        self.subqueries += usize::from(is_subquery(expr));
        if self.subqueries > SUBQUERIES_NESTED_MAX {
            let what = format_args!("{SUBQUERIES_NESTED_MAX} nested sub-queries in expressions");
            return ControlFlow::Break(too_much(what));
        }
        self.deeper()
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        self.depth -= 1;
        self.maps -= usize::from(is_map(expr));
        self.subqueries -= usize::from(is_subquery(expr));
        ControlFlow::Continue(())
    }
}

fn is_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. })
}

fn is_map(expr: &Expr) -> bool {
    match expr {
        Expr::Function(function) => function.name.to_string().to_lowercase().trim_matches(['"', '`']).ends_with("map"),
        _ => false,
    }
}

/// Whether this is a union with the given quantifier, so that the order of evaluation does not matter.
fn is_union(body: &SetExpr, like: SetQuantifier) -> bool {
    matches!(body, SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, .. } if *set_quantifier == like)
}

/// Balances a long chain of unions with the same quantifier. Their order stays the same, and so do the column names.
fn balance(body: &mut Box<SetExpr>) {
    let quantifier = match body.as_ref() {
        SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, .. } => *set_quantifier,
        _ => return,
    };
    if !matches!(quantifier, SetQuantifier::All | SetQuantifier::None | SetQuantifier::Distinct) {
        return;
    }
    let (mut length, mut at) = (0, body.as_ref());
    while let SetExpr::SetOperation { left, .. } = at
        && is_union(at, quantifier)
    {
        (length, at) = (length + 1, left);
    }
    if length <= UNIONS_KEPT {
        return;
    }
    let nothing = || {
        Box::new(SetExpr::Values(datafusion::sql::sqlparser::ast::Values {
            explicit_row: false,
            value_keyword: false,
            rows: Vec::new(),
        }))
    };
    let mut parts = Vec::with_capacity(length + 1);
    let mut rest = std::mem::replace(body, nothing());
    loop {
        rest = match *rest {
            SetExpr::SetOperation { left, right, set_quantifier, op: SetOperator::Union }
                if set_quantifier == quantifier =>
            {
                parts.push(right);
                left
            }
            first => {
                parts.push(Box::new(first));
                break;
            }
        };
    }
    // Merges neighbouring pairs until one is left.
    parts.reverse();
    while parts.len() > 1 {
        let mut next = Vec::with_capacity(parts.len().div_ceil(2));
        let mut each = parts.into_iter();
        while let Some(left) = each.next() {
            next.push(match each.next() {
                Some(right) => {
                    let (op, set_quantifier) = (SetOperator::Union, quantifier);
                    Box::new(SetExpr::SetOperation { left, op, set_quantifier, right })
                }
                None => left,
            });
        }
        parts = next;
    }
    if let Some(whole) = parts.pop() {
        *body = whole;
    }
}

/// Depth of nested set operations, not counting parenthesised sub-queries.
fn set_depth(body: &SetExpr) -> usize {
    let (mut deepest, mut open) = (0, vec![(body, 0)]);
    while let Some((body, depth)) = open.pop() {
        deepest = deepest.max(depth);
        if let SetExpr::SetOperation { left, right, .. } = body {
            open.extend([(left.as_ref(), depth + 1), (right.as_ref(), depth + 1)]);
        }
    }
    deepest
}
