//! Rows of `pg_catalog`.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    postgres::{CLASSES, ColumnType, DATABASE, PG_CLASS, SETTINGS, TYPES},
    principal::Principal,
    statement::Session,
};

use super::{
    objects::{Key, Object, ObjectColumn, Objects, PG_CATALOG},
    values::{Row, Value, row},
};

/// The owner of everything.
const OWNER: i64 = 10;
/// The only database.
const DATABASE_OID: i64 = 5;
/// PostgreSQL's number for B-tree indexes.
const BTREE: i64 = 403;
const HEAP: i64 = 2;
/// Types whose functions have an underscore in their names, such as `date_in`. Clients recognise types by them.
const SEPARATED: [&str; 10] =
    ["array", "date", "interval", "json", "jsonb", "numeric", "time", "timestamp", "timestamptz", "uuid"];
/// Words that are reserved here and not in the SQL standard.
const KEYWORDS: [&str; 6] = ["analyse", "analyze", "ilike", "limit", "offset", "returning"];

pub(super) fn rows(table: &str, objects: &Objects, session: &Session) -> Vec<Row> {
    let tables = || objects.tables.iter();
    let keys = || tables().flat_map(|table| table.keys.iter().map(move |key| (table, key)));
    match table {
        "pg_am" => {
            vec![row! { oid: HEAP, amname: "heap", amtype: "t" }, row! { oid: BTREE, amname: "btree", amtype: "i" }]
        }
        "pg_namespace" => objects
            .namespaces
            .iter()
            .map(|(name, oid)| row! { oid: *oid, nspname: name.as_str(), nspowner: OWNER })
            .collect(),
        "pg_class" => tables().map(relation).chain(keys().map(|(table, key)| index_relation(table, key))).collect(),
        "pg_attribute" => {
            let of_indexes = keys().flat_map(|(table, key)| index_attributes(table, key));
            tables()
                .flat_map(|table| table.columns.iter().map(|column| attribute(table.oid, column)))
                .chain(of_indexes)
                .collect()
        }
        "pg_type" => TYPES.iter().flat_map(|kind| types(kind)).collect(),
        "pg_type_functions" => list_type_functions(),
        "pg_index" => keys().map(|(table, key)| index(table, key)).collect(),
        "pg_constraint" => keys().map(|(table, key)| constraint(table, key)).collect(),
        "pg_indexes" => {
            let indexes = keys().map(|(table, key)| {
                let (schema, name) = (table.schema.as_str(), table.known.name.table.as_str());
                row! { schemaname: schema, tablename: name, indexname: key.name.as_str(), indexdef: create_index(table, key) }
            });
            indexes.collect()
        }
        "pg_tables" => {
            let of_sources = tables().filter(|table| table.known.table().is_some());
            let listed = of_sources.map(|table| {
                let (schema, name) = (table.schema.as_str(), table.known.name.table.as_str());
                row! { schemaname: schema, tablename: name, tableowner: DATABASE, hasindexes: !table.keys.is_empty() }
            });
            listed.collect()
        }
        "pg_stat_user_tables" => {
            let listed = tables().filter(|table| table.known.table().is_some()).map(|table| {
                let (schema, name) = (table.schema.as_str(), table.known.name.table.as_str());
                row! { relid: table.oid, schemaname: schema, relname: name, n_live_tup: row_count(table).max(0) }
            });
            listed.collect()
        }
        "pg_relation_names" => {
            let classes = CLASSES.iter().flat_map(|(name, oid)| names(*oid, "pg_catalog", name));
            tables().flat_map(|table| names(table.oid, &table.schema, &table.known.name.table)).chain(classes).collect()
        }
        "pg_object_definitions" => keys().flat_map(|(table, key)| definitions(table, key)).collect(),
        "pg_database" => vec![row! {
            oid: DATABASE_OID, datname: DATABASE, datdba: OWNER, encoding: 6, datlocprovider: "c",
            datallowconn: true, datconnlimit: -1, dattablespace: 1663, datcollate: "C", datctype: "C",
        }],
        "pg_description" => tables().flat_map(descriptions).collect(),
        "pg_tablespace" => vec![row! { oid: 1663, spcname: "pg_default", spcowner: OWNER }],
        "pg_roles" | "pg_authid" | "pg_user" | "pg_shadow" => roles(&session.principal),
        "pg_keywords" => KEYWORDS.iter().map(|word| row! { word: *word, catcode: "R" }).collect(),
        "pg_settings" => settings(objects, session),
        _ => Vec::new(),
    }
}

/// Estimated rows; -1 if the reader may not know.
fn row_count(table: &Object) -> i64 {
    let rows = table.known.table().filter(|_| table.known.visibility.whole).and_then(|table| table.rows);
    rows.and_then(|rows| i64::try_from(rows).ok()).unwrap_or(-1)
}

fn relation(table: &Object) -> Row {
    let is_table = table.known.table().is_some();
    row! {
        oid: table.oid, relname: table.known.name.table.as_str(), relnamespace: table.namespace, relowner: OWNER,
        relam: if is_table { HEAP } else { 0 }, reltuples: row_count(table), relhasindex: !table.keys.is_empty(),
        relpersistence: "p", relkind: if is_table { "r" } else { "v" }, relnatts: table.columns.len() as i64,
        relhastriggers: table.is_linked, relispopulated: true, relreplident: "d", relacl: vec!["=r/greylag"],
    }
}

fn index_relation(table: &Object, key: &Key) -> Row {
    row! {
        oid: key.index_oid, relname: key.name.as_str(), relnamespace: table.namespace, relowner: OWNER, relam: BTREE,
        reltuples: row_count(table), relpersistence: "p", relkind: "i", relnatts: key.columns.len() as i64,
        relispopulated: true, relreplident: "n",
    }
}

fn attribute(relation: i64, column: &ObjectColumn) -> Row {
    let ColumnType { modifier, is_array, .. } = column.kind;
    let storage = match column.kind.size() {
        1.. => "p",
        _ if column.kind.of.name == "numeric" && !is_array => "m",
        _ => "x",
    };
    row! {
        attrelid: relation, attname: column.name.as_str(), atttypid: i64::from(column.kind.oid()),
        attlen: i64::from(column.kind.size()), attnum: column.number, atttypmod: i64::from(modifier),
        attndims: i64::from(is_array), attnotnull: !column.nullable, attstattarget: -1, attcacheoff: -1,
        attstorage: storage, attislocal: true, attalign: "i",
    }
}

/// An index has the columns of its key, numbered anew.
fn index_attributes(table: &Object, key: &Key) -> Vec<Row> {
    let columns = (1..).zip(&key.columns).filter_map(|(position, (number, _))| {
        let column = table.columns.iter().find(|column| column.number == *number)?;
        let mut row = attribute(key.index_oid, column);
        row.extend(row! { attnum: position });
        Some(row)
    });
    columns.collect()
}

/// A type and the type of its arrays.
fn types(kind: &greylag_protocol::postgres::PgType) -> [Row; 2] {
    let (oid, array) = (i64::from(kind.oid), i64::from(kind.array_oid));
    let common = |name: String, oid: i64, functions: &str| {
        let joined = if SEPARATED.contains(&functions) { "_" } else { "" };
        let function = |what: &str| format!("{functions}{joined}{what}");
        row! {
            oid: oid, typname: name, typnamespace: PG_CATALOG, typowner: OWNER, typtype: "b", typisdefined: true,
            typdelim: ",", typinput: function("in"), typoutput: function("out"), typreceive: function("recv"),
            typsend: function("send"), typtypmod: -1,
        }
    };
    let mut scalar = common(kind.name.to_owned(), oid, kind.name);
    scalar.extend(row! { typlen: i64::from(kind.size), typcategory: kind.category, typarray: array });
    let mut list = common(format!("_{}", kind.name), array, "array");
    list.extend(row! { typlen: -1, typcategory: "A", typelem: oid });
    [scalar, list]
}

/// The functions that `pg_type` names, with the columns of `pg_proc`.
fn list_type_functions() -> Vec<Row> {
    let rows: Vec<Row> = TYPES.iter().flat_map(|kind| types(kind)).collect();
    let values =
        rows.iter().flat_map(|row| ["typinput", "typoutput", "typreceive", "typsend"].map(|name| row.get(name)));
    let names: BTreeSet<&str> = values
        .filter_map(|value| if let Some(Value::Text(name)) = value { Some(name.as_str()) } else { None })
        .collect();
    let describe =
        |(oid, name)| row! { oid: oid, proname: name, pronamespace: PG_CATALOG, proowner: OWNER, prokind: "f" };
    (1..).zip(names).map(describe).collect()
}

fn index(table: &Object, key: &Key) -> Row {
    let (count, numbers) = (key.columns.len() as i64, key.columns.iter().map(|(number, _)| *number));
    row! {
        indexrelid: key.index_oid, indrelid: table.oid, indnatts: count, indnkeyatts: count, indisunique: true,
        indisprimary: key.is_primary, indimmediate: true, indisvalid: true, indisready: true, indislive: true,
        indkey: numbers.collect::<Vec<_>>(), indoption: vec![0; key.columns.len()], indclass: vec![0; key.columns.len()],
        indcollation: vec![0; key.columns.len()],
    }
}

fn constraint(table: &Object, key: &Key) -> Row {
    row! {
        oid: key.constraint_oid, conname: key.name.as_str(), connamespace: table.namespace,
        contype: if key.is_primary { "p" } else { "u" }, convalidated: true, conrelid: table.oid, conindid: key.index_oid,
        conislocal: true, connoinherit: true, conkey: key.columns.iter().map(|(number, _)| *number).collect::<Vec<_>>(),
    }
}

fn create_index(table: &Object, key: &Key) -> String {
    let name = greylag_protocol::name::dotted([table.schema.as_str(), &table.known.name.table]);
    format!("CREATE UNIQUE INDEX {} ON {name} USING btree ({})", key.name, key.names())
}

/// What `pg_get_indexdef` and `pg_get_constraintdef` return: part 0 is the whole, others are columns.
fn definitions(table: &Object, key: &Key) -> Vec<Row> {
    let whole = [(key.index_oid, create_index(table, key)), (key.constraint_oid, key.definition())];
    let whole = whole.into_iter().map(|(oid, definition)| row! { oid: oid, part: 0, definition: definition });
    let parts = (1..).zip(&key.columns);
    let parts = parts.map(|(part, (_, column))| row! { oid: key.index_oid, part: part, definition: column.as_str() });
    whole.chain(parts).collect()
}

/// Comments on a table, which is its own number 0, and on its columns.
fn descriptions(table: &Object) -> Vec<Row> {
    let of_columns = table.columns.iter().map(|column| (column.number, &column.comment));
    let comments = std::iter::once((0, &table.known.comment)).chain(of_columns);
    let comments = comments.filter_map(|(number, comment)| Some((number, comment.as_deref()?)));
    comments
        .map(|(number, comment)| row! { objoid: table.oid, classoid: PG_CLASS, objsubid: number, description: comment })
        .collect()
}

/// The names by which `regclass` finds a table.
fn names(oid: i64, schema: &str, name: &str) -> [Row; 2] {
    [name.to_owned(), format!("{schema}.{name}")].map(|name| row! { name: name, oid: oid })
}

fn roles(reader: &Principal) -> Vec<Row> {
    let role = |oid: i64, name: &str, is_admin: bool| {
        row! {
            oid: oid, rolname: name, rolsuper: is_admin, rolinherit: true, rolcanlogin: true, rolconnlimit: -1,
            usesysid: oid, usename: name, usesuper: is_admin,
        }
    };
    let own = (reader.id != DATABASE).then(|| role(OWNER + 1, &reader.id, reader.is_admin()));
    std::iter::once(role(OWNER, DATABASE, true)).chain(own).collect()
}

fn settings(objects: &Objects, session: &Session) -> Vec<Row> {
    let chosen = session.options.search_path.iter().map(String::as_str);
    let search_path = if chosen.len() == 0 { objects.search_path() } else { chosen.collect() };
    let changed = session.options.connection.upgrade().map(|connection| connection.list_settings()).unwrap_or_default();
    let mut values: BTreeMap<&str, &str> = SETTINGS.into_iter().collect();
    values.extend(changed.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let settings = values.iter().map(|(name, value)| {
        let value = match *name {
            "timezone" => session.options.find_zone().write_setting(),
            "search_path" => search_path.join(", "),
            "session_authorization" => session.principal.id.clone(),
            "is_superuser" if session.principal.is_admin() => "on".to_owned(),
            _ => (*value).to_owned(),
        };
        row! { name: *name, setting: value.clone(), context: "user", vartype: "string", source: "default", boot_val: value.clone(), reset_val: value }
    });
    settings.collect()
}
