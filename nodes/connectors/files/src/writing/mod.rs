//! Writes the Delta tables of materialized views and of memories, one folder for each in a writable source.
//!
//! | module | does |
//! |---|---|
//! | `folder`, `reader` | create and delete files, durably, and read them |
//! | `log` | reads a version, and writes the actions of the next |
//! | `columns` | converts columns to Delta's types, and back |
//! | `stage` | writes rows as Parquet, with a manifest of the version that they would make |
//! | `memories`, `segments` | commit changes of memories, in files by owner |
//! | `clean` | checkpoints the log, and deletes what no kept version needs |
//!
//! The kernel reads the log and writes its checkpoints. Commits are written here: the kernel's transactions live in one
//! process, while any edge has to be able to commit what another has staged.
//!
//! INVARIANT: a commit is one file that is created only if it is absent. Only tables that this mesh has created change.

mod clean;
mod columns;
mod folder;
mod log;
mod memories;
mod reader;
mod segments;
mod stage;

use std::sync::Arc;

use datafusion::common::Statistics;
use greylag_connectors_base::errors::refused;
use greylag_ports::edge::refuse_writing;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::write::{WriteReply, WriteRequest, WriteStep},
    schema::WireSchema,
    statement::BatchStream,
};
use serde::{Deserialize, Serialize};

use self::{
    folder::TableFolder,
    log::{DataFile, TableLog},
};
use crate::{
    Context,
    footprint::Footprint,
    parquet_files::ParquetTable,
    partitions::Partitions,
    store::{Place, join_path},
    table::{Table, Version},
};

pub(crate) use self::{
    columns::restore_columns,
    memories::{MemoryTable, check_privacy},
};

/// A version that is not committed yet. It is stored beside its files, as `NAME.json`.
#[derive(Serialize, Deserialize)]
struct Manifest {
    /// The name of the version that it follows, and its own number.
    base: String,
    number: u64,
    columns: WireSchema,
    files: Vec<DataFile>,
    /// The content of its commit.
    actions: String,
}

pub(crate) async fn take_step(context: &Arc<Context>, request: WriteRequest, rows: BatchStream) -> Result<WriteReply> {
    let (WriteRequest { writer, table, step }, retention) =
        (request, context.settings.retention.ok_or_else(refuse_writing)?);
    if table.is_empty() || !table.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return Err(refused("the name of a written table has only letters, digits and `_`"));
    }
    let folder = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), &table) };
    let log = TableLog { folder, application: format!("greylag/{writer}"), retention };
    let base = match (log.read_latest().await?, &step) {
        (Some(base), _) => base,
        (None, WriteStep::Open(columns)) => {
            log.create_table(&*columns::choose_columns(&columns.0)?, String::new()).await?
        }
        (None, WriteStep::Stage(_) | WriteStep::Commit(_)) => return Err(report_conflict()),
        (None, _) => return Ok(WriteReply::Done),
    };
    match step {
        WriteStep::Open(_) => return Ok(WriteReply::Version(base.version)),
        WriteStep::Stage(staging) => return stage::stage_rows(&log, base, staging, rows).await.map(WriteReply::Staged),
        WriteStep::Commit(name) => {
            let manifest = read_manifest(&log.folder, &name).await?;
            if manifest.base != base.version.name {
                return Err(report_conflict());
            }
            return Ok(WriteReply::Version(log.commit(manifest.number, manifest.actions).await?.version));
        }
        WriteStep::Discard(name) if !base.files.iter().any(|file| file.path.starts_with(&name)) => {
            clean::delete_run_files(&log.folder, |file, _| file.starts_with(&name)).await?;
        }
        WriteStep::Clean { published } => clean::clean_table(&log, &base, published).await?,
        WriteStep::Erase { last_run } if base.version.run <= last_run => clean::erase_table(&log.folder).await?,
        WriteStep::Discard(_) | WriteStep::Erase { .. } | WriteStep::Change(_) => {}
    }
    Ok(WriteReply::Done)
}

/// The run in the name of staged rows or of one of their files: `run-ID-RANDOM`.
pub(crate) fn find_run(name: &str) -> Option<u64> {
    name.strip_prefix("run-").filter(|rest| !rest.contains('/'))?.split_once('-')?.0.parse().ok()
}

/// The table as it would be after the commit of these staged rows.
pub(crate) async fn open_staged(context: &Arc<Context>, place: &Place, path: &str, name: &str) -> Result<Version> {
    let folder = TableFolder { context: context.clone(), path: path.to_owned() };
    let Manifest { columns: WireSchema(columns), files, .. } = read_manifest(&folder, name).await?;
    let (columns, meanings) = restore_columns(&columns);
    let locate =
        |file: &DataFile| Ok((context.store.locate(place, &join_path(path, &file.path), file.bytes)?, Some(file.rows)));
    let partitions = Partitions { constants: vec![Vec::new()], of_file: vec![0; files.len()], ..Partitions::default() };
    let (located, statistics) = (files.iter().map(locate).collect::<Result<_>>()?, Statistics::new_unknown(&columns));
    let provider =
        Arc::new(ParquetTable::new(context, &columns, located, partitions, statistics, Footprint::default()));
    let (rows, bytes) = (Some(files.iter().map(|file| file.rows).sum()), files.iter().map(|file| file.bytes).sum());
    let table = Arc::new(Table { rows, bytes, ..Table::new(provider, &columns, &meanings) });
    Ok(Version { table, name: name.to_owned(), shown: "staged rows".to_owned(), is_lasting: true, content: None })
}

async fn read_manifest(folder: &TableFolder, name: &str) -> Result<Manifest> {
    let content = folder.read_file(format!("{name}.json")).await?;
    serde_json::from_slice(&content).map_err(|_| refused(format!("the staged rows `{name}` are damaged")))
}

fn report_conflict() -> MeshError {
    MeshError::new(ErrorCode::WriteConflict, "another writer has changed the table")
}
