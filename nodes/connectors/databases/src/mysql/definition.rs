//! Detects changed table definitions, so that a plan made with an old one is not run.
//!
//! A definition is the output of `SHOW CREATE TABLE`. Before a sub-query runs, its transaction reads from each of its
//! tables, which locks their definitions until it ends, and then compares them.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{ErrorCode, MeshError, Result};

use super::{
    errors,
    session::{Session, Table},
    settings::Purpose,
};
use crate::definition::{named, table_of};

/// Returns the names of the tables' definitions, without those that the account may not read.
pub(super) async fn read(session: &mut Session, tables: &[Table]) -> Result<BTreeMap<Table, String>> {
    let statements: Vec<_> = tables.iter().map(|table| (table, shown(&table.0, &table.1))).collect();
    let found = tables.iter().zip(session.text_of_each(&statements).await?);
    Ok(found.filter_map(|(table, text)| Some((table.clone(), name(table, &text?)))).collect())
}

/// Enters the sub-query's transaction in the same round trip. GL3015 if a table has changed.
pub(super) async fn compare(session: &mut Session, definitions: &[String], left: Duration) -> Result<()> {
    let known: Vec<(Table, &String)> = definitions
        .iter()
        .filter_map(|definition| {
            table_of(definition).map(|(schema, table)| ((schema.to_owned(), table.to_owned()), definition))
        })
        .collect();
    if known.is_empty() {
        return session.enter_transaction(Purpose::Query, left).await;
    }
    let mut statements = session.write_preamble(Purpose::Query, left);
    for ((schema, table), _) in &known {
        statements.push(format!("SELECT 1 FROM {}.{} WHERE FALSE", quoted(schema), quoted(table)));
        statements.push(shown(schema, table));
    }
    let (texts, failure) = session.texts(&statements.join("; ")).await;
    let same = known.iter().zip(&texts).all(|((table, definition), text)| name(table, text) == **definition);
    let is_locked = failure.as_ref().is_some_and(errors::is_lock_timeout);
    match failure.as_ref().map(errors::to_mesh) {
        Some(error) if is_locked || error.code != ErrorCode::SourceRefused => Err(error),
        None if same && texts.len() == known.len() => Ok(()),
        _ => Err(MeshError::new(ErrorCode::TablesChanged, "tables have changed since the statement was planned")),
    }
}

fn shown(schema: &str, table: &str) -> String {
    format!("SHOW CREATE TABLE {}.{}", quoted(schema), quoted(table))
}

fn name((schema, table): &Table, text: &str) -> String {
    named(schema, table, &without_counter(text))
}

/// The text without the next value of `AUTO_INCREMENT`, which inserted rows change.
fn without_counter(text: &str) -> String {
    const COUNTER: &str = " AUTO_INCREMENT=";
    match text.rsplit_once(COUNTER) {
        Some((before, after)) => format!("{before}{}", after.trim_start_matches(|c: char| c.is_ascii_digit())),
        None => text.to_owned(),
    }
}

pub(super) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_left_out_and_names_closed() {
        let text =
            "CREATE TABLE `t` (\n  `id` int NOT NULL AUTO_INCREMENT\n) ENGINE=InnoDB AUTO_INCREMENT=41 CHARSET=x";
        assert!(without_counter(text).ends_with("AUTO_INCREMENT\n) ENGINE=InnoDB CHARSET=x"));
        assert_eq!(without_counter("CREATE TABLE"), "CREATE TABLE");
        assert_eq!(shown("a`b", "c"), "SHOW CREATE TABLE `a``b`.`c`");
    }
}
