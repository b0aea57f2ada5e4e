//! Binds a query: its CTEs, its body, and the ORDER BY and LIMIT that follow the body.

use datafusion::{
    common::Result,
    logical_expr::{Expr, LogicalPlan, SortExpr},
    sql::sqlparser::ast::{self, OrderBy, OrderByExpr, OrderByKind, OrderByOptions, Query, SetExpr, Spanned, Value},
};

use super::{
    mistakes::{Condition, reject},
    names::Spelling,
    result::QueryResult,
    scope::Clause,
    shared_items::compute_shared_items,
    state::Binder,
};
use crate::{
    analyzer::limits::relations::check_width, functions::call::unsupported, limits::stop::check,
    sql::ast::strip_brackets,
};

impl Binder<'_> {
    /// Binds a query that is in no other.
    pub(super) fn bind_outermost(&mut self, query: &Query) -> Result<QueryResult> {
        let mut result = self.bind_query(query)?;
        // Only the first pass can tell which relations need a column that says whether an outer join has found them.
        let marked = self.marked_relations.len();
        if marked > 0 {
            result = self.bind_query(query)?;
        }
        if self.marked_relations.len() > marked {
            return unsupported("a whole row of an outer join in this place");
        }
        Ok(result)
    }

    /// Makes the changes that need the whole plan of the outermost query.
    pub(super) fn finish_plan(self, mut plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.shared_count > 0 {
            plan = compute_shared_items(plan)?;
        }
        self.integer_sums.correct_quotients(plan)
    }

    pub(super) fn bind_query(&mut self, query: &Query) -> Result<QueryResult> {
        check()?;
        let Query {
            with,
            body,
            order_by,
            limit_clause,
            fetch,
            pipe_operators,
            // `sql::refusals` has refused these.
            locks: _,
            for_clause: _,
            settings: _,
            format_clause: _,
        } = query;
        let outer_ctes = self.ctes.len();
        let outer_qualifiers = self.qualifiers.len();
        if let Some(with) = with {
            self.bind_ctes(with)?;
        }
        let result = self.bind_body(body, order_by.as_ref())?;
        let mut result = self.bind_paging(result, limit_clause.as_ref(), fetch.as_ref())?;
        for operator in pipe_operators {
            result = self.bind_pipe(result, operator)?;
            check_width(result.plan.schema().fields())?;
        }
        self.ctes.truncate(outer_ctes);
        self.qualifiers.truncate(outer_qualifiers);
        Ok(result)
    }

    /// Binds a query whose result another one reads.
    pub(super) fn bind_inner_query(&mut self, query: &Query) -> Result<QueryResult> {
        let result = self.bind_query(query)?;
        check_width(&result.plan.schema().fields()[..result.names.len()])?;
        Ok(result)
    }

    pub(super) fn bind_body(&mut self, body: &SetExpr, order_by: Option<&OrderBy>) -> Result<QueryResult> {
        let result = match body {
            SetExpr::Select(select) => return self.bind_select(select, order_by),
            SetExpr::Query(query) if query.with.is_none() && ends_with_body(query) => {
                return self.bind_body(&query.body, order_by);
            }
            SetExpr::Query(query) => self.bind_query(query)?,
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let first = self.bind_body(left, None)?;
                let second = self.bind_body(right, None)?;
                self.combine_results([first, second], *op, *set_quantifier, right)?
            }
            SetExpr::Values(values) => self.bind_values(values)?,
            SetExpr::Table(_) => return unsupported("`TABLE` in this place"),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                return unsupported("a statement that changes rows");
            }
        };
        match order_by {
            Some(order_by) => self.order_result(result, order_by),
            None => Ok(result),
        }
    }

    /// Binds an ORDER BY that sees only the columns of a result.
    pub(super) fn order_result(&mut self, result: QueryResult, order_by: &OrderBy) -> Result<QueryResult> {
        let namespace = self.expose_result(result.clone()).namespace;
        let keys = self.enter_scope(namespace, Clause::ResultOrder, |binder| {
            binder.scope.outputs = result.list_outputs().into();
            binder.bind_order(order_by, &mut Self::bind_root)
        })?;
        result.order_by(keys)
    }

    /// Binds the ORDER BY of a query. `bind_key` gets the keys that are no columns of the result.
    pub(super) fn bind_order(
        &mut self,
        order_by: &OrderBy,
        bind_key: &mut dyn FnMut(&mut Self, &ast::Expr) -> Result<Expr>,
    ) -> Result<Vec<SortExpr>> {
        let OrderBy { kind, interpolate: None } = order_by else { return unsupported("INTERPOLATE") };
        match kind {
            OrderByKind::All(options) => {
                Ok(self.scope.outputs.iter().map(|output| make_sort_key(output.value.clone(), *options)).collect())
            }
            OrderByKind::Expressions(keys) => self.bind_sort_keys(keys, &mut |binder, key| {
                binder.find_selected(key, "ORDER BY")?.map_or_else(|| bind_key(binder, key), Ok)
            }),
        }
    }

    pub(super) fn bind_sort_keys(
        &mut self,
        keys: &[OrderByExpr],
        bind_key: &mut dyn FnMut(&mut Self, &ast::Expr) -> Result<Expr>,
    ) -> Result<Vec<SortExpr>> {
        let bound = keys.iter().map(|key| {
            let OrderByExpr { expr, options, with_fill: None } = key else { return unsupported("WITH FILL") };
            Ok(make_sort_key(bind_key(self, expr)?, *options))
        });
        bound.collect()
    }

    /// The item of the select list that a key of this clause names, or numbers from 1.
    pub(super) fn find_selected(&mut self, key: &ast::Expr, clause: &str) -> Result<Option<Expr>> {
        let output = match strip_brackets(key) {
            ast::Expr::Identifier(name) => match self.find_output(name, Spelling::Exact)? {
                None if !self.has_input_column(name, Spelling::Exact)? => self.find_output(name, Spelling::Loose)?,
                exact => exact,
            },
            ast::Expr::Value(literal) => {
                let Value::Number(digits, _) = &literal.value else { return Ok(None) };
                self.withheld.check_whole_list()?;
                let position = digits.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
                let Some(output) = position.and_then(|position| self.scope.outputs.get(position)) else {
                    let message = format_args!("{clause} position {digits} is not in the select list");
                    return reject(Condition::InvalidColumnReference, key.span(), message);
                };
                Some(output.clone())
            }
            _ => None,
        };
        output.map(|output| self.copy_expr(&output.value)).transpose()
    }

    /// Whether the FROM of the current query has a column of this name.
    pub(super) fn has_input_column(&self, name: &ast::Ident, spelling: Spelling) -> Result<bool> {
        Ok(self.pick_spelled(self.scope.namespace.list_columns(), std::slice::from_ref(name), spelling)?.is_some())
    }
}

/// Whether no clause follows the body of a query.
pub(super) fn ends_with_body(query: &Query) -> bool {
    query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none() && query.pipe_operators.is_empty()
}

/// NULL sorts as the greatest value, unless the key says otherwise.
fn make_sort_key(expr: Expr, options: OrderByOptions) -> SortExpr {
    let OrderByOptions { asc, nulls_first } = options;
    let asc = asc.unwrap_or(true);
    SortExpr { expr, asc, nulls_first: nulls_first.unwrap_or(!asc) }
}
