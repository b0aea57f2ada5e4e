//! Reads from the footer of one file the names and types that its columns have in a table.

use std::sync::Arc;

use arrow::datatypes::{DataType, IntervalUnit, Schema, SchemaRef, TimeUnit};
use datafusion::datasource::physical_plan::parquet::Int96Coercer;
use greylag_connectors_base::conversion::simplify_field;
use greylag_protocol::{MeshError, Result};
use parquet::{
    arrow::parquet_to_arrow_schema,
    basic::{ConvertedType, LogicalType, Type as PhysicalType},
    file::metadata::ParquetMetaData,
    schema::types::SchemaDescriptor,
};

use super::footer::report_damage;
use crate::{
    conform::{ANY_ZONE, list_names},
    table::Meaning,
};

/// The columns of a file. Equal files share them.
#[derive(Debug, PartialEq)]
pub(crate) struct FileColumns {
    pub(super) schema: SchemaRef,
    pub(super) names: Vec<String>,
    pub(super) meanings: Vec<Meaning>,
}

/// Returns the columns of a file as Arrow reads them, and as a table has them. `stated` has them before the footer was
/// repaired.
pub(super) fn read_columns(
    name: &str,
    footer: &ParquetMetaData,
    stated: &SchemaDescriptor,
) -> Result<(Schema, FileColumns)> {
    let leaves = footer.file_metadata().schema_descr();
    let pairs = footer.file_metadata().key_value_metadata();
    let read = parquet_to_arrow_schema(leaves, pairs).map_err(|error| report_damage(name, &error))?;
    let read = Int96Coercer::new(leaves, &read, &TimeUnit::Microsecond).coerce().unwrap_or(read);
    let columns = describe_columns(&read, stated);
    // Readers look columns up by name, and would read the first column for both.
    if let Some((_, twice)) = columns.names.iter().enumerate().find(|(at, name)| columns.names[..*at].contains(name)) {
        return Err(MeshError::source_refused(format!("`{name}` has the column `{twice}` twice")));
    }
    Ok((read, columns))
}

/// The leaves of both schemas are in the same order.
fn describe_columns(read: &Schema, stated: &SchemaDescriptor) -> FileColumns {
    let mut leaves = stated.columns().iter();
    let columns = read.fields().iter().map(|field| {
        let mut meaning = Meaning::Plain;
        let field = simplify_field(field, &mut |data_type| {
            let leaf = leaves.next()?;
            match data_type {
                // The zone of a writer must not decide in which zone statements see an instant.
                DataType::Timestamp(unit, Some(_)) => return Some(DataType::Timestamp(*unit, Some("UTC".into()))),
                DataType::Timestamp(unit, None) if leaf.physical_type() == PhysicalType::INT96 => {
                    return Some(DataType::Timestamp(*unit, Some(ANY_ZONE.into())));
                }
                _ => {}
            }
            match (leaf.converted_type(), leaf.logical_type_ref()) {
                (ConvertedType::INTERVAL, _) => return Some(DataType::Interval(IntervalUnit::MonthDayNano)),
                (ConvertedType::JSON, _) => meaning = Meaning::Json,
                (_, Some(LogicalType::Uuid)) => meaning = Meaning::Uuid,
                _ => return None,
            }
            Some(DataType::Utf8)
        });
        let meaning = if field.data_type().is_nested() { Meaning::Plain } else { meaning };
        (field, meaning)
    });
    let (fields, meanings): (Vec<_>, _) = columns.unzip();
    FileColumns { schema: Arc::new(Schema::new(fields)), names: list_names(read.fields()), meanings }
}
