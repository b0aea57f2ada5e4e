//! Answers the write requests for the table of a materialized view. Each request starts from the latest version in the
//! table's log, so any edge can answer the next one.

use std::{collections::BTreeMap, sync::Arc};

use greylag_ports::edge::refuse_writing;
use greylag_protocol::{
    Result,
    messages::write::{WriteReply, WriteRequest, WriteStep},
    schema::WireSchema,
    state::StoredVersion,
    statement::BatchStream,
};

use super::{
    clean::{clean_table, delete_staged, erase_table},
    columns::choose_columns,
    compact::compact_if_due,
    errors::report_conflict,
    folder::TableFolder,
    log::{TableLog, TableVersion},
    manifest::Manifest,
    names::{check_folder_name, find_run},
    stage::stage_rows,
};
use crate::{Context, store::join_path};

/// Carries out one request. Only `Stage` reads `rows`.
pub(crate) async fn take_step(context: &Arc<Context>, request: WriteRequest, rows: BatchStream) -> Result<WriteReply> {
    let log = open_log(context, &request)?;
    let Some(latest) = log.read_latest().await? else { return take_step_without_table(&log, request.step).await };
    match request.step {
        WriteStep::Open(_) => describe_latest(&log, latest).await.map(WriteReply::Version),
        WriteStep::Stage(staging) => stage_rows(&log, latest, staging, rows).await,
        WriteStep::Commit(name) => commit_staged(&log, &latest, &name).await.map(WriteReply::Version),
        WriteStep::Discard(name) => {
            let is_committed = latest.files.iter().any(|file| file.path.starts_with(&name));
            if !is_committed {
                delete_staged(&log.folder, &name).await?;
            }
            Ok(WriteReply::Done)
        }
        WriteStep::Clean { published } => {
            clean_table(&log, &latest, published).await?;
            Ok(WriteReply::Done)
        }
        WriteStep::Expire { published } => {
            let next_expiry = clean_table(&log, &latest, published).await?;
            Ok(WriteReply::Expired { next_in_ms: next_expiry.map(|time| time.as_millis() as u64) })
        }
        WriteStep::Erase { last_run } => {
            // A later run belongs to a view that was created again under the same name.
            if latest.version.run <= last_run {
                erase_table(&log.folder, &latest).await?;
            }
            Ok(WriteReply::Done)
        }
        // The connector passes these to other modules.
        WriteStep::Change(_) | WriteStep::Reassign(_) | WriteStep::EraseMemories(_) | WriteStep::Table(_) => {
            Ok(WriteReply::Done)
        }
    }
}

fn open_log(context: &Arc<Context>, request: &WriteRequest) -> Result<TableLog> {
    let WriteRequest { writer, table, .. } = request;
    let retention = context.settings.retention.ok_or_else(refuse_writing)?;
    check_folder_name(table)?;
    let folder = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), table) };
    Ok(TableLog { folder, application: format!("greylag/{writer}"), retention, has_one_writer: true })
}

async fn take_step_without_table(log: &TableLog, step: WriteStep) -> Result<WriteReply> {
    match step {
        WriteStep::Open(WireSchema(columns)) => {
            let columns = choose_columns(&columns)?;
            let created = log.create_table(&columns, &[], String::new()).await?;
            Ok(WriteReply::Version(created.version))
        }
        // The table has been erased since the run opened it.
        WriteStep::Stage(_) | WriteStep::Commit(_) => Err(report_conflict()),
        WriteStep::Expire { .. } => Ok(WriteReply::Expired { next_in_ms: None }),
        WriteStep::Discard(_)
        | WriteStep::EraseMemories(_)
        | WriteStep::Table(_)
        | WriteStep::Clean { .. }
        | WriteStep::Erase { .. }
        | WriteStep::Change(_)
        | WriteStep::Reassign(_) => Ok(WriteReply::Done),
    }
}

/// Commits staged rows, provided that the latest version is still the one for which they were staged.
async fn commit_staged(log: &TableLog, latest: &TableVersion, name: &str) -> Result<StoredVersion> {
    let manifest = Manifest::read(&log.folder, name).await?;
    if manifest.base != latest.version.name {
        return Err(report_conflict());
    }
    let committed = log.create_commit(manifest.number, manifest.actions).await?;
    let compacted = compact_if_due(log, committed).await;
    Ok(StoredVersion { watermark: manifest.watermark, only_grew: manifest.only_grew, ..compacted.version })
}

/// A version that has lost a file has no fingerprint, so that the refresh replaces all its rows.
async fn describe_latest(log: &TableLog, latest: TableVersion) -> Result<StoredVersion> {
    let listed = log.folder.list_files().await?;
    let sizes: BTreeMap<&str, u64> = listed.iter().map(|file| (file.location.as_ref(), file.size)).collect();
    let mut own_files = latest.files.iter().filter(|file| find_run(&file.path).is_some());
    if own_files.all(|file| sizes.get(file.path.as_str()) == Some(&file.bytes)) {
        return Ok(latest.version);
    }
    Ok(StoredVersion { fingerprint: String::new(), ..latest.version })
}
