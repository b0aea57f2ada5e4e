//! Reads DuckDB's own catalog, and knows which of its types compare as the engine's do.

use std::collections::BTreeMap;

use adbc_core::Statement;
use arrow::datatypes::{DataType, Field, SchemaRef};
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    name::quote_identifier,
    schema::{NativeColumn, TableSchema},
    sql::{LexemeKind, split_lexemes},
};

use super::driver::Session;
use crate::{
    definition,
    server::comment,
    standard::catalog::{TablePlace, assemble_table, describe_column},
};

const COMPARED_ALIKE: [&str; 14] = [
    "BOOLEAN",
    "TINYINT",
    "SMALLINT",
    "INTEGER",
    "BIGINT",
    "UTINYINT",
    "USMALLINT",
    "UINTEGER",
    "UBIGINT",
    "DOUBLE",
    "DECIMAL",
    "DATE",
    "TIMESTAMP",
    "TIMESTAMP WITH TIME ZONE",
];

/// Types whose Arrow form loses a part of the value, or is DuckDB's own encoding.
const UNSUPPORTED: [&str; 6] = ["UHUGEINT", "TIME WITH TIME ZONE", "BIT", "BIGNUM", "VARINT", "VARIANT"];

/// A view's columns follow what it reads, so its definition is a digest of all tables and views. A macro may bring a
/// collation into a view unseen, so only the texts of tables are compared.
const TABLES: &str = "WITH own AS (
        SELECT schema_name, table_name, sql, estimated_size, comment, true AS is_table, table_oid
        FROM duckdb_tables() WHERE database_name = current_database()
        UNION ALL SELECT schema_name, view_name, sql, NULL, comment, false, view_oid
        FROM duckdb_views() WHERE database_name = current_database() AND NOT internal)
    SELECT schema_name, table_name, if(is_table, sql, sum(hash(sql)) OVER ()::VARCHAR), estimated_size, comment,
        is_table AND sql NOT ILIKE '%collate%', table_oid FROM own";

const COLUMNS: &str = "SELECT table_oid, column_name, comment FROM duckdb_columns()
    WHERE database_name = current_database() AND comment IS NOT NULL";

const KEYS: &str = "SELECT table_oid, unnest(constraint_column_names) FROM duckdb_constraints()
    WHERE database_name = current_database() AND constraint_type = 'PRIMARY KEY'";

/// GL3015 if one of the tables has another definition now.
pub(super) fn check_definitions(session: &mut Session, planned: &[String]) -> Result<()> {
    if planned.is_empty() {
        return Ok(());
    }
    let tables = if session.driver.file.is_some() { session.read_rows(TABLES)? } else { Vec::new() };
    let current: Vec<_> = tables.iter().map(|[schema, name, text]| definition::named(schema, name, text)).collect();
    if planned.iter().all(|one| current.contains(one)) {
        return Ok(());
    }
    Err(MeshError::new(ErrorCode::TablesChanged, "a table's definition has changed since the statement was planned"))
}

/// A view that cannot be read, such as one over other files, is left out.
pub(super) fn describe_tables(session: &mut Session) -> Result<Vec<TableSchema>> {
    let settings = session.driver.settings.clone();
    let keys = session.read_rows(KEYS)?;
    let mut tables = Vec::new();
    let comments = session.read_rows(COLUMNS)?.into_iter().map(|[table, column, text]| ((table, column), text));
    let comments: BTreeMap<_, _> = comments.collect();
    for [schema, name, text, rows, remark, compares_texts, id] in session.read_rows(TABLES)? {
        let place = TablePlace { catalog: settings.catalog.clone().unwrap_or_default(), schema, name };
        let Some(Ok((fields, types))) = settings.includes(&place).then(|| read_columns(session, &place)) else {
            continue;
        };
        let columns = fields.fields().iter().zip(types).map(|(field, [name, type_name, is_nullable])| {
            let (field, native) = type_column(field, &type_name, compares_texts == "true");
            let comment = comments.get(&(id.clone(), name)).and_then(|text| comment(text));
            (field.with_nullable(is_nullable != "NO"), NativeColumn { comment, ..native })
        });
        let table = assemble_table(&place, columns);
        let key: Vec<String> =
            keys.iter().filter(|[table, _]| *table == id).map(|[_, column]| column.clone()).collect();
        tables.push(TableSchema {
            primary_key: if key.iter().all(|name| table.columns.0.index_of(name).is_ok()) { key } else { Vec::new() },
            rows: rows.parse().ok(),
            definition: definition::named(&place.schema, &place.name, &text),
            comment: comment(&remark),
            ..table
        });
    }
    Ok(tables)
}

fn read_columns(session: &mut Session, place: &TablePlace) -> Result<(SchemaRef, Vec<[String; 3]>)> {
    let table = format!("{}.{}", quote_identifier(&place.schema), quote_identifier(&place.name));
    let fields = session.prepare(&format!("SELECT * FROM {table} LIMIT 0"))?.execute().map(|rows| rows.schema());
    Ok((fields.map_err(|error| session.driver.translate(error))?, session.read_rows(&format!("DESCRIBE {table}"))?))
}

fn type_column(field: &Field, type_name: &str, compares_texts: bool) -> (Field, NativeColumn) {
    let (field, native) = describe_column(field);
    let base = type_name.split(['(', '[']).next().unwrap_or_default();
    let is_unsupported = |part: &str| {
        UNSUPPORTED
            .iter()
            .any(|name| part.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with(' ')))
    };
    let field = match base {
        "UUID" => LogicalType::new("uuid", Rules::Uuid).mark_field(field),
        "ENUM" => LogicalType::new("enum", Rules::Enum(list_labels(type_name))).mark_field(field),
        _ if type_name.split(['(', ')', '[', ',']).any(is_unsupported) => field.with_data_type(DataType::Null),
        _ => field,
    };
    let order_is_binary = COMPARED_ALIKE.contains(&base) || (type_name == "VARCHAR" && compares_texts);
    let type_name = if matches!(type_name, "UUID" | "JSON") { type_name.to_lowercase() } else { type_name.to_owned() };
    (field, NativeColumn { type_name, order_is_binary, ..native })
}

fn list_labels(type_name: &str) -> Vec<String> {
    let labels = split_lexemes(type_name).filter(|lexeme| lexeme.kind == LexemeKind::Text);
    labels.map(|label| label.unquote()).collect()
}
