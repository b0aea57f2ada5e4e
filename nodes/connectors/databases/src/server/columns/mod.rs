//! Arrow columns that are filled value by value from a server's rows. A value has any type `V`: the bytes of a binary
//! format, or a driver's own type. Each connector interprets its values through small implementations of `Read` and
//! `Spell`.
//!
//! INVARIANT: a value that does not fit its column is an error that names the column.

mod batch;
mod bytes;
mod primitive;

use arrow::array::ArrayRef;

#[cfg(test)]
pub(crate) use batch::BATCH_BYTES_MAX;
pub(crate) use batch::BatchBuilder;
pub(crate) use bytes::{Plain, Spell, bytes, text};
pub(crate) use primitive::{Booleans, Primitive, Read};

/// Why a value was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Misfit {
    /// The value violates the server's protocol.
    Malformed,
    /// NULL in a column that is NOT NULL.
    Null,
    /// The Arrow type cannot hold it. Describes the value.
    Range(&'static str),
}

/// One column being filled.
pub(crate) trait Column<V: ?Sized>: Send {
    fn value(&mut self, value: &V) -> Result<(), Misfit>;
    fn null(&mut self);
    /// The values added since the last call.
    fn finish(&mut self) -> Result<ArrayRef, Misfit>;
}
