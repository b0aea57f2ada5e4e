//! What a source computes exactly as DataFusion does. Every default is the careful answer, so a new dialect begins by
//! reading columns, and everything else stays in DataFusion.
//!
//! Differential tests check every answer: against DataFusion and SQLite in this crate, against PostgreSQL and MariaDB
//! in `connectors` and in the end-to-end tests.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;

use crate::pushdown::{
    capability::{Agreement, Kind, Traits},
    storage::Storage,
};

/// How a source gets a `LIKE`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LikeForm {
    AsItIs,
    /// On the text with a binary collation.
    Bytewise,
    /// As comparisons and substring tests.
    Pieces,
}

/// How a source returns a `sum`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SumForm {
    /// Cast to the plan's type.
    Cast,
    /// In a type of its own, which the edge converts exactly or not at all.
    AsItIs,
    /// As a 64-bit integer, which the plan widens.
    Integer,
}

pub(crate) trait Capabilities: Sync {
    /// Whether it has literals of the type that compare with its columns by value.
    fn compares_type(&self, _data_type: &DataType) -> bool {
        false
    }

    /// Whether its type of this name compares with a finite literal as doubles do.
    fn compares_as_double(&self, _type_name: &str) -> bool {
        false
    }

    /// Whether `=` of its type of this name matches all texts with equal bytes, and the bytes can be read.
    fn is_collated_text(&self, _type_name: &str) -> bool {
        false
    }

    /// Whether a collated column's own `=` matches every value with this literal's bytes.
    fn matches_equal_bytes(&self, _value: &ScalarValue) -> bool {
        false
    }

    /// Whether its `=` on a text of unknown agreement finds at least all equal values.
    fn finds_equal_texts(&self, _traits: Traits) -> bool {
        false
    }

    /// Whether nothing at all is known of its type of this name, not even by the column's logical type.
    fn is_foreign_type(&self, _type_name: &str) -> bool {
        false
    }

    /// Whether it reads the label of an enum or a UUID as that value, and never as NULL.
    fn reads_every_label(&self) -> bool {
        false
    }

    /// Whether a value is NULL there exactly if it is NULL in Arrow.
    fn agrees_on_null(&self, _type_name: &str, agreement: Agreement) -> bool {
        agreement != Agreement::Unknown
    }

    /// The capacity of a column that is declared as `base(length)`.
    fn find_storage(&self, _data_type: &DataType, _base: &str, _length: Option<usize>) -> Storage {
        Storage::Any
    }

    /// Whether its `ORDER BY` has DataFusion's order, apart from NULLs.
    fn sorts_alike(&self, traits: Traits) -> bool {
        sorts_natively(traits)
    }

    /// Whether NULLs come first in an ascending order that does not mention them.
    fn sorts_nulls_first(&self) -> bool {
        true
    }

    /// Whether it treats the same values as equal as DataFusion does, in `GROUP BY`, `DISTINCT` and join keys.
    fn groups_alike(&self, traits: Traits) -> bool {
        groups_natively(traits)
    }

    /// Whether a join on a key of this type can use an index.
    fn indexes_join_key(&self, _data_type: &DataType) -> bool {
        true
    }

    /// `None` if a `LIKE` on such a text stays in DataFusion.
    fn choose_like(&self, _agreement: Agreement) -> Option<LikeForm> {
        None
    }

    /// `None` if its sum of such a column may differ from DataFusion's, which has the type `result`.
    fn choose_sum(&self, _column: &DataType, _kind: Kind, _result: &DataType) -> Option<SumForm> {
        None
    }

    /// Whether it computes the scalar function of this name identically.
    fn computes_function(&self, _name: &str) -> bool {
        false
    }

    /// Whether it has the aggregate of this name; `pushdown::aggregate` checks the arguments.
    fn computes_aggregate(&self, name: &str) -> bool {
        matches!(name, "count" | "sum" | "min" | "max")
    }

    /// Whether a value may not fit the column's Arrow type, so that the source has to do a statement's cast of it.
    fn may_not_fit(&self, _data_type: &DataType, _agreement: Agreement) -> bool {
        false
    }

    /// Whether its dates and timestamps can be `infinity`.
    fn has_infinite_dates(&self) -> bool {
        false
    }

    /// Whether this release reads a range of a table's pages without reading the others.
    fn reads_pages(&self, _major_version: u32) -> bool {
        false
    }

    /// Whether several sub-queries can read one snapshot (see `Connector::snapshot`).
    fn holds_snapshots(&self) -> bool {
        false
    }

    /// Whether it can distinguish two snapshots of a table (see `Connector::query_by_key`).
    fn names_content(&self) -> bool {
        false
    }
}

/// Floats are left out because of NaN and negative zero.
pub(super) fn sorts_natively(traits: Traits) -> bool {
    groups_natively(traits) && !matches!(traits.kind, Kind::Boolean | Kind::Label)
}

pub(super) fn groups_natively(traits: Traits) -> bool {
    traits.agreement == Agreement::Native && !matches!(traits.kind, Kind::Float | Kind::Other)
}

/// `varchar` for `VARCHAR(10) binary`.
pub(super) fn strip_length(type_name: &str) -> String {
    type_name.split('(').next().unwrap_or_default().trim().to_ascii_lowercase()
}
