//! The operations that follow from what a connector reports about a logical type.

use std::{fmt::Display, mem::discriminant};

use datafusion::error::DataFusionError;
pub use greylag_ports::logical_type::{LogicalType, RangeOf, Rules};
use greylag_protocol::{ErrorCode, MeshError};

use crate::error::external;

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

/// The operations that a logical type supports, and the errors for all others.
pub(crate) trait TypeOperations {
    /// What to compare for a relation. Returns `None` if the values do not determine the relation.
    fn find_method(&self, relation: Relation) -> Option<Method>;

    /// Whether values of both types can be compared by the rules of either.
    fn is_compatible(&self, other: &Self) -> bool;

    /// Whether any expression over the type is a text in the source, as for MySQL's `ENUM`.
    fn decays_to_text(&self) -> bool;

    /// The error for an operation that the type does not support (GL1005).
    fn refuse_operation(&self, operation: impl Display) -> DataFusionError;

    /// The error for a text that is no value of the type (GL1008). It omits the text, which may come from a row.
    fn reject_text(&self) -> DataFusionError;
}

impl TypeOperations for LogicalType {
    fn find_method(&self, relation: Relation) -> Option<Method> {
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

    fn is_compatible(&self, other: &Self) -> bool {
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

    fn decays_to_text(&self) -> bool {
        matches!(self.rules, Rules::MySqlEnum(_) | Rules::MySqlSet(_))
    }

    fn refuse_operation(&self, operation: impl Display) -> DataFusionError {
        let subject = match &self.rules {
            Rules::Ambiguous(advice) => format!("this text, because {advice}"),
            _ => format!("the type `{}`", self.name),
        };
        let message =
            format!("{operation} is not supported for {subject}: `CAST(.. AS text)` treats its values as text");
        external(MeshError::unsupported(message))
    }

    fn reject_text(&self) -> DataFusionError {
        if matches!(self.rules, Rules::Ambiguous(_)) {
            return self.refuse_operation("a comparison with a date");
        }
        external(MeshError::new(ErrorCode::Execution, format!("a text is not a value of the type `{}`", self.name)))
    }
}
