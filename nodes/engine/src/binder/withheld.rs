//! Refuses a query that would silently mean something else because a column is hidden. Without `b.k`, the condition
//! `k IN (SELECT k FROM b)` compares the outer `k` with itself.
//!
//! Columns are withheld in this sense from the owner of a shared view, whose query was written with them, and from a
//! database role, which PostgreSQL would refuse too. What a policy hides from the reader does not count, because the
//! refusal would reveal it.

use datafusion::{
    common::Result,
    sql::sqlparser::ast::{Ident, TableAlias},
};
use greylag_ports::planner::Grant;
use greylag_protocol::{ErrorCode, MeshError, name::TableName, source_role::name_grants};

use super::scope::{Namespace, Relation, RelationId};
use crate::error::external;

#[derive(Default)]
pub(super) struct Withheld {
    pub(super) is_in_shared_view: bool,
    /// The withheld columns of all tables that have been bound so far.
    columns: Vec<(RelationId, String)>,
    /// Whether a `*` of a shared view has left one out, so that later columns have moved.
    has_shifted: bool,
}

impl Withheld {
    pub(super) fn note_table(&mut self, relation: RelationId, table: &TableName, grant: &Grant) {
        for hidden in grant.obligation(table).iter().flat_map(|obligation| &obligation.hidden) {
            if self.is_in_shared_view || hidden.policies.contains(&name_grants(table)) {
                self.columns.push((relation, hidden.column.clone()));
            }
        }
    }

    pub(super) fn note_star(&mut self, relations: &[Relation]) {
        self.has_shifted |= self.is_in_shared_view && relations.iter().any(|relation| self.concerns(relation.id));
    }

    fn concerns(&self, relation: RelationId) -> bool {
        self.columns.iter().any(|(id, _)| *id == relation)
    }

    /// Checks a name that has been found elsewhere than in its own query's FROM.
    pub(super) fn check_name(&self, name: &Ident) -> Result<()> {
        let is_withheld = self.columns.iter().any(|(_, column)| column.to_lowercase() == name.value.to_lowercase());
        self.refuse_if(is_withheld, "a name without its table")
    }

    pub(super) fn check_natural_join(&self, both: &Namespace) -> Result<()> {
        let is_shared = |(id, name): &(RelationId, String)| {
            both.list_columns().any(|column| *column.name == **name)
                || self.columns.iter().any(|(other_id, other)| other_id != id && other == name)
        };
        self.refuse_if(self.columns.iter().any(is_shared), "NATURAL")
    }

    /// Checks an alias that may name the columns of these relations by their positions.
    pub(super) fn check_alias(
        &self,
        alias: &TableAlias,
        mut relations: impl Iterator<Item = RelationId>,
    ) -> Result<()> {
        let has_moved = self.has_shifted || relations.any(|id| self.concerns(id));
        self.refuse_if(has_moved && !alias.columns.is_empty(), "the list of names in an alias")
    }

    /// Checks a clause that takes all columns of a select list, or finds one by its position.
    pub(super) fn check_whole_list(&self) -> Result<()> {
        self.refuse_if(self.has_shifted, "`*`")
    }

    fn refuse_if(&self, is_in_doubt: bool, what: &str) -> Result<()> {
        if !is_in_doubt {
            return Ok(());
        }
        let (code, who) = match self.is_in_shared_view {
            true => (ErrorCode::SharingEnded, "the owner of a shared view"),
            false => (ErrorCode::Denied, "the database role"),
        };
        Err(external(MeshError::new(code, format!("{what} may stand for a column that {who} may not read"))))
    }
}
