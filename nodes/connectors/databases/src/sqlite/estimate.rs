//! Estimates rows and distinct values at a bounded cost: from `ANALYZE` if it has been run, else by counting up to a
//! limit.

use std::collections::BTreeMap;

use greylag_protocol::name::quote_identifier;
use rusqlite::{Connection, OptionalExtension};

use super::{keys::Index, table::Table};

/// Maximum rows to count; beyond it, the number is estimated. Takes some milliseconds.
const COUNTED_ROWS_MAX: u64 = 100_000;

#[derive(Default)]
pub(super) struct Statistics {
    pub(super) rows: Option<u64>,
    /// Distinct values by column.
    pub(super) distinct: BTreeMap<String, u64>,
    /// Least and greatest integer of columns that an index begins with.
    pub(super) ranges: BTreeMap<String, (i64, i64)>,
}

/// `rowid` is the column that is an alias of the rowid.
pub(super) fn statistics(
    connection: &Connection,
    table: &Table,
    indexes: &[Index],
    rowid: Option<&String>,
) -> rusqlite::Result<Statistics> {
    let mut statistics = Statistics::default();
    // Counting a view runs it, which may take any time.
    if table.view {
        return Ok(statistics);
    }
    for (index, figures) in analysed(connection, table)? {
        statistics.rows = statistics.rows.max(figures.first().copied());
        let (Some(index), [rows, equal, ..]) = (indexes.iter().find(|i| Some(&i.name) == index.as_ref()), &figures[..])
        else {
            continue;
        };
        if let (Some(Some(column)), false) = (index.columns.first(), index.partial) {
            statistics.distinct.insert(column.clone(), rows.div_ceil((*equal).max(1)));
        }
    }
    if statistics.rows.is_none() {
        statistics.rows = Some(counted(connection, table)?);
    }
    for index in indexes.iter().filter(|index| index.unique && !index.partial) {
        if let ([Some(column)], Some(rows)) = (&index.columns[..], statistics.rows) {
            statistics.distinct.entry(column.clone()).or_insert(rows);
        }
    }
    // SQLite would sort the whole table for a column whose index has another collation.
    let sorted = indexes.iter().filter(|index| index.is_binary && !index.partial);
    for column in sorted.filter_map(|index| index.columns.first()?.as_ref()).chain(rowid) {
        if let Some(range) = range(connection, table, column)? {
            statistics.ranges.insert(column.clone(), range);
        }
    }
    Ok(statistics)
}

/// Reads both ends of an index. `None` if they are not integers. NULL comes first, so it is left out.
fn range(connection: &Connection, table: &Table, column: &str) -> rusqlite::Result<Option<(i64, i64)>> {
    let column = quote_identifier(column);
    let table = quote_identifier(&table.name);
    let end = |order: &str| {
        let sql = format!(
            "SELECT CASE typeof({column}) WHEN 'integer' THEN {column} END FROM main.{table} \
             WHERE {column} IS NOT NULL ORDER BY {column} COLLATE BINARY {order} LIMIT 1"
        );
        connection.query_row(&sql, [], |row| row.get::<_, Option<i64>>(0)).optional().map(Option::flatten)
    };
    Ok(end("ASC")?.zip(end("DESC")?))
}

/// The results of `ANALYZE`: by index (`None` for the table itself), the number of rows, then the mean number of rows
/// that agree on the first column, on the first two, and so on (<https://www.sqlite.org/fileformat2.html#stat1tab>).
fn analysed(connection: &Connection, table: &Table) -> rusqlite::Result<Vec<(Option<String>, Vec<u64>)>> {
    let there: Option<i64> = connection
        .query_row("SELECT 1 FROM main.sqlite_schema WHERE name = 'sqlite_stat1'", [], |row| row.get(0))
        .optional()?;
    if there.is_none() {
        return Ok(Vec::new());
    }
    let mut statement = connection
        .prepare("SELECT idx, stat FROM main.sqlite_stat1 WHERE tbl = ?1 AND typeof(stat) = 'text' ORDER BY idx")?;
    let rows = statement.query_map([&table.name], |row| {
        let figures: String = row.get(1)?;
        Ok((row.get(0)?, figures.split(' ').map_while(|figure| figure.parse().ok()).collect()))
    })?;
    rows.collect()
}

/// Exact up to [`COUNTED_ROWS_MAX`]. Beyond it, the range of rowids, which is too large after deletions; for tables
/// without rowids, the limit itself.
fn counted(connection: &Connection, table: &Table) -> rusqlite::Result<u64> {
    let name = quote_identifier(&table.name);
    let one = |sql: String| connection.query_row(&sql, [], |row| row.get::<_, Option<i64>>(0));
    let rows = one(format!("SELECT count(*) FROM (SELECT 1 FROM main.{name} LIMIT {COUNTED_ROWS_MAX})"))?;
    let rows = rows.and_then(|rows| u64::try_from(rows).ok()).unwrap_or_default();
    if rows < COUNTED_ROWS_MAX || table.without_rowid {
        return Ok(rows);
    }
    // May fail if a column is named `rowid`.
    let first = one(format!("SELECT min(rowid) FROM main.{name}"));
    let last = one(format!("SELECT max(rowid) FROM main.{name}"));
    match (first, last) {
        (Ok(Some(first)), Ok(Some(last))) => Ok(last.abs_diff(first).saturating_add(1).max(rows)),
        _ => Ok(rows),
    }
}
