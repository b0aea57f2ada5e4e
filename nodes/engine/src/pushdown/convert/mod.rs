//! Converts DataFusion's expressions to the small expression tree of `ir`, as far as the source is known to agree.
//! Everything here returns `None` to keep an expression local, and never guesses.
//!
//! A condition has two forms. The *exact* one is true, false or unknown for the same rows as DataFusion's. The *loose*
//! one is true at least for every row for which DataFusion's is. It is used where the exact form is expensive at the
//! source and DataFusion checks the condition again.

mod affinity;
mod condition;
mod like;
mod logical;
mod native;
mod operand;
mod padding;

use std::sync::Arc;

use arrow::datatypes::FieldRef;
use datafusion::{common::Column, logical_expr::Expr};
use greylag_protocol::schema::Dialect;
use serde::{Deserialize, Serialize};

use super::{
    capability::{Traits, kind},
    ir::Scalar,
};
use crate::catalog::logical_type::LogicalType;
pub(crate) use condition::columns as compare_columns;
pub(crate) use native::scalar as native_scalar;
pub(crate) use operand::{Operand, keeps_value, operand};
pub(crate) use padding::unpadded;

/// Deepest expression that is converted: the parsers of the sources have limits too, DataFusion's one of 50.
pub(crate) const DEPTH_MAX: usize = 16;
/// Most values of a statement's IN list, parts of a condition, and conditions of a `SELECT` that are pushed down.
pub(crate) const PARTS_MAX: usize = 500;

/// A column that a `SELECT` under construction can use.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct BaseColumn {
    /// The name that expressions use while the `SELECT` is built.
    #[serde(with = "crate::portable")]
    pub(crate) column: Column,
    #[serde(with = "crate::portable")]
    pub(crate) field: FieldRef,
    pub(crate) scalar: Scalar,
    pub(crate) traits: Traits,
    pub(crate) logical_type: Option<Arc<LogicalType>>,
    pub(crate) distinct: Option<u64>,
    /// Least and greatest value of integers, and of dates as days. Estimated.
    pub(crate) range: Option<(i64, i64)>,
    /// Part of the rows that have NULL. Estimated.
    pub(crate) nulls: Option<f64>,
}

impl BaseColumn {
    /// Makes a column that DataFusion computes, and that is named after its position.
    pub(crate) fn numbered(at: usize, field: &FieldRef, scalar: Scalar, distinct: Option<u64>) -> Self {
        Self {
            column: name_column(at),
            field: Arc::clone(field),
            scalar,
            traits: Traits::native(kind(field.data_type())),
            logical_type: None,
            distinct,
            range: None,
            nulls: None,
        }
    }
}

/// Returns the name by which expressions refer to the column at a position.
pub(crate) fn name_column(at: usize) -> Column {
    Column::from_name(format!("c{}", at + 1))
}

/// The columns that an expression can refer to.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) dialect: Dialect,
    pub(crate) columns: &'a [BaseColumn],
    /// Most values of an IN list.
    pub(crate) values_max: usize,
}

impl<'a> Scope<'a> {
    pub(crate) fn find(&self, column: &Column) -> Option<&'a BaseColumn> {
        self.columns.iter().find(|base| base.column == *column)
    }
}

/// A condition that the source can check.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pushable {
    pub(crate) loose: Scalar,
    pub(crate) exact: Option<Scalar>,
}

impl Pushable {
    fn exact(scalar: Scalar) -> Self {
        Self { loose: scalar.clone(), exact: Some(scalar) }
    }

    /// Whether the loose form is exact too, so that DataFusion need not check the condition again.
    pub(crate) fn loose_is_exact(&self) -> bool {
        self.exact.as_ref() == Some(&self.loose)
    }
}

/// Converts a condition, if the source can check it.
pub(crate) fn condition(scope: Scope<'_>, expr: &Expr) -> Option<Pushable> {
    match scope.dialect {
        Dialect::DataFusion => native::condition(scope, expr),
        _ => condition::condition(scope, expr, 0),
    }
}
