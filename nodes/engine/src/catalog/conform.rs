//! Converts batches to the names and types that a plan expects of a table.

use std::sync::Arc;

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    compute::{CastOptions, cast_with_options},
    datatypes::SchemaRef,
    util::display::FormatOptions,
};
use greylag_protocol::{ErrorCode, MeshError};

/// Converts a batch by position to the names and types of `schema`. Returns GL3011 for a value that does not fit. If no
/// columns were requested, only the number of rows remains.
pub(crate) fn conform(batch: RecordBatch, schema: &SchemaRef) -> greylag_protocol::Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    if !schema.fields().is_empty() && batch.num_columns() != schema.fields().len() {
        return Err(MeshError::internal(format!(
            "a sub-query returned {} columns, but {} were requested",
            batch.num_columns(),
            schema.fields().len()
        )));
    }
    let cast = CastOptions { safe: false, format_options: FormatOptions::default() };
    let mut columns = Vec::with_capacity(schema.fields().len());
    for (field, column) in schema.fields().iter().zip(batch.columns()) {
        let column = if column.data_type() == field.data_type() {
            Arc::clone(column)
        } else {
            cast_with_options(column, field.data_type(), &cast).map_err(|_| does_not_fit(field.name()))?
        };
        if !field.is_nullable() && column.null_count() > 0 {
            return Err(does_not_fit(field.name()));
        }
        columns.push(column);
    }
    RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)
        .map_err(|error| MeshError::internal(format!("a sub-query's batch does not fit the plan: {error}")))
}

fn does_not_fit(column: &str) -> MeshError {
    MeshError::new(ErrorCode::ValueOutOfRange, format!("a value of column `{column}` does not fit its type"))
}
