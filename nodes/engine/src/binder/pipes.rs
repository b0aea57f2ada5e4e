//! Binds pipe operators, as in `FROM t |> WHERE a > 1 |> SELECT b`. Each is one clause over the result before it.

use std::collections::BTreeMap;

use datafusion::{
    common::Result,
    sql::sqlparser::ast::{
        ExprWithAlias, ExprWithAliasAndOrderBy, GroupByExpr, OrderBy, OrderByKind, OrderByOptions, PipeOperator, Query,
        SelectItem, SetOperator, SetQuantifier, WildcardAdditionalOptions,
    },
};

use super::{
    paging::Page,
    result::QueryResult,
    scope::{Input, NamedColumn, Relation},
    select::Clauses,
    state::Binder,
};
use crate::{functions::call::unsupported, sql::ast::folded};

impl Binder<'_> {
    pub(super) fn bind_pipe(&mut self, result: QueryResult, operator: &PipeOperator) -> Result<QueryResult> {
        let star = [SelectItem::Wildcard(WildcardAdditionalOptions::default())];
        match operator {
            PipeOperator::Where { expr } => {
                self.select_from_result(result, Clauses { selection: Some(expr), ..Clauses::new(&star) })
            }
            PipeOperator::Select { exprs } => self.select_from_result(result, Clauses::new(exprs)),
            PipeOperator::Extend { exprs } => {
                self.select_from_result(result, Clauses::new(&[&star, exprs.as_slice()].concat()))
            }
            PipeOperator::Aggregate { full_table_exprs, group_by_expr } => {
                let items = group_by_expr.iter().chain(full_table_exprs).map(make_item).collect::<Result<Vec<_>>>()?;
                let keys = group_by_expr.iter().map(|key| key.expr.expr.clone()).collect();
                let group_by = GroupByExpr::Expressions(keys, Vec::new());
                self.select_from_result(result, Clauses { group_by: Some(&group_by), ..Clauses::new(&items) })
            }
            PipeOperator::OrderBy { exprs } => {
                self.order_result(result, &OrderBy { kind: OrderByKind::Expressions(exprs.clone()), interpolate: None })
            }
            PipeOperator::Limit { expr, offset } => {
                let count = self.bind_count(Some(expr))?;
                let offset = self.bind_count(offset.as_ref())?;
                self.cut_page(result, Page { offset, count, has_ties: false })
            }
            PipeOperator::As { alias } => result.qualify(&self.reserve_qualifier(&folded(alias))),
            PipeOperator::Join(join) => {
                let left = self.expose_result(result);
                let joined = self.bind_join(left, join, &[])?;
                self.bind_clauses(joined, Clauses::new(&star))
            }
            PipeOperator::Union { set_quantifier, queries } => {
                self.combine_piped(result, SetOperator::Union, *set_quantifier, queries)
            }
            PipeOperator::Intersect { set_quantifier, queries } => {
                self.combine_piped(result, SetOperator::Intersect, *set_quantifier, queries)
            }
            PipeOperator::Except { set_quantifier, queries } => {
                self.combine_piped(result, SetOperator::Except, *set_quantifier, queries)
            }
            PipeOperator::Set { .. } => unsupported("`|> SET`"),
            PipeOperator::Drop { .. } => unsupported("`|> DROP`"),
            PipeOperator::TableSample { .. } => unsupported("`|> TABLESAMPLE`"),
            PipeOperator::Rename { .. } => unsupported("`|> RENAME`"),
            PipeOperator::Call { .. } => unsupported("`|> CALL`"),
            PipeOperator::Pivot { .. } => unsupported("`|> PIVOT`"),
            PipeOperator::Unpivot { .. } => unsupported("`|> UNPIVOT`"),
        }
    }

    /// A result as the input of a further clause. A column that is unchanged can still be named with its table.
    pub(super) fn expose_result(&mut self, result: QueryResult) -> Input {
        let mut input = result.into_input();
        let mut tables: BTreeMap<String, Vec<NamedColumn>> = BTreeMap::new();
        for column in input.namespace.list_columns() {
            if let Some(table) = column.value.try_as_col().and_then(|column| column.relation.as_ref()) {
                tables.entry(table.table().to_owned()).or_default().push(column.clone());
            }
        }
        for (name, columns) in tables {
            let written = self.written_names.get(&name).unwrap_or(&name);
            input.namespace.relations.push(Relation::new(std::ptr::null(), written, columns.into()));
            self.qualifiers.push(name);
        }
        input
    }

    fn select_from_result(&mut self, result: QueryResult, clauses: Clauses<'_>) -> Result<QueryResult> {
        let outer_qualifiers = self.qualifiers.len();
        let input = self.expose_result(result);
        let selected = self.bind_clauses(input, clauses);
        self.qualifiers.truncate(outer_qualifiers);
        selected
    }

    fn combine_piped(
        &mut self,
        first: QueryResult,
        operator: SetOperator,
        quantifier: SetQuantifier,
        queries: &[Query],
    ) -> Result<QueryResult> {
        queries.iter().try_fold(first, |result, query| {
            let next = self.bind_query(query)?;
            self.combine_results([result, next], operator, quantifier, &query.body)
        })
    }
}

fn make_item(item: &ExprWithAliasAndOrderBy) -> Result<SelectItem> {
    let ExprWithAliasAndOrderBy { expr, order_by: OrderByOptions { asc: None, nulls_first: None } } = item else {
        return unsupported("an order within `|> AGGREGATE`");
    };
    Ok(match expr.clone() {
        ExprWithAlias { expr, alias: Some(alias) } => SelectItem::ExprWithAlias { expr, alias },
        ExprWithAlias { expr, alias: None } => SelectItem::UnnamedExpr(expr),
    })
}
