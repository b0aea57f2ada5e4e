//! Binds VALUES. Rows that read an outer query or have sub-queries become a union, which DataFusion can run.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Union, cast},
    sql::sqlparser::ast::{Spanned, Values},
};

use super::{
    mistakes::{Condition, reject},
    nodes::{is_literal, make_one_row, project},
    result::QueryResult,
    scope::{Clause, Namespace},
    state::Binder,
};
use crate::{
    analyzer::{decorrelate::has_subquery, keep_exact, semantics::decimal_casts::ANY_SCALE},
    error::external,
    functions::{call::unsupported, name_type},
    limits::too_much,
};

/// Most rows that become a union.
const COMPUTED_ROWS_MAX: usize = 1_000;

impl Binder<'_> {
    pub(super) fn bind_values(&mut self, values: &Values) -> Result<QueryResult> {
        let Values { explicit_row: _, value_keyword: false, rows: written } = values else {
            return unsupported("VALUE in place of VALUES");
        };
        self.enter_scope(Namespace::default(), Clause::Values, |binder| {
            let mut rows: Vec<Vec<Expr>> = Vec::with_capacity(written.len());
            for row in written {
                let bound = binder.bind_members(&row.content)?;
                if rows.first().is_some_and(|first| first.len() != bound.len()) {
                    let span = row.opening_token.0.span;
                    return reject(Condition::SyntaxError, span, "the rows of VALUES have different lengths");
                }
                rows.push(bound.into_iter().map(|value| binder.type_placeholders(value)).collect::<Result<_>>()?);
            }
            for at in 0..rows.first().map_or(0, Vec::len) {
                binder.check_rows(rows.iter().map(|row| &row[at]))?;
                binder.adopt_common_type(rows.iter_mut().map(|row| &mut row[at]).collect())?;
            }
            if rows.iter().any(Vec::is_empty)
                || rows.iter().flatten().any(|value| has_subquery(value) || value.contains_outer())
            {
                return unite_rows(rows).map(QueryResult::of_plan);
            }
            rows.iter_mut().flatten().try_for_each(|value| binder.settle_type(value))?;
            for at in 0..rows.first().map_or(0, Vec::len) {
                binder.prefer_floats(rows.iter_mut().map(|row| &mut row[at]).collect())?;
            }
            if binder.operand_types.is_some() {
                binder.check_column_types(&rows, values)?;
            }
            LogicalPlanBuilder::values(rows)?.build().map(QueryResult::of_plan)
        })
    }

    /// Casts a value to the type that the analyzer will give it, because the columns of VALUES keep their first types.
    fn settle_type(&self, value: &mut Expr) -> Result<()> {
        let is_any_numeric = matches!(value, Expr::Cast(cast) if cast.field.name() == ANY_SCALE);
        if is_literal(value) && !is_any_numeric {
            return Ok(());
        }
        let schema = self.get_schema();
        let settled = keep_exact(value.clone(), &schema)?.get_type(&schema)?;
        if settled != self.derive_type(value)? {
            *value = cast(std::mem::take(value), settled);
        }
        Ok(())
    }

    /// Decimals beside a double or a `real` take that type. DataFusion would make them all decimals.
    fn prefer_floats(&self, column: Vec<&mut Expr>) -> Result<()> {
        let types = column.iter().map(|value| self.derive_type(value)).collect::<Result<Vec<_>>>()?;
        if let Some(float) = [DataType::Float64, DataType::Float32].into_iter().find(|float| types.contains(float)) {
            for (value, _) in column.into_iter().zip(types).filter(|(_, own)| own.is_decimal()) {
                *value = cast(std::mem::take(value), float.clone());
            }
        }
        Ok(())
    }

    fn check_column_types(&self, rows: &[Vec<Expr>], written: &Values) -> Result<()> {
        for at in 0..rows.first().map_or(0, Vec::len) {
            if LogicalPlanBuilder::values(rows.iter().map(|row| vec![row[at].clone()]).collect()).is_err() {
                let types = rows.iter().map(|row| Ok(name_type(&self.derive_type(&row[at])?)));
                let types = Vec::from_iter(types.collect::<Result<std::collections::BTreeSet<_>>>()?).join(" and ");
                let message = format_args!("VALUES cannot match the types {types} of its column {}", at + 1);
                return reject(Condition::DatatypeMismatch, written.span(), message);
            }
        }
        Ok(())
    }
}

fn unite_rows(rows: Vec<Vec<Expr>>) -> Result<LogicalPlan> {
    if rows.len() > COMPUTED_ROWS_MAX {
        return Err(external(too_much(format_args!("{COMPUTED_ROWS_MAX} rows of VALUES with columns or sub-queries"))));
    }
    let selects = rows.into_iter().map(|row| {
        let named = (1..).zip(row).map(|(number, value)| value.unalias().alias(format!("column{number}")));
        project(make_one_row()?, named.collect()).map(Arc::new)
    });
    match <[_; 1]>::try_from(selects.collect::<Result<Vec<_>>>()?) {
        Ok([only]) => Ok(Arc::unwrap_or_clone(only)),
        Err(selects) => Union::try_new_with_loose_types(selects).map(LogicalPlan::Union),
    }
}
