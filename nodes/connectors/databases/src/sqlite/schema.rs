//! Reads the schema of a file from SQLite's own catalog: tables, views, columns, keys and estimates.

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Field, Schema};
use greylag_connectors_base::exact::DOUBLE_DIGITS;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    schema::{NativeColumn, TableSchema, WireSchema},
};
use rusqlite::{Connection, OptionalExtension};

use super::{
    Settings,
    affinity::{Affinity, arrow_type},
    estimate,
    fault::fault,
    infer, keys,
    session::{Read, Session},
    table::{Column, SCHEMA, Table},
};
use crate::definition::named;

/// All tables and views, sorted by name. Reads the catalog in one transaction, so that it is consistent.
pub(super) fn describe(session: &Session, settings: &Settings) -> Result<Vec<TableSchema>> {
    let connection = session.connection();
    // Rolled back when dropped.
    let _transaction = connection.unchecked_transaction().map_err(fault)?;
    let mut described = Vec::new();
    for (table, mut columns) in survey(connection, settings)? {
        infer::complete(session, &table, &mut columns);
        described.push(describe_table(connection, &table, &columns, settings)?);
    }
    Ok(described)
}

/// Returns whether the rows of a table now give one of these columns another type than it was planned with.
pub(super) fn infers_other_types(session: &Session, settings: &Settings, name: &str, planned: &Schema) -> bool {
    let mut tables = survey(session.connection(), settings).into_iter().flatten();
    let Some((table, mut columns)) = tables.find(|(table, _)| table.name == name) else { return false };
    infer::complete(session, &table, &mut columns);
    columns.iter().filter(|column| column.inferred).any(|column| {
        planned.field_with_name(&column.name).is_ok_and(|field| Some(field.data_type()) != column.data_type.as_ref())
    })
}

/// Columns whose `order_is_binary` holds only because their values are checked, with their types.
pub(super) fn promised(session: &Session, settings: &Settings) -> Result<BTreeMap<Read, DataType>> {
    let mut promised = BTreeMap::new();
    for (table, columns) in survey(session.connection(), settings)? {
        for column in columns {
            if let Some(data_type) = &column.data_type
                && order(&table, &column, data_type, settings.verifies(&table.name)) == Order::IfVerified
            {
                promised.insert((table.name.clone(), column.name), data_type.clone());
            }
        }
    }
    Ok(promised)
}

fn survey(connection: &Connection, settings: &Settings) -> Result<Vec<(Table, Vec<Column>)>> {
    let utf8 = text_is_utf8(connection).map_err(fault)?;
    let mut survey = Vec::new();
    for table in tables(connection).map_err(fault)? {
        if let Some(columns) = skip_refused(&table, "columns", columns(connection, &table, settings, utf8))? {
            check_declarations(&table, &columns, settings)?;
            survey.push((table, columns));
        }
    }
    Ok(survey)
}

/// `None` if the fault lies with this table: it is damaged, or needs a module, function or collation of its application.
fn skip_refused<T>(table: &Table, part: &str, read: rusqlite::Result<T>) -> Result<Option<T>> {
    match read.map_err(fault) {
        Err(error) if error.code == ErrorCode::SourceRefused => {
            tracing::warn!(table = table.name, part, %error, "skipping what cannot be read of a table");
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn describe_table(
    connection: &Connection,
    table: &Table,
    columns: &[Column],
    settings: &Settings,
) -> Result<TableSchema> {
    let indexes = skip_refused(table, "indexes", keys::indexes(connection, table))?.unwrap_or_default();
    let rowid = columns.iter().find(|column| column.rowid).map(|column| &column.name);
    let statistics = estimate::statistics(connection, table, &indexes, rowid);
    let statistics = skip_refused(table, "statistics", statistics)?.unwrap_or_default();
    let mut fields = Vec::new();
    let mut native = Vec::new();
    let mut unsupported = Vec::new();
    for column in columns {
        let type_name = if column.declared.is_empty() { "no type" } else { &column.declared };
        let Some(data_type) = &column.data_type else {
            unsupported.push((column.name.clone(), type_name.to_owned()));
            continue;
        };
        fields.push(Field::new(&column.name, data_type.clone(), !column.not_null));
        native.push(NativeColumn {
            type_name: type_name.to_owned(),
            order_is_binary: order(table, column, data_type, settings.verifies(&table.name)) != Order::Unknown,
            distinct: if column.rowid { statistics.rows } else { statistics.distinct.get(&column.name).copied() },
            range: if data_type.is_integer() { statistics.ranges.get(&column.name).copied() } else { None },
            nulls: None,
            comment: None,
        });
    }
    let mut marked =
        WireSchema::from(Schema::new(fields)).with_generation(&read_generation(connection).map_err(fault)?);
    if text_is_utf8(connection).map_err(fault)? {
        marked = marked.with_encoding("UTF8");
    }
    if table.view {
        marked = marked.mark_volatile();
    }
    Ok(TableSchema {
        schema: SCHEMA.to_owned(),
        name: table.name.clone(),
        columns: marked,
        native,
        primary_key: keys::primary(columns),
        unique: keys::unique(columns, &indexes),
        foreign_keys: skip_refused(table, "foreign keys", keys::read_foreign_keys(connection, table))?
            .unwrap_or_default(),
        rows: statistics.rows,
        bytes: None,
        row_groups: None,
        definition: definition(connection, &table.name).map_err(fault)?,
        unsupported,
        comment: None,
    })
}

/// SQLite gives a table no id, so every change of the file's schema may have replaced it.
fn read_generation(connection: &Connection) -> rusqlite::Result<String> {
    let version: i64 = connection.query_row("PRAGMA schema_version", [], |row| row.get(0))?;
    Ok(version.to_string())
}

/// Identifies the SQL that created the table and its indexes.
pub(super) fn definition(connection: &Connection, table: &str) -> rusqlite::Result<String> {
    let mut statement = connection.prepare_cached(
        "SELECT group_concat(sql, ';') FROM (SELECT sql FROM main.sqlite_schema \
         WHERE tbl_name = ?1 COLLATE NOCASE AND type <> 'trigger' ORDER BY type, name)",
    )?;
    // Comments and default values may be in any encoding.
    statement.query_row([table], |row| {
        Ok(named(SCHEMA, table, &String::from_utf8_lossy(row.get_ref(0)?.as_bytes().unwrap_or_default())))
    })
}

/// Why SQLite's comparisons of a column agree with Arrow's, if they do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// The file cannot hold a value that is compared differently.
    Enforced,
    /// The comparisons agree if every stored value has the right storage class, which is checked before each use.
    IfVerified,
    Unknown,
}

fn order(table: &Table, column: &Column, data_type: &DataType, verified: bool) -> Order {
    if table.view || column.inferred {
        return Order::Unknown;
    }
    if column.rowid && *data_type == DataType::Int64 {
        return Order::Enforced;
    }
    let numeric = matches!(column.affinity, Affinity::Integer | Affinity::Real | Affinity::Numeric);
    // With another affinity, SQLite would turn a literal into text or a number before it compares.
    let agrees = match data_type {
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64 => numeric,
        DataType::Boolean | DataType::Float64 => numeric,
        // Stored as doubles, which distinguish decimals up to that many digits.
        DataType::Decimal128(precision, _) => numeric && *precision <= DOUBLE_DIGITS,
        DataType::Utf8 => column.binary_text && matches!(column.affinity, Affinity::Text | Affinity::Blob),
        // A canonical date never looks like a number, so any affinity leaves it alone.
        DataType::Date32 => column.binary_text,
        DataType::Binary => true,
        // The same instant can be written in several ways.
        _ => false,
    };
    match (agrees, table.strict && !column.overridden, verified) {
        (true, true, _) => Order::Enforced,
        (true, false, true) => Order::IfVerified,
        _ => Order::Unknown,
    }
}

fn tables(connection: &Connection) -> rusqlite::Result<Vec<Table>> {
    let mut statement = connection.prepare(
        "SELECT name, type <> 'table', wr, strict, type = 'virtual' FROM pragma_table_list \
         WHERE schema = 'main' AND type IN ('table', 'view', 'virtual') \
         AND substr(name, 1, 7) <> 'sqlite_' ORDER BY name",
    )?;
    let rows = statement.query_map([], |row| {
        Ok(Table {
            name: row.get(0)?,
            view: row.get(1)?,
            without_rowid: row.get(2)?,
            strict: row.get(3)?,
            is_virtual: row.get(4)?,
        })
    })?;
    // No statement could name a table whose name is not UTF-8.
    rows.filter(|row| !matches!(row, Err(rusqlite::Error::FromSqlConversionFailure(..)))).collect()
}

fn columns(connection: &Connection, table: &Table, settings: &Settings, utf8: bool) -> rusqlite::Result<Vec<Column>> {
    let mut statement = connection
        .prepare("SELECT name, type, \"notnull\", pk FROM pragma_table_xinfo(?1, 'main') WHERE hidden <> 1")?;
    let rows = statement.query_map([&table.name], |row| {
        let name: String = row.get(0)?;
        let declared: String = row.get(1)?;
        let overridden = settings.types.get(&table.name, &name).cloned();
        Ok(Column {
            affinity: Affinity::of(&declared),
            not_null: row.get(2)?,
            key: row.get(3)?,
            rowid: false,
            inferred: false,
            overridden: overridden.is_some(),
            data_type: overridden.or_else(|| arrow_type(&declared)),
            binary_text: false,
            name,
            declared,
        })
    })?;
    let mut columns: Vec<Column> = rows.collect::<rusqlite::Result<_>>()?;
    if table.view {
        // NOT NULL and collations of the underlying tables do not apply to a view's columns.
        for column in &mut columns {
            column.not_null = false;
            if column.affinity == Affinity::Blob && !column.overridden {
                // SQLite reports BLOB for a column that may hold anything.
                column.data_type = None;
            }
        }
        return Ok(columns);
    }
    for column in &mut columns {
        let (_, collation, ..) = connection.column_metadata(Some(SCHEMA), table.name.as_str(), column.name.as_str())?;
        column.binary_text = utf8 && collation.is_some_and(|name| name.to_bytes().eq_ignore_ascii_case(b"BINARY"));
    }
    if let Some(at) = rowid_alias(connection, table, &columns)? {
        columns[at].rowid = true;
        columns[at].not_null = true;
    }
    Ok(columns)
}

/// The column that is an alias of the rowid: the only one of the key, declared exactly `INTEGER`, and without an index
/// of its own (`INTEGER PRIMARY KEY DESC` has one: <https://www.sqlite.org/lang_createtable.html#rowid>).
fn rowid_alias(connection: &Connection, table: &Table, columns: &[Column]) -> rusqlite::Result<Option<usize>> {
    let mut key = columns.iter().enumerate().filter(|(_, column)| column.key > 0);
    let Some((at, column)) = key.next() else { return Ok(None) };
    if key.next().is_some() || table.without_rowid {
        return Ok(None);
    }
    if !column.declared.eq_ignore_ascii_case("INTEGER") {
        return Ok(None);
    }
    let index: Option<i64> = connection
        .query_row("SELECT 1 FROM pragma_index_list(?1, 'main') WHERE origin = 'pk'", [&table.name], |row| row.get(0))
        .optional()?;
    Ok(index.is_none().then_some(at))
}

fn text_is_utf8(connection: &Connection) -> rusqlite::Result<bool> {
    let encoding: String = connection.query_row("PRAGMA encoding", [], |row| row.get(0))?;
    Ok(encoding == "UTF-8")
}

/// Refuses a declared type for a missing column, which would otherwise go unnoticed.
fn check_declarations(table: &Table, columns: &[Column], settings: &Settings) -> Result<()> {
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    match settings.types.stray(&table.name, &names) {
        None => Ok(()),
        Some(stray) => {
            Err(MeshError::invalid_resource(format!("option `types`: table `{}` has no column `{stray}`", table.name)))
        }
    }
}
