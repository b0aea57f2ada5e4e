//! Replies about primary and foreign keys.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, Int32Array, RecordBatch, StringArray, UInt8Array, new_null_array},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use arrow_flight::sql::CommandGetPrimaryKeys;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    statement::{Session, StatementService},
};

use super::listing::{columns_of, list};

/// Separates column names in `system.tables.primary_key`.
const SEPARATOR: char = ',';

/// One row for each column of the table's primary key, in key order.
pub(super) async fn primary_keys(
    service: &dyn StatementService,
    session: &Session,
    command: &CommandGetPrimaryKeys,
) -> Result<RecordBatch> {
    let mut sql = format!(
        "SELECT source, schema, name, primary_key FROM greylag.system.tables \
         WHERE error IS NULL AND primary_key IS NOT NULL AND name = {}",
        literal(&command.table)
    );
    for (column, desired) in [("source", &command.catalog), ("schema", &command.db_schema)] {
        if let Some(desired) = desired {
            sql.push_str(&format!(" AND {column} = {}", literal(desired)));
        }
    }
    sql.push_str(" ORDER BY source, schema");
    let mut rows: [Vec<String>; 4] = Default::default();
    let mut sequence = Vec::new();
    for [source, schema, name, key] in list(service, session, &sql).await? {
        let columns = columns_of(service, session, [&source, &schema, &name]).await?;
        // The key's columns are stored as one text, so a column whose name contains the separator would be read as two.
        let is_known = |part: &str| columns.as_ref().is_some_and(|c| c.field_with_name(part).is_ok());
        if !key.split(SEPARATOR).all(is_known) {
            continue;
        }
        for (at, column) in (1..).zip(key.split(SEPARATOR)) {
            for (texts, text) in rows.iter_mut().zip([&source, &schema, &name, column]) {
                texts.push(text.to_owned());
            }
            sequence.push(at);
        }
    }
    let mut columns: Vec<ArrayRef> =
        rows.iter().map(|texts| Arc::new(StringArray::from_iter_values(texts)) as ArrayRef).collect();
    columns.push(new_null_array(&DataType::Utf8, sequence.len()));
    columns.push(Arc::new(Int32Array::from(sequence)));
    RecordBatch::try_new(primary_key_schema(), columns)
        .map_err(|e| MeshError::internal(format!("the reply about keys could not be built: {e}")))
}

/// Source, schema and name of the tables at both ends of foreign keys. `None` stands for any.
#[derive(Debug, Clone, Default)]
pub(super) struct Ends {
    pub(super) parent: [Option<String>; 3],
    pub(super) child: [Option<String>; 3],
}

/// One row for each column of each key between these tables.
pub(super) async fn list_foreign_keys(
    service: &dyn StatementService,
    session: &Session,
    ends: &Ends,
) -> Result<RecordBatch> {
    /// Flight SQL numbers them in this order.
    const ACTIONS: [&str; 5] = ["CASCADE", "RESTRICT", "SET NULL", "NO ACTION", "SET DEFAULT"];
    let columns = ["source", "referenced_schema", "referenced_table", "source", "schema", "\"table\""];
    let desired = columns.iter().zip(ends.parent.iter().chain(&ends.child));
    let conditions = desired.filter_map(|(column, name)| Some(format!("{column} = {}", literal(name.as_ref()?))));
    let sql = format!(
        "SELECT source, referenced_schema, referenced_table, referenced_column, schema, \"table\", \"column\", position, \
         name, on_update, on_delete FROM information_schema.foreign_key_columns \
         WHERE {} ORDER BY 1, 2, 3, 5, 6, 9, 8",
        conditions.collect::<Vec<_>>().join(" AND ")
    );
    let rows: Vec<[String; 11]> = match list(service, session, &sql).await {
        // A policy may allow `system.tables` and not the catalog, and tools ask for keys unbidden.
        Err(error) if error.code == ErrorCode::Denied => Vec::new(),
        rows => rows?,
    };
    let read_texts = |at: usize| Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row[at]))) as ArrayRef;
    let read_actions = |at: usize| {
        let numbers =
            rows.iter().map(|row| (0..).zip(ACTIONS).find(|(_, name)| *name == row[at]).map(|(number, _)| number));
        Arc::new(numbers.collect::<UInt8Array>()) as ArrayRef
    };
    let mut columns = [0, 1, 2, 3, 0, 4, 5, 6].map(read_texts).to_vec();
    columns.push(Arc::new(rows.iter().map(|row| row[7].parse().ok()).collect::<Int32Array>()));
    columns.extend([read_texts(8), new_null_array(&DataType::Utf8, rows.len()), read_actions(9), read_actions(10)]);
    RecordBatch::try_new(foreign_key_schema(), columns)
        .map_err(|e| MeshError::internal(format!("the reply about keys could not be built: {e}")))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn text(name: &str, nullable: bool) -> Field {
    Field::new(name, DataType::Utf8, nullable)
}

/// Schema of the reply to `CommandGetPrimaryKeys`, as defined by Flight SQL.
pub(super) fn primary_key_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        text("catalog_name", true),
        text("db_schema_name", true),
        text("table_name", false),
        text("column_name", false),
        text("key_name", true),
        Field::new("key_sequence", DataType::Int32, false),
    ]))
}

/// Schema of the replies about exported keys, imported keys and cross references, as defined by Flight SQL.
pub(super) fn foreign_key_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        text("pk_catalog_name", true),
        text("pk_db_schema_name", true),
        text("pk_table_name", false),
        text("pk_column_name", false),
        text("fk_catalog_name", true),
        text("fk_db_schema_name", true),
        text("fk_table_name", false),
        text("fk_column_name", false),
        Field::new("key_sequence", DataType::Int32, false),
        text("fk_key_name", true),
        text("pk_key_name", true),
        Field::new("update_rule", DataType::UInt8, false),
        Field::new("delete_rule", DataType::UInt8, false),
    ]))
}
