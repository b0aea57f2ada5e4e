//! Names what a transaction sees of a table, so that a later one can tell whether it sees the same.
//!
//! The name consists of what PostgreSQL itself uses to decide visibility: the snapshot (which transactions are over,
//! which run), on this server since this start and since its last checkpoint. Two snapshots with the same text agree on
//! which transactions are over, so they see the same rows. The table is locked against rewriting before the snapshot is
//! taken, because `TRUNCATE` and similar statements do not respect snapshots.
//!
//! Also reads a snapshot that another transaction holds (`shared`).
//!
//! Resuming after a key (R2) is decided here, at the edge, because it is correct only if the content has not changed.
//! Other sources cannot prove that, and use R3.
//!
//! INVARIANT: no name rather than a wrong one. There is none on a replica, for a table with children or row security,
//! or without the required privileges.

use greylag_protocol::{ErrorCode, MeshError, Result, messages::edge::Keyset, name::quote_identifier};

use super::{
    held::{Held, REPEATABLE_READ},
    qualify::qualify_names,
    quoting::literal,
    session::{Session, first_field},
};

/// Begins a transaction on the snapshot of another transaction, and leaves it open. GL3014 if the snapshot does not
/// exist.
pub(super) async fn import(held: &mut Held, snapshot: &str) -> Result<()> {
    match held.begin(REPEATABLE_READ, &format!("SET TRANSACTION SNAPSHOT {}", literal(snapshot))).await {
        Ok(_) => Ok(()),
        Err(error) if held.session()?.wire.is_owed() => Err(error),
        Err(error) => Err(MeshError::new(ErrorCode::SnapshotLost, error.message)),
    }
}

/// Names what a transaction on a shared snapshot sees. The transaction stays usable if that fails.
pub(super) async fn name_shared(session: &mut Session, keyset: &Keyset) -> Result<Option<String>> {
    Ok(session.try_text_rows(&naming(keyset)).await?.and_then(first_field))
}

/// Begins a transaction that sees one snapshot until it ends, and names the snapshot. If there is no name, the
/// transaction is ended.
pub(super) async fn begin(held: &mut Held, keyset: &Keyset) -> Result<Option<String>> {
    match held.begin(REPEATABLE_READ, &naming(keyset)).await.map(first_field) {
        Ok(Some(name)) => return Ok(Some(name)),
        Ok(None) => {}
        Err(error) if held.session()?.wire.is_owed() => return Err(error),
        Err(error) => tracing::debug!(%error, "the source cannot name its snapshot"),
    }
    held.session()?.end_transaction().await?;
    Ok(None)
}

/// SQL that locks the table, and names what is visible of it. The name includes the table's file, because a shared
/// snapshot is older than the lock.
fn naming(Keyset { schema, table, .. }: &Keyset) -> String {
    qualify_names(&format!(
        "LOCK TABLE ONLY {schema_name}.{table_name} IN ACCESS SHARE MODE; \
         SELECT pg_catalog.concat_ws('/', (pg_catalog.pg_control_system()).system_identifier, \
            pg_catalog.pg_postmaster_start_time(), checkpoint.timeline_id, checkpoint.checkpoint_lsn, \
            pg_catalog.current_database(), c.oid, pg_catalog.pg_relation_filenode(c.oid), \
            pg_catalog.txid_current_snapshot()) \
         FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace, \
            pg_catalog.pg_control_checkpoint() checkpoint \
         WHERE n.nspname = {schema} AND c.relname = {table} AND c.relkind = 'r' \
         AND NOT c.relhassubclass AND NOT c.relrowsecurity AND NOT pg_catalog.pg_is_in_recovery()",
        schema_name = quote_identifier(schema),
        table_name = quote_identifier(table),
        schema = literal(schema),
        table = literal(table),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_closed() {
        let keyset = Keyset { schema: "it's".into(), table: "a \"b\"".into(), after: None };
        let statements = naming(&keyset).replace("OPERATOR(pg_catalog.=)", "=");
        assert!(statements.contains(r#"LOCK TABLE ONLY "it's"."a ""b""" IN"#), "{statements}");
        assert!(statements.contains(r#"n.nspname = 'it''s' AND c.relname = 'a "b"' AND"#), "{statements}");
    }
}
