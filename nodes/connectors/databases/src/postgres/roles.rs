//! Takes a reader's role for one transaction, and lists what such a role may read.
//!
//! INVARIANT: a role is set only with `SET LOCAL`, in a transaction or savepoint that is rolled back before anybody
//! else gets the connection.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    source_role::{Privileges, check_role_name},
};

use super::{
    catalog::{HAS_COLUMNS, READABLE, SETTINGS},
    errors::ServerError,
    held::{Held, READ_COMMITTED},
    quoting::literal,
    session::{first_field, text},
};

/// The account may inherit the rights of all its roles, and a superuser is exempt from grants and row security.
const IS_EXEMPT: &str = "SELECT current_user OPERATOR(pg_catalog.=) session_user \
    OR pg_catalog.current_setting('is_superuser')::pg_catalog.bool";

/// SQL for `TablePrivilege::row_rules` of the relation `c`.
const ROW_RULES: &str = "hashtextextended(concat( \
    ARRAY(SELECT r.oid FROM pg_roles r WHERE pg_has_role(r.oid, 'USAGE') ORDER BY 1), \
    ARRAY(SELECT p.xmin FROM pg_policy p WHERE p.polrelid = c.oid ORDER BY p.oid)), 0)";

/// Sets the role, in a new transaction unless one is open. GL2003 if it is no role for a reader.
pub(super) async fn assume_role(held: &mut Held, role: &str) -> Result<()> {
    check_role_name(role)?;
    if !held.session()?.in_transaction {
        held.begin(READ_COMMITTED, "").await?;
    }
    let sql = format!("SET LOCAL ROLE {}; {IS_EXEMPT}", literal(role));
    let why = match held.session()?.run_simple(&sql, translate_refusal).await.map(first_field) {
        Ok(Some(is_exempt)) if is_exempt == "f" => return Ok(()),
        Ok(_) => "it is a superuser, or the source's own account",
        Err(error) if error.code == ErrorCode::Denied => "it does not exist, or is not granted to the source's account",
        Err(error) => return Err(error),
    };
    Err(MeshError::denied(format!("the database role `{role}` cannot be used: {why}")))
}

fn translate_refusal(error: &ServerError) -> MeshError {
    match error.sqlstate.as_str() {
        "22023" | "42501" | "42704" => MeshError::denied(&error.message),
        _ => error.to_mesh(),
    }
}

pub(super) async fn list_privileges(mut held: Held, role: &str, schemas: &[String]) -> Result<Privileges> {
    assume_role(&mut held, role).await?;
    let schemas: Vec<String> = schemas.iter().map(|name| literal(name)).collect();
    // A table that is granted as a whole has one row, without a column.
    let sql = format!(
        "{SETTINGS}; \
         SELECT set_config('client_encoding', 'SQL_ASCII', true) WHERE getdatabaseencoding() = 'SQL_ASCII'; \
         SELECT n.nspname, c.relname, row_security_active(c.oid), a.attname, {ROW_RULES} \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attacl IS NOT NULL \
           AND NOT has_table_privilege(c.oid, 'SELECT') AND has_column_privilege(c.oid, a.attnum, 'SELECT') \
         WHERE n.nspname IN ({}) AND {HAS_COLUMNS} AND {READABLE}",
        schemas.join(", ")
    );
    let mut privileges = Privileges::new();
    for row in held.session()?.text_rows(&sql).await? {
        let tables = privileges.entry(text(&row, 0).to_owned()).or_default();
        let table = tables.entry(text(&row, 1).to_owned()).or_default();
        table.has_row_security = text(&row, 2) == "t";
        table.row_rules = text(&row, 4).to_owned();
        if let Some(Some(column)) = row.get(3) {
            table.columns.get_or_insert_default().insert(column.clone());
        }
    }
    Ok(privileges)
}
