//! Answers the requests for a table that statements write. Any edge can take any step, and take it again.
//!
//! INVARIANT: the runs in a table's log only grow. So a run commits at most once, and never after it was reverted.

use std::{collections::BTreeSet, sync::Arc};

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::{
        table_step::{TableFacts, TableStep},
        write::WriteReply,
    },
    statement::BatchStream,
};

use super::{
    clean::{checkpoint_if_due, clean_table, erase_table},
    columns::declare_columns,
    compact::compact_if_due,
    data_file::DataFile,
    definition::Definition,
    edit::stage_edit,
    errors::report_conflict,
    export::export_rows,
    features::Effect,
    log::{Commit, TableLog, TableVersion},
    manifest::{FileEdits, Manifest},
    table_versions::open_table_log,
};
use crate::Context;

/// Most times that a commit is tried again because another program has taken the number of its version.
const RACES_MAX: usize = 50;

/// The files and the definition that one commit changes.
struct Difference {
    definition: Definition,
    removed: Vec<DataFile>,
    added: Vec<DataFile>,
}

/// Carries out one request. The connector describes the versions that `Create` and `Describe` ask for.
pub(crate) async fn take_table_step(
    context: &Arc<Context>,
    folder: &str,
    step: TableStep,
    rows: BatchStream,
) -> Result<WriteReply> {
    let log = open_table_log(context, folder)?;
    let facts = match step {
        TableStep::Create { columns, partition_by } => {
            if log.read_latest().await?.is_none() {
                log.create_table(&declare_columns(&columns.0)?, &partition_by, String::new()).await?;
            }
            TableFacts::default()
        }
        TableStep::Describe { .. } => TableFacts::default(),
        TableStep::Edit { base, kind, .. } => stage_edit(&log, &base, kind, rows).await?,
        TableStep::Apply { staged, run } => commit_run(&log, &staged, run, false).await?,
        TableStep::Revert { staged, run } => commit_run(&log, &staged, run + 1, true).await?,
        TableStep::Compact { run } => {
            if let Some(latest) = log.read_latest().await?.filter(|latest| latest.version.run == run) {
                let latest = compact_if_due(&log, latest).await;
                checkpoint_if_due(&log, &latest, &log.folder.list_log_files().await?).await?;
            }
            TableFacts::default()
        }
        TableStep::Expire { run } => {
            let Some(latest) = log.read_latest().await? else { return Ok(WriteReply::Expired { next_in_ms: None }) };
            let (visible, _) = log.find_last_of_run(run).await?;
            let next_expiry = clean_table(&log, &latest, visible).await?;
            return Ok(WriteReply::Expired { next_in_ms: next_expiry.map(|time| time.as_millis() as u64) });
        }
        TableStep::Erase => {
            if let Some(latest) = log.read_latest().await? {
                erase_table(&log.folder, &latest).await?;
            }
            TableFacts::default()
        }
        TableStep::Export { path, format, columns } => export_rows(context, path, &format, &columns.0, rows).await?,
    };
    Ok(WriteReply::Table(Box::new(facts)))
}

/// Commits a staged version under a run, or with `reverts` undoes it under the run after its own.
async fn commit_run(log: &TableLog, staged: &str, run: u64, reverts: bool) -> Result<TableFacts> {
    for _ in 0..RACES_MAX {
        let latest =
            log.read_latest().await?.ok_or_else(|| MeshError::source_refused("the table's folder is empty"))?;
        if latest.version.run == run {
            return Ok(TableFacts::new(latest.version.name, latest.version.rows, 0));
        }
        if latest.version.run > run {
            return Err(report_conflict());
        }
        let difference = match reverts {
            false => rebase(&latest, Manifest::read(&log.folder, staged).await?)?,
            true if latest.version.run + 1 == run => {
                undo(log, &latest, Manifest::read(&log.folder, staged).await?).await?
            }
            true => Difference { definition: latest.definition.clone(), removed: Vec::new(), added: Vec::new() },
        };
        let Difference { definition, removed, added } = &difference;
        let effect = if removed.is_empty() { Effect::Keeps } else { Effect::RewritesFiles };
        match log.commit(&latest, &Commit { run, definition, removed, added, effect, is_compaction: false }).await {
            Ok(committed) => return Ok(TableFacts::new(committed.version.name, committed.version.rows, 0)),
            Err(error) if error.code == ErrorCode::WriteConflict => {}
            Err(error) => return Err(error),
        }
    }
    Err(MeshError::new(ErrorCode::SourceBusy, "other programs keep committing to the table"))
}

/// Fits staged edits to the latest version. Fails with GL3017 if another program has changed what they build on.
fn rebase(latest: &TableVersion, manifest: Manifest) -> Result<Difference> {
    let FileEdits { removed, added, former_columns } = manifest.edits.ok_or_else(report_conflict)?;
    let mut definition = latest.definition.clone();
    let partition_by = definition.get_partition_columns().to_vec();
    let has_partitions =
        |file: &DataFile| file.partition.keys().collect::<BTreeSet<_>>() == partition_by.iter().collect();
    let present = list_paths(&latest.files);
    let changes_columns = !definition.has_columns(&manifest.columns.0, &partition_by);
    let fits = definition.has_columns(&former_columns.0, &partition_by)
        && added.iter().all(has_partitions)
        && removed.iter().all(|file| present.contains(file.path.as_str()))
        // Rows that were appended meanwhile would still have the former columns.
        && (!changes_columns || removed.len() == present.len());
    if !fits {
        return Err(report_conflict());
    }
    definition.set_columns(&manifest.columns.0, &partition_by)?;
    Ok(Difference { definition, removed, added })
}

/// Returns the opposite of edits that have been committed. What other programs have appended since stays.
async fn undo(log: &TableLog, latest: &TableVersion, manifest: Manifest) -> Result<Difference> {
    let FileEdits { removed, mut added, .. } = manifest.edits.ok_or_else(report_conflict)?;
    let present = list_paths(&latest.files);
    if added.iter().any(|file| !present.contains(file.path.as_str())) {
        return Err(MeshError::source_refused(
            "another program has rewritten the rows of a commit that has to be undone",
        ));
    }
    added.iter_mut().for_each(|file| file.statistics = None);
    let (before, _) = log.find_last_of_run(latest.version.run - 1).await?;
    let former = log.read_version(before).await?.definition;
    let mut definition = latest.definition.clone();
    definition.set_columns(&former.columns, former.get_partition_columns())?;
    Ok(Difference { definition, removed: added, added: removed })
}

fn list_paths(files: &[DataFile]) -> BTreeSet<&str> {
    files.iter().map(|file| file.path.as_str()).collect()
}
