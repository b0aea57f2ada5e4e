//! Other names of a column: the deprecated name of a system column, and the spellings in a table's files. All have the
//! same values, so a policy or tag that hides or masks one must cover the others.
//!
//! INVARIANT: a deprecated column shows no more than its current one.

use greylag_protocol::{
    deprecated::{self, Surface},
    ids::RESERVED_NAMES,
    messages::control::TableName,
};

use super::catalog::ColumnFacts;

#[derive(Clone, Copy)]
pub struct Alias<'a> {
    pub name: &'a str,
    is_deprecated: bool,
}

impl Alias<'_> {
    /// Whether a pattern in this text counts for the column if it matches the alias. A deprecated name must
    /// be in the text: otherwise "all columns but `gateway`" would hide `gateway` for being `door`.
    pub fn is_meant_by(self, text: &str) -> bool {
        !self.is_deprecated || text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == self.name)
    }

    /// The same for a policy's scope and conditions. Nobody sees the blanks around a name, so they count only if it has them.
    pub fn is_meant_by_policy(self, text: &str) -> bool {
        let is_quoted = |name: &str| {
            let is_whole =
                |at: usize| text[..at].ends_with(['"', '.']) && text[at + name.len()..].starts_with(['"', '\\']);
            text.match_indices(name).any(|(at, _)| is_whole(at))
        };
        let is_seen = self.name.trim() == self.name;
        self.is_meant_by(text) && (is_seen || is_quoted(self.name) || is_quoted(&self.name.escape_debug().to_string()))
    }
}

/// The names by which the patterns in `text` may mean this column.
pub fn list_meant_names<'a>(table: &TableName, column: &'a ColumnFacts, text: &str) -> impl Iterator<Item = &'a str> {
    let aliases = list_aliases(table, column).filter(|alias| alias.is_meant_by(text));
    std::iter::once(column.name.as_str()).chain(aliases.map(|alias| alias.name))
}

pub fn list_aliases<'a>(table: &TableName, column: &'a ColumnFacts) -> impl Iterator<Item = Alias<'a>> {
    let spellings = column.spellings.iter().map(|name| Alias { name, is_deprecated: false });
    spellings.chain(find_system_alias(table, &column.name))
}

fn find_system_alias<'a>(table: &TableName, column: &str) -> Option<Alias<'a>> {
    let [source, system, _] = RESERVED_NAMES;
    if table.source != source || table.schema != system {
        return None;
    }
    let mut aliases = deprecated::list_aliases(Surface::SystemColumn(&table.table));
    let alias = aliases.find(|a| a.old == column || a.new == column)?;
    let is_deprecated = alias.new == column;
    Some(Alias { name: if is_deprecated { alias.old } else { alias.new }, is_deprecated })
}
