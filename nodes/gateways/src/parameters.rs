//! The values of a statement's parameters, as the coordinator expects them.

use std::sync::Arc;

use arrow::{
    array::{
        ArrayRef, BooleanArray, Float64Array, Int64Array, NullArray, RecordBatch, RecordBatchOptions, StringArray,
    },
    datatypes::{Field, Schema},
};
use greylag_protocol::{MeshError, Result};
use serde_json::Value;

/// One row with columns `$1`, `$2` and so on, from columns of one value each.
pub(crate) fn one_row(values: Vec<ArrayRef>) -> Result<RecordBatch> {
    make_marked_row(values, |_, field| field)
}

/// The same, where `mark` may add metadata to the field at each position.
pub(crate) fn make_marked_row(values: Vec<ArrayRef>, mark: impl Fn(usize, Field) -> Field) -> Result<RecordBatch> {
    let fields = values.iter().enumerate();
    let fields =
        fields.map(|(at, value)| mark(at, Field::new(format!("${}", at + 1), value.data_type().clone(), true)));
    let schema = Schema::new(fields.collect::<Vec<_>>());
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    RecordBatch::try_new_with_options(schema.into(), values, &options)
        .map_err(|e| MeshError::internal(format!("parameters could not be put into a row: {e}")))
}

/// `None` without values.
pub(crate) fn read_json_row(values: &[Value]) -> Result<Option<RecordBatch>> {
    if values.is_empty() {
        return Ok(None);
    }
    one_row(values.iter().map(read_json_value).collect::<Result<_>>()?).map(Some)
}

/// A value as a column of one row. Numbers that are neither whole nor exact as doubles stay texts.
fn read_json_value(value: &Value) -> Result<ArrayRef> {
    Ok(match value {
        Value::Null => Arc::new(NullArray::new(1)),
        Value::Bool(flag) => Arc::new(BooleanArray::from(vec![*flag])),
        Value::String(text) => Arc::new(StringArray::from(vec![text.as_str()])),
        Value::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(whole), _) => Arc::new(Int64Array::from(vec![whole])),
            (None, Some(double)) => Arc::new(Float64Array::from(vec![double])),
            (None, None) => Arc::new(StringArray::from(vec![number.to_string()])),
        },
        Value::Array(_) | Value::Object(_) => {
            let message = "parameters must be texts, numbers, booleans or null";
            return Err(MeshError::invalid_parameters(message));
        }
    })
}
