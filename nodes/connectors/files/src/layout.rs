//! Decides from a listing which files form which table. Reads nothing.
//!
//! | in the source's folder | table |
//! |---|---|
//! | a file | one, named after it without its extensions |
//! | a folder | one, of all files below it |
//! | folders like `key=value` | one for all of them, named after the source's folder |
//! | a Delta or Iceberg table at any depth | one; the folders above it are its schema |
//!
//! INVARIANT: each entry is in a group or is listed as skipped, and a fault concerns only its own group.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{
    MeshError,
    versions::{FileRow, FileStatus},
};

use crate::{
    format::{Format, Hint, has_precedence, parse_name},
    settings::Settings,
    store::{Entry, EntryKind, FileFacts, Place, join_path},
};

/// The schema of all tables but those of lakes in deeper folders.
pub(crate) const SCHEMA: &str = "main";

/// Schema and name.
pub(crate) type TableKey = (String, String);

/// The files of one table, or of the tables that the sheets of workbooks make.
#[derive(Debug)]
pub(crate) struct Group {
    /// The file or folder in the source's folder that has all of it; `None` if there is no such one.
    pub scope: Option<String>,
    pub content: Content,
    /// The path of the group's first entry, for error messages.
    pub first: String,
    /// Whether more files may belong to it.
    pub is_open: bool,
}

#[derive(Debug)]
pub(crate) enum Content {
    Files(Vec<Member>),
    /// A lake table, with its format and its folder.
    Lake(Format, String),
    Fault(MeshError),
}

#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub facts: Arc<FileFacts>,
    /// From the source's folder on.
    pub path: String,
    pub hint: Hint,
}

#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub groups: BTreeMap<TableKey, Group>,
    pub skipped: Vec<FileRow>,
}

pub(crate) fn arrange(place: &Place, settings: &Settings, entries: Vec<Entry>) -> Layout {
    let may_give_way = |entry: &Entry| {
        matches!(entry.kind, EntryKind::File(_)) && !entry.path.contains('/') && !has_precedence(&entry.path)
    };
    let (last, first): (Vec<_>, Vec<_>) = entries.into_iter().partition(may_give_way);
    let mut layout = Layout::default();
    for entry in first.into_iter().chain(last) {
        let name = join_path(&place.folder, &entry.path);
        let bytes = if let EntryKind::File(facts) = &entry.kind { Some(facts.bytes) } else { None };
        let (key, scope, is_open) = name_group(place, settings, &entry);
        let added = classify(place, settings, &entry, is_open).and_then(|content| {
            let is_open = is_open && !matches!(content, Content::Lake(..));
            layout.add(&key, Group { scope, content, first: name.clone(), is_open }, may_give_way(&entry))
        });
        if let Err(reason) = added {
            let table = is_open.then_some(key.1);
            let reason = Some(reason.to_owned());
            let status = FileStatus::Skipped;
            layout.skipped.push(FileRow { table, path: name, status, format: None, bytes, guessed: None, reason });
        }
    }
    layout
}

/// The table of an entry, its scope, and whether other files may belong to it.
fn name_group(place: &Place, settings: &Settings, entry: &Entry) -> (TableKey, Option<String>, bool) {
    let in_main = |name: &str| (SCHEMA.to_owned(), name.to_owned());
    let (top, below) = entry.path.split_once('/').unwrap_or((&entry.path, ""));
    let is_folder = !below.is_empty() || matches!(entry.kind, EntryKind::BadFolder(_));
    match (&settings.table, &entry.kind) {
        (Some(table), _) => (in_main(table), None, true),
        (None, EntryKind::Lake(_)) if top.is_empty() => (in_main(place.get_name()), None, false),
        (None, EntryKind::Lake(_)) => {
            let (above, name) = entry.path.rsplit_once('/').unwrap_or((SCHEMA, top));
            // Hive and Spark call the folder of a namespace `NAME.db`.
            let schema: Vec<&str> = above.split('/').map(|part| part.strip_suffix(".db").unwrap_or(part)).collect();
            ((schema.join("."), name.to_owned()), Some(top.to_owned()), false)
        }
        _ if is_folder && top.contains('=') => (in_main(place.get_name()), None, true),
        _ if is_folder => (in_main(top), Some(top.to_owned()), true),
        _ => (in_main(parse_name(top).0), Some(top.to_owned()), false),
    }
}

/// What an entry adds to its group, or why it is skipped.
fn classify(place: &Place, settings: &Settings, entry: &Entry, is_open: bool) -> Result<Content, &'static str> {
    let mut names = entry.path.split('/').chain([entry.path.as_str()]);
    if names.any(|name| settings.ignored.iter().any(|pattern| pattern.matches(name))) {
        return Err("it matches option `ignore`");
    }
    let hint = settings.format.map_or(parse_name(entry.path.rsplit('/').next().unwrap_or_default()).1, Hint::Known);
    let full = || join_path(&place.folder, &entry.path);
    let lake = settings.format.filter(|format| format.is_lake());
    match (&entry.kind, hint) {
        (EntryKind::Hidden, _) => Err("its name begins with `.` or `_`"),
        (EntryKind::Lake(found), _) if lake.is_some_and(|declared| declared != *found) => Err("it has another format"),
        (EntryKind::Lake(format), _) if place.has_whole_lake(&entry.path) => Ok(Content::Lake(*format, full())),
        (EntryKind::Lake(format), _) => Ok(Content::Fault(refuse_part_of_lake(*format, &full()))),
        _ if lake.is_some() => Err("it belongs to no lake table"),
        (EntryKind::BadFolder(error), _) => Ok(Content::Fault(error.clone())),
        (_, Hint::NoData) => Err("its extension is not that of data; option `format` has it read"),
        (EntryKind::File(facts), _) if facts.bytes == 0 && (is_open || !matches!(hint, Hint::Known(_))) => {
            Err("it is empty")
        }
        (_, Hint::Unreadable) if !is_open => Err("its format or compression is not supported"),
        (_, Hint::Maybe) if !is_open => Err("its extension names no format; option `format` has it read"),
        (EntryKind::BadFile(_), Hint::Maybe) => Err("it cannot be opened"),
        (EntryKind::BadFile(error), _) => Ok(Content::Fault(error.clone())),
        (EntryKind::File(facts), hint) => {
            Ok(Content::Files(vec![Member { facts: facts.clone(), path: entry.path.clone(), hint }]))
        }
    }
}

/// Only its log says which of its files still count.
pub(crate) fn refuse_part_of_lake(format: Format, folder: &str) -> MeshError {
    let format = if format == Format::Delta { "Delta" } else { "Iceberg" };
    MeshError::source_refused(format!(
        "`path` names a part of the {format} table `{folder}`, with deleted rows: name that folder"
    ))
}

impl Layout {
    fn add(&mut self, key: &TableKey, new: Group, may_give_way: bool) -> Result<(), &'static str> {
        let Some(known) = self.groups.get_mut(key) else {
            self.groups.insert(key.clone(), new);
            return Ok(());
        };
        let is_same = known.is_open && new.is_open && known.scope == new.scope;
        if may_give_way && !is_same && (known.is_open || has_precedence(&known.first)) {
            return Err("another file or folder is the table of this name");
        }
        match (&mut known.content, new.content) {
            (Content::Files(members), Content::Files(more)) if is_same => members.extend(more),
            (Content::Fault(_), _) => {}
            (_, fault @ Content::Fault(_)) => known.content = fault,
            _ => {
                let message = format!("both `{}` and `{}` would be the table `{}`", known.first, new.first, key.1);
                known.content = Content::Fault(MeshError::source_refused(format!("{message}; see option `ignore`")));
            }
        }
        if !is_same {
            known.scope = None;
        }
        Ok(())
    }
}
