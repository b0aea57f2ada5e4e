//! Parses the statements that write to a writable source. Only their frame is understood here: expressions and queries
//! stay text, from which [`RowChange`] puts together a query that the engine runs with the writer's rights.
//!
//! | module | does |
//! |---|---|
//! | `statement` | defines the parsed forms |
//! | `definitions`, `changes` | parse the statements about tables, and those about rows |
//! | `change_query` | writes the query whose rows describe a change |
//! | `pieces` | finds where an expression ends |

mod change_query;
mod changes;
mod definitions;
mod pieces;
mod statement;
#[cfg(test)]
mod writes_test;

pub use self::{
    change_query::{ChangeQuery, TargetColumn},
    statement::{Alteration, ColumnDeclaration, Creation, Existing, Name, RowChange, WriteAction, WriteStatement},
};
use super::{command::is_cut_off, copy::read_copy_source, tokens::Token, views::names_view, words::Words};
use crate::error::{MeshError, Result};

/// Returns whether a text begins like a statement that writes to a source. It reads only a few words, except for `COPY`.
pub fn is_write(sql: &str) -> bool {
    let mut words = Words::new(sql);
    let Some((Token::Word(first), ..)) = words.next() else { return false };
    match first.as_str() {
        "insert" | "update" | "delete" | "merge" | "truncate" | "grant" | "revoke" => true,
        "analyze" => words.read_parts().is_ok(),
        "copy" => read_copy_source(&mut words).is_ok() && matches!(words.peek(), Some(Token::Text(_))),
        "create" | "drop" | "alter" | "refresh" => names_written_object(&first, words),
        _ => false,
    }
}

/// Views whose names have no schema, or the schema `views`, are resources of the mesh.
fn names_written_object(first: &str, mut words: Words<'_>) -> bool {
    words.take_keywords(&["or", "replace"]);
    if ["temp", "temporary", "local", "global", "unlogged", "schema"].iter().any(|word| words.take_keyword(word)) {
        return true;
    }
    let is_table = words.take_keyword("table");
    if !is_table && !words.take_keyword("view") && !words.take_keywords(&["materialized", "view"]) {
        return false;
    }
    let _ = words.take_keywords(&["if", "not", "exists"])
        || words.take_keywords(&["if", "exists"])
        || words.take_keyword("concurrently");
    match words.read_parts() {
        Ok(parts) if is_table => first != "alter" || parts.len() == 1 || !names_view(&parts),
        Ok(parts) => !names_view(&parts),
        Err(_) => is_table,
    }
}

impl WriteStatement {
    /// Parses a statement for which [`is_write`] holds. Fails with GL1001, or with GL1005 for a clause that is not offered.
    pub fn parse(sql: &str) -> Result<Self> {
        if is_cut_off(sql) {
            return Err(MeshError::syntax("a string, quoted name or comment is not closed"));
        }
        let sql = pieces::number_placeholders(sql);
        let mut words = Words::new(&sql);
        let first = words.read_name("a statement")?;
        let statement = match first.as_str() {
            "insert" => Self::Change(changes::read_insert(&mut words)?),
            "update" => Self::Change(changes::read_update(&mut words)?),
            "delete" => Self::Change(changes::read_delete(&mut words)?),
            "merge" => Self::Change(changes::read_merge(&mut words)?),
            "create" => definitions::read_create(&mut words)?,
            "drop" => definitions::read_drop(&mut words)?,
            "alter" => definitions::read_alter(&mut words)?,
            "truncate" => definitions::read_truncate(&mut words)?,
            "analyze" => Self::Analyze(pieces::read_list(&mut words, Words::read_parts)?),
            "refresh" => definitions::read_refresh(&mut words)?,
            "grant" | "revoke" => definitions::read_sharing(&mut words, first == "revoke")?,
            "copy" => definitions::read_export(&mut words)?,
            _ => return Err(MeshError::syntax(format!("`{first}` begins no statement that writes"))),
        };
        pieces::check_end(&mut words)?;
        Ok(statement)
    }
}
