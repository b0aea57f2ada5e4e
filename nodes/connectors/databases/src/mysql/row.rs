//! Reads the rows of the statements that the connector itself sends.

use mysql_async::{Row, Value};

/// A field of a row as text; empty if it is NULL or missing.
pub(super) fn text(row: &Row, index: usize) -> std::borrow::Cow<'_, str> {
    match row.as_ref(index) {
        Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes),
        Some(Value::NULL) | None => "".into(),
        Some(Value::Int(number)) => number.to_string().into(),
        Some(Value::UInt(number)) => number.to_string().into(),
        Some(other) => other.as_sql(true).into(),
    }
}
