//! Sizes of a function's arguments, row by row.

use arrow::{
    array::{Array, AsArray},
    datatypes::{DataType, Int64Type},
};
use datafusion::{common::ScalarValue, logical_expr::ColumnarValue};
use greylag_protocol::row_bytes::{bytes, row_bytes};

/// Bytes of each row of one argument.
pub(crate) enum Widths {
    /// A constant: the same in each row.
    Same(u64),
    Each(Vec<u64>),
}

impl Widths {
    pub(crate) fn of(value: &ColumnarValue) -> Self {
        match value {
            ColumnarValue::Scalar(scalar) => Self::Same(scalar_bytes(scalar)),
            ColumnarValue::Array(array) => Self::Each(row_bytes(array)),
        }
    }

    pub(crate) fn at(&self, row: usize) -> u64 {
        match self {
            Self::Same(bytes) => *bytes,
            Self::Each(rows) => rows.get(row).copied().unwrap_or(0),
        }
    }
}

/// Whether a value can take more than a few bytes: texts, lists, and types that contain them.
pub(crate) fn is_long(data_type: &DataType) -> bool {
    !matches!(data_type, DataType::Null | DataType::Boolean) && data_type.primitive_width().is_none()
}

/// Bytes of a constant's value.
pub(crate) fn scalar_bytes(scalar: &ScalarValue) -> u64 {
    match scalar {
        ScalarValue::Utf8(text) | ScalarValue::LargeUtf8(text) | ScalarValue::Utf8View(text) => {
            text.as_ref().map_or(0, |text| text.len() as u64)
        }
        ScalarValue::Binary(value) | ScalarValue::LargeBinary(value) | ScalarValue::BinaryView(value) => {
            value.as_ref().map_or(0, |value| value.len() as u64)
        }
        ScalarValue::List(list) => bytes(list.as_ref()),
        ScalarValue::LargeList(list) => bytes(list.as_ref()),
        other => other.data_type().primitive_width().map_or_else(|| other.size() as u64, |width| width as u64),
    }
}

/// Elements of a list in one row.
pub(crate) fn list_length(value: &ColumnarValue, row: usize) -> u64 {
    let length = |array: &dyn Array, row: usize| match array.data_type() {
        DataType::List(_) => array.as_list::<i32>().value_length(row) as u64,
        DataType::LargeList(_) => array.as_list::<i64>().value_length(row) as u64,
        DataType::FixedSizeList(_, size) => u64::try_from(*size).unwrap_or(0),
        _ => 0,
    };
    match value {
        ColumnarValue::Array(array) => length(array, row),
        ColumnarValue::Scalar(ScalarValue::List(list)) => length(list.as_ref(), 0),
        ColumnarValue::Scalar(ScalarValue::LargeList(list)) => length(list.as_ref(), 0),
        ColumnarValue::Scalar(ScalarValue::FixedSizeList(list)) => length(list.as_ref(), 0),
        ColumnarValue::Scalar(_) => 0,
    }
}

/// An integer in one row. `None` for NULL, and for types other than those that functions are called with.
pub(crate) fn integer(value: &ColumnarValue, row: usize) -> Option<i64> {
    match value {
        ColumnarValue::Scalar(ScalarValue::Int64(integer)) => *integer,
        ColumnarValue::Scalar(_) => None,
        ColumnarValue::Array(array) => {
            let integers = array.as_primitive_opt::<Int64Type>()?;
            integers.is_valid(row).then(|| integers.value(row))
        }
    }
}

/// A text in one row.
pub(crate) fn text(value: &ColumnarValue, row: usize) -> Option<&str> {
    match value {
        ColumnarValue::Scalar(scalar) => scalar.try_as_str().flatten(),
        ColumnarValue::Array(array) if array.is_null(row) => None,
        ColumnarValue::Array(array) => match array.data_type() {
            DataType::Utf8 => Some(array.as_string::<i32>().value(row)),
            DataType::LargeUtf8 => Some(array.as_string::<i64>().value(row)),
            DataType::Utf8View => Some(array.as_string_view().value(row)),
            _ => None,
        },
    }
}
