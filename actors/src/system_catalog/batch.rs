//! Turns the cells of rows into Arrow arrays. Nothing here is generic, so it is compiled once for all tables.

use std::{collections::BTreeMap, sync::Arc};

use arrow::array::{
    ArrayRef, BooleanBuilder, Float64Builder, StringBuilder, TimestampMillisecondBuilder, UInt32Builder, UInt64Builder,
};
use greylag_protocol::{MeshError, Result};

use super::column::{Cell, Column, Kind, UnixMs};

/// Collects the rows of one batch.
pub struct BatchBuilder {
    columns: Vec<(&'static str, ColumnBuilder)>,
}

impl BatchBuilder {
    pub fn new(columns: &[Column]) -> Self {
        let builders = columns.iter().map(|(name, kind, _)| (*name, ColumnBuilder::new(*kind)));
        Self { columns: builders.collect() }
    }

    /// Appends a row, which has one cell for each column.
    pub fn append(&mut self, cells: &[Cell<'_>]) -> Result<()> {
        for ((name, builder), cell) in self.columns.iter_mut().zip(cells) {
            if !builder.append(*cell) {
                return Err(MeshError::internal(format!("a value does not fit the system column `{name}`")));
            }
        }
        Ok(())
    }

    /// Returns the arrays by the names of their columns.
    pub fn finish(self) -> BTreeMap<&'static str, ArrayRef> {
        self.columns.into_iter().map(|(name, builder)| (name, builder.finish())).collect()
    }
}

enum ColumnBuilder {
    Text(StringBuilder),
    Count(UInt64Builder),
    Small(UInt32Builder),
    Flag(BooleanBuilder),
    Real(Float64Builder),
    Time(TimestampMillisecondBuilder),
}

impl ColumnBuilder {
    fn new(kind: Kind) -> Self {
        match kind {
            Kind::Text => Self::Text(StringBuilder::new()),
            Kind::Count => Self::Count(UInt64Builder::new()),
            Kind::Small => Self::Small(UInt32Builder::new()),
            Kind::Real => Self::Real(Float64Builder::new()),
            Kind::Flag => Self::Flag(BooleanBuilder::new()),
            Kind::Time => Self::Time(TimestampMillisecondBuilder::new().with_data_type(kind.arrow())),
        }
    }

    /// Appends the cell, or returns false if it has another type than the column.
    fn append(&mut self, cell: Cell<'_>) -> bool {
        match (self, cell) {
            (Self::Text(builder), Cell::Text(value)) => builder.append_value(value),
            (Self::Text(builder), Cell::Null) => builder.append_null(),
            (Self::Count(builder), Cell::Count(value)) => builder.append_value(value),
            (Self::Count(builder), Cell::Null) => builder.append_null(),
            (Self::Small(builder), Cell::Small(value)) => builder.append_value(value),
            (Self::Small(builder), Cell::Null) => builder.append_null(),
            (Self::Real(builder), Cell::Real(value)) => builder.append_value(value),
            (Self::Real(builder), Cell::Null) => builder.append_null(),
            (Self::Flag(builder), Cell::Flag(value)) => builder.append_value(value),
            (Self::Flag(builder), Cell::Null) => builder.append_null(),
            (Self::Time(builder), Cell::Time(UnixMs(value))) => builder.append_value(value as i64),
            (Self::Time(builder), Cell::Null) => builder.append_null(),
            _ => return false,
        }
        true
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::Text(mut builder) => Arc::new(builder.finish()),
            Self::Count(mut builder) => Arc::new(builder.finish()),
            Self::Small(mut builder) => Arc::new(builder.finish()),
            Self::Real(mut builder) => Arc::new(builder.finish()),
            Self::Flag(mut builder) => Arc::new(builder.finish()),
            Self::Time(mut builder) => Arc::new(builder.finish()),
        }
    }
}
