//! The types that a column of a system table can have, and the Rust types that stand for them in a row.

use arrow::datatypes::{DataType, TimeUnit};

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// An unsigned integer of 64 bits.
    Count,
    /// An unsigned integer of 32 bits.
    Small,
    Flag,
    /// A timestamp in UTC, with milliseconds.
    Time,
    /// A floating-point number of 64 bits.
    Real,
}

impl Kind {
    pub fn arrow(self) -> DataType {
        match self {
            Self::Text => DataType::Utf8,
            Self::Count => DataType::UInt64,
            Self::Small => DataType::UInt32,
            Self::Real => DataType::Float64,
            Self::Flag => DataType::Boolean,
            Self::Time => DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())),
        }
    }
}

/// A column's name, its type, and whether it may be NULL.
pub type Column = (&'static str, Kind, bool);

/// The value of a timestamp column, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub struct UnixMs(pub u64);

/// One value of a row, on its way into a batch.
#[derive(Debug, Clone, Copy)]
pub enum Cell<'a> {
    Null,
    Text(&'a str),
    Count(u64),
    Small(u32),
    Flag(bool),
    Time(UnixMs),
    Real(f64),
}

/// A Rust type that a field of a row can have. It determines the type and the nullability of the column.
pub trait Value {
    const KIND: Kind;
    const IS_NULLABLE: bool = false;

    fn to_cell(&self) -> Cell<'_>;
}

impl Value for String {
    const KIND: Kind = Kind::Text;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Text(self)
    }
}

impl Value for &'static str {
    const KIND: Kind = Kind::Text;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Text(self)
    }
}

impl Value for u64 {
    const KIND: Kind = Kind::Count;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Count(*self)
    }
}

impl Value for u32 {
    const KIND: Kind = Kind::Small;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Small(*self)
    }
}

impl Value for f64 {
    const KIND: Kind = Kind::Real;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Real(*self)
    }
}

impl Value for bool {
    const KIND: Kind = Kind::Flag;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Flag(*self)
    }
}

impl Value for UnixMs {
    const KIND: Kind = Kind::Time;

    fn to_cell(&self) -> Cell<'_> {
        Cell::Time(*self)
    }
}

impl<T: Value> Value for Option<T> {
    const KIND: Kind = T::KIND;
    const IS_NULLABLE: bool = true;

    fn to_cell(&self) -> Cell<'_> {
        match self {
            Some(value) => value.to_cell(),
            None => Cell::Null,
        }
    }
}
