//! One file for each dialect of a source: what it computes as DataFusion does (`capabilities`), and how its SQL is
//! written (`Grammar`). The writer writes exactly the tree of `ir` that it receives.

pub(super) mod capabilities;
mod datafusion;
#[cfg(test)]
mod literal_test;
mod mysql;
mod mysql_dates;
mod postgres;
mod select;
mod sqlite;
mod standard;
mod values;

use ::datafusion::common::ScalarValue;
use arrow::datatypes::DataType;
use greylag_protocol::{MeshError, Result, schema::Dialect};

use self::capabilities::Capabilities;
pub(crate) use self::values::is_utc;
use super::{
    convert::BaseColumn,
    ir::{DateColumn, OrderKey, Select},
};

/// Name of the placeholder column in a `SELECT` of which only the number of rows matters.
pub(crate) const ROW_MARK: &str = "one";

/// The `SELECT` as text.
pub(crate) fn sql(dialect: Dialect, select: &Select) -> Result<String> {
    let written = grammar(dialect).write_select(select);
    written.ok_or_else(|| MeshError::internal(format!("a pushed-down part cannot be written for {dialect:?}")))
}

/// A literal that compares by value with columns of its type family. `None` if the dialect has none.
pub(crate) fn literal(dialect: Dialect, value: &ScalarValue) -> Option<String> {
    grammar(dialect).literal(value)
}

/// The text of a text value, whatever its Arrow type.
pub(crate) fn text_of(value: &ScalarValue) -> Option<&str> {
    values::text(value)
}

/// The columns of a scan that are not compared as they are read.
pub(crate) fn list_dates(dialect: Dialect, columns: &[BaseColumn]) -> Vec<DateColumn> {
    grammar(dialect).list_dates(columns)
}

pub(crate) fn find_capabilities(dialect: Dialect) -> &'static dyn Capabilities {
    grammar(dialect)
}

fn grammar(dialect: Dialect) -> &'static dyn Grammar {
    match dialect {
        Dialect::DataFusion => &datafusion::DataFusion,
        Dialect::Sqlite => &sqlite::Sqlite,
        Dialect::Postgres => &postgres::Postgres,
        Dialect::MySql => &mysql::MySql,
        Dialect::Standard => &standard::Standard,
    }
}

/// The differences between dialects. `None` means that the dialect lacks the feature: a bug in the code that built the
/// tree, except for literals.
trait Grammar: Capabilities {
    /// The whole `SELECT`; `select::write` does that for most dialects.
    fn write_select(&self, select: &Select) -> Option<String>;

    fn list_dates(&self, _columns: &[BaseColumn]) -> Vec<DateColumn> {
        Vec::new()
    }

    fn quote(&self, name: &str) -> String {
        values::quoted(name, '"')
    }

    fn literal(&self, value: &ScalarValue) -> Option<String>;

    /// See [`Scalar::Page`](super::ir::Scalar::Page).
    fn page(&self, _number: u64) -> Option<String> {
        None
    }

    /// The value of the [`ROW_MARK`] column, as a 64-bit integer.
    fn one(&self) -> &'static str {
        "1"
    }

    fn cast(&self, scalar: &str, to: &DataType) -> Option<String>;

    /// `TRY_CAST`.
    fn try_cast(&self, _scalar: &str, _to: &DataType) -> Option<String> {
        None
    }

    /// Makes a text compare by bytes only; `bytewise_literal` is the literal to compare it with.
    fn bytewise(&self, _text: &str) -> Option<String> {
        None
    }

    fn bytewise_literal(&self, value: &ScalarValue) -> Option<String> {
        self.literal(value)
    }

    /// The UTF-8 bytes of a text; `bytes_literal` is the literal to compare them with.
    fn bytes(&self, _text: &str) -> Option<String> {
        None
    }

    fn bytes_literal(&self, _value: &ScalarValue) -> Option<String> {
        None
    }

    /// The left side of a LIKE, so that it is case-sensitive and compares every character.
    fn like_text(&self, text: &str) -> Option<String>;

    fn contains(&self, _text: &str, _needle: &str) -> Option<String> {
        None
    }

    /// One key of ORDER BY; `scalar` is its SQL.
    fn order(&self, scalar: &str, key: &OrderKey) -> String {
        let direction = if key.descending { "DESC" } else { "ASC" };
        let nulls = if key.nulls_first { "FIRST" } else { "LAST" };
        format!("{scalar} {direction} NULLS {nulls}")
    }

    /// Whether calls of functions may be written.
    fn writes_functions(&self) -> bool {
        self.is_datafusion()
    }

    /// Whether expressions other than comparisons may be written.
    fn is_datafusion(&self) -> bool {
        false
    }
}
