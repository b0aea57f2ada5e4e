//! Builds the row of values for a statement's placeholders. `greylag/_parameters.py` has chosen their types.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, BinaryArray, ListArray, RecordBatch, new_null_array},
    buffer::OffsetBuffer,
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Field},
    error::ArrowError,
};
use greylag_protocol::{MeshError, Result};

/// The name of an Arrow type, values as its text or its bytes, and whether they are the elements of a list.
pub type Parameter = (String, Vec<Option<Vec<u8>>>, bool);

/// `None` without values.
pub fn build_row(parameters: &[Parameter]) -> Result<Option<RecordBatch>> {
    if parameters.is_empty() {
        return Ok(None);
    }
    let columns = (1..).zip(parameters).map(|(number, parameter)| match build_column(parameter) {
        Ok(column) => Ok((format!("${number}"), column, true)),
        // Arrow's message would repeat the value.
        Err(_) => Err(MeshError::invalid_parameters(format!("parameter {number} does not fit `{}`", parameter.0))),
    });
    let row = RecordBatch::try_from_iter_with_nullable(columns.collect::<Result<Vec<_>>>()?);
    row.map(Some).map_err(|error| MeshError::internal(error.to_string()))
}

fn build_column((data_type, values, is_list): &Parameter) -> Result<ArrayRef, ArrowError> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let bytes: ArrayRef = Arc::new(values.iter().map(Option::as_deref).collect::<BinaryArray>());
    let column = match data_type.parse()? {
        DataType::Null => new_null_array(&DataType::Null, values.len()),
        DataType::Binary => bytes,
        other => cast_with_options(&cast_with_options(&bytes, &DataType::Utf8, &strict)?, &other, &strict)?,
    };
    if !is_list {
        return Ok(column);
    }
    let element = Arc::new(Field::new_list_field(column.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(element, OffsetBuffer::from_lengths([values.len()]), column, None)?))
}
