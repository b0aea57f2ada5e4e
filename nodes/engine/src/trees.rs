//! Walks over trees. Those of sqlparser and DataFusion consist of hundreds of functions, which the compiler copies for
//! each visitor. Here they call visitors through pointers, so that there is one copy for all, which also counts their
//! steps and checks whether the statement has to stop.

use std::ops::ControlFlow;

use datafusion::{
    common::{
        Column, DFSchema, Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        Aggregate, Expr as LogicalExpr, ExprSchemable, LogicalPlan, SortExpr, expr_rewriter::NamePreserver,
    },
    sql::sqlparser::ast::{
        Expr, ObjectName, Query, Select, SetExpr, Statement, TableFactor, Value, ValueWithSpan, Values, Visit,
        VisitMut, Visitor, VisitorMut,
    },
};

use crate::limits::{spend_steps, stop::check};

/// The closure as an argument of `transform_up`, `map_expressions` and the like.
pub(crate) fn rewriter(
    closure: &mut dyn FnMut(LogicalExpr) -> Result<Transformed<LogicalExpr>>,
) -> impl FnMut(LogicalExpr) -> Result<Transformed<LogicalExpr>> {
    move |expr| check().and_then(|()| closure(expr))
}

/// Rewrites the expressions of one plan node. Its columns keep their names.
pub(crate) fn rewrite_keeping_names(
    node: LogicalPlan,
    rewrite: &mut dyn FnMut(LogicalExpr) -> Result<Transformed<LogicalExpr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let mut rewrite_column = |expr: LogicalExpr| {
        let name = names.save(&expr);
        Ok(rewrite(expr)?.update_data(|expr| name.restore(expr)))
    };
    node.map_expressions(rewriter(&mut |expr| match expr {
        // Each of its keys is a column.
        LogicalExpr::GroupingSet(_) => expr.map_children(rewriter(&mut rewrite_column)),
        expr => rewrite_column(expr),
    }))
}

pub(crate) fn into_flow<E>(result: Result<(), E>) -> ControlFlow<E> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

pub(crate) fn into_result<E>(flow: ControlFlow<E>) -> Result<(), E> {
    flow.break_value().map_or(Ok(()), Err)
}

/// Moves an expression out of its tree.
pub(crate) fn take_expr(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

/// Moves a query out of its tree.
pub(crate) fn take_query(query: &mut Query) -> Query {
    let empty = SetExpr::Values(Values { explicit_row: false, value_keyword: false, rows: Vec::new() });
    std::mem::replace(query, make_query(empty))
}

pub(crate) fn make_query(body: SetExpr) -> Query {
    Query {
        with: None,
        body: Box::new(body),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    }
}

/// The columns of a node that a projection above it can keep: DataFusion removes its own when it resolves `grouping`.
pub(crate) fn list_lasting_columns(schema: &DFSchema) -> impl Iterator<Item = (usize, Column)> {
    schema.columns().into_iter().enumerate().filter(|(_, column)| column.name != Aggregate::INTERNAL_GROUPING_ID)
}

/// Clones an expression, and counts that as work.
pub(crate) fn copy_expr(expr: &Expr) -> Expr {
    let _ = visit_expressions(expr, &mut |_| ControlFlow::<()>::Continue(()));
    expr.clone()
}

pub(crate) fn visit<B>(tree: &impl Visit, visitor: &mut dyn Visitor<Break = B>) -> ControlFlow<B> {
    let mut keeper = BreakKeeper { visitor, flow: ControlFlow::Continue(()) };
    let _ = tree.visit(&mut Pointer::<dyn Visitor<Break = ()>>(&mut keeper));
    keeper.flow
}

pub(crate) fn visit_mut<B>(tree: &mut impl VisitMut, visitor: &mut dyn VisitorMut<Break = B>) -> ControlFlow<B> {
    let mut keeper = BreakKeeper { visitor, flow: ControlFlow::Continue(()) };
    let _ = tree.visit(&mut Pointer::<dyn VisitorMut<Break = ()>>(&mut keeper));
    keeper.flow
}

/// Visits each expression before its operands.
pub(crate) fn visit_expressions<B>(
    tree: &impl Visit,
    visitor: &mut dyn FnMut(&Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit(tree, &mut Expressions(visitor))
}

struct Expressions<'a, B>(&'a mut dyn FnMut(&Expr) -> ControlFlow<B>);

impl<B> Visitor for Expressions<'_, B> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

/// Visits each expression outside of sub-queries, after its operands.
pub(crate) fn visit_own_expressions<B>(
    tree: &mut impl VisitMut,
    visitor: &mut dyn FnMut(&mut Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit_mut(tree, &mut OwnExpressions { visitor, depth: 0 })
}

struct OwnExpressions<'a, B> {
    visitor: &'a mut dyn FnMut(&mut Expr) -> ControlFlow<B>,
    /// Sub-queries around the current node.
    depth: usize,
}

impl<B> VisitorMut for OwnExpressions<'_, B> {
    type Break = B;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<B> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<B> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
        if self.depth == 0 { (self.visitor)(expr) } else { ControlFlow::Continue(()) }
    }
}

struct Pointer<'a, V: ?Sized>(&'a mut V);

/// Keeps the value with which a visitor ends a walk, so that the walk's code does not depend on its type.
struct BreakKeeper<'a, V: ?Sized, B> {
    visitor: &'a mut V,
    flow: ControlFlow<B>,
}

macro_rules! forward {
    ($visitor:ident: $($method:ident($node:ty))*) => {
        impl $visitor for Pointer<'_, dyn $visitor<Break = ()> + '_> {
            type Break = ();

            $(fn $method(&mut self, node: $node) -> ControlFlow<()> {
                spend_steps(1);
                self.0.$method(node)
            })*
        }

        impl<B> $visitor for BreakKeeper<'_, dyn $visitor<Break = B> + '_, B> {
            type Break = ();

            $(fn $method(&mut self, node: $node) -> ControlFlow<()> {
                self.visitor.$method(node).map_break(|value| self.flow = ControlFlow::Break(value))
            })*
        }
    };
}

forward!(Visitor:
    pre_visit_query(&Query) post_visit_query(&Query)
    pre_visit_select(&Select) post_visit_select(&Select)
    pre_visit_relation(&ObjectName) post_visit_relation(&ObjectName)
    pre_visit_table_factor(&TableFactor) post_visit_table_factor(&TableFactor)
    pre_visit_expr(&Expr) post_visit_expr(&Expr)
    pre_visit_statement(&Statement) post_visit_statement(&Statement)
    pre_visit_value(&ValueWithSpan) post_visit_value(&ValueWithSpan)
);

forward!(VisitorMut:
    pre_visit_query(&mut Query) post_visit_query(&mut Query)
    pre_visit_select(&mut Select) post_visit_select(&mut Select)
    pre_visit_relation(&mut ObjectName) post_visit_relation(&mut ObjectName)
    pre_visit_table_factor(&mut TableFactor) post_visit_table_factor(&mut TableFactor)
    pre_visit_expr(&mut Expr) post_visit_expr(&mut Expr)
    pre_visit_statement(&mut Statement) post_visit_statement(&mut Statement)
    pre_visit_value(&mut ValueWithSpan) post_visit_value(&mut ValueWithSpan)
);

/// A key that has come before decides nothing, and DataFusion's aggregates panic on it.
pub(crate) fn drop_repeated_keys(keys: Vec<SortExpr>) -> Vec<SortExpr> {
    let mut order: Vec<SortExpr> = Vec::with_capacity(keys.len());
    for key in keys {
        if order.iter().all(|earlier| earlier.expr != key.expr) {
            order.push(key);
        }
    }
    order
}

/// Whether an expression is a literal, with or without casts.
pub(crate) fn is_literal(expr: &LogicalExpr) -> bool {
    match expr {
        LogicalExpr::Cast(cast) => is_literal(&cast.expr),
        other => other.as_literal().is_some(),
    }
}

pub(crate) fn is_nested(expr: &LogicalExpr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|data_type| data_type.is_nested())
}
