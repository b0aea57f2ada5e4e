//! What the rule derives for each expression, in addition to its Arrow type.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::DFSchema,
    logical_expr::{Expr, ExprSchemable},
};
use greylag_ports::logical_type::PADDED;
use greylag_protocol::text::json::is_marked;

use super::functions::find_element;
use crate::catalog::logical_type::{LogicalType, Rules};

/// What is known of an expression, or of the elements of a list, beyond the Arrow type.
#[derive(Debug, Clone, Default)]
pub(super) enum Meaning {
    #[default]
    Plain,
    /// A text literal, NULL or a placeholder. It takes the type of what it meets, like PostgreSQL's `unknown`.
    Untyped,
    Typed(Arc<LogicalType>),
    /// PostgreSQL's `character(n)`.
    Padded,
    /// PostgreSQL's `varchar`, which differs from `text` only beside a `character(n)`.
    Varying,
    /// PostgreSQL's `bit` and `varbit`, which differ from `text` in their sizes and as numbers.
    Bits,
    /// PostgreSQL's `json`, which differs from `text` only where it becomes a part of a document.
    Json,
}

impl Meaning {
    /// The meaning of a column with this value, or of a part of the value. A literal is a text there.
    pub(super) fn to_column(&self) -> Self {
        match self {
            Self::Untyped => Self::Plain,
            other => other.clone(),
        }
    }

    /// The meaning of a value whose field has no logical type.
    pub(super) fn of_field(field: &Field) -> Self {
        match field.data_type() {
            DataType::List(item) => Self::of_field(item),
            text if text.is_string() && is_marked(field) => Self::Json,
            _ => Self::Plain,
        }
    }

    /// Whether this is `json` or `jsonb`.
    pub(super) fn is_document(&self) -> bool {
        match self {
            Self::Typed(of) => matches!(of.rules, Rules::Jsonb | Rules::MySqlJson),
            other => matches!(other, Self::Json),
        }
    }

    /// Returns the type with which a table has to mark a column, so that its values keep this meaning.
    pub(super) fn find_stored_type(&self) -> Option<Arc<LogicalType>> {
        match self {
            Self::Padded => Some(Arc::new(LogicalType::new(PADDED, Rules::Opaque { is_canonical: true }))),
            other => other.logical_type().cloned(),
        }
    }

    pub(super) fn logical_type(&self) -> Option<&Arc<LogicalType>> {
        match self {
            Self::Typed(of) => Some(of),
            _ => None,
        }
    }
}

impl From<Option<Arc<LogicalType>>> for Meaning {
    fn from(of: Option<Arc<LogicalType>>) -> Self {
        of.map_or(Self::Plain, Self::Typed)
    }
}

pub(super) type Operand<'a> = (&'a mut Expr, &'a Meaning);

pub(super) fn is_list(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|found| find_element(&found).is_some())
}

pub(super) fn find_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(value, _) => value.try_as_str().flatten(),
        _ => None,
    }
}
