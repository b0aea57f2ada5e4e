//! The result of a query after binding: its plan, the names of its columns, and the order of its rows.
//!
//! A plan keeps no order between its nodes. So the order travels beside the plan, with its keys as hidden columns, and
//! the rows are sorted only where the order shows:
//!
//! ```text
//! SELECT name FROM (SELECT name FROM t ORDER BY id) s LIMIT 1
//! SELECT name FROM (SELECT name, id FROM t) s ORDER BY id LIMIT 1
//! ```

use std::{rc::Rc, sync::Arc};

use datafusion::{
    common::{Result, TableReference},
    logical_expr::{Expr, LogicalPlan, Sort, SortExpr, SubqueryAlias},
};

use super::{
    nodes::{append_columns, drop_repeated_keys, project, project_named, split_nested_keys, split_projection},
    scope::{Input, NamedColumn, Namespace},
};
use crate::sql::semantics::names::strip_suffix;

/// Begins the name of a hidden key that keeps the elements of lists in order. Rows that differ only in it still tie.
pub(super) const ELEMENT_NUMBER: &str = "__element_number";

#[derive(Clone)]
pub(super) struct QueryResult {
    pub(super) plan: LogicalPlan,
    /// The names of the plan's first columns. Any further columns are hidden.
    pub(super) names: Vec<Rc<str>>,
    /// Each key is a column of the plan.
    pub(super) order: Vec<SortExpr>,
    /// Whether the plan returns its rows in that order already.
    pub(super) is_sorted: bool,
}

impl QueryResult {
    pub(super) fn new(plan: LogicalPlan, names: Vec<Rc<str>>) -> Self {
        Self { plan, names, order: Vec::new(), is_sorted: false }
    }

    /// A result whose columns have the names that they have in the plan.
    pub(super) fn of_plan(plan: LogicalPlan) -> Self {
        let names = plan.schema().fields().iter().map(|field| field.name().as_str().into()).collect();
        Self::new(plan, names)
    }

    /// Computes the outputs, and the keys that are not among them as hidden columns. Each key becomes its column.
    pub(super) fn project(input: LogicalPlan, mut outputs: Vec<NamedColumn>, keys: Vec<&mut Expr>) -> Result<Self> {
        let names = outputs.iter().map(|output| Rc::clone(&output.name)).collect();
        let mut positions = Vec::with_capacity(keys.len());
        for key in &keys {
            let known = outputs.iter().position(|output| output.value == **key);
            positions.push(known.unwrap_or(outputs.len()));
            if known.is_none() {
                let name = key.try_as_col().map_or_else(|| format!("__order{}", outputs.len()), |it| it.name.clone());
                outputs.push(NamedColumn { name: name.into(), value: Expr::clone(key) });
            }
        }
        let plan = project_named(input, outputs)?;
        for (key, position) in keys.into_iter().zip(positions) {
            *key = Expr::from(plan.schema().qualified_field(position));
        }
        Ok(Self::new(plan, names))
    }

    pub(super) fn list_outputs(&self) -> Vec<NamedColumn> {
        let columns = self.plan.schema().iter().map(Expr::from);
        self.names.iter().zip(columns).map(|(name, value)| NamedColumn { name: Rc::clone(name), value }).collect()
    }

    /// Gives the rows another order, by expressions over the plan's columns.
    pub(super) fn order_by(self, keys: Vec<SortExpr>) -> Result<Self> {
        let mut order = split_nested_keys(drop_repeated_keys(keys), self.plan.schema());
        let computed = order.iter_mut().map(|key| &mut key.expr).filter(|key| key.try_as_col().is_none());
        let plan = append_columns(self.plan, "__order", computed.collect())?;
        Ok(Self { plan, names: self.names, order, is_sorted: false })
    }

    /// The keys that decide whether rows tie.
    pub(super) fn list_ranking_keys(&self) -> Vec<SortExpr> {
        let numbers_elements =
            |key: &SortExpr| key.expr.try_as_col().is_some_and(|it| it.name.starts_with(ELEMENT_NUMBER));
        self.order.iter().filter(|key| !numbers_elements(key)).cloned().collect()
    }

    pub(super) fn sort(mut self) -> Self {
        if !self.is_sorted && !self.order.is_empty() {
            self.plan = LogicalPlan::Sort(Sort { expr: self.order.clone(), input: Arc::new(self.plan), fetch: None });
            self.is_sorted = true;
        }
        self
    }

    /// Puts all columns of the plan under one qualifier.
    pub(super) fn qualify(mut self, qualifier: &str) -> Result<Self> {
        let before = Arc::clone(self.plan.schema());
        let alias = SubqueryAlias::try_new(Arc::new(self.plan), TableReference::bare(qualifier))?;
        for key in &mut self.order {
            if let Expr::Column(column) = &key.expr {
                key.expr = Expr::from(alias.schema.qualified_field(before.index_of_column(column)?));
            }
        }
        self.plan = LogicalPlan::SubqueryAlias(alias);
        Ok(self)
    }

    /// The result as an item of FROM that has no name yet.
    pub(super) fn into_input(self) -> Input {
        let mut namespace = Namespace::without_names(Arc::clone(self.plan.schema()));
        namespace.column_runs.push(self.list_outputs().into());
        Input { plan: self.plan, namespace, order: self.order }
    }

    /// The plan without its hidden columns, for a place where the order of rows does not matter.
    pub(super) fn into_plan(self) -> Result<LogicalPlan> {
        if self.plan.schema().fields().len() == self.names.len() {
            return Ok(self.plan);
        }
        let (mut values, input) = split_projection(self.plan);
        values.truncate(self.names.len());
        project(input, values)
    }

    /// The plan of a whole statement: it is sorted, and its columns have the names that the client gets.
    pub(super) fn into_final_plan(self) -> Result<LogicalPlan> {
        let sorted = self.sort();
        let own_names = sorted.plan.schema().fields().iter().map(|field| strip_suffix(field.name()));
        if own_names.eq(sorted.names.iter().map(|name| &**name)) {
            return Ok(sorted.plan);
        }
        let outputs = sorted.list_outputs();
        project_named(sorted.plan, outputs)
    }
}
