//! The parsed forms of the statements that write.

use crate::{
    messages::table_step::ExportFormat,
    state::{ColumnRules, Reader, RelationKind},
};

/// The parts of a name, without quotes.
pub type Name = Vec<String>;

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteStatement {
    CreateSchema {
        name: Name,
        if_missing: bool,
    },
    DropSchema {
        name: Name,
        if_exists: bool,
        cascades: bool,
    },
    Create(Creation),
    Drop {
        kind: RelationKind,
        names: Vec<Name>,
        if_exists: bool,
        cascades: bool,
    },
    Rename {
        kind: RelationKind,
        name: Name,
        if_exists: bool,
        to: String,
    },
    Alter {
        name: Name,
        if_exists: bool,
        alterations: Vec<Alteration>,
    },
    Truncate(Vec<Name>),
    Analyze(Vec<Name>),
    /// `REFRESH MATERIALIZED VIEW`.
    Refresh(Name),
    /// `INSERT`, `UPDATE`, `DELETE` or `MERGE`.
    Change(RowChange),
    /// `GRANT SELECT`, or `REVOKE SELECT`.
    Share {
        names: Vec<Name>,
        readers: Vec<Reader>,
        is_revoked: bool,
    },
    /// `COPY .. TO 'source/path'`.
    Export {
        query: String,
        source: String,
        path: String,
        format: ExportFormat,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Creation {
    pub name: Name,
    pub kind: RelationKind,
    pub is_temporary: bool,
    pub existing: Existing,
    /// They are empty if there is a query.
    pub columns: Vec<ColumnDeclaration>,
    pub query: Option<String>,
    /// It is false after `WITH NO DATA`, and without a query.
    pub has_rows: bool,
    pub partition_by: Vec<String>,
}

/// What happens if the name of a new relation is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Existing {
    Refuse,
    /// `IF NOT EXISTS`.
    Keep,
    /// `OR REPLACE`.
    Replace,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ColumnDeclaration {
    pub name: String,
    /// The type as `CAST` takes it.
    pub type_name: String,
    pub rules: ColumnRules,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Alteration {
    AddColumn { column: ColumnDeclaration, if_missing: bool },
    DropColumn { name: String, if_exists: bool },
    RenameColumn { from: String, to: String },
}

/// What a policy has to permit. All belong to the group `write`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum WriteAction {
    Create,
    Insert,
    Update,
    Delete,
    Alter,
    Drop,
    Share,
    Export,
}

/// A statement that changes rows of one table.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RowChange {
    pub table: Name,
    pub(super) alias: Option<String>,
    pub(super) form: Form,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Form {
    /// Without columns, the values go to the first ones.
    InsertValues {
        columns: Vec<String>,
        rows: Vec<Vec<String>>,
    },
    InsertQuery {
        columns: Vec<String>,
        query: String,
    },
    Update {
        assignments: Vec<Assignment>,
        from: Option<String>,
        condition: Option<String>,
    },
    Delete {
        using: Option<String>,
        condition: Option<String>,
    },
    Merge {
        source: String,
        condition: String,
        clauses: Vec<MergeClause>,
    },
}

/// The name of a column, and an expression or the word `DEFAULT`.
pub(super) type Assignment = (String, String);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MergeClause {
    pub pairing: Pairing,
    pub condition: Option<String>,
    pub action: MergeAction,
}

/// The rows to which a clause of `MERGE` applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pairing {
    Matched,
    OnlyInSource,
    OnlyInTarget,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MergeAction {
    Update(Vec<Assignment>),
    Delete,
    Insert { columns: Vec<String>, values: Vec<String> },
    Nothing,
}

impl WriteAction {
    pub const ALL: [Self; 8] =
        [Self::Create, Self::Insert, Self::Update, Self::Delete, Self::Alter, Self::Drop, Self::Share, Self::Export];

    /// Returns its name in policies.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Alter => "alter",
            Self::Drop => "drop",
            Self::Share => "share",
            Self::Export => "export",
        }
    }
}

impl RowChange {
    /// Lists what it may do to rows, at least one action.
    pub fn list_actions(&self) -> Vec<WriteAction> {
        let find_action = |clause: &MergeClause| match clause.action {
            MergeAction::Update(_) => Some(WriteAction::Update),
            MergeAction::Delete => Some(WriteAction::Delete),
            MergeAction::Insert { .. } => Some(WriteAction::Insert),
            MergeAction::Nothing => None,
        };
        match &self.form {
            Form::InsertValues { .. } | Form::InsertQuery { .. } => vec![WriteAction::Insert],
            Form::Update { .. } => vec![WriteAction::Update],
            Form::Delete { .. } => vec![WriteAction::Delete],
            Form::Merge { clauses, .. } => clauses.iter().filter_map(find_action).collect(),
        }
    }

    /// Returns whether it is a `MERGE` that evaluates its source and its conditions more than once.
    pub fn repeats_conditions(&self) -> bool {
        self.list_actions().len() > 1
    }

    /// Returns the query of `INSERT .. SELECT`, whose number of columns [`Self::write_query`] needs.
    pub fn find_inserted_query(&self) -> Option<&str> {
        if let Form::InsertQuery { query, .. } = &self.form { Some(query) } else { None }
    }

    /// Returns PostgreSQL's tag for it, after it has changed so many rows.
    pub fn write_tag(&self, rows: u64) -> String {
        let words = match self.form {
            Form::InsertValues { .. } | Form::InsertQuery { .. } => "INSERT 0",
            Form::Update { .. } => "UPDATE",
            Form::Delete { .. } => "DELETE",
            Form::Merge { .. } => "MERGE",
        };
        format!("{words} {rows}")
    }
}
