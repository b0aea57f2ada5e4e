//! Makes the rows of `pg_catalog`.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    name::dotted,
    postgres::{ColumnType, DATABASE, PG_CLASS, PgType, SETTINGS, TYPES},
    principal::Principal,
    statement::Session,
};

use super::{
    objects::{Key, Object, ObjectColumn, Objects, PG_CATALOG},
    relation_names,
    values::{Row, Value, row},
};

/// The oid of the role that owns everything.
const OWNER: i64 = 10;
/// The oid of the only database.
const DATABASE_OID: i64 = 5;
/// PostgreSQL's oid of the access method of B-tree indexes.
const BTREE: i64 = 403;
/// PostgreSQL's oid of the access method of tables.
const HEAP: i64 = 2;
/// PostgreSQL's oid of the tablespace `pg_default`.
const DEFAULT_TABLESPACE: i64 = 1663;
/// PostgreSQL's number of the encoding UTF-8.
const UTF8: i64 = 6;
/// Types whose functions have an underscore in their names, such as `date_in`. Clients recognise types by them.
const SEPARATED: [&str; 10] =
    ["array", "date", "interval", "json", "jsonb", "numeric", "time", "timestamp", "timestamptz", "uuid"];
/// Words that are reserved here and not in the SQL standard.
const KEYWORDS: [&str; 6] = ["analyse", "analyze", "ilike", "limit", "offset", "returning"];

/// Lists the rows of a table, except those about foreign keys.
pub(super) fn list_rows(table: &str, objects: &Objects, session: &Session) -> Vec<Row> {
    let tables = objects.tables.iter();
    let keys = objects.list_keys().into_iter();
    match table {
        "pg_am" => list_access_methods(),
        "pg_namespace" => objects.namespaces.iter().map(|(name, oid)| describe_namespace(name, *oid)).collect(),
        "pg_class" => {
            let indexes = keys.map(|(table, key)| describe_index_class(table, key));
            tables.map(describe_class).chain(indexes).collect()
        }
        "pg_attribute" => {
            let index_attributes = keys.flat_map(|(table, key)| list_index_attributes(table, key));
            tables.flat_map(list_attributes).chain(index_attributes).collect()
        }
        "pg_type" => list_types(),
        "pg_type_functions" => list_type_functions(),
        "pg_index" => keys.map(|(table, key)| describe_index(table, key)).collect(),
        "pg_constraint" => keys.map(|(table, key)| describe_constraint(table, key)).collect(),
        "pg_indexes" => keys.map(|(table, key)| summarize_index(table, key)).collect(),
        "pg_tables" => tables.filter(|table| table.is_base_table()).map(summarize_table).collect(),
        "pg_stat_user_tables" => tables.filter(|table| table.is_base_table()).map(describe_statistics).collect(),
        "pg_views" => {
            let views = tables.filter(|table| !table.is_base_table() && !table.is_only_materialized());
            views.map(|view| summarize_view(view, &session.principal)).collect()
        }
        "pg_matviews" => {
            let stored = tables.filter(|table| !table.is_base_table() && table.known.is_stored());
            stored.map(|view| summarize_materialized_view(view, &session.principal)).collect()
        }
        "pg_relation_names" => relation_names::list_oids(objects, session),
        "pg_relation_facts" => relation_names::list_facts(objects, session),
        "pg_object_definitions" => keys.flat_map(|(table, key)| list_definitions(table, key)).collect(),
        "pg_database" => vec![describe_database()],
        "pg_description" => tables.flat_map(list_comments).collect(),
        "pg_tablespace" => vec![describe_tablespace()],
        "pg_roles" | "pg_authid" | "pg_user" | "pg_shadow" => list_roles(&session.principal),
        "pg_keywords" => KEYWORDS.iter().map(|word| row! { word: *word, catcode: "R" }).collect(),
        "pg_settings" => list_settings(objects, session),
        _ => Vec::new(),
    }
}

fn list_access_methods() -> Vec<Row> {
    let heap = row! { oid: HEAP, amname: "heap", amtype: "t" };
    let btree = row! { oid: BTREE, amname: "btree", amtype: "i" };
    vec![heap, btree]
}

fn describe_database() -> Row {
    row! {
        oid: DATABASE_OID,
        datname: DATABASE,
        datdba: OWNER,
        encoding: UTF8,
        datlocprovider: "c",
        datallowconn: true,
        datconnlimit: -1,
        dattablespace: DEFAULT_TABLESPACE,
        datcollate: "C",
        datctype: "C",
    }
}

fn describe_tablespace() -> Row {
    row! { oid: DEFAULT_TABLESPACE, spcname: "pg_default", spcowner: OWNER }
}

fn describe_namespace(name: &str, oid: i64) -> Row {
    row! { oid: oid, nspname: name, nspowner: OWNER }
}

/// Returns the source's estimate of a table's rows, or -1 if there is none or the reader may not know it.
fn estimate_rows(table: &Object) -> i64 {
    if !table.known.visibility.whole {
        return -1;
    }
    let rows = table.known.get_schema().and_then(|schema| schema.rows);
    rows.and_then(|rows| i64::try_from(rows).ok()).unwrap_or(-1)
}

/// Makes a row of `pg_tables`.
fn summarize_table(table: &Object) -> Row {
    row! {
        schemaname: table.schema.as_str(),
        tablename: table.name(),
        tableowner: DATABASE,
        hasindexes: !table.keys.is_empty(),
    }
}

/// Makes a row of `pg_views`.
fn summarize_view(view: &Object, reader: &Principal) -> Row {
    row! {
        schemaname: view.schema.as_str(),
        viewname: view.name(),
        viewowner: DATABASE,
        definition: view.known.show_view_sql(reader),
    }
}

/// Makes a row of `pg_matviews`. A view counts as populated at any time, because its query answers until then.
fn summarize_materialized_view(view: &Object, reader: &Principal) -> Row {
    row! {
        schemaname: view.schema.as_str(),
        matviewname: view.name(),
        matviewowner: DATABASE,
        hasindexes: false,
        ispopulated: true,
        definition: view.known.show_view_sql(reader),
    }
}

/// Makes a row of `pg_indexes`.
fn summarize_index(table: &Object, key: &Key) -> Row {
    row! {
        schemaname: table.schema.as_str(),
        tablename: table.name(),
        indexname: key.name.as_str(),
        indexdef: write_create_index(table, key),
    }
}

fn describe_statistics(table: &Object) -> Row {
    row! {
        relid: table.oid,
        schemaname: table.schema.as_str(),
        relname: table.name(),
        n_live_tup: estimate_rows(table).max(0),
    }
}

fn describe_class(table: &Object) -> Row {
    let is_table = table.is_base_table();
    row! {
        oid: table.oid,
        relname: table.name(),
        relnamespace: table.namespace,
        relowner: OWNER,
        relam: if is_table { HEAP } else { 0 },
        reltuples: estimate_rows(table),
        relhasindex: !table.keys.is_empty(),
        relpersistence: if table.known.written.as_ref().is_some_and(|written| written.is_temporary()) { "t" } else { "p" },
        relkind: if is_table { "r" } else if table.is_only_materialized() { "m" } else { "v" },
        relnatts: table.columns.len() as i64,
        relhastriggers: table.is_linked,
        relispopulated: true,
        relreplident: "d",
        relacl: vec!["=r/greylag"],
    }
}

fn describe_index_class(table: &Object, key: &Key) -> Row {
    row! {
        oid: key.index_oid,
        relname: key.name.as_str(),
        relnamespace: table.namespace,
        relowner: OWNER,
        relam: BTREE,
        reltuples: estimate_rows(table),
        relpersistence: "p",
        relkind: "i",
        relnatts: key.columns.len() as i64,
        relispopulated: true,
        relreplident: "n",
    }
}

fn list_attributes(table: &Object) -> Vec<Row> {
    table.columns.iter().map(|column| describe_attribute(table.oid, column)).collect()
}

fn describe_attribute(relation: i64, column: &ObjectColumn) -> Row {
    let ColumnType { modifier, is_array, .. } = column.kind;
    let storage = match column.kind.size() {
        1.. => "p",
        _ if column.kind.of.name == "numeric" && !is_array => "m",
        _ => "x",
    };
    row! {
        attrelid: relation,
        attname: column.name.as_str(),
        atttypid: i64::from(column.kind.oid()),
        attlen: i64::from(column.kind.size()),
        attnum: column.number,
        atttypmod: i64::from(modifier),
        attndims: i64::from(is_array),
        attnotnull: !column.nullable,
        attstattarget: -1,
        attcacheoff: -1,
        attstorage: storage,
        attislocal: true,
        attalign: "i",
    }
}

/// Lists the attributes of an index, which are the columns of its key, numbered from 1.
fn list_index_attributes(table: &Object, key: &Key) -> Vec<Row> {
    let mut rows = Vec::new();
    for (position, key_column) in (1..).zip(&key.columns) {
        let Some(column) = table.columns.iter().find(|column| column.number == key_column.number) else { continue };
        let mut row = describe_attribute(key.index_oid, column);
        row.extend(row! { attnum: position });
        rows.push(row);
    }
    rows
}

/// Lists each type, followed by the type of its arrays.
fn list_types() -> Vec<Row> {
    let mut rows = Vec::new();
    for base_type in TYPES {
        rows.push(describe_base_type(base_type));
        rows.push(describe_array_type(base_type));
    }
    rows
}

fn describe_base_type(base_type: &PgType) -> Row {
    let mut row = describe_type(base_type.name, i64::from(base_type.oid), base_type.name);
    row.extend(row! {
        typlen: i64::from(base_type.size),
        typcategory: base_type.category,
        typarray: i64::from(base_type.array_oid),
    });
    row
}

fn describe_array_type(element: &PgType) -> Row {
    let mut row = describe_type(&format!("_{}", element.name), i64::from(element.array_oid), "array");
    row.extend(row! { typlen: -1, typcategory: "A", typelem: i64::from(element.oid) });
    row
}

/// Begins a row of `pg_type` with the columns that base types and array types have in common.
fn describe_type(name: &str, oid: i64, function_prefix: &str) -> Row {
    let separator = if SEPARATED.contains(&function_prefix) { "_" } else { "" };
    let name_function = |suffix: &str| format!("{function_prefix}{separator}{suffix}");
    row! {
        oid: oid,
        typname: name,
        typnamespace: PG_CATALOG,
        typowner: OWNER,
        typtype: "b",
        typisdefined: true,
        typdelim: ",",
        typinput: name_function("in"),
        typoutput: name_function("out"),
        typreceive: name_function("recv"),
        typsend: name_function("send"),
        typtypmod: -1,
    }
}

/// Lists the functions that `pg_type` names, with the columns of `pg_proc`.
fn list_type_functions() -> Vec<Row> {
    let types = list_types();
    let mut names = BTreeSet::new();
    for row in &types {
        for column in ["typinput", "typoutput", "typreceive", "typsend"] {
            names.extend(row.get(column).and_then(Value::as_text));
        }
    }
    let mut rows = Vec::new();
    for (oid, name) in (1..).zip(names) {
        rows.push(row! { oid: oid, proname: name, pronamespace: PG_CATALOG, proowner: OWNER, prokind: "f" });
    }
    rows
}

fn describe_index(table: &Object, key: &Key) -> Row {
    let count = key.columns.len() as i64;
    row! {
        indexrelid: key.index_oid,
        indrelid: table.oid,
        indnatts: count,
        indnkeyatts: count,
        indisunique: true,
        indisprimary: key.is_primary,
        indimmediate: true,
        indisvalid: true,
        indisready: true,
        indislive: true,
        indkey: key.list_numbers(),
        indoption: vec![0; key.columns.len()],
        indclass: vec![0; key.columns.len()],
        indcollation: vec![0; key.columns.len()],
    }
}

fn describe_constraint(table: &Object, key: &Key) -> Row {
    row! {
        oid: key.constraint_oid,
        conname: key.name.as_str(),
        connamespace: table.namespace,
        contype: if key.is_primary { "p" } else { "u" },
        convalidated: true,
        conrelid: table.oid,
        conindid: key.index_oid,
        conislocal: true,
        connoinherit: true,
        conkey: key.list_numbers(),
    }
}

fn write_create_index(table: &Object, key: &Key) -> String {
    let name = dotted([table.schema.as_str(), table.name()]);
    format!("CREATE UNIQUE INDEX {} ON {name} USING btree ({})", key.name, key.write_columns())
}

/// Lists what `pg_get_indexdef` and `pg_get_constraintdef` return for a key. Part 0 is the whole definition, and the
/// other parts are the columns.
fn list_definitions(table: &Object, key: &Key) -> Vec<Row> {
    let index = row! { oid: key.index_oid, part: 0, definition: write_create_index(table, key) };
    let constraint = row! { oid: key.constraint_oid, part: 0, definition: key.write_definition() };
    let mut rows = vec![index, constraint];
    for (part, column) in (1..).zip(&key.columns) {
        rows.push(row! { oid: key.index_oid, part: part, definition: column.name.as_str() });
    }
    rows
}

/// Lists the comments on a table and on its columns. The table itself has the number 0.
fn list_comments(table: &Object) -> Vec<Row> {
    let describe = |number: i64, comment: &str| {
        row! { objoid: table.oid, classoid: PG_CLASS, objsubid: number, description: comment }
    };
    let mut rows = Vec::new();
    if let Some(comment) = &table.known.comment {
        rows.push(describe(0, comment));
    }
    for column in &table.columns {
        if let Some(comment) = &column.comment {
            rows.push(describe(column.number, comment));
        }
    }
    rows
}

/// Lists the role that owns everything, and the reader.
fn list_roles(reader: &Principal) -> Vec<Row> {
    let mut rows = vec![describe_role(OWNER, DATABASE, true)];
    if reader.id != DATABASE {
        rows.push(describe_role(OWNER + 1, &reader.id, reader.is_admin()));
    }
    rows
}

fn describe_role(oid: i64, name: &str, is_admin: bool) -> Row {
    row! {
        oid: oid,
        rolname: name,
        rolsuper: is_admin,
        rolinherit: true,
        rolcanlogin: true,
        rolconnlimit: -1,
        usesysid: oid,
        usename: name,
        usesuper: is_admin,
    }
}

/// Lists the default settings, with the changes of the session.
fn list_settings(objects: &Objects, session: &Session) -> Vec<Row> {
    let options = &session.options;
    let search_path = objects.list_search_path(session).join(", ");
    let changed = options.connection.upgrade().map(|connection| connection.list_settings()).unwrap_or_default();
    let mut settings: BTreeMap<&str, &str> = SETTINGS.into_iter().collect();
    settings.extend(changed.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let mut rows = Vec::new();
    for (name, value) in settings {
        let value = match name {
            "timezone" => options.find_zone().write_setting(),
            "search_path" => search_path.clone(),
            "session_authorization" => session.principal.id.clone(),
            "is_superuser" if session.principal.is_admin() => "on".to_owned(),
            _ => value.to_owned(),
        };
        rows.push(row! {
            name: name,
            setting: value.clone(),
            context: "user",
            vartype: "string",
            source: "default",
            boot_val: value.clone(),
            reset_val: value,
        });
    }
    rows
}
