//! The tables, views and schemas that statements have created in writable sources.
//!
//! A name is separate from the folder that has its rows, and the log says up to which *run* a folder's commits count.
//! So one entry of the log can rename tables and publish rows of several at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    MeshError,
    lineage::Lineage,
    name::{TableName, dotted},
    owner::Owner,
    principal::Principal,
    schema::WireSchema,
    versions::WrittenVersion,
};

/// The schema that every writable source has.
pub const MAIN_SCHEMA: &str = "main";
/// The schema of a session's temporary tables. The log has none of them.
pub const TEMPORARY_SCHEMA: &str = "pg_temp";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Written {
    /// Every commit raises it.
    pub revision: u64,
    /// The keys are the full names.
    pub relations: BTreeMap<String, Relation>,
    /// The keys have the form `source.schema`.
    pub schemas: BTreeMap<String, WrittenSchema>,
    /// The keys are the names of the folders, which are unique among all sources.
    pub folders: BTreeMap<String, Folder>,
    /// The commits whose rows are being added to their tables. No two have a name in common.
    pub pending: Vec<PendingCommit>,
    /// The latest commits, the oldest first. A statement that is sent again is recognised by them.
    pub recent: VecDeque<EndedCommit>,
    pub last_run: u64,
}

/// A written table or view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Relation {
    pub name: TableName,
    pub owner: Owner,
    /// Those with whom it is shared.
    pub readers: BTreeSet<Reader>,
    pub columns: WireSchema,
    /// A view has one, whether or not it is materialized.
    pub query: Option<RelationQuery>,
    /// A plain view has none.
    pub storage: Option<Storage>,
    /// The revision in which any of these fields has last changed.
    pub stamp: u64,
    /// Where its rows have come from, over all statements that have stored any.
    #[serde(default, skip_serializing_if = "Lineage::is_empty")]
    pub lineage: Lineage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RelationKind {
    Table,
    View,
    MaterializedView,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RelationQuery {
    /// The query with the full names of its tables, which are looked up anew for each statement.
    pub text: String,
    pub tables: Vec<TableName>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Storage {
    pub folder: String,
    /// See `NativeColumn::type_name`. There is one for each column.
    pub type_names: Vec<String>,
    pub partition_by: Vec<String>,
    /// The keys are the names of the columns that have any rules.
    pub rules: BTreeMap<String, ColumnRules>,
}

/// What the declaration of a column says beyond its type.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ColumnRules {
    pub is_required: bool,
    /// The most characters of a text.
    pub length: Option<u32>,
    /// An expression in SQL.
    pub default: Option<String>,
}

/// Principals with whom a relation is shared.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reader {
    Everybody,
    Role(String),
    Group(String),
    /// The principals with this id.
    User(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WrittenSchema {
    pub source: String,
    pub name: String,
    /// Whether it was created without the name of its source, under which PostgreSQL's clients then look for it.
    pub is_bare: bool,
}

/// The folder of one Delta table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Folder {
    pub source: String,
    /// The last run whose commit counts. After a restore it is `u64::MAX`.
    pub run: u64,
    /// The number of rows after that commit.
    pub rows: u64,
    /// When it is deleted. A folder has such a time until its table is committed, and after that table is dropped.
    pub expires_unix_ms: Option<u64>,
}

/// What a transaction has done and not yet committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Changes {
    /// For each name that it has touched, the stamp of the relation that had this name then.
    pub seen: BTreeMap<String, Option<u64>>,
    /// `None` frees a name.
    pub relations: BTreeMap<String, Option<Relation>>,
    /// `None` drops a schema.
    pub schemas: BTreeMap<String, Option<WrittenSchema>>,
    /// The keys are the names of folders.
    pub edits: BTreeMap<String, FolderEdit>,
}

/// The rows that a transaction has staged in one folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FolderEdit {
    /// The name of the staged version, which includes the earlier edits of the transaction.
    pub staged: String,
    /// The folder's run when the first of them began, and the time of that.
    pub base_run: u64,
    pub began_unix_ms: u64,
    /// Whether they depend on the table's rows. Then no other commit may have come between.
    pub has_read: bool,
    pub rows: u64,
    /// Where the staged rows have come from.
    #[serde(default, skip_serializing_if = "Lineage::is_empty")]
    pub lineage: Lineage,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PendingCommit {
    pub id: Uuid,
    /// It is even. The commits that undo this one have the next number.
    pub run: u64,
    pub changes: Changes,
    /// What the client is told of the statement, such as `INSERT 0 3`.
    pub tag: String,
    pub began_unix_ms: u64,
    /// Why the commit is being undone.
    pub failure: Option<MeshError>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EndedCommit {
    pub id: Uuid,
    pub tag: String,
    pub ended_unix_ms: u64,
    pub failure: Option<MeshError>,
}

/// A change of [`Written`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteCommand {
    /// Notes a folder before it is created, so that it is deleted if no table gets it.
    Draft { folder: String, source: String, expires_unix_ms: u64 },
    /// These drafts can be deleted at once.
    Release { folders: Vec<String> },
    /// An expired folder has been deleted.
    Forget { folder: String },
    /// Checks a transaction and locks its names. One without staged rows ends at once. It is refused with GL3017 if
    /// another has changed what it depends on, and with GL4008 while another holds one of its names.
    Begin { id: Uuid, changes: Box<Changes>, tag: String, now_unix_ms: u64 },
    /// A table has refused the rows of a pending commit.
    Abandon { id: Uuid, failure: MeshError },
    /// The folders have the commits of this run, and then so many rows. It is ignored unless the run is the one that
    /// ends the pending commit.
    Finish { id: Uuid, run: u64, rows: BTreeMap<String, u64>, now_unix_ms: u64 },
}

/// The written relations as one transaction sees them.
#[derive(Clone, Copy)]
pub struct WrittenView<'a> {
    written: &'a Written,
    changes: &'a Changes,
}

impl Written {
    pub fn is_unused(&self) -> bool {
        self.revision == 0 && self.folders.is_empty() && self.pending.is_empty()
    }

    pub fn view_with<'a>(&'a self, changes: &'a Changes) -> WrittenView<'a> {
        WrittenView { written: self, changes }
    }

    pub fn has_relation(&self, name: &TableName) -> bool {
        !self.relations.is_empty() && self.relations.contains_key(&name.to_string())
    }

    pub fn find_ended(&self, id: Uuid) -> Option<&EndedCommit> {
        self.recent.iter().rev().find(|ended| ended.id == id)
    }

    pub fn find_pending(&self, id: Uuid) -> Option<&PendingCommit> {
        self.pending.iter().find(|pending| pending.id == id)
    }

    /// Returns whether a pending commit writes to a folder, or gives it to a table.
    pub fn is_locked(&self, folder: &str) -> bool {
        let uses =
            |changes: &Changes| changes.edits.contains_key(folder) || changes.list_folders().any(|own| own == folder);
        self.pending.iter().any(|pending| uses(&pending.changes))
    }
}

impl<'a> WrittenView<'a> {
    pub fn find_relation(self, name: &TableName) -> Option<&'a Relation> {
        if self.written.relations.is_empty() && self.changes.relations.is_empty() {
            return None;
        }
        let key = name.to_string();
        match self.changes.relations.get(&key) {
            Some(changed) => changed.as_ref(),
            None => self.written.relations.get(&key),
        }
    }

    pub fn list_relations(self) -> impl Iterator<Item = &'a Relation> {
        let kept = self.written.relations.iter().filter(move |(key, _)| !self.changes.relations.contains_key(*key));
        kept.map(|(_, relation)| relation).chain(self.changes.relations.values().flatten())
    }

    pub fn list_schemas(self) -> impl Iterator<Item = &'a WrittenSchema> {
        let kept = self.written.schemas.iter().filter(move |(key, _)| !self.changes.schemas.contains_key(*key));
        kept.map(|(_, schema)| schema).chain(self.changes.schemas.values().flatten())
    }

    pub fn find_schema(self, source: &str, name: &str) -> Option<&'a WrittenSchema> {
        self.list_schemas().find(|schema| schema.source == source && schema.name == name)
    }

    /// Returns the version that the transaction reads: its own staged rows, or else the committed ones.
    pub fn find_version(self, storage: &Storage) -> WrittenVersion {
        let folder = &storage.folder;
        match self.changes.edits.get(folder) {
            Some(edit) => WrittenVersion::new(folder, edit.base_run, &edit.staged),
            None => WrittenVersion::new(folder, self.written.folders.get(folder).map_or(0, |known| known.run), ""),
        }
    }

    pub fn count_rows(self, storage: &Storage) -> Option<u64> {
        let staged = self.changes.edits.get(&storage.folder).map(|edit| edit.rows);
        staged.or_else(|| self.written.folders.get(&storage.folder).map(|folder| folder.rows))
    }
}

impl Relation {
    /// Returns a relation that has neither a query nor rows yet.
    pub fn new(name: TableName, owner: Owner, columns: WireSchema) -> Self {
        Self {
            name,
            owner,
            readers: BTreeSet::new(),
            columns,
            query: None,
            storage: None,
            stamp: 0,
            lineage: Lineage::default(),
        }
    }

    pub fn kind(&self) -> RelationKind {
        match (&self.query, &self.storage) {
            (None, _) => RelationKind::Table,
            (Some(_), None) => RelationKind::View,
            (Some(_), Some(_)) => RelationKind::MaterializedView,
        }
    }

    /// Returns whether the relation exists for a principal. Policies then decide what it may do with it.
    pub fn admits(&self, principal: &Principal) -> bool {
        let includes = |reader: &Reader| match reader {
            Reader::Everybody => true,
            Reader::Role(role) => principal.roles.contains(role),
            Reader::Group(group) => principal.groups().any(|own| own == group),
            Reader::User(id) => principal.id == *id,
        };
        self.owner.admits(principal) || self.readers.iter().any(includes)
    }

    pub fn find_folder(&self) -> Option<&str> {
        self.storage.as_ref().map(|storage| storage.folder.as_str())
    }

    pub fn is_temporary(&self) -> bool {
        self.name.schema == TEMPORARY_SCHEMA
    }
}

impl RelationKind {
    /// Returns its name in SQL, such as `MATERIALIZED VIEW`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Table => "TABLE",
            Self::View => "VIEW",
            Self::MaterializedView => "MATERIALIZED VIEW",
        }
    }
}

/// A reader is written as in `GRANT`.
impl std::fmt::Display for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Everybody => f.write_str("PUBLIC"),
            Self::Role(name) => write!(f, "ROLE {name}"),
            Self::Group(name) => write!(f, "GROUP {name}"),
            Self::User(id) => write!(f, "USER {id}"),
        }
    }
}

impl WrittenSchema {
    pub fn new(source: &str, name: &str, is_bare: bool) -> Self {
        Self { source: source.to_owned(), name: name.to_owned(), is_bare }
    }

    pub fn write_key(&self) -> String {
        dotted([self.source.as_str(), self.name.as_str()])
    }
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.relations.is_empty() && self.schemas.is_empty() && self.edits.is_empty()
    }

    /// Notes what a name stands for in the log, unless the transaction has touched that name before.
    pub fn note_seen(&mut self, written: &Written, name: &TableName) {
        if name.schema != TEMPORARY_SCHEMA {
            let key = name.to_string();
            let stamp = written.relations.get(&key).map(|relation| relation.stamp);
            self.seen.entry(key).or_insert(stamp);
        }
    }

    /// Lists the folders of the relations that it creates or changes.
    pub fn list_folders(&self) -> impl Iterator<Item = &str> {
        self.relations.values().flatten().filter_map(Relation::find_folder)
    }

    /// Moves the temporary relations out, with their rows.
    pub fn take_temporary(&mut self) -> Self {
        let is_temporary = |relation: &Option<Relation>| relation.as_ref().is_some_and(Relation::is_temporary);
        let relations = self.relations.extract_if(.., |_, relation| is_temporary(relation)).collect();
        let mut temporary = Self { relations, ..Self::default() };
        let folders: BTreeSet<String> = temporary.list_folders().map(str::to_owned).collect();
        temporary.edits = self.edits.extract_if(.., |folder, _| folders.contains(folder)).collect();
        temporary
    }

    /// Returns whether two commits must not be pending at the same time.
    pub fn overlaps(&self, other: &Self) -> bool {
        !self.schemas.is_empty()
            || !other.schemas.is_empty()
            || self.seen.keys().any(|name| other.seen.contains_key(name))
    }
}

impl PendingCommit {
    /// Returns the run that each of its folders needs before it can end.
    pub fn find_final_run(&self) -> u64 {
        self.run + u64::from(self.failure.is_some())
    }
}
