//! Refuses to combine rows whose fields have different names. DataFusion matches the fields of structs by name and
//! PostgreSQL those of rows by position, so such rows would swap or lose values. Structs of files are matched by name.

use arrow::datatypes::{DataType, Fields};
use datafusion::{
    common::Result,
    logical_expr::{
        Expr, LogicalPlan,
        expr::{InSubquery, SetComparison},
    },
};

use super::{literals::find_element, state::Binder};
use crate::{analyzer::semantics::numbers::CHOOSING, functions::call::unsupported};

impl Binder<'_> {
    /// Whether these are the fields of a row that the statement has made, and not of a file's struct.
    pub(super) fn is_row_shape(&self, fields: &Fields) -> bool {
        self.row_shapes.contains(&fields.iter().map(|field| field.name().clone()).collect())
    }

    /// Checks the operands that an expression gives one type.
    pub(super) fn check_operand_rows(&self, expr: &Expr) -> Result<()> {
        match expr {
            _ if self.row_shapes.is_empty() => Ok(()),
            Expr::BinaryExpr(both) if !both.op.is_logic_operator() => self.check_rows([&*both.left, &*both.right]),
            Expr::Between(between) => self.check_rows([&*between.expr, &*between.low, &*between.high]),
            Expr::InList(within) => self.check_rows(within.list.iter().chain([&*within.expr])),
            Expr::Case(case) => {
                let branches = || case.when_then_expr.iter();
                self.check_rows(branches().map(|(when, _)| &**when).chain(case.expr.as_deref()))?;
                self.check_rows(branches().map(|(_, then)| &**then).chain(case.else_expr.as_deref()))
            }
            Expr::ScalarFunction(call) if unites_arguments(call.name()) => self.check_rows(&call.args),
            Expr::InSubquery(InSubquery { expr: value, subquery, .. })
            | Expr::SetComparison(SetComparison { expr: value, subquery, .. }) => {
                self.check_rows([&**value, &Expr::ScalarSubquery(subquery.clone())])
            }
            _ => Ok(()),
        }
    }

    /// Checks values that get one type. A value whose type cannot be derived is reported later.
    pub(super) fn check_rows<'e>(&self, values: impl IntoIterator<Item = &'e Expr>) -> Result<()> {
        if self.row_shapes.is_empty() {
            return Ok(());
        }
        let types = values.into_iter().filter_map(|value| self.derive_type(value).ok());
        let mut rows = types.filter(|data_type| find_fields(data_type).is_some());
        let Some(first) = rows.next() else { return Ok(()) };
        rows.try_for_each(|other| self.check_shapes(&first, &other))
    }

    /// Checks the columns of both sides of a set operation.
    pub(super) fn check_column_rows(&self, sides: [&LogicalPlan; 2]) -> Result<()> {
        let [first, second] = sides.map(|side| side.schema().fields());
        self.check_field_shapes(first, second)
    }

    fn check_field_shapes(&self, first: &Fields, second: &Fields) -> Result<()> {
        first.iter().zip(second).try_for_each(|(one, other)| self.check_shapes(one.data_type(), other.data_type()))
    }

    fn check_shapes(&self, one: &DataType, other: &DataType) -> Result<()> {
        let (Some(first), Some(second)) = (find_fields(one), find_fields(other)) else { return Ok(()) };
        let [names, other_names] = [first, second].map(|fields| fields.iter().map(|field| field.name()));
        if names.eq(other_names) {
            return self.check_field_shapes(first, second);
        }
        if self.is_row_shape(first) && self.is_row_shape(second) {
            return unsupported("combining rows whose fields differ in name or number (`ROW(t.*)` drops the names)");
        }
        Ok(())
    }
}

fn unites_arguments(function: &str) -> bool {
    CHOOSING.contains(&function) || function.starts_with("array_") || function == "compare_elements"
}

/// Finds the fields of a row, or of the rows in an array.
fn find_fields(data_type: &DataType) -> Option<&Fields> {
    match data_type {
        DataType::Struct(fields) => Some(fields),
        other => find_fields(find_element(other)?),
    }
}
