//! Infers the types of columns whose declaration does not determine one: computed columns of views, columns without a
//! type, `ANY`, `UUID`. Each gets the narrowest type that fits all rows that exist.
//!
//! INVARIANT: an inferred type is never relied on. A later value that does not fit is refused when it is read, as in
//! any other column, and SQLite's own order of such a column is never used.

use arrow::datatypes::DataType;
use greylag_protocol::name::quote_identifier;
use rusqlite::types::ValueRef;

use super::{
    affinity::Affinity,
    session::Session,
    table::{Column, SCHEMA, Table},
};

/// Maximum instructions of SQLite's virtual machine to read one table: some hundredths of a second. A view may take
/// longer; then the rows read so far decide.
const LOOK_OPS_MAX: u32 = 4 << 20;
/// Doubles hold every integer up to this one.
const DOUBLE_INTEGER_MAX: u64 = 1 << f64::MANTISSA_DIGITS;
/// Holds every integer, and fractions beside them.
const WIDE_NUMBER: DataType = DataType::Decimal128(38, 15);

/// Storage classes seen in a column.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Seen {
    integer: bool,
    /// An integer that a double may not hold.
    wide: bool,
    real: bool,
    text: bool,
    blob: bool,
}

impl Seen {
    fn note(&mut self, value: ValueRef<'_>) {
        match value {
            ValueRef::Null => {}
            ValueRef::Integer(integer) => {
                self.integer = true;
                self.wide |= integer.unsigned_abs() > DOUBLE_INTEGER_MAX;
            }
            ValueRef::Real(_) => self.real = true,
            ValueRef::Text(_) => self.text = true,
            ValueRef::Blob(_) => self.blob = true,
        }
    }

    fn data_type(self) -> DataType {
        match self {
            Self { blob: true, .. } => DataType::Binary,
            Self { text: true, .. } => DataType::Utf8,
            Self { real: true, wide: true, .. } => WIDE_NUMBER,
            Self { real: true, .. } => DataType::Float64,
            Self { integer: true, .. } => DataType::Int64,
            _ => DataType::Null,
        }
    }
}

/// Infers types for the columns that have none. Blocks.
pub(super) fn complete(session: &Session, table: &Table, columns: &mut [Column]) {
    let unknown: Vec<&mut Column> =
        columns.iter_mut().filter(|column| column.data_type.is_none() || is_bare_decimal(column)).collect();
    if unknown.is_empty() {
        return;
    }
    let names: Vec<String> = unknown.iter().map(|column| quote_identifier(&column.name)).collect();
    let sql = format!("SELECT {} FROM {SCHEMA}.{}", names.join(", "), quote_identifier(&table.name));
    let Some((seen, saw_all)) = session.briefly(LOOK_OPS_MAX, || look(session, &sql, names.len())) else { return };
    for (column, seen) in unknown.into_iter().zip(seen) {
        if is_bare_decimal(column) && !seen.wide {
            continue;
        }
        column.data_type = Some(match seen.data_type() {
            // Only a column without a declaration waits for its first value, and only if that would be found.
            // The columns of FTS tables cannot have a declaration.
            DataType::Null if !saw_all || table.is_virtual || column.affinity != Affinity::Blob => DataType::Utf8,
            data_type => data_type,
        });
        column.inferred = true;
    }
}

/// `DECIMAL` without digits, as Django declares it, is a double unless its integers are too long for one.
fn is_bare_decimal(column: &Column) -> bool {
    column.affinity == Affinity::Numeric && column.data_type == Some(DataType::Float64) && !column.overridden
}

/// Storage classes in the rows that can be read in time, and whether those are all. `None` if not even one can be.
fn look(session: &Session, sql: &str, width: usize) -> Option<(Vec<Seen>, bool)> {
    let mut statement = session.connection().prepare(sql).ok()?;
    let mut rows = statement.raw_query();
    let mut seen = vec![Seen::default(); width];
    let mut is_first = true;
    loop {
        match rows.next() {
            Ok(Some(row)) => {
                for (at, seen) in seen.iter_mut().enumerate() {
                    seen.note(row.get_ref(at).ok()?);
                }
            }
            Ok(None) => return Some((seen, true)),
            Err(_) if is_first => return None,
            Err(_) => return Some((seen, false)),
        }
        is_first = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_narrowest_type_with_room_for_all_is_taken() {
        use ValueRef::{Blob, Integer, Null, Real, Text};
        for (classes, expected) in [
            (&[Null][..], DataType::Null),
            (&[Integer(1), Null], DataType::Int64),
            (&[Real(0.5), Integer(1)], DataType::Float64),
            (&[Real(0.5), Integer(i64::MAX)], WIDE_NUMBER),
            (&[Text(b"a"), Integer(1), Real(0.5)], DataType::Utf8),
            (&[Blob(b"a"), Text(b"a")], DataType::Binary),
        ] {
            let mut seen = Seen::default();
            classes.iter().for_each(|class| seen.note(*class));
            assert_eq!(seen.data_type(), expected, "{classes:?}");
        }
    }
}
