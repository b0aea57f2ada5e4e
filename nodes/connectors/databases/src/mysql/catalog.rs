//! Reads from `information_schema` what a MySQL or MariaDB server offers: tables and views of the exposed databases
//! that the account may read, their columns, keys and estimates.
//!
//! INVARIANT: a column is reported as NOT NULL, and a set of columns as a key, only if the table's storage engine
//! enforces both. Views and engines that fetch rows from elsewhere have neither.

use std::collections::{BTreeMap, BTreeSet};

use arrow::datatypes::{DataType, Field, Schema};
use greylag_protocol::{
    MeshError, Result, SourceName,
    schema::{Dialect, ForeignKey, NativeColumn, SourceSchema, TableSchema, WireSchema},
};
use mysql_async::Row;

use super::{
    definition, foreign_keys,
    ranges::{self, Ranged},
    row::text,
    session::{Session, Table},
    types::Declared,
};
use crate::server::comment;

/// Storage engines that store the rows themselves and enforce keys and NOT NULL.
const ENFORCING_ENGINES: [&str; 7] = ["innodb", "aria", "myisam", "memory", "rocksdb", "ndbcluster", "ndb"];
/// Storage engines whose tables a snapshot holds.
const SNAPSHOT_ENGINES: [&str; 2] = ["innodb", "rocksdb"];
const PRIMARY: &str = "PRIMARY";

/// Reads the whole catalog. `source.table` refers to the first of `schemas`. `explicit` says that they are configured,
/// so each must exist.
pub(super) async fn read(
    session: &mut Session,
    source: &SourceName,
    schemas: &[String],
    explicit: bool,
) -> Result<SourceSchema> {
    let names = schemas.iter().map(|name| literal(name)).collect::<Vec<_>>().join(", ");
    if explicit {
        check_schemas(session, schemas, &names).await?;
    }
    let mut tables: BTreeMap<(String, String), Building> = BTreeMap::new();
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE, ENGINE, TABLE_ROWS, DATA_LENGTH, TABLE_COMMENT, \
            UNIX_TIMESTAMP(CREATE_TIME) \
         FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA IN ({names}) AND TABLE_TYPE <> 'SEQUENCE'"
    );
    for row in session.rows(&sql).await? {
        tables.insert(key(&row), Building::new(&row));
    }
    // CARDINALITY of an index's first column is that column's number of distinct values.
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, INDEX_NAME, NON_UNIQUE, COLUMN_NAME, SUB_PART, SEQ_IN_INDEX, CARDINALITY, \
            known.* FROM information_schema.STATISTICS AS known WHERE TABLE_SCHEMA IN ({names}) \
         ORDER BY TABLE_SCHEMA, TABLE_NAME, INDEX_NAME, SEQ_IN_INDEX"
    );
    for row in session.rows(&sql).await? {
        if let Some(table) = tables.get_mut(&key(&row)) {
            table.index_column(&row);
        }
    }
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, IS_NULLABLE, DATA_TYPE, COLUMN_TYPE, NUMERIC_PRECISION, \
            NUMERIC_SCALE, CHARACTER_SET_NAME, COLLATION_NAME, COLUMN_COMMENT, PRIVILEGES \
         FROM information_schema.COLUMNS WHERE TABLE_SCHEMA IN ({names}) \
         ORDER BY TABLE_SCHEMA, TABLE_NAME, ORDINAL_POSITION"
    );
    for row in session.rows(&sql).await? {
        if let Some(table) = tables.get_mut(&key(&row)) {
            // Columns are listed with any privilege, also if the account may only write them.
            if text(&row, 11).contains("select") { table.column(&row) } else { table.has_denied_columns = true }
        }
    }
    for (table, column) in foreign_keys::read_columns(session, &names).await? {
        if let Some(table) = tables.get_mut(&table) {
            column.append_to(&mut table.foreign_keys);
        }
    }
    // A broken view has no columns at all. It stays, so that a query gets the server's explanation.
    tables.retain(|_, table| !table.has_denied_columns || !table.fields.is_empty());
    let enforced: Vec<_> = tables.iter().filter(|(_, table)| table.enforced).map(|(name, _)| name.clone()).collect();
    for (name, definition) in definition::read(session, &enforced).await? {
        if let Some(table) = tables.get_mut(&name) {
            table.definition = definition;
        }
    }
    let ranged = tables.iter().flat_map(|(name, table)| table.ranged(name)).collect();
    for (name, column, range) in ranges::read(session, ranged).await? {
        if let Some(table) = tables.get_mut(&name) {
            table.range(&column, range);
        }
    }
    Ok(SourceSchema {
        source: source.clone(),
        kind: "mysql".into(),
        dialect: Dialect::MySql,
        version: session.version.clone(),
        default_schema: schemas.first().cloned().unwrap_or_default(),
        tables: tables.into_iter().map(|((schema, name), table)| table.finish(schema, name)).collect(),
    })
}

/// `names` are the schemas as a list of literals.
async fn check_schemas(session: &mut Session, schemas: &[String], names: &str) -> Result<()> {
    let sql = format!("SELECT SCHEMA_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME IN ({names})");
    let found = session.rows(&sql).await?;
    if let Some(missing) = schemas.iter().find(|name| !found.iter().any(|row| text(row, 0) == name.as_str())) {
        let message = format!("option `schemas`: the server has no database `{missing}` that the account may use");
        return Err(MeshError::invalid_resource(message));
    }
    Ok(())
}

fn key(row: &Row) -> (String, String) {
    (text(row, 0).into_owned(), text(row, 1).into_owned())
}

/// A table while its catalog rows are being read.
#[derive(Default)]
struct Building {
    enforced: bool,
    is_volatile: bool,
    has_denied_columns: bool,
    definition: String,
    /// The time at which the table was created. A table that takes its name has another one.
    generation: String,
    comment: Option<String>,
    rows: Option<u64>,
    bytes: Option<u64>,
    fields: Vec<Field>,
    native: Vec<NativeColumn>,
    unsupported: Vec<(String, String)>,
    /// Name of a unique index, and its columns.
    keys: Vec<(String, Vec<String>)>,
    foreign_keys: Vec<ForeignKey>,
    /// Unique indexes over expressions or column prefixes.
    partial: Vec<String>,
    distinct: BTreeMap<String, u64>,
    /// Columns that a sorted index begins with.
    sorted: BTreeSet<String>,
}

/// Whether the server can read the ends of an index. MariaDB and MySQL have different names for one that is switched off.
fn is_sorted(row: &Row) -> bool {
    let says = |name: &str, value: &str| {
        let at = row.columns_ref().iter().position(|column| column.name_str().eq_ignore_ascii_case(name));
        at.is_some_and(|at| text(row, at) == value)
    };
    says("INDEX_TYPE", "BTREE") && !says("IGNORED", "YES") && !says("IS_VISIBLE", "NO")
}

impl Building {
    fn new(row: &Row) -> Self {
        let engine = text(row, 3).to_ascii_lowercase();
        let is_view = text(row, 2).contains("VIEW");
        let number = |index: usize| if is_view { None } else { text(row, index).parse().ok() };
        Self {
            enforced: !is_view && ENFORCING_ENGINES.contains(&engine.as_str()),
            is_volatile: is_view || !SNAPSHOT_ENGINES.contains(&engine.as_str()),
            rows: number(4),
            bytes: number(5),
            // The comment of a view is the word VIEW.
            comment: if is_view { None } else { comment(&text(row, 6)) },
            generation: text(row, 7).into_owned(),
            ..Self::default()
        }
    }

    fn index_column(&mut self, row: &Row) {
        let index = text(row, 2).into_owned();
        let column = text(row, 4).into_owned();
        let is_first = text(row, 6) == "1";
        if is_first && is_sorted(row) {
            self.sorted.insert(column.clone());
        }
        if let (true, Ok(distinct)) = (is_first, text(row, 7).parse::<u64>()) {
            let best = self.distinct.entry(column.clone()).or_default();
            *best = distinct.max(*best);
        }
        if text(row, 3) != "0" {
            return;
        }
        if column.is_empty() || !text(row, 5).is_empty() {
            self.partial.push(index.clone());
        }
        match self.keys.last_mut() {
            Some((last, columns)) if *last == index => columns.push(column),
            _ => self.keys.push((index, vec![column])),
        }
    }

    fn column(&mut self, row: &Row) {
        let name = text(row, 2).into_owned();
        let column_type = text(row, 5).into_owned();
        let declared = Declared {
            data_type: text(row, 4).to_ascii_lowercase(),
            column_type: column_type.to_ascii_lowercase(),
            precision: text(row, 6).parse().ok(),
            scale: text(row, 7).parse().ok(),
            character_set: text(row, 8).into_owned(),
            collation: text(row, 9).into_owned(),
        };
        let Some(data_type) = declared.arrow() else {
            self.unsupported.push((name, column_type));
            return;
        };
        let not_null = self.enforced && text(row, 3) == "NO";
        self.fields.push(declared.mark_field(Field::new(&name, data_type, !not_null), &column_type));
        self.native.push(NativeColumn {
            type_name: column_type,
            order_is_binary: declared.order_is_binary(),
            distinct: self.distinct.get(&name).copied(),
            range: None,
            nulls: None,
            comment: comment(&text(row, 10)),
        });
    }

    /// Columns whose least and greatest value an index has at its ends.
    fn ranged(&self, name: &Table) -> Vec<Ranged> {
        let indexed = self.fields.iter().filter(|field| self.enforced && self.sorted.contains(field.name()));
        indexed.filter_map(|field| Ranged::of(name, self.rows, field)).collect()
    }

    fn range(&mut self, column: &str, range: (i64, i64)) {
        let mut columns = self.fields.iter().zip(&mut self.native);
        if let Some((_, native)) = columns.find(|(field, _)| field.name() == column) {
            native.range = Some(range);
        }
    }

    fn finish(self, schema: String, name: String) -> TableSchema {
        let not_null = |column: &String| self.fields.iter().any(|field| field.name() == column && !field.is_nullable());
        let mut primary_key = Vec::new();
        let mut unique = Vec::new();
        for (index, columns) in &self.keys {
            if !self.enforced || self.partial.contains(index) || !columns.iter().all(not_null) {
                continue;
            }
            if index == PRIMARY {
                primary_key = columns.clone();
            } else if !unique.contains(columns) {
                unique.push(columns.clone());
            }
        }
        // Zero dates are read as NULL, also where the server stores none.
        let fields = self.fields.into_iter().map(|field| match field.data_type() {
            DataType::Date32 | DataType::Timestamp(..) => field.with_nullable(true),
            _ => field,
        });
        let columns = WireSchema::from(Schema::new(fields.collect::<Vec<_>>())).with_generation(&self.generation);
        TableSchema {
            schema,
            name,
            columns: if self.is_volatile { columns.mark_volatile() } else { columns },
            native: self.native,
            primary_key,
            unique,
            foreign_keys: self.foreign_keys,
            rows: self.rows,
            bytes: self.bytes,
            row_groups: None,
            definition: self.definition,
            unsupported: self.unsupported,
            comment: self.comment,
        }
    }
}

/// Quotes a string literal. Names with a backslash or beyond ASCII are written in hexadecimal, because settings change
/// how they are read.
fn literal(text: &str) -> String {
    if text.contains('\\') || !text.is_ascii() {
        let hex: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        return format!("_utf8mb4 X'{hex}'");
    }
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_closed() {
        assert_eq!(literal("it's"), "'it''s'");
        assert_eq!(literal("a\\"), "_utf8mb4 X'615c'");
    }
}
