//! Answers the write requests for the table of a materialized view. Each request starts from the latest version in the
//! table's log, so an edge keeps nothing between two requests.

use std::sync::Arc;

use greylag_ports::edge::refuse_writing;
use greylag_protocol::{
    MeshError, Result,
    messages::write::{WriteReply, WriteRequest, WriteStep},
    schema::WireSchema,
    state::StoredVersion,
    statement::BatchStream,
};

use super::{
    clean::{clean_table, delete_staged, erase_table},
    columns::choose_columns,
    errors::report_conflict,
    folder::TableFolder,
    log::{TableLog, TableVersion},
    manifest::Manifest,
    stage::stage_rows,
};
use crate::{Context, store::join_path};

/// Carries out one request. Only `Stage` reads `rows`.
pub(crate) async fn take_step(context: &Arc<Context>, request: WriteRequest, rows: BatchStream) -> Result<WriteReply> {
    let log = open_log(context, &request)?;
    let Some(latest) = log.read_latest().await? else { return take_step_without_table(&log, request.step).await };
    match request.step {
        WriteStep::Open(_) => Ok(WriteReply::Version(latest.version)),
        WriteStep::Stage(staging) => stage_rows(&log, latest, staging, rows).await.map(WriteReply::Staged),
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
        WriteStep::Erase { last_run } => {
            // A later run belongs to a view that was created again under the same name.
            if latest.version.run <= last_run {
                erase_table(&log.folder).await?;
            }
            Ok(WriteReply::Done)
        }
        // `MemoryTable` applies changes of memories.
        WriteStep::Change(_) | WriteStep::Reassign(_) => Ok(WriteReply::Done),
    }
}

fn open_log(context: &Arc<Context>, request: &WriteRequest) -> Result<TableLog> {
    let WriteRequest { writer, table, .. } = request;
    let retention = context.settings.retention.ok_or_else(refuse_writing)?;
    if table.is_empty() || !table.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return Err(MeshError::source_refused("the name of a written table has only letters, digits and `_`"));
    }
    let folder = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), table) };
    Ok(TableLog { folder, application: format!("greylag/{writer}"), retention })
}

async fn take_step_without_table(log: &TableLog, step: WriteStep) -> Result<WriteReply> {
    match step {
        WriteStep::Open(WireSchema(columns)) => {
            let columns = choose_columns(&columns)?;
            let created = log.create_table(&columns, String::new()).await?;
            Ok(WriteReply::Version(created.version))
        }
        // The table has been erased since the run opened it.
        WriteStep::Stage(_) | WriteStep::Commit(_) => Err(report_conflict()),
        WriteStep::Discard(_)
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
    let committed = log.commit(manifest.number, manifest.actions).await?;
    Ok(committed.version)
}
