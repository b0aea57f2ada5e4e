//! Refuses a query that would silently mean something else because a column is hidden. Without `b.k`, the condition
//! `k IN (SELECT k FROM b)` compares the outer `k` with itself.
//!
//! Columns are withheld in this sense from a nested view, whose query was written with them, and from a database role,
//! which PostgreSQL would refuse too. What a policy hides does not count in the reader's own text, because the refusal
//! would reveal it.

use arrow::datatypes::Fields;
use datafusion::{
    common::Result,
    sql::sqlparser::ast::{Ident, TableAlias},
};
use greylag_ports::planner::Grant;
use greylag_protocol::{ErrorCode, MeshError, name::TableName, source_role::name_grants};

use super::scope::{Namespace, Relation, RelationId};
use crate::error::external;

/// The text that is being bound. A later variant is checked more strictly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Text {
    Statement,
    /// The query of a plain view, or any text that the scheduler runs.
    View,
    SharedView,
}

#[derive(Clone)]
pub(super) struct WithheldColumn {
    relation: RelationId,
    name: String,
    /// At least so many columns of its relation would come before it.
    position: usize,
    /// Whether a `*` would have passed it on to the queries around its own.
    is_starred: bool,
}

/// The point at which a query or an item of FROM begins.
#[derive(Clone, Copy, Default)]
pub(super) struct Mark(usize);

pub(super) struct Withheld {
    pub(super) text: Text,
    /// The withheld columns that could be in scope, in the order in which their tables were bound.
    columns: Vec<WithheldColumn>,
}

impl Withheld {
    pub(super) fn new(grant: &Grant) -> Self {
        let text = if grant.is_for_scheduler() { Text::View } else { Text::Statement };
        Self { text, columns: Vec::new() }
    }

    pub(super) fn mark(&self) -> Mark {
        Mark(self.columns.len())
    }

    /// `fields` are all columns of the table, the hidden ones too.
    pub(super) fn note_table(&mut self, relation: RelationId, table: &TableName, fields: &Fields, grant: &Grant) {
        for hidden in grant.obligation(table).iter().flat_map(|obligation| &obligation.hidden) {
            if self.text != Text::Statement || hidden.policies.contains(&name_grants(table)) {
                let position = fields.find(&hidden.column).map_or(0, |(position, _)| position);
                self.columns.push(WithheldColumn {
                    relation,
                    name: hidden.column.clone(),
                    position,
                    is_starred: false,
                });
            }
        }
    }

    pub(super) fn note_star(&mut self, relations: &[Relation]) {
        for column in self.columns.iter_mut().filter(|column| column.is_of_any(relations)) {
            column.is_starred = true;
            column.position = 0;
        }
    }

    /// Forgets the columns that the select list of a finished query would not have had.
    pub(super) fn leave_select(&mut self, start: Mark) {
        let own = self.take_since(start);
        self.columns.extend(own.into_iter().filter(|column| column.is_starred));
    }

    /// Takes the columns of a CTE or view away, until [`Self::restore`] adds them where it is read.
    pub(super) fn take_since(&mut self, start: Mark) -> Vec<WithheldColumn> {
        let mut taken = self.columns.split_off(start.0);
        // CTEs that each read the one before twice would double the list.
        taken.sort_by(|a, b| (&a.name, a.is_starred).cmp(&(&b.name, b.is_starred)));
        taken.dedup_by(|a, b| a.name == b.name && a.is_starred == b.is_starred);
        taken
    }

    pub(super) fn restore(&mut self, columns: &[WithheldColumn]) {
        self.columns.extend_from_slice(columns);
    }

    /// Gives the columns within an item of FROM to its alias.
    pub(super) fn note_alias(&mut self, start: Mark, relation: RelationId) {
        for column in &mut self.columns[start.0..] {
            column.relation = relation;
        }
    }

    /// Checks a name that has been found elsewhere than in its own query's FROM.
    pub(super) fn check_name(&self, name: &Ident) -> Result<()> {
        let is_withheld = self.columns.iter().any(|column| column.name.to_lowercase() == name.value.to_lowercase());
        self.refuse_if(is_withheld, "a name without its table")
    }

    pub(super) fn check_natural_join(&self, both: &Namespace) -> Result<()> {
        let joined = self.columns.iter().filter(|column| column.is_starred || column.is_of_any(&both.relations));
        let is_shared = |withheld: &WithheldColumn| {
            both.list_columns().any(|column| *column.name == *withheld.name)
                || joined.clone().filter(|other| other.name == withheld.name).count() > 1
        };
        self.refuse_if(joined.clone().any(is_shared), "NATURAL")
    }

    /// Checks an alias that may name the columns of its item by their positions.
    pub(super) fn check_alias(&self, start: Mark, alias: &TableAlias) -> Result<()> {
        // The reader's own `*` is meant to stand for the columns that they may read.
        let counts = |column: &&WithheldColumn| !column.is_starred || self.text != Text::Statement;
        let mut within = self.columns[start.0..].iter().filter(counts);
        self.refuse_if(within.any(|column| column.position < alias.columns.len()), "the list of names in an alias")
    }

    /// Checks a clause that takes all columns of a select list, or finds one by its position.
    pub(super) fn check_whole_list(&self) -> Result<()> {
        self.refuse_if(self.text == Text::SharedView && self.columns.iter().any(|column| column.is_starred), "`*`")
    }

    fn refuse_if(&self, is_in_doubt: bool, what: &str) -> Result<()> {
        if !is_in_doubt {
            return Ok(());
        }
        let (code, place, who) = match self.text {
            Text::Statement => (ErrorCode::Denied, "", "the database role"),
            Text::View => (ErrorCode::Denied, "in a view, ", "its reader"),
            Text::SharedView => (ErrorCode::SharingEnded, "in a shared view, ", "its owner"),
        };
        Err(external(MeshError::new(code, format!("{place}{what} may stand for a column that {who} may not read"))))
    }
}

impl WithheldColumn {
    fn is_of_any(&self, relations: &[Relation]) -> bool {
        relations.iter().any(|relation| relation.id == self.relation)
    }
}
