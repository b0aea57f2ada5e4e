//! Reads the foreign keys of MySQL and MariaDB.

use std::collections::BTreeMap;

use greylag_protocol::{Result, schema::ForeignKey};

use super::{
    row::text,
    session::{Session, Table},
};

/// Each column of a key as a key of its own, in key order. `schemas` is a list of literals.
pub(super) async fn read_columns(session: &mut Session, schemas: &str) -> Result<Vec<(Table, ForeignKey)>> {
    // MariaDB shows the actions only to accounts that may do more than read.
    let sql = format!(
        "SELECT CONSTRAINT_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, UPDATE_RULE, DELETE_RULE \
         FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_SCHEMA IN ({schemas})"
    );
    let read_name = |row: &_| [0, 1, 2].map(|at| text(row, at).into_owned());
    let actions = session.rows(&sql).await?;
    let actions: BTreeMap<_, _> =
        actions.iter().map(|row| (read_name(row), [3, 4].map(|at| text(row, at).into_owned()))).collect();
    let sql = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, \
            COLUMN_NAME, REFERENCED_COLUMN_NAME \
         FROM information_schema.KEY_COLUMN_USAGE \
         WHERE TABLE_SCHEMA IN ({schemas}) AND REFERENCED_TABLE_NAME IS NOT NULL \
         ORDER BY TABLE_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, ORDINAL_POSITION"
    );
    let rows = session.rows(&sql).await?;
    let columns = rows.iter().map(|row| {
        let [on_update, on_delete] =
            actions.get(&read_name(row)).cloned().unwrap_or_else(|| ["NO ACTION"; 2].map(str::to_owned));
        let [schema, table, name, referenced_schema, referenced_table, column, referenced_column] =
            std::array::from_fn(|at| text(row, at).into_owned());
        let columns = vec![(column, referenced_column)];
        ((schema, table), ForeignKey { name, referenced_schema, referenced_table, columns, on_update, on_delete })
    });
    Ok(columns.collect())
}
