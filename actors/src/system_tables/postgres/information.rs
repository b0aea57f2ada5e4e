//! Rows of `information_schema`, as the SQL standard defines it and PostgreSQL fills it.

use greylag_protocol::postgres::{ColumnType, DATABASE, precision_and_scale};

use super::{
    objects::{Object, ObjectColumn, Objects},
    values::{Row, row},
};

/// Bytes of the longest character.
const UTF8_BYTES_MAX: i64 = 4;

pub(super) fn rows(table: &str, objects: &Objects) -> Vec<Row> {
    let tables = || objects.tables.iter();
    let keys = || tables().flat_map(|table| table.keys.iter().map(move |key| (table, key)));
    match table {
        "schemata" => {
            let schemas = objects.namespaces.keys();
            schemas
                .map(|name| row! { catalog_name: DATABASE, schema_name: name.as_str(), schema_owner: DATABASE })
                .collect()
        }
        "tables" => {
            let listed = tables().map(|table| {
                let kind = if table.known.table().is_some() { "BASE TABLE" } else { "VIEW" };
                let mut row = names(table);
                row.extend(row! { table_type: kind, is_insertable_into: "NO", is_typed: "NO" });
                row
            });
            listed.collect()
        }
        "columns" => tables().flat_map(|table| table.columns.iter().map(|column| described(table, column))).collect(),
        "table_constraints" => {
            let constraints = keys().map(|(table, key)| {
                let mut row = names(table);
                row.extend(row! {
                    constraint_catalog: DATABASE, constraint_schema: table.schema.as_str(),
                    constraint_name: key.name.as_str(), is_deferrable: "NO", initially_deferred: "NO", enforced: "YES",
                    constraint_type: if key.is_primary { "PRIMARY KEY" } else { "UNIQUE" },
                });
                row
            });
            constraints.collect()
        }
        "key_column_usage" | "constraint_column_usage" => {
            let columns =
                keys().flat_map(|(table, key)| (1..).zip(&key.columns).map(move |column| (table, key, column)));
            let columns = columns.map(|(table, key, (position, (_, column)))| {
                let mut row = names(table);
                row.extend(row! {
                    constraint_catalog: DATABASE, constraint_schema: table.schema.as_str(),
                    constraint_name: key.name.as_str(), column_name: column.as_str(), ordinal_position: position,
                });
                row
            });
            columns.collect()
        }
        "table_privileges" => {
            let readable = tables().filter(|table| table.known.visibility.readable);
            let granted = readable.map(|table| {
                let mut row = names(table);
                row.extend(row! { grantor: DATABASE, grantee: "PUBLIC", privilege_type: "SELECT", is_grantable: "NO" });
                row
            });
            granted.collect()
        }
        "character_sets" => vec![row! {
            character_set_name: "UTF8", character_repertoire: "UCS", form_of_use: "UTF8",
            default_collate_catalog: DATABASE,
        }],
        _ => Vec::new(),
    }
}

fn names(table: &Object) -> Row {
    let (schema, name) = (table.schema.as_str(), table.known.name.table.as_str());
    row! { table_catalog: DATABASE, table_schema: schema, table_name: name }
}

fn described(table: &Object, column: &ObjectColumn) -> Row {
    let ColumnType { of, is_array, modifier } = column.kind;
    let mut row = names(table);
    row.extend(row! {
        column_name: column.name.as_str(), ordinal_position: column.number, udt_catalog: DATABASE,
        is_nullable: if column.nullable { "YES" } else { "NO" }, udt_schema: "pg_catalog",
        data_type: if is_array { "ARRAY" } else { of.sql_name }, is_updatable: "NO", is_identity: "NO",
        udt_name: if is_array { format!("_{}", of.name) } else { of.name.to_owned() },
        is_generated: "NEVER", dtd_identifier: column.number.to_string(),
    });
    if is_array {
        return row;
    }
    match of.name {
        "int2" | "int4" | "int8" => {
            let bits = i64::from(of.size) * 8;
            row.extend(row! { numeric_precision: bits, numeric_precision_radix: 2, numeric_scale: 0 });
        }
        "float4" => row.extend(row! { numeric_precision: 24, numeric_precision_radix: 2 }),
        "float8" => row.extend(row! { numeric_precision: 53, numeric_precision_radix: 2 }),
        "numeric" => {
            if let Some((precision, scale)) = precision_and_scale(modifier) {
                row.extend(row! {
                    numeric_precision: i64::from(precision), numeric_precision_radix: 10, numeric_scale: i64::from(scale),
                });
            }
        }
        "varchar" | "bpchar" => {
            if let Some(characters) = column.kind.characters_max().map(i64::from) {
                row.extend(row! {
                    character_maximum_length: characters, character_octet_length: characters * UTF8_BYTES_MAX,
                });
            }
        }
        "date" => row.extend(row! { datetime_precision: 0 }),
        "time" | "timestamp" | "timestamptz" | "interval" => row.extend(row! { datetime_precision: 6 }),
        _ => {}
    }
    row
}
