//! What PostgreSQL's functions about its catalog, its sessions and its settings stand for: an expression over the
//! catalog's tables, or a constant. `$1` and so on are the arguments; a missing one is NULL.
//!
//! INVARIANT: a meaning has each argument at most once, so that nested calls do not multiply a statement. One that
//! needs an argument twice makes it a column of the row `a`.

use std::ops::RangeInclusive;

const TRUE: &str = "true";
const FALSE: &str = "false";
const NO_TEXT: &str = "CAST(NULL AS TEXT)";
const NO_NUMBER: &str = "CAST(NULL AS BIGINT)";
const ZERO: &str = "CAST(0 AS BIGINT)";
const DATABASE: &str = "'greylag'";
const USER: &str = "(SELECT s.setting FROM pg_catalog.pg_settings AS s WHERE s.name = 'session_authorization')";

/// The privilege `$2` of the role `$1`. Only the reader's own are known, and the reader is the last of `pg_roles`.
pub(super) const FOR_READER: &str = "CASE CAST($1 AS TEXT) IN (\
    SELECT unnest(ARRAY[r.rolname, CAST(r.oid AS TEXT)]) FROM pg_catalog.pg_roles AS r \
    WHERE r.oid = (SELECT max(o.oid) FROM pg_catalog.pg_roles AS o)) WHEN true THEN $2 END";

/// Functions whose value depends on nothing. `docs/functions.md` says why.
pub(crate) const CONSTANTS: [(&str, &str); 39] = [
    ("current_catalog", DATABASE),
    ("current_database", DATABASE),
    ("has_function_privilege", TRUE),
    ("inet_client_addr", NO_TEXT),
    ("inet_server_addr", NO_TEXT),
    ("inet_server_port", NO_NUMBER),
    ("pg_advisory_unlock_all", NO_TEXT),
    ("pg_collation_is_visible", TRUE),
    ("pg_conversion_is_visible", TRUE),
    ("pg_function_is_visible", TRUE),
    ("pg_get_expr", NO_TEXT),
    ("pg_get_function_arguments", NO_TEXT),
    ("pg_get_function_identity_arguments", NO_TEXT),
    ("pg_get_function_result", NO_TEXT),
    ("pg_get_functiondef", NO_TEXT),
    ("pg_get_partkeydef", NO_TEXT),
    ("pg_get_ruledef", NO_TEXT),
    ("pg_get_serial_sequence", NO_TEXT),
    ("pg_get_statisticsobjdef_columns", NO_TEXT),
    ("pg_get_triggerdef", NO_TEXT),
    ("pg_has_role", TRUE),
    ("pg_indexes_size", NO_NUMBER),
    ("pg_is_in_recovery", FALSE),
    ("pg_is_other_temp_schema", FALSE),
    ("pg_my_temp_schema", ZERO),
    ("pg_opclass_is_visible", TRUE),
    ("pg_operator_is_visible", TRUE),
    ("pg_postmaster_start_time", "CAST(NULL AS TIMESTAMP WITH TIME ZONE)"),
    ("pg_relation_is_publishable", FALSE),
    ("pg_stat_get_numscans", NO_NUMBER),
    ("pg_statistics_obj_is_visible", TRUE),
    ("pg_table_is_visible", TRUE),
    ("pg_tablespace_location", "''"),
    ("pg_ts_config_is_visible", TRUE),
    ("pg_ts_dict_is_visible", TRUE),
    ("pg_type_is_visible", TRUE),
    ("shobj_description", NO_TEXT),
    ("txid_current", ZERO),
    ("version", concat!("'PostgreSQL 15.0 (Greylag ", env!("CARGO_PKG_VERSION"), "), 64-bit'")),
];

/// Functions that read the catalog's tables, apart from those in [`ABOUT_RELATIONS`].
const LOOK_UPS: [(&str, &str); 19] = [
    (
        "col_description",
        "(SELECT min(d.description) FROM pg_catalog.pg_description AS d WHERE d.objoid = $1 AND d.objsubid = $2)",
    ),
    ("current_role", USER),
    (
        "current_schema",
        "(SELECT split_part(s.setting, ', ', 1) FROM pg_catalog.pg_settings AS s WHERE s.name = 'search_path')",
    ),
    (
        "current_schemas",
        "string_to_array(concat_ws(', ', CASE WHEN CAST($1 AS BOOLEAN) THEN 'pg_catalog' END, \
         (SELECT nullif(s.setting, '') FROM pg_catalog.pg_settings AS s WHERE s.name = 'search_path')), ', ')",
    ),
    ("current_setting", "(SELECT s.setting FROM pg_catalog.pg_settings AS s WHERE s.name = lower($1))"),
    ("current_user", USER),
    (
        "has_database_privilege",
        "CASE WHEN CAST($1 AS TEXT) IN (\
         SELECT unnest(ARRAY[d.datname, CAST(d.oid AS TEXT)]) FROM pg_catalog.pg_database AS d) \
         THEN asks_to_read(CAST($2 AS TEXT), 'database') END",
    ),
    (
        "has_schema_privilege",
        "CASE WHEN CAST($1 AS TEXT) IN (\
         SELECT unnest(ARRAY[n.nspname, CAST(n.oid AS TEXT)]) FROM pg_catalog.pg_namespace AS n) \
         THEN asks_to_read(CAST($2 AS TEXT), 'schema') END",
    ),
    (
        "obj_description",
        "(SELECT min(d.description) FROM pg_catalog.pg_description AS d WHERE d.objoid = $1 AND d.objsubid = 0)",
    ),
    (
        "pg_database_size",
        "CASE WHEN CAST($1 AS TEXT) IN (\
         SELECT unnest(ARRAY[d.datname, CAST(d.oid AS TEXT)]) FROM pg_catalog.pg_database AS d) \
         THEN (SELECT CAST(sum(f.bytes) AS BIGINT) FROM pg_catalog.pg_relation_facts AS f \
         WHERE f.name = CAST(f.oid AS TEXT)) END",
    ),
    (
        "pg_get_constraintdef",
        "(SELECT min(d.definition) FROM pg_catalog.pg_object_definitions AS d WHERE d.oid = $1 AND d.part = 0)",
    ),
    (
        "pg_get_indexdef",
        "(SELECT min(d.definition) FROM pg_catalog.pg_object_definitions AS d \
         WHERE d.oid = $1 AND d.part = coalesce($2, 0))",
    ),
    ("pg_get_userbyid", "name_role($1, (SELECT array_agg(r.oid || ' ' || r.rolname) FROM pg_catalog.pg_roles AS r))"),
    ("pg_partition_ancestors", "$1"),
    ("session_user", USER),
    ("to_regclass", "(SELECT min(r.oid) FROM pg_catalog.pg_relation_names AS r WHERE r.name = fold_relation_name($1))"),
    (
        "to_regnamespace",
        "(SELECT min(n.oid) FROM pg_catalog.pg_namespace AS n WHERE n.nspname = fold_relation_name($1))",
    ),
    ("to_regtype", "find_type_oid($1)"),
    ("user", USER),
];

/// Functions that begin with the name or the oid of a relation, with their types and values. `f` is the relation's row
/// of `pg_relation_facts`, and `a.second` and `a.third` are the other arguments as texts.
const ABOUT_RELATIONS: [(&str, &str, &str); 7] = [
    ("has_any_column_privilege", "BOOLEAN", "asks_to_read(a.second, 'column') AND f.readable"),
    (
        "has_column_privilege",
        "BOOLEAN",
        "CASE WHEN f.oid || ' ' || a.second IN (\
         SELECT unnest(ARRAY[c.attrelid || ' ' || c.attname, c.attrelid || ' ' || c.attnum]) \
         FROM pg_catalog.pg_attribute AS c) THEN asks_to_read(a.third, 'column') AND f.readable END",
    ),
    ("has_table_privilege", "BOOLEAN", "asks_to_read(a.second, 'table') AND f.readable"),
    ("pg_get_viewdef", "TEXT", "f.definition"),
    ("pg_relation_size", "BIGINT", "CASE WHEN coalesce(a.second, 'main') = 'main' THEN f.bytes END"),
    ("pg_table_size", "BIGINT", "f.bytes"),
    ("pg_total_relation_size", "BIGINT", "f.bytes"),
];

/// Lists each function with its meaning.
pub(crate) fn list_meanings() -> impl Iterator<Item = (&'static str, String)> {
    let written = CONSTANTS.into_iter().chain(LOOK_UPS).map(|(name, sql)| (name, sql.to_owned()));
    written.chain(ABOUT_RELATIONS.map(|(name, result_type, value)| (name, write_relation_look_up(result_type, value))))
}

/// A sub-query is computed also for the rows that a `CASE` around it skips. So the error for an unknown name is raised
/// outside of it.
fn write_relation_look_up(result_type: &str, value: &str) -> String {
    format!(
        "CAST(read_relation_fact((SELECT ARRAY[a.relation, f.name, CAST({value} AS TEXT)] \
         FROM (SELECT fold_relation_name(CAST($1 AS TEXT)), CAST($2 AS TEXT), CAST($3 AS TEXT)) \
         AS a (relation, second, third) \
         LEFT JOIN pg_catalog.pg_relation_facts AS f ON f.name = a.relation)) AS {result_type})"
    )
}

pub(super) fn is_about_relation(function: &str) -> bool {
    ABOUT_RELATIONS.iter().any(|(name, ..)| *name == function)
}

/// Returns the number of arguments of a function about privileges, without the role that may come before them.
pub(super) fn count_privilege_arguments(function: &str) -> Option<usize> {
    match function {
        "has_any_column_privilege" | "has_database_privilege" | "has_schema_privilege" | "has_table_privilege" => {
            Some(2)
        }
        "has_column_privilege" => Some(3),
        _ => None,
    }
}

/// Returns how many arguments one of these functions takes.
pub(super) fn count_arguments(function: &str) -> RangeInclusive<usize> {
    if let Some(count) = count_privilege_arguments(function) {
        return count..=count + 1;
    }
    match function {
        "current_catalog"
        | "current_database"
        | "current_role"
        | "current_schema"
        | "current_user"
        | "inet_client_addr"
        | "inet_server_addr"
        | "inet_server_port"
        | "pg_advisory_unlock_all"
        | "pg_is_in_recovery"
        | "pg_my_temp_schema"
        | "pg_postmaster_start_time"
        | "session_user"
        | "txid_current"
        | "user"
        | "version" => 0..=0,
        "current_setting"
        | "obj_description"
        | "pg_get_constraintdef"
        | "pg_get_ruledef"
        | "pg_get_triggerdef"
        | "pg_get_viewdef"
        | "pg_relation_size" => 1..=2,
        "pg_get_indexdef" => 1..=3,
        "col_description" | "pg_get_serial_sequence" | "shobj_description" => 2..=2,
        "has_function_privilege" | "pg_get_expr" | "pg_has_role" => 2..=3,
        _ => 1..=1,
    }
}
