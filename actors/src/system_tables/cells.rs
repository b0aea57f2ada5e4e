//! Fills a batch of a system table row by row.
//!
//! INVARIANT: a row has exactly the columns that its table declares, in the same order and with the same types, or the
//! result is GL9001. Rows leave out deprecated columns, which repeat others.

use std::{collections::BTreeMap, sync::Arc};

use arrow::array::{
    ArrayRef, BooleanBuilder, RecordBatch, StringBuilder, TimestampMillisecondBuilder, UInt32Builder, UInt64Builder,
};
use greylag_protocol::{MeshError, Result};

use super::columns::{
    Kind::{self, Count, Flag, Small, Text, Time},
    TABLES, list_columns, schema,
};
use crate::deprecated::resolve_column;

/// One value of a row.
#[derive(Debug, Clone)]
pub enum Cell {
    Null,
    Text(String),
    Count(u64),
    Small(u32),
    Flag(bool),
    /// Unix milliseconds.
    Time(u64),
}

impl Cell {
    pub fn from_time(unix_ms: Option<u64>) -> Self {
        unix_ms.map_or(Self::Null, Self::Time)
    }
}

impl From<String> for Cell {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

impl From<&str> for Cell {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<u64> for Cell {
    fn from(value: u64) -> Self {
        Self::Count(value)
    }
}

impl From<u32> for Cell {
    fn from(value: u32) -> Self {
        Self::Small(value)
    }
}

impl From<bool> for Cell {
    fn from(value: bool) -> Self {
        Self::Flag(value)
    }
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

enum Builder {
    Text(StringBuilder),
    Count(UInt64Builder),
    Small(UInt32Builder),
    Flag(BooleanBuilder),
    Time(TimestampMillisecondBuilder),
}

impl Builder {
    fn new(kind: Kind) -> Self {
        match kind {
            Text => Self::Text(StringBuilder::new()),
            Count => Self::Count(UInt64Builder::new()),
            Small => Self::Small(UInt32Builder::new()),
            Flag => Self::Flag(BooleanBuilder::new()),
            Time => Self::Time(TimestampMillisecondBuilder::new().with_data_type(Time.arrow())),
        }
    }

    /// False if the value is not of the column's type.
    fn append(&mut self, cell: Cell) -> bool {
        match (self, cell) {
            (Self::Text(b), Cell::Text(v)) => b.append_value(v),
            (Self::Text(b), Cell::Null) => b.append_null(),
            (Self::Count(b), Cell::Count(v)) => b.append_value(v),
            (Self::Count(b), Cell::Null) => b.append_null(),
            (Self::Small(b), Cell::Small(v)) => b.append_value(v),
            (Self::Small(b), Cell::Null) => b.append_null(),
            (Self::Flag(b), Cell::Flag(v)) => b.append_value(v),
            (Self::Flag(b), Cell::Null) => b.append_null(),
            (Self::Time(b), Cell::Time(v)) => b.append_value(v as i64),
            (Self::Time(b), Cell::Null) => b.append_null(),
            _ => return false,
        }
        true
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::Text(mut b) => Arc::new(b.finish()),
            Self::Count(mut b) => Arc::new(b.finish()),
            Self::Small(mut b) => Arc::new(b.finish()),
            Self::Flag(mut b) => Arc::new(b.finish()),
            Self::Time(mut b) => Arc::new(b.finish()),
        }
    }
}

/// A batch of the table `name` with these rows.
pub fn batch(name: &str, rows: impl IntoIterator<Item = Vec<Cell>>) -> Result<RecordBatch> {
    let broken = || MeshError::internal(format!("a row of `system.{name}` does not fit its columns"));
    let (_, all) = TABLES.iter().find(|(table, _)| *table == name).ok_or_else(broken)?;
    let columns = list_columns(name, all);
    let filled = || columns.iter().filter(|(column, ..)| resolve_column(name, column) == *column);
    let mut builders: Vec<Builder> = filled().map(|(_, kind, _)| Builder::new(*kind)).collect();
    for row in rows {
        let fits = row.len() == builders.len() && builders.iter_mut().zip(row).all(|(b, cell)| b.append(cell));
        if !fits {
            return Err(broken());
        }
    }
    let built: BTreeMap<_, _> = filled().zip(builders).map(|((column, ..), b)| (*column, b.finish())).collect();
    let arrays = columns.iter().filter_map(|(column, ..)| built.get(resolve_column(name, column)).cloned()).collect();
    RecordBatch::try_new(schema(name, all), arrays).map_err(|_| broken())
}
