//! Logical types: what a connector reports about a text column whose values do not compare as text. The engine derives
//! from them which operations it can run.

use std::sync::Arc;

use arrow::datatypes::Field;
use greylag_protocol::schema::LOGICAL_TYPE_MARK;
use serde::{Deserialize, Serialize};

/// The name under which a stored column is marked as PostgreSQL's `character(n)`. Its table then reports that name as the
/// column's native type.
pub const PADDED: &str = "bpchar";

/// The type of a text column, or of the elements of a list of texts.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogicalType {
    /// The name of the type, as the source writes it.
    pub name: String,
    pub rules: Rules,
    /// The schema of the type's operators in PostgreSQL, if sub-queries can use them.
    pub operator_schema: Option<String>,
}

/// How values compare.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Rules {
    Uuid,
    /// A UUID whose order depends on the release of MariaDB that created the table.
    MariaDbUuid,
    /// An enum, with its labels in their order.
    Enum(Vec<String>),
    /// Sorted by the position of the label, but compared as text.
    MySqlEnum(Vec<String>),
    /// Sorted as a number with a bit for each label, but compared as text.
    MySqlSet(Vec<String>),
    /// `citext`. In a database with the locale `C`, only ASCII has lower case.
    CaseInsensitive {
        only_ascii: bool,
    },
    /// `inet` and `cidr`.
    Network {
        prints_mask: bool,
    },
    Range(RangeOf),
    Jsonb,
    /// Equal as `jsonb` is, but with an order of its own, and a literal beside it is a JSON string.
    MySqlJson,
    /// Intervals compare by length, with 24 hours for a day and 30 days for a month.
    Interval,
    /// Dates or numbers in a file that can be read in two ways, so that they have no order. The string is advice
    /// for the user.
    Ambiguous(String),
    /// Only the source knows. The type is canonical if equal values have equal texts.
    Opaque {
        is_canonical: bool,
    },
}

/// The type of a range's bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeOf {
    Integer,
    Numeric,
    Date,
    Timestamp,
    Timestamptz,
}

impl Rules {
    /// The rules of a type that every PostgreSQL has.
    pub fn find_builtin(name: &str) -> Option<Self> {
        Some(match name {
            "uuid" => Self::Uuid,
            "inet" | "cidr" => Self::Network { prints_mask: name == "cidr" },
            "jsonb" => Self::Jsonb,
            "int4range" | "int8range" => Self::Range(RangeOf::Integer),
            "numrange" => Self::Range(RangeOf::Numeric),
            "daterange" => Self::Range(RangeOf::Date),
            "tsrange" => Self::Range(RangeOf::Timestamp),
            "tstzrange" => Self::Range(RangeOf::Timestamptz),
            _ => return None,
        })
    }
}

impl LogicalType {
    pub fn new(name: impl Into<String>, rules: Rules) -> Self {
        Self { name: name.into(), rules, operator_schema: None }
    }

    /// The field as a column of this type.
    pub fn mark_field(&self, field: Field) -> Field {
        field.with_metadata([(LOGICAL_TYPE_MARK.to_owned(), self.write_mark())].into())
    }

    /// The type as the JSON that a field carries in its metadata.
    pub fn write_mark(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The type of a source's column. A type that only a later release knows is opaque.
    pub fn read_mark(field: &Field) -> Option<Arc<Self>> {
        let known = serde_json::from_str(field.metadata().get(LOGICAL_TYPE_MARK)?);
        Some(Arc::new(known.unwrap_or_else(|_| Self::new("unknown", Rules::Opaque { is_canonical: false }))))
    }
}
