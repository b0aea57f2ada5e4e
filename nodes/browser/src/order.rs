//! Sorts the rows of a result by one column.

use std::borrow::Cow;

use arrow::datatypes::i256;
use greylag_protocol::{
    Result,
    text::{csv::spell_value, text_at},
};

use crate::{table::Table, value::rank_value};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key<'a> {
    Rank(i256),
    /// Ordered by code points, as the mesh does.
    Text(Cow<'a, str>),
}

/// Equal values keep their order of arrival, and NULL is last in both directions.
pub(crate) fn sort_rows(table: &Table, column: usize, descending: bool) -> Result<Vec<u32>> {
    let field = table.find_field(column)?;
    let (mut keys, mut nulls) = (Vec::with_capacity(table.rows), Vec::new());
    for ((array, row), number) in table.scan_column(column).zip(0u32..) {
        let key = if array.is_null(row) {
            None
        } else if let Some(text) = text_at(array, row) {
            Some(Key::Text(text.into()))
        } else if let Some(rank) = rank_value(array, row) {
            Some(Key::Rank(rank))
        } else {
            spell_value(array, row, field)?.map(|text| Key::Text(text.into()))
        };
        match key {
            Some(key) => keys.push((key, number)),
            None => nulls.push(number),
        }
    }
    keys.sort_unstable_by(|a, b| if descending { b.0.cmp(&a.0) } else { a.0.cmp(&b.0) }.then(a.1.cmp(&b.1)));
    Ok(keys.into_iter().map(|(_, number)| number).chain(nulls).collect())
}
