//! Applies the commands about written tables. A commit is decided here; the edges only carry it out.
//!
//! INVARIANT: all changes of a transaction take effect in one command, or none of them does. A commit with a known id
//! changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    lineage::{ColumnOrigin, Lineage},
    messages::write::STAGED_AGE_MAX,
    name::TableName,
    schema::WireSchema,
    state::{Changes, ControlState, EndedCommit, Folder, MAIN_SCHEMA, PendingCommit, Relation, WriteCommand, Written},
};
use uuid::Uuid;

const RELATIONS_MAX: usize = 4_096;
const SCHEMAS_MAX: usize = 1_024;
/// Most folders, including drafts and those of dropped tables that wait for their deletion.
const FOLDERS_MAX: usize = 16_384;
const PENDING_MAX: usize = 16;
/// The columns, queries and readers of all relations together.
const RELATIONS_BYTES_MAX: usize = 6 << 20;
/// The lineage of all relations together.
const LINEAGE_BYTES_MAX: usize = 2 << 20;
/// A commit is remembered for longer than a ticket is valid, unless so many others follow it.
const RECENT_MS: u64 = 20 * 60 * 1_000;
const RECENT_MAX: usize = 8_192;
/// A commit must begin this long before the files of its transaction may be deleted.
const MARGIN_MS: u64 = 60 * 60 * 1_000;

pub(super) fn apply_command(state: &mut ControlState, command: &WriteCommand) -> Result<()> {
    match command {
        WriteCommand::Draft { folder, source, expires_unix_ms } => {
            if !state.is_writable(source) {
                return Err(report_conflict(&format!("`{source}` is no longer writable")));
            }
            if state.written.folders.len() >= FOLDERS_MAX {
                return Err(refuse_size(
                    FOLDERS_MAX,
                    "folders, including those of dropped tables within their retention",
                ));
            }
            let mut draft = Folder::default();
            draft.source.clone_from(source);
            draft.expires_unix_ms = Some(*expires_unix_ms);
            state.written.folders.entry(folder.clone()).or_insert(draft);
        }
        WriteCommand::Release { folders } => {
            for name in folders {
                // The folder of a table that has been committed and dropped has a run, and keeps its retention.
                if !state.written.is_locked(name)
                    && let Some(folder) = state.written.folders.get_mut(name).filter(|folder| folder.run == 0)
                {
                    folder.expires_unix_ms = folder.expires_unix_ms.and(Some(0));
                }
            }
        }
        WriteCommand::Forget { folder } => {
            state.written.folders.retain(|name, known| name != folder || known.expires_unix_ms.is_none());
        }
        WriteCommand::Begin { id, changes, tag, now_unix_ms } => begin(state, *id, changes, tag, *now_unix_ms)?,
        WriteCommand::Abandon { id, failure } => {
            if let Some(pending) = state.written.pending.iter_mut().find(|pending| pending.id == *id) {
                pending.failure.get_or_insert_with(|| failure.clone());
            }
        }
        WriteCommand::Finish { id, run, rows, now_unix_ms } => {
            let ends = |pending: &PendingCommit| pending.id == *id && pending.find_final_run() == *run;
            if let Some(position) = state.written.pending.iter().position(ends) {
                let pending = state.written.pending.remove(position);
                finish(state, pending, rows, *now_unix_ms);
            }
        }
    }
    Ok(())
}

/// Fails with GL6002 while a source has written tables or views.
pub(super) fn check_source_unused(written: &Written, source: &str) -> Result<()> {
    let pending = written.pending.iter().flat_map(|pending| pending.changes.relations.values().flatten());
    match written.relations.values().chain(pending).find(|relation| relation.name.source == source) {
        Some(relation) => {
            Err(MeshError::invalid_resource(format!("source `{source}` has `{}`; drop that first", relation.name)))
        }
        None => Ok(()),
    }
}

/// Returns the state of a mesh that is restored from a backup. Its tables may have got more commits since, so all
/// commits count. Expiring folders are forgotten, because a later table may have one of them.
pub(super) fn restore(saved: &Written) -> Written {
    let mut restored = saved.clone();
    restored.pending.clear();
    restored.recent.clear();
    restored.folders.retain(|_, folder| folder.expires_unix_ms.is_none());
    restored.folders.values_mut().for_each(|folder| folder.run = u64::MAX);
    restored
}

fn begin(state: &mut ControlState, id: Uuid, changes: &Changes, tag: &str, now_unix_ms: u64) -> Result<()> {
    let written = &state.written;
    if written.find_pending(id).is_some() || written.find_ended(id).is_some() {
        return Ok(());
    }
    if written.pending.len() >= PENDING_MAX || written.pending.iter().any(|pending| pending.changes.overlaps(changes)) {
        return Err(MeshError::new(ErrorCode::VersionConflict, "another commit to these tables is under way"));
    }
    check_unchanged(written, changes, now_unix_ms)?;
    check_names(state, changes, now_unix_ms)?;
    check_sizes(written, changes)?;

    let mut pending = PendingCommit::default();
    pending.id = id;
    // Runs follow the clock, so they also grow after a restore.
    pending.run = (2 * now_unix_ms).max(written.last_run + 2);
    pending.changes = changes.clone();
    pending.tag = tag.to_owned();
    pending.began_unix_ms = now_unix_ms;
    state.written.last_run = pending.run;
    if changes.edits.is_empty() {
        finish(state, pending, &BTreeMap::new(), now_unix_ms);
    } else {
        state.written.pending.push(pending);
    }
    Ok(())
}

/// Checks that no other commit has changed what this one has seen.
fn check_unchanged(written: &Written, changes: &Changes, now_unix_ms: u64) -> Result<()> {
    for (name, stamp) in &changes.seen {
        if written.relations.get(name).map(|relation| relation.stamp) != *stamp {
            return Err(report_conflict(&format!("another transaction has created, altered or dropped `{name}`")));
        }
    }
    for (name, edit) in &changes.edits {
        let Some(folder) = written.folders.get(name) else { return Err(report_expired()) };
        if edit.has_read && folder.run != edit.base_run {
            let table = written.relations.values().find(|relation| relation.find_folder() == Some(name));
            let table = table.map_or_else(|| name.clone(), |relation| relation.name.to_string());
            return Err(report_conflict(&format!("another transaction has changed rows of `{table}`")));
        }
        if edit.began_unix_ms + STAGED_AGE_MAX.as_millis() as u64 <= now_unix_ms + MARGIN_MS {
            return Err(report_expired());
        }
    }
    Ok(())
}

/// Checks that each relation has its place after the commit.
fn check_names(state: &ControlState, changes: &Changes, now_unix_ms: u64) -> Result<()> {
    let after = state.written.view_with(changes);
    let has_schema = |relation: &Relation| {
        relation.name.schema == MAIN_SCHEMA || after.find_schema(&relation.name.source, &relation.name.schema).is_some()
    };
    let drops_schema = changes.schemas.values().any(Option::is_none);
    let kept = after.list_relations().filter(|_| drops_schema);
    if let Some(relation) = changes.relations.values().flatten().chain(kept).find(|relation| !has_schema(relation)) {
        return Err(report_conflict(&format!("`{}` would be left without its schema", relation.name)));
    }
    for relation in changes.relations.values().flatten() {
        let name = &relation.name;
        let is_stored_view =
            state.views.get(&name.table).is_some_and(|view| view.value.name_storage().as_ref() == Some(name));
        if is_stored_view || !state.is_writable(&name.source) {
            return Err(report_conflict(&format!("`{name}` is no longer free to be written")));
        }
    }
    let is_alive = |folder: &Folder| folder.expires_unix_ms.is_none_or(|expires| expires > now_unix_ms + MARGIN_MS);
    if changes.list_folders().any(|name| !state.written.folders.get(name).is_some_and(is_alive)) {
        return Err(report_expired());
    }
    Ok(())
}

/// A commit that adds nothing is accepted at any size.
fn check_sizes(written: &Written, changes: &Changes) -> Result<()> {
    let after = written.view_with(changes);
    if changes.schemas.values().any(Option::is_some) && after.list_schemas().count() > SCHEMAS_MAX {
        return Err(refuse_size(SCHEMAS_MAX, "written schemas"));
    }
    if changes.relations.values().all(Option::is_none) {
        return Ok(());
    }
    if after.list_relations().count() > RELATIONS_MAX {
        return Err(refuse_size(RELATIONS_MAX, "written tables and views"));
    }
    if after.list_relations().map(measure_relation).sum::<usize>() > RELATIONS_BYTES_MAX {
        return Err(refuse_size(RELATIONS_BYTES_MAX, "bytes for the columns and queries of written tables"));
    }
    Ok(())
}

/// Estimates the encoded size from above, without encoding the columns.
fn measure_relation(relation: &Relation) -> usize {
    let parts = (&relation.name, &relation.owner, &relation.readers, &relation.query, &relation.storage);
    relation.columns.bytes_max() + greylag_protocol::wire::measure(&parts).unwrap_or(RELATIONS_BYTES_MAX)
}

fn finish(state: &mut ControlState, pending: PendingCommit, rows: &BTreeMap<String, u64>, now_unix_ms: u64) {
    state.written.revision += 1;
    for (name, rows) in rows {
        if let Some(folder) = state.written.folders.get_mut(name) {
            folder.run = pending.find_final_run();
            folder.rows = *rows;
        }
    }
    let PendingCommit { id, mut changes, tag, failure, .. } = pending;
    if failure.is_none() {
        add_lineage(&mut state.written, &mut changes);
        publish_names(state, changes, now_unix_ms);
    }
    let mut ended = EndedCommit::default();
    ended.id = id;
    ended.tag = tag;
    ended.failure = failure;
    ended.ended_unix_ms = now_unix_ms;
    let recent = &mut state.written.recent;
    let is_old = |oldest: &EndedCommit| oldest.ended_unix_ms + RECENT_MS < now_unix_ms;
    while recent.len() >= RECENT_MAX || recent.front().is_some_and(is_old) {
        recent.pop_front();
    }
    recent.push_back(ended);
}

/// Adds the origins of new rows to their tables, which does not count as a change of these. Lineage for which there is
/// no room is left out, because it must not keep a write from being committed.
fn add_lineage(written: &mut Written, changes: &mut Changes) {
    if changes.relations.is_empty() && changes.edits.values().all(|edit| edit.lineage.is_empty()) {
        return;
    }
    let measure = |lineage: &Lineage| greylag_protocol::wire::measure(lineage).unwrap_or(LINEAGE_BYTES_MAX);
    let is_kept = |name: &String| !changes.relations.contains_key(name);
    let mut kept: Vec<&mut Relation> =
        written.relations.iter_mut().filter(|(name, _)| is_kept(name)).map(|(_, relation)| relation).collect();
    let mut room = LINEAGE_BYTES_MAX.saturating_sub(kept.iter().map(|relation| measure(&relation.lineage)).sum());
    for relation in &mut kept {
        let Some(edit) = relation.find_folder().and_then(|folder| changes.edits.get(folder)) else { continue };
        if let Some(left) = room.checked_sub(measure(&edit.lineage)) {
            relation.lineage.merge(&edit.lineage);
            room = left;
        }
    }
    for relation in changes.relations.values_mut().flatten() {
        match room.checked_sub(measure(&relation.lineage)) {
            Some(left) => room = left,
            None => relation.lineage = Lineage::default(),
        }
    }
}

fn publish_names(state: &mut ControlState, changes: Changes, now_unix_ms: u64) {
    let ControlState { written, sources, .. } = state;
    let used: BTreeSet<String> = changes.list_folders().map(str::to_owned).collect();
    let mut touched = used.clone();
    let changed: Vec<TableName> =
        changes.relations.keys().filter_map(|name| Some(written.relations.get(name)?.name.clone())).collect();
    for (name, relation) in changes.relations {
        let former = written.relations.remove(&name);
        touched.extend(former.and_then(|former| former.storage).map(|storage| storage.folder));
        if let Some(mut relation) = relation {
            relation.stamp = written.revision;
            written.relations.insert(name, relation);
        }
    }
    forget_lost_origins(written, &changed);
    for name in touched {
        let Some(folder) = written.folders.get_mut(&name) else { continue };
        // Statements that have begun may still read a dropped table.
        let source = sources.values().find(|source| source.spec.name.as_str() == folder.source);
        let retention = source.and_then(|source| source.spec.find_retention()).unwrap_or_default();
        let expires_unix_ms = now_unix_ms.saturating_add(u64::try_from(retention.as_millis()).unwrap_or(u64::MAX));
        folder.expires_unix_ms = (!used.contains(&name)).then_some(expires_unix_ms);
    }
    for (name, schema) in changes.schemas {
        match schema {
            Some(schema) => drop(written.schemas.entry(name).or_insert(schema)),
            None => drop(written.schemas.remove(&name)),
        }
    }
}

/// Removes the origins that no longer exist in these relations, because their names may be given to others. A view keeps
/// its origins, since it finds its tables by their names.
fn forget_lost_origins(written: &mut Written, changed: &[TableName]) {
    if changed.is_empty() {
        return;
    }
    let find_columns = |table: &TableName| Some(written.relations.get(&table.to_string())?.columns.clone());
    // A name that has ended has no columns.
    let remaining: BTreeMap<&TableName, Option<WireSchema>> =
        changed.iter().map(|table| (table, find_columns(table))).collect();
    let exists = |origin: &ColumnOrigin| match remaining.get(&origin.table) {
        Some(Some(columns)) => columns.0.index_of(&origin.column).is_ok(),
        Some(None) => false,
        None => true,
    };
    for relation in written.relations.values_mut().filter(|relation| relation.query.is_none()) {
        relation.lineage.tables.retain(|input| !matches!(remaining.get(input), Some(None)));
        relation.lineage.columns.retain(|_, origins| {
            origins.retain(exists);
            !origins.is_empty()
        });
    }
}

fn report_conflict(why: &str) -> MeshError {
    MeshError::new(ErrorCode::WriteConflict, format!("could not serialize access: {why}"))
}

fn report_expired() -> MeshError {
    report_conflict("the transaction is too old, and its files may have been deleted")
}

fn refuse_size(most: usize, what: &str) -> MeshError {
    MeshError::proposal_refused(format!("the mesh is limited to {most} {what}"))
}
