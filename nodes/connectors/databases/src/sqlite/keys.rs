//! Foreign keys as declared; primary keys and unique sets as far as they hold for the returned values.
//!
//! SQLite enforces uniqueness of stored values, and allows NULLs in most primary keys. A set is reported only if its
//! columns cannot be NULL and two different stored values are never returned as the same one, as long as they have
//! the canonical form of their type. Plans rely on keys only where that is enforced or verified.

use std::collections::BTreeMap;

use arrow::datatypes::DataType;
use greylag_protocol::schema::ForeignKey;
use rusqlite::Connection;

use super::{
    affinity::Affinity,
    table::{Column, SCHEMA, Table},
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

/// SQLite keeps no names of keys, and other names as the declaration spells them. A declaration without columns refers
/// to the primary key. Keys that refer to nothing are left out.
pub(super) fn read_foreign_keys(connection: &Connection, table: &Table) -> rusqlite::Result<Vec<ForeignKey>> {
    let mut list = connection.prepare(
        "SELECT k.id, r.name, k.\"from\", (SELECT c.name FROM pragma_table_info(r.name, 'main') AS c \
            WHERE iif(k.\"to\" IS NULL, c.pk = k.seq + 1, c.name = k.\"to\" COLLATE NOCASE)), k.on_update, k.on_delete \
         FROM pragma_foreign_key_list(?1, 'main') AS k \
         JOIN main.sqlite_schema AS r ON r.type = 'table' AND r.name = k.\"table\" COLLATE NOCASE \
         ORDER BY k.id DESC, k.seq",
    )?;
    let mut rows = list.query([&table.name])?;
    let mut keys = Vec::new();
    while let Some(row) = rows.next()? {
        let column = ForeignKey {
            name: row.get::<_, i64>(0)?.to_string(),
            referenced_schema: SCHEMA.to_owned(),
            referenced_table: row.get(1)?,
            columns: vec![(row.get(2)?, row.get::<_, Option<String>>(3)?.unwrap_or_default())],
            on_update: row.get(4)?,
            on_delete: row.get(5)?,
        };
        column.append_to(&mut keys);
    }
    keys.retain(|key| key.columns.iter().all(|(_, referenced)| !referenced.is_empty()));
    let mut taken = BTreeMap::<String, usize>::new();
    for key in &mut keys {
        let columns: Vec<&str> = key.columns.iter().map(|(column, _)| column.as_str()).collect();
        let name = format!("{}_{}_fkey", table.name, columns.join("_"));
        let earlier = *taken.entry(name.clone()).and_modify(|count| *count += 1).or_default();
        key.name = if earlier == 0 { name } else { format!("{name}{earlier}") };
    }
    Ok(keys)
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
