//! System columns that also exist under a deprecated name. Both have the same values, so a policy or tag that hides or
//! masks one must cover the other.
//!
//! INVARIANT: a deprecated column shows no more than its current one.

use greylag_protocol::{
    deprecated::{Surface, list_aliases},
    ids::RESERVED_NAMES,
    messages::control::TableName,
};

/// The names by which the `text` of a policy or pattern may mean this column. Its deprecated name counts only if the
/// text has it: otherwise "all columns but `gateway`" would hide `gateway` for being `door`.
pub fn list_names<'a>(table: &'a TableName, column: &'a str, text: &'a str) -> impl Iterator<Item = &'a str> {
    std::iter::once(column).chain(find_other_name(table, column).filter(|o| o.is_meant_by(text)).map(|o| o.name))
}

#[derive(Clone, Copy)]
pub struct OtherName {
    pub name: &'static str,
    is_deprecated: bool,
}

impl OtherName {
    pub fn is_meant_by(self, text: &str) -> bool {
        !self.is_deprecated || text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == self.name)
    }
}

pub fn find_other_name(table: &TableName, column: &str) -> Option<OtherName> {
    let [source, system, _] = RESERVED_NAMES;
    if table.source != source || table.schema != system {
        return None;
    }
    let alias = list_aliases(Surface::SystemColumn(&table.table)).find(|a| a.old == column || a.new == column)?;
    let is_deprecated = alias.new == column;
    Some(OtherName { name: if is_deprecated { alias.old } else { alias.new }, is_deprecated })
}
