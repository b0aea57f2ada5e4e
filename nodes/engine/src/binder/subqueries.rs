//! Binds sub-queries in expressions. DataFusion compares one value with one column, so a row moves into the sub-query:
//!
//! ```text
//! WHERE (a, b) IN (SELECT x, y FROM t)
//! WHERE EXISTS (SELECT FROM (SELECT x, y FROM t) r WHERE a = r.x AND b = r.y)
//! ```

use std::{mem, sync::Arc};

use datafusion::{
    common::{Result, ScalarValue, Spans},
    logical_expr::{
        Aggregate, BinaryExpr, Expr, LogicalPlan, Operator, Subquery, case,
        expr::{Exists, InSubquery, SetComparison, SetQuantifier},
        lit, when,
    },
    sql::sqlparser::ast::{self, BinaryOperator, Query, Spanned},
};

use super::{
    literals::adopt_type,
    mistakes::{Condition, reject},
    names::make_outer_reference,
    nodes::{filter_rows, has_aggregate, has_window_function, list_columns, project},
    operators::{find_comparison, join_conditions},
    result::QueryResult,
    rows::Row,
    scope::{Clause, Namespace},
    state::Binder,
};
use crate::{
    analyzer::decorrelate::{can_repeat_comparison, may_differ_between_reads, share_rows},
    functions::call::unsupported,
};

impl Binder<'_> {
    pub(super) fn bind_scalar_subquery(&mut self, query: &Query) -> Result<Expr> {
        Ok(Expr::ScalarSubquery(make_subquery(self.bind_one_column(query)?.into_plan()?)))
    }

    pub(super) fn bind_exists(&mut self, query: &Query, negated: bool) -> Result<Expr> {
        let subquery = make_subquery(self.bind_inner_query(query)?.into_plan()?);
        Ok(Expr::Exists(Exists { subquery, negated }))
    }

    /// Binds `ARRAY(SELECT ..)`.
    pub(super) fn bind_array_subquery(&mut self, query: &Query) -> Result<Expr> {
        let QueryResult { plan, names: _, order, is_sorted: _ } = self.bind_one_column(query)?;
        let element = Expr::from(plan.schema().qualified_field(0));
        let mut elements = self.make_aggregate("array_agg", vec![element])?;
        elements.params.order_by = order;
        let list = Aggregate::try_new(Arc::new(plan), Vec::new(), vec![Expr::AggregateFunction(elements)])?;
        let list = LogicalPlan::Aggregate(list);
        let columns = list_columns(&list);
        self.call_function("array_or_empty", vec![Expr::ScalarSubquery(make_subquery(project(list, columns)?))])
    }

    pub(super) fn bind_in_subquery(&mut self, value: &ast::Expr, query: &Query, negated: bool) -> Result<Expr> {
        if self.is_row(value)? {
            let found = self.bind_quantified_subquery(value, &BinaryOperator::Eq, SetQuantifier::Any, query)?;
            return Ok(if negated { !found } else { found });
        }
        let (expr, subquery) = self.bind_value_and_column(value, query)?;
        Ok(Expr::InSubquery(InSubquery { expr, subquery, negated }))
    }

    pub(super) fn bind_quantified_subquery(
        &mut self,
        value: &ast::Expr,
        op: &BinaryOperator,
        quantifier: SetQuantifier,
        query: &Query,
    ) -> Result<Expr> {
        let Some(comparison) = find_comparison(op) else { return unsupported(format_args!("`{op}` with ANY or ALL")) };
        if !self.is_row(value)? {
            let (expr, subquery) = self.bind_value_and_column(value, query)?;
            return Ok(Expr::SetComparison(SetComparison { expr, subquery, op: comparison, quantifier }));
        }
        let (mut rows, holds) = self.compare_with_each_row(value, op, query)?;
        let is_any = matches!(quantifier, SetQuantifier::Any);
        let is_null = self.copy_expr(&holds)?.is_null();
        if may_differ_between_reads(&filter_rows(rows.clone(), Some(is_null.clone()))?)? {
            match share_rows(&rows, &holds)? {
                Some(shared) => rows = shared,
                None => return self.quantify_in_one_read(rows, holds, is_any),
            }
        }
        let is_unknown = match split_by_nulls(&rows, &holds)? {
            Some([listed, outer]) => {
                let is_listed_unknown = make_exists(rows.clone(), listed.and(self.copy_expr(&is_null)?))?;
                is_listed_unknown.or(make_exists(rows.clone(), outer.and(is_null))?)
            }
            None => make_exists(rows.clone(), is_null)?,
        };
        let is_decided = make_exists(rows, if is_any { holds } else { !holds })?;
        when(is_decided, lit(is_any)).when(is_unknown, lit(ScalarValue::Boolean(None))).otherwise(lit(!is_any))
    }

    /// Returns whether a comparison holds for any or for all of these rows, and reads them only once. That is slower than
    /// a search for the deciding row, because no join can use its keys.
    fn quantify_in_one_read(&self, rows: LogicalPlan, holds: Expr, is_any: bool) -> Result<Expr> {
        const UNKNOWN: i32 = 1;
        const DECIDED: i32 = 2;
        let verdict = case(holds).when(lit(is_any), lit(DECIDED)).when(lit(!is_any), lit(0)).otherwise(lit(UNKNOWN))?;
        let verdicts = project(rows, vec![verdict.alias("__verdict")])?;
        let strongest = Expr::AggregateFunction(self.make_aggregate("max", list_columns(&verdicts))?);
        let strongest = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(verdicts), Vec::new(), vec![strongest])?);
        let result = case(Expr::from(strongest.schema().qualified_field(0)))
            .when(lit(DECIDED), lit(is_any))
            .when(lit(UNKNOWN), lit(ScalarValue::Boolean(None)))
            .otherwise(lit(!is_any))?;
        Ok(Expr::ScalarSubquery(make_subquery(project(strongest, vec![result.alias("__holds")])?)))
    }

    /// Binds `row IN (SELECT ..)` where unknown counts as false.
    pub(super) fn find_equal_row(&mut self, row: &ast::Expr, query: &Query) -> Result<Expr> {
        let (rows, is_equal) = self.compare_with_each_row(row, &BinaryOperator::Eq, query)?;
        make_exists(rows, is_equal)
    }

    /// Binds `row = (SELECT ..)`.
    pub(super) fn compare_with_only_row(
        &mut self,
        row: &ast::Expr,
        op: &BinaryOperator,
        query: &Query,
    ) -> Result<Expr> {
        let (rows, holds) = self.compare_with_each_row(row, op, query)?;
        Ok(Expr::ScalarSubquery(make_subquery(project(rows, vec![holds.alias("__holds")])?)))
    }

    /// The rows of a sub-query, and the comparison of the outer row with one of them.
    fn compare_with_each_row(
        &mut self,
        written: &ast::Expr,
        op: &BinaryOperator,
        query: &Query,
    ) -> Result<(LogicalPlan, Expr)> {
        let mut outer = self.bind_row(written)?;
        for value in outer.members.iter_mut().map(|member| &mut member.value).chain(&mut outer.marker) {
            *value = match mem::take(value) {
                own if has_window_function(&own) => {
                    return unsupported("a window function in a row that is compared with a sub-query");
                }
                own if has_aggregate(&own) => self.lend_aggregate(own)?,
                // The value may be a computed key of the groups, whose own columns a sub-query cannot read.
                own if self.scope.clause == Clause::Having && own.try_as_col().is_none() && own.any_column_refs() => {
                    self.lend_aggregate(own)?
                }
                own => make_outer_reference(own, &self.get_schema())?,
            };
        }
        let rows = QueryResult::of_plan(self.bind_inner_query(query)?.into_plan()?);
        let rows = rows.qualify(&self.reserve_qualifier("__row"))?.plan;
        // No sub-query is bound within this qualifier, and an equal comparison has to get the same.
        self.qualifiers.pop();
        let holds = self.enter_scope(Namespace::without_names(Arc::clone(rows.schema())), Clause::Where, |binder| {
            let columns = list_columns(&rows);
            let inner = match &columns[..] {
                [only] if !outer.is_written_out => binder.split_row(only.clone())?,
                _ => None,
            };
            let holds = binder.compare_rows([outer, inner.unwrap_or_else(|| Row::new(columns))], op, written)?;
            binder.type_placeholders(holds)
        })?;
        Ok((rows, holds))
    }

    fn bind_value_and_column(&mut self, value: &ast::Expr, query: &Query) -> Result<(Box<Expr>, Subquery)> {
        let value = self.bind_expr(value)?;
        let mut column = self.bind_one_column(query)?.into_plan()?;
        // DataFusion does not find the column of VALUES without a projection.
        if column.head_output_expr()?.is_none() {
            let values = list_columns(&column);
            column = project(column, values)?;
        }
        let column_type = column.schema().field(0).data_type();
        if let Some(types) = &mut self.operand_types {
            types.push(column_type.clone());
        }
        Ok((Box::new(adopt_type(value, column_type)), make_subquery(column)))
    }

    fn bind_one_column(&mut self, query: &Query) -> Result<QueryResult> {
        let operand_types = self.operand_types.clone();
        let result = self.bind_inner_query(query)?;
        self.operand_types = operand_types;
        if result.names.len() != 1 {
            let message = format_args!("this sub-query must have one column, not {}", result.names.len());
            return reject(Condition::SyntaxError, query.span(), message);
        }
        Ok(result)
    }
}

pub(super) fn make_subquery(plan: LogicalPlan) -> Subquery {
    Subquery { outer_ref_columns: plan.all_out_ref_exprs(), subquery: Arc::new(plan), spans: Spans::new() }
}

/// Returns two conditions of which one holds wherever `comparison` is unknown: a listed row has a NULL, or the outer row
/// has one. Each leaves few rows of its side, where the comparison alone would be made for all pairs of rows.
fn split_by_nulls(rows: &LogicalPlan, comparison: &Expr) -> Result<Option<[Expr; 2]>> {
    if !can_repeat_comparison(rows, comparison)? {
        return Ok(None);
    }
    // A comparison without outer columns is made only once for each listed row.
    if !comparison.contains_outer() {
        return Ok(None);
    }
    let Some(operands) = list_operands(comparison) else { return Ok(None) };
    let (listed, outer): (Vec<&Expr>, Vec<&Expr>) = operands.into_iter().partition(|operand| operand.any_column_refs());
    let has_null = |side: Vec<&Expr>| {
        let tests = side.into_iter().map(|operand| operand.clone().is_null());
        join_conditions(tests.collect(), Expr::or)
    };
    Ok(has_null(listed).zip(has_null(outer)).map(Into::into))
}

/// Returns the values that a condition compares. Returns `None` unless it is unknown only if one of them is NULL.
fn list_operands(condition: &Expr) -> Option<Vec<&Expr>> {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, Or};
    match condition {
        Expr::Not(inner) => list_operands(inner),
        Expr::BinaryExpr(BinaryExpr { left, op: And | Or, right }) => {
            Some([list_operands(left)?, list_operands(right)?].concat())
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | Lt | LtEq | Gt | GtEq, right }) => Some(vec![left, right]),
        _ => None,
    }
}

fn make_exists(rows: LogicalPlan, condition: Expr) -> Result<Expr> {
    let found = project(filter_rows(rows, Some(condition))?, vec![lit(true).alias("__found")])?;
    Ok(Expr::Exists(Exists { subquery: make_subquery(found), negated: false }))
}
