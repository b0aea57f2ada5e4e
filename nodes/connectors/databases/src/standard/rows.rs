//! Gives a source's Arrow batches the types and sizes that a sub-query asks for.
//!
//! INVARIANT: a conversion keeps the value or fails.

use arrow::{
    array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions},
    datatypes::{DataType, Decimal128Type, Field, Schema, SchemaRef},
};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_connectors_base::conversion::convert;
use greylag_ports::edge::ConnectorQuery;
use greylag_protocol::{ErrorCode, MeshError, Result, SourceName, statement::BatchStream};

use super::{catalog::describe_column, dialect::is_read_as_text, texts::parse_texts};
use crate::server::{Expiry, Producer, pump};

/// `batches` is dropped as soon as the sub-query is cancelled or late, also if nobody reads.
pub(crate) fn deliver_rows(source: &SourceName, batches: BatchStream, query: &ConnectorQuery) -> BatchStream {
    let schema = query.schema.clone();
    let most = query.batch_rows.max(1);
    let slice = move |batch: RecordBatch| {
        let rows = batch.num_rows();
        stream::iter((0..rows).step_by(most).map(move |at| Ok(batch.slice(at, most.min(rows - at)))))
    };
    let batches = batches.map(move |batch| conform_batch(&batch?, &schema).map(slice)).try_flatten().boxed();
    pump(Rows { source: source.clone(), batches }, Expiry::new(query.timeout, query.cancel.clone()))
}

struct Rows {
    source: SourceName,
    batches: BatchStream,
}

impl Producer for Rows {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        self.batches.try_next().await
    }

    fn explain(&mut self, error: MeshError, expiry: &Expiry) -> MeshError {
        expiry.check().unwrap_or(error).of_source(self.source.clone())
    }
}

fn conform_batch(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    check_width(batch.schema_ref(), schema)?;
    let columns = batch.columns().iter().zip(schema.fields()).map(|(column, field)| conform_column(column, field));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(schema.clone(), columns.collect::<Result<_>>()?, &options)
        .map_err(|error| MeshError::internal(format!("cannot build a batch of a sub-query: {error}")))
}

fn check_width(given: &Schema, wanted: &Schema) -> Result<()> {
    let have = given.fields().len();
    let want = wanted.fields().len();
    if have == want {
        Ok(())
    } else {
        Err(MeshError::source_refused(format!("the sub-query gives {have} columns where {want} are expected")))
    }
}

fn conform_column(column: &ArrayRef, field: &Field) -> Result<ArrayRef> {
    let name = field.name();
    let to = field.data_type();
    let plain = describe_column(&Field::new("", column.data_type().clone(), true)).0;
    let report_misfit = || {
        let message = format!("column `{name}` holds a value that does not fit its type `{to}`");
        MeshError::new(ErrorCode::ValueOutOfRange, message)
    };
    // A driver that infers types from values may give any to a column of NULLs.
    let column = match column.logical_null_count() == column.len() {
        true => &arrow::array::new_null_array(to, column.len()),
        false if keeps_values(plain.data_type(), to) => column,
        false if plain.data_type().is_string() && is_read_as_text(to) => {
            &parse_texts(column, to).ok_or_else(report_misfit)?
        }
        false => {
            let message = format!("column `{name}` is `{}` and cannot be converted to `{to}`", plain.data_type());
            return Err(MeshError::new(ErrorCode::UnsupportedType, message));
        }
    };
    let fits = |values: &ArrayRef| {
        let decimals = values.as_primitive_opt::<Decimal128Type>();
        decimals.is_none_or(|decimals| decimals.validate_decimal_precision(decimals.precision()).is_ok())
            && (field.is_nullable() || values.null_count() == 0)
    };
    convert(column, to).ok().filter(fits).ok_or_else(report_misfit)
}

fn keeps_values(from: &DataType, to: &DataType) -> bool {
    let find_scale = |data_type: &DataType| match data_type {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => Some(*scale),
        _ => data_type.is_integer().then_some(0),
    };
    from.equals_datatype(to)
        || (from.is_string() && to.is_string())
        || matches!((from, to), (DataType::FixedSizeBinary(16), DataType::Utf8) | (DataType::Int8, DataType::Boolean))
        || (from.is_integer() && *to == DataType::Float64)
        || find_scale(from).zip(find_scale(to)).is_some_and(|(from, to)| from <= to)
}
