//! What a connector says about a logical type, and which operations follow from that.

use std::{fmt::Display, mem::discriminant, sync::Arc};

use arrow::datatypes::Field;
use datafusion::error::DataFusionError;
use greylag_protocol::{ErrorCode, MeshError, schema::LOGICAL_TYPE_MARK};
use serde::{Deserialize, Serialize};

use crate::error::external;

/// The type of a text column, or of the elements of a list of texts.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogicalType {
    /// As the source writes it.
    pub name: String,
    pub rules: Rules,
    /// The schema of its operators in PostgreSQL, if sub-queries can use them.
    pub operator_schema: Option<String>,
}

/// How values compare.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Rules {
    Uuid,
    /// Its order depends on the release of MariaDB that created the table.
    MariaDbUuid,
    /// Labels in their order.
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
    /// By length, with 24 hours for a day and 30 days for a month.
    Interval,
    /// Dates or numbers in a file that can be read in two ways, so that they have no order. With what to do about it.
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

/// What an operation needs to know of two values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    /// `=`, groups and joins.
    Equality,
    /// `<`, `min` and `max`.
    Order,
    /// `ORDER BY`.
    Sort,
}

/// What has to be compared to learn it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Text,
    SortKey,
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

    pub(crate) fn write_mark(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The type of a source's column. One that only a later release knows is opaque.
    pub fn read_mark(field: &Field) -> Option<Arc<Self>> {
        let known = serde_json::from_str(field.metadata().get(LOGICAL_TYPE_MARK)?);
        Some(Arc::new(known.unwrap_or_else(|_| Self::new("unknown", Rules::Opaque { is_canonical: false }))))
    }

    /// `None` if the values do not tell.
    pub(crate) fn find_method(&self, relation: Relation) -> Option<Method> {
        use Relation::{Equality, Order};
        match (&self.rules, relation) {
            (Rules::Uuid, _)
            | (
                Rules::MariaDbUuid | Rules::Enum(_) | Rules::Ambiguous(_) | Rules::Opaque { is_canonical: true },
                Equality,
            )
            | (Rules::MySqlEnum(_) | Rules::MySqlSet(_), Equality | Order) => Some(Method::Text),
            (Rules::MySqlJson, Equality) => Some(Method::SortKey),
            (Rules::MariaDbUuid | Rules::MySqlJson | Rules::Ambiguous(_) | Rules::Opaque { .. }, _) => None,
            _ => Some(Method::SortKey),
        }
    }

    /// Whether values of both types can be compared by the rules of either.
    pub(crate) fn is_compatible(&self, other: &Self) -> bool {
        match (&self.rules, &other.rules) {
            (Rules::Uuid | Rules::MariaDbUuid, Rules::Uuid | Rules::MariaDbUuid)
            | (Rules::Ambiguous(_), Rules::Ambiguous(_))
            | (Rules::Jsonb | Rules::MySqlJson, Rules::Jsonb | Rules::MySqlJson) => true,
            (own @ (Rules::Network { .. } | Rules::CaseInsensitive { .. }), other) => {
                discriminant(own) == discriminant(other)
            }
            (Rules::Opaque { .. }, _) => self.name == other.name,
            (own, other) => own == other,
        }
    }

    /// Whether any expression over it is a text in the source, as for MySQL's `ENUM`.
    pub(crate) fn decays_to_text(&self) -> bool {
        matches!(self.rules, Rules::MySqlEnum(_) | Rules::MySqlSet(_))
    }

    /// GL1005.
    pub(crate) fn refuse_operation(&self, operation: impl Display) -> DataFusionError {
        let subject = match &self.rules {
            Rules::Ambiguous(advice) => format!("this text, because {advice}"),
            _ => format!("the type `{}`", self.name),
        };
        let message =
            format!("{operation} is not supported for {subject}: `CAST(.. AS text)` treats its values as text");
        external(MeshError::unsupported(message))
    }

    /// GL1008, without the value, which may come from a row.
    pub(crate) fn reject_text(&self) -> DataFusionError {
        if matches!(self.rules, Rules::Ambiguous(_)) {
            return self.refuse_operation("a comparison with a date");
        }
        external(MeshError::new(ErrorCode::Execution, format!("a text is not a value of the type `{}`", self.name)))
    }
}
