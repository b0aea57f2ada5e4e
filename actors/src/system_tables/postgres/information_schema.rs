//! Makes the rows of `information_schema`, as the SQL standard defines it and PostgreSQL fills it.

use greylag_protocol::{
    postgres::{ColumnType, DATABASE, precision_and_scale},
    principal::Principal,
    state::Reader,
};

use super::{
    objects::{Key, Object, ObjectColumn, Objects},
    values::{Row, row},
};

/// The length of the longest character in bytes.
const UTF8_BYTES_MAX: i64 = 4;

/// Lists the rows of a table, except those about foreign keys.
pub(super) fn list_rows(table: &str, objects: &Objects, reader: &Principal) -> Vec<Row> {
    let tables = objects.tables.iter();
    let keys = objects.list_keys().into_iter();
    match table {
        "schemata" => objects.namespaces.keys().map(|name| describe_schema(name)).collect(),
        "tables" => tables.map(describe_table).collect(),
        "views" => tables.filter(|table| !table.is_base_table()).map(|view| describe_view(view, reader)).collect(),
        "columns" => tables.flat_map(describe_columns).collect(),
        "table_constraints" => keys.map(|(table, key)| describe_constraint(table, key)).collect(),
        "key_column_usage" | "constraint_column_usage" => {
            keys.flat_map(|(table, key)| describe_key_columns(table, key)).collect()
        }
        "table_privileges" => tables.filter(|table| table.known.visibility.readable).map(describe_privilege).collect(),
        "role_table_grants" => tables.flat_map(|table| describe_grants(table, reader)).collect(),
        "character_sets" => vec![describe_character_set()],
        _ => Vec::new(),
    }
}

/// Begins a row with the columns that name a table.
fn name_table(table: &Object) -> Row {
    row! { table_catalog: DATABASE, table_schema: table.schema.as_str(), table_name: table.name() }
}

/// Begins a row with the columns that name a key and its table.
fn name_key(table: &Object, key: &Key) -> Row {
    let mut row = name_table(table);
    row.extend(row! {
        constraint_catalog: DATABASE,
        constraint_schema: table.schema.as_str(),
        constraint_name: key.name.as_str(),
    });
    row
}

fn describe_schema(name: &str) -> Row {
    row! { catalog_name: DATABASE, schema_name: name, schema_owner: DATABASE }
}

fn describe_table(table: &Object) -> Row {
    let table_type = if table.is_base_table() { "BASE TABLE" } else { "VIEW" };
    let mut row = name_table(table);
    let is_writable = table.is_base_table() && table.known.written.is_some();
    row.extend(
        row! { table_type: table_type, is_insertable_into: if is_writable { "YES" } else { "NO" }, is_typed: "NO" },
    );
    row
}

fn describe_view(view: &Object, reader: &Principal) -> Row {
    let mut row = name_table(view);
    row.extend(row! {
        view_definition: view.known.show_view_sql(reader),
        check_option: "NONE",
        is_updatable: "NO",
        is_insertable_into: "NO",
        is_trigger_updatable: "NO",
        is_trigger_deletable: "NO",
        is_trigger_insertable_into: "NO",
    });
    row
}

fn describe_constraint(table: &Object, key: &Key) -> Row {
    let mut row = name_key(table, key);
    row.extend(row! {
        constraint_type: key.name_kind(),
        is_deferrable: "NO",
        initially_deferred: "NO",
        enforced: "YES",
    });
    row
}

fn describe_key_columns(table: &Object, key: &Key) -> Vec<Row> {
    let mut rows = Vec::new();
    for (position, column) in (1..).zip(&key.columns) {
        let mut row = name_key(table, key);
        row.extend(row! { column_name: column.name.as_str(), ordinal_position: position });
        rows.push(row);
    }
    rows
}

fn describe_privilege(table: &Object) -> Row {
    let mut row = name_table(table);
    row.extend(row! { grantor: DATABASE, grantee: "PUBLIC", privilege_type: "SELECT", is_grantable: "NO" });
    row
}

/// Lists the readers of a written table for those who can change them.
fn describe_grants(table: &Object, grantor: &Principal) -> Vec<Row> {
    let shared = table.known.written.iter().filter(|written| written.owner.admits(grantor));
    let describe = |reader: &Reader| {
        let grantee = if let Reader::Role(name) = reader { name.clone() } else { reader.to_string() };
        let mut row = name_table(table);
        row.extend(
            row! { grantor: grantor.id.as_str(), grantee: grantee, privilege_type: "SELECT", is_grantable: "NO" },
        );
        row
    };
    shared.flat_map(|written| &written.readers).map(describe).collect()
}

fn describe_character_set() -> Row {
    row! {
        character_set_name: "UTF8",
        character_repertoire: "UCS",
        form_of_use: "UTF8",
        default_collate_catalog: DATABASE,
    }
}

fn describe_columns(table: &Object) -> Vec<Row> {
    table.columns.iter().map(|column| describe_column(table, column)).collect()
}

fn describe_column(table: &Object, column: &ObjectColumn) -> Row {
    let ColumnType { of: base_type, is_array, modifier } = column.kind;
    let mut row = name_table(table);
    row.extend(row! {
        column_name: column.name.as_str(),
        ordinal_position: column.number,
        udt_catalog: DATABASE,
        is_nullable: if column.nullable { "YES" } else { "NO" },
        udt_schema: "pg_catalog",
        data_type: if is_array { "ARRAY" } else { base_type.sql_name },
        is_updatable: "NO",
        is_identity: "NO",
        udt_name: if is_array { format!("_{}", base_type.name) } else { base_type.name.to_owned() },
        is_generated: "NEVER",
        dtd_identifier: column.number.to_string(),
    });
    if is_array {
        return row;
    }
    match base_type.name {
        "int2" | "int4" | "int8" => {
            let bits = i64::from(base_type.size) * 8;
            row.extend(row! { numeric_precision: bits, numeric_precision_radix: 2, numeric_scale: 0 });
        }
        "float4" => row.extend(row! { numeric_precision: 24, numeric_precision_radix: 2 }),
        "float8" => row.extend(row! { numeric_precision: 53, numeric_precision_radix: 2 }),
        "numeric" => {
            if let Some((precision, scale)) = precision_and_scale(modifier) {
                row.extend(row! {
                    numeric_precision: i64::from(precision),
                    numeric_precision_radix: 10,
                    numeric_scale: i64::from(scale),
                });
            }
        }
        "varchar" | "bpchar" => {
            if let Some(characters) = column.kind.characters_max().map(i64::from) {
                row.extend(row! {
                    character_maximum_length: characters,
                    character_octet_length: characters * UTF8_BYTES_MAX,
                });
            }
        }
        "date" => row.extend(row! { datetime_precision: 0 }),
        "time" | "timestamp" | "timestamptz" | "interval" => row.extend(row! { datetime_precision: 6 }),
        _ => {}
    }
    row
}
