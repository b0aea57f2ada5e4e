//! Follows the columns of PostgreSQL's catalog through aliases, sub-queries and CTEs, for a [`Resolver`]. Their rewrites
//! change which tables a statement reads, so they come before its authorization, when no source's columns are known.
//!
//! It gives no name its meaning, which only the binder does. A name that may be a user's column stays as it is.
//!
//! INVARIANT: each node of the tree is visited once.

mod expressions;
mod from;
mod scope;

use datafusion::sql::sqlparser::ast::{
    Distinct, ExcludeSelectItem, Expr, GroupByExpr, Ident, ObjectName, ObjectNamePart, OrderBy, PipeOperator, Query,
    Select, SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetQuantifier, Statement, TableAlias,
    WildcardAdditionalOptions,
};
use greylag_protocol::Result;

use self::expressions::Aliases;

use crate::{
    limits::{COLUMNS_MAX, spend_steps, too_much},
    sql::{
        ast::{folded, name_parts},
        semantics::names::column_name,
    },
};
pub(crate) use scope::{Column, Relation, Scope, find_tag};

/// Knows the tables, and does something with the names of columns.
pub(crate) trait Resolver {
    /// What it wants to know about a column wherever that is named.
    type Tag: Copy + PartialEq;

    /// The columns of a table that is not a common table.
    fn describe_table(&mut self, name: &ObjectName) -> Relation<Self::Tag>;

    /// Called for each name of a column. The innermost scope is the last.
    fn resolve_column(&mut self, parts: &mut [Ident], scopes: &[Scope<Self::Tag>]) -> Result<()>;

    /// Called for each expression, as it was written.
    fn check_expression(&self, expr: &Expr) -> Result<()>;

    /// The tag of a computed column.
    fn tag_expression(&self, _: &Expr) -> Option<Self::Tag> {
        None
    }
}

pub(crate) fn trace_names(statement: &mut Statement, resolver: &mut impl Resolver) -> Result<()> {
    let Statement::Query(query) = statement else { return Ok(()) };
    Tracer { resolver, scopes: Vec::new(), common: Vec::new() }.trace_query(query, None).map(drop)
}

/// Table and column in `column`, `table.column` or `schema.table.column`, as the planner compares them.
pub(crate) fn split_name(parts: &[Ident]) -> (Option<String>, String) {
    let mut parts = parts.iter().rev().map(folded);
    let column = parts.next().unwrap_or_default();
    (parts.next(), column)
}

struct Tracer<'a, R: Resolver> {
    resolver: &'a mut R,
    scopes: Vec<Scope<R::Tag>>,
    /// The common tables in scope, the innermost last.
    common: Vec<Relation<R::Tag>>,
}

impl<R: Resolver> Tracer<'_, R> {
    /// `recursive` is the name under which the query can read its own result.
    fn trace_query(&mut self, query: &mut Query, recursive: Option<&TableAlias>) -> Result<Relation<R::Tag>> {
        let outer = self.common.len();
        if let Some(with) = &mut query.with {
            for table in &mut with.cte_tables {
                let result = self.trace_query(&mut table.query, with.recursive.then_some(&table.alias))?;
                self.common.push(apply_alias(result, Some(&table.alias)));
            }
        }
        let mut result = match query.body.as_mut() {
            SetExpr::Select(select) => self.trace_select(select, &mut query.order_by)?,
            body => {
                let result = self.trace_body(body, recursive)?;
                self.trace_over(&result, &mut query.order_by)?;
                result
            }
        };
        self.trace_expressions(&mut query.limit_clause, Aliases::None)?;
        self.trace_expressions(&mut query.fetch, Aliases::None)?;
        for operator in &mut query.pipe_operators {
            let keeps_columns = matches!(
                operator,
                PipeOperator::Where { .. } | PipeOperator::OrderBy { .. } | PipeOperator::Limit { .. }
            );
            if matches!(operator, PipeOperator::Join(_)) {
                result = Relation::unknown();
            }
            self.trace_over(&result, operator)?;
            if !keeps_columns {
                result = Relation::unknown();
            }
        }
        self.common.truncate(outer);
        Ok(result)
    }

    fn trace_body(&mut self, body: &mut SetExpr, recursive: Option<&TableAlias>) -> Result<Relation<R::Tag>> {
        match body {
            SetExpr::Select(select) => self.trace_select(select, &mut None),
            SetExpr::Query(query) => self.trace_query(query, None),
            SetExpr::SetOperation { left, right, set_quantifier, .. } => {
                let mut left = self.trace_body(left, None)?;
                if recursive.is_some() {
                    left.drop_tags();
                    self.common.push(apply_alias(left.clone(), recursive));
                }
                let right = self.trace_body(right, None)?;
                Ok(combine_branches(left, &right, *set_quantifier))
            }
            SetExpr::Values(values) => {
                self.trace_expressions(values, Aliases::None)?;
                let width = values.rows.first().map_or(0, |row| row.len());
                Ok(Relation::new((1..=width).map(|at| Column::untagged(&format!("column{at}"))).collect()))
            }
            _ => Ok(Relation::unknown()),
        }
    }

    fn trace_select(&mut self, select: &mut Select, order_by: &mut Option<OrderBy>) -> Result<Relation<R::Tag>> {
        self.scopes.push(Scope::new(Vec::new()));
        select.from.iter_mut().try_for_each(|tables| self.trace_joins(tables))?;
        self.trace_expressions(&mut select.selection, Aliases::None)?;
        self.trace_expressions(&mut select.named_window, Aliases::None)?;
        self.trace_expressions(&mut select.projection, Aliases::None)?;

        let mut result = Relation::new(Vec::new());
        if select.flavor == SelectFlavor::FromFirstNoSelect && select.projection.is_empty() {
            self.expand_star(None, &mut WildcardAdditionalOptions::default(), &mut result)?;
        }
        select.projection.iter_mut().try_for_each(|item| self.add_columns(item, &mut result))?;
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            self.trace_expressions(keys, Aliases::Alone(&result))?;
        }
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            self.trace_expressions(keys, Aliases::Alone(&result))?;
        }
        self.trace_expressions(&mut select.having, Aliases::OutsideAggregates(&result))?;
        self.trace_expressions(&mut select.qualify, Aliases::OutsideAggregates(&result))?;
        self.trace_expressions(&mut select.distribute_by, Aliases::OutsideAggregates(&result))?;
        self.trace_expressions(order_by, Aliases::OutsideAggregates(&result))?;
        self.scopes.pop();
        Ok(result)
    }

    fn add_columns(&mut self, item: &mut SelectItem, result: &mut Relation<R::Tag>) -> Result<()> {
        let (name, expr) = match item {
            SelectItem::UnnamedExpr(expr) => (column_name(expr), &*expr),
            SelectItem::ExprWithAlias { expr, alias } => (folded(alias), &*expr),
            SelectItem::Wildcard(options) => return self.expand_star(None, options, result),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options) => {
                return self.expand_star(last_part(table).map(|table| folded(table)), options, result);
            }
            _ => {
                result.is_open = true;
                return Ok(());
            }
        };
        let tag = match name_parts(expr).map(split_name) {
            Some((table, column)) => find_tag(&self.scopes, table.as_deref(), &column),
            None => self.resolver.tag_expression(expr),
        };
        result.columns_mut().push(Column { name: name.into(), tag });
        Ok(())
    }

    fn expand_star(
        &mut self,
        table: Option<String>,
        options: &mut WildcardAdditionalOptions,
        result: &mut Relation<R::Tag>,
    ) -> Result<()> {
        let mut omitted: Vec<&mut Ident> = match &mut options.opt_exclude {
            Some(ExcludeSelectItem::Single(name)) => last_part(name).into_iter().collect(),
            Some(ExcludeSelectItem::Multiple(names)) => names.iter_mut().filter_map(last_part).collect(),
            None => Vec::new(),
        };
        if let Some(except) = &mut options.opt_except {
            omitted.push(&mut except.first_element);
            omitted.extend(&mut except.additional_elements);
        }
        let omitted = self.trace_own_columns(omitted)?;
        let replaced = options.opt_replace.iter_mut().flat_map(|replace| &mut replace.items);
        let replaced = self.trace_own_columns(replaced.map(|item| &mut item.column_name).collect())?;
        let Some(scope) = self.scopes.last() else { return Ok(()) };
        // Merged columns change the positions of the others.
        result.is_open |= scope.has_natural_join || !scope.merged.is_empty();
        for relation in scope.find_relations(table.as_deref()) {
            spend_steps(relation.columns.len() / 8);
            result.is_open |= relation.is_open;
            let columns = result.columns_mut();
            for column in relation.columns().filter(|column| !omitted.iter().any(|name| **name == *column.name)) {
                let is_merged = table.is_none() && scope.may_merge(&column.name);
                if is_merged && columns.iter().any(|known| known.name == column.name) {
                    continue;
                }
                let is_same = !is_merged && !replaced.iter().any(|name| **name == *column.name);
                columns.push(Column { name: column.name.clone(), tag: column.tag.filter(|_| is_same) });
            }
            if columns.len() > COLUMNS_MAX {
                return Err(too_much(format_args!("{COLUMNS_MAX} columns for a `*`")));
            }
        }
        Ok(())
    }

    /// Resolves names that only the innermost scope can have, and returns them as the planner compares them.
    fn trace_own_columns(&mut self, names: Vec<&mut Ident>) -> Result<Vec<String>> {
        let own = &self.scopes[self.scopes.len().saturating_sub(1)..];
        let bind = |name: &mut Ident| {
            self.resolver.resolve_column(std::slice::from_mut(name), own)?;
            Ok(folded(name))
        };
        names.into_iter().map(bind).collect()
    }
}

fn last_part(name: &mut ObjectName) -> Option<&mut Ident> {
    match name.0.last_mut()? {
        ObjectNamePart::Identifier(name) => Some(name),
        ObjectNamePart::Function(_) => None,
    }
}

fn apply_alias<T: Clone>(mut relation: Relation<T>, alias: Option<&TableAlias>) -> Relation<T> {
    let Some(alias) = alias else { return relation };
    relation.name = Some(folded(&alias.name));

    if !alias.columns.is_empty() {
        if relation.is_open {
            // The positions of the known columns are not known.
            relation.columns_mut().clear();
        }
        let columns = relation.columns_mut();
        for (position, column) in alias.columns.iter().enumerate() {
            let name = folded(&column.name);
            match columns.get_mut(position) {
                Some(known) => known.name = name.into(),
                None => columns.push(Column::untagged(&name)),
            }
        }
    }
    relation
}

/// The result of a set operation. A column keeps a tag that it has on both sides.
fn combine_branches<T: Copy + PartialEq>(
    mut left: Relation<T>,
    right: &Relation<T>,
    quantifier: SetQuantifier,
) -> Relation<T> {
    if matches!(quantifier, SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName) {
        let added = right.columns().filter(|column| !left.columns().any(|known| known.name == column.name));
        let added: Vec<Column<T>> = added.cloned().collect();
        left.columns_mut().extend(added);
        left.is_open |= right.is_open;
        left.drop_tags();
    } else if left.is_open || right.is_open {
        left.drop_tags();
    }
    for (column, other) in left.columns_mut().iter_mut().zip(right.columns()) {
        column.tag = column.tag.filter(|tag| other.tag == Some(*tag));
    }
    left
}
