//! Binds LIMIT, OFFSET and FETCH FIRST. `WITH TIES`, and a count that is known only at run time, become a condition on
//! each row's rank or number.

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    functions_window::{rank::rank_udwf, row_number::row_number_udwf},
    logical_expr::{Expr, LogicalPlanBuilder, cast, lit, utils::conjunction},
    sql::sqlparser::{
        ast::{self, Fetch, LimitClause, Offset, Spanned},
        tokenizer::Span,
    },
};

use super::{
    mistakes::{Condition, reject},
    nodes::{compute_windows, filter_rows, list_columns, number_rows, project},
    result::QueryResult,
    scope::{Clause, Namespace},
    state::Binder,
};
use crate::{
    analyzer::decorrelate::has_subquery,
    functions::call::unsupported,
    sql::{ast::make_text, markers::COUNT_OF_LIMIT},
};

/// The rows of a result that are kept.
pub(super) struct Page {
    pub(super) offset: Option<Expr>,
    pub(super) count: Option<Expr>,
    /// Whether the rows that sort like the last one are kept too.
    pub(super) has_ties: bool,
}

impl Binder<'_> {
    pub(super) fn bind_paging(
        &mut self,
        result: QueryResult,
        limit: Option<&LimitClause>,
        fetch: Option<&Fetch>,
    ) -> Result<QueryResult> {
        let (count, offset) = match limit {
            None => (None, None),
            Some(LimitClause::OffsetCommaLimit { offset, limit }) => (Some(limit), Some(offset)),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) => {
                if !limit_by.is_empty() {
                    return unsupported("LIMIT BY");
                }
                (limit.as_ref(), offset.as_ref().map(|Offset { value, rows: _ }| value))
            }
        };
        let mut page = Page { offset: self.bind_count(offset)?, count: self.bind_count(count)?, has_ties: false };
        if let Some(Fetch { with_ties, percent, quantity }) = fetch {
            if *percent {
                return unsupported("FETCH FIRST .. PERCENT");
            }
            if page.count.is_some() && *quantity != Some(make_text(COUNT_OF_LIMIT)) {
                return unsupported("LIMIT with FETCH FIRST");
            }
            if *with_ties && result.order.is_empty() {
                let span = quantity.as_ref().map_or_else(Span::empty, Spanned::span);
                return reject(Condition::SyntaxError, span, "WITH TIES needs an ORDER BY");
            }
            if page.count.is_none() {
                page.count = Some(self.bind_count(quantity.as_ref())?.unwrap_or_else(|| lit(1_i64)));
            }
            page.has_ties = *with_ties;
        }
        self.cut_page(result, page)
    }

    pub(super) fn bind_count(&mut self, count: Option<&ast::Expr>) -> Result<Option<Expr>> {
        let Some(count) = count else { return Ok(None) };
        self.enter_scope(Namespace::default(), Clause::Limit, |binder| {
            let count = binder.bind_limit_value(count)?;
            if count.is_volatile() {
                return unsupported("`random()` or the like in LIMIT or OFFSET");
            }
            let data_type = binder.derive_type(&count)?;
            let needs_cast = data_type.is_string() || data_type.is_decimal() || data_type.is_floating();
            Ok(Some(if needs_cast { cast(count, DataType::Int64) } else { count }))
        })
    }

    pub(super) fn cut_page(&mut self, mut result: QueryResult, page: Page) -> Result<QueryResult> {
        let Page { offset, count, has_ties } = page;
        if offset.is_none() && count.is_none() {
            return Ok(result);
        }
        let is_computed = offset.iter().chain(&count).any(|rows| has_subquery(rows) || rows.contains_outer());
        if !has_ties && !is_computed {
            result = result.sort();
            result.plan = LogicalPlanBuilder::from(result.plan).limit_by_expr(offset, count)?.build()?;
            return Ok(result);
        }
        let number = |function, order| cast(number_rows(function, Vec::new(), order), DataType::Int64);
        let row_number = number(row_number_udwf(), result.order.clone());
        let mut conditions = Vec::new();
        let mut place = if has_ties { number(rank_udwf(), result.list_ranking_keys()) } else { row_number.clone() };
        if let Some(offset) = offset {
            let offset = self.call_function("check_row_count", vec![offset, lit(0_i64)])?;
            place = place - self.copy_expr(&offset)?;
            conditions.push(row_number.gt(offset));
        }
        if let Some(count) = count {
            let count = self.call_function("check_row_count", vec![count, lit(i64::MAX)])?;
            // Without a last row, no row ties with it.
            conditions.push(self.copy_expr(&count)?.gt(lit(0_i64)));
            conditions.push(place.lt_eq(count));
        }
        let columns = list_columns(&result.plan);
        let numbered = compute_windows(result.plan, conditions.iter_mut().collect())?;
        result.plan = project(filter_rows(numbered, conjunction(conditions))?, columns)?;
        result.is_sorted = false;
        Ok(result)
    }
}
