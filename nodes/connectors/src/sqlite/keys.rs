//! Primary keys and unique sets, as far as they hold for the returned values.
//!
//! SQLite enforces uniqueness of stored values, and allows NULLs in most primary keys. A set is reported only if its
//! columns cannot be NULL and two different stored values are never returned as the same one, as long as they have
//! the canonical form of their type. Plans rely on keys only where that is enforced or verified.

use arrow::datatypes::DataType;
use rusqlite::Connection;

use super::{
    affinity::Affinity,
    schema::{Column, Table},
};

/// One index.
pub(super) struct Index {
    pub(super) name: String,
    pub(super) unique: bool,
    /// Whether it enforces the primary key.
    pub(super) primary: bool,
    /// Whether it covers only some rows.
    pub(super) partial: bool,
    /// Key columns in order; `None` for an expression.
    pub(super) columns: Vec<Option<String>>,
    /// Whether its first column has the collation `BINARY`.
    pub(super) is_binary: bool,
}

pub(super) fn indexes(connection: &Connection, table: &Table) -> rusqlite::Result<Vec<Index>> {
    let mut list = connection
        .prepare("SELECT name, \"unique\", origin = 'pk', partial FROM pragma_index_list(?1, 'main') ORDER BY seq")?;
    let mut parts = connection
        .prepare("SELECT name, coll IS 'BINARY' FROM pragma_index_xinfo(?1, 'main') WHERE key = 1 ORDER BY seqno")?;
    let rows = list.query_map([&table.name], |row| {
        Ok(Index {
            name: row.get(0)?,
            unique: row.get(1)?,
            primary: row.get(2)?,
            partial: row.get(3)?,
            columns: Vec::new(),
            is_binary: false,
        })
    })?;
    let mut indexes: Vec<Index> = rows.collect::<rusqlite::Result<_>>()?;
    for index in &mut indexes {
        let parts = parts.query_map([&index.name], |row| Ok((row.get(0)?, row.get(1)?)))?;
        let parts: Vec<(Option<String>, bool)> = parts.collect::<rusqlite::Result<_>>()?;
        index.is_binary = parts.first().is_some_and(|(_, is_binary)| *is_binary);
        index.columns = parts.into_iter().map(|(column, _)| column).collect();
    }
    Ok(indexes)
}

/// The primary key, in key order.
pub(super) fn primary(columns: &[Column]) -> Vec<String> {
    let mut key: Vec<&Column> = columns.iter().filter(|column| column.key > 0).collect();
    key.sort_by_key(|column| column.key);
    if key.iter().all(|column| identifies(column)) {
        key.into_iter().map(|column| column.name.clone()).collect()
    } else {
        Vec::new()
    }
}

/// Further unique sets, sorted.
pub(super) fn unique(columns: &[Column], indexes: &[Index]) -> Vec<Vec<String>> {
    let holds = |name: &String| columns.iter().any(|column| column.name == *name && identifies(column));
    let mut sets: Vec<Vec<String>> = indexes
        .iter()
        .filter(|index| index.unique && !index.primary && !index.partial)
        .filter_map(|index| index.columns.iter().cloned().collect::<Option<Vec<String>>>())
        .filter(|names| !names.is_empty() && names.iter().all(holds))
        .collect();
    sets.sort();
    sets.dedup();
    sets
}

/// Never NULL, and different stored values stay different.
fn identifies(column: &Column) -> bool {
    let Some(data_type) = &column.data_type else { return false };
    column.not_null
        && match data_type {
            DataType::Timestamp(..) => false,
            DataType::Decimal128(..) => {
                matches!(column.affinity, Affinity::Integer | Affinity::Real | Affinity::Numeric)
            }
            _ => true,
        }
}
