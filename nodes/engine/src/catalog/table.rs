//! A source's table as DataFusion's planner sees it: columns and nothing else. It accepts no filter and offers no scan,
//! so every filter stays a node above it and only the push-down can turn it into something that runs.
//!
//! Columns of unsupported types are listed too, after the others. A statement that reads one is rejected with the
//! column's name, `SELECT *` included, instead of returning fewer columns than the table has.
//!
//! INVARIANT: every column is nullable. `NOT NULL` can be dropped at any moment, and the optimizer would turn `IS NULL`
//! into `false` without consulting the source.

use std::{any::Any, fmt, sync::Arc};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::logical_expr::TableSource;
use greylag_protocol::{
    ErrorCode, MeshError,
    decimal::find_narrow_type,
    postgres,
    schema::{SourceSchema, TableSchema},
};

use super::logical_type::LogicalType;

/// The table at one index of a source's schema.
pub(crate) struct SourceTable {
    source: Arc<SourceSchema>,
    index: usize,
    columns: SchemaRef,
    logical_types: Vec<Option<Arc<LogicalType>>>,
}

impl SourceTable {
    pub(crate) fn new(source: Arc<SourceSchema>, index: usize) -> Self {
        let table = &source.tables[index];
        let readable = table.columns.0.fields();
        let logical_types: Vec<_> = readable.iter().map(|field| LogicalType::read_mark(field)).collect();
        let fields = readable.iter().zip(&logical_types).enumerate().map(|(at, (field, logical_type))| {
            // The connector's marks would be copied from node to node, and into results.
            let field = match logical_type.is_some() || find_narrow_type(field).is_some() {
                true => Field::new(field.name(), field.data_type().clone(), true),
                false => Field::clone(field).with_nullable(true),
            };
            postgres::marked(&field, table.native.get(at).map(|native| native.type_name.as_str())).unwrap_or(field)
        });
        let unsupported = table.unsupported.iter().map(|(name, _)| Field::new(name, DataType::Utf8, true));
        let columns = Arc::new(Schema::new(fields.chain(unsupported).collect::<Vec<_>>()));
        Self { source, index, columns, logical_types }
    }

    pub(crate) fn source(&self) -> &Arc<SourceSchema> {
        &self.source
    }

    pub(crate) fn table(&self) -> &TableSchema {
        &self.source.tables[self.index]
    }

    /// Returns GL3006 for a column, by its index in the schema, whose type is not supported.
    pub(crate) fn readable(&self, column: usize) -> Result<(), MeshError> {
        let table = self.table();
        let unsupported = column.checked_sub(table.columns.0.fields().len()).and_then(|at| table.unsupported.get(at));
        let Some((name, kind)) = unsupported else { return Ok(()) };
        let message = format!(
            "column `{name}` of `{}.{}.{}` has the type `{kind}`, which is not supported: name the columns to read",
            self.source.source, table.schema, table.name
        );
        Err(MeshError::new(ErrorCode::UnsupportedType, message).of_source(self.source.source.clone()))
    }

    /// The columns as the plan sees them.
    pub(crate) fn columns(&self) -> &SchemaRef {
        &self.columns
    }

    /// By position, for the columns that can be read.
    pub(crate) fn logical_types(&self) -> &[Option<Arc<LogicalType>>] {
        &self.logical_types
    }

    /// Downcasts DataFusion's trait object to this type.
    pub(crate) fn of(source: &dyn TableSource) -> Option<&Self> {
        (source as &dyn Any).downcast_ref()
    }
}

impl fmt::Debug for SourceTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.source.source, self.table().schema, self.table().name)
    }
}

impl TableSource for SourceTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.columns())
    }
}
