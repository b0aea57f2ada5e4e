//! The manifest of staged rows. With it, any edge can read those rows as a version of their table, or commit them.

use std::sync::Arc;

use greylag_protocol::{MeshError, Result, schema::WireSchema};
use serde::{Deserialize, Serialize};

use super::{
    columns::restore_columns, errors::report_encoding_failure, folder::TableFolder, log::DataFile,
    names::MANIFEST_SUFFIX,
};
use crate::{
    Context,
    parquet_files::{ListedFiles, ParquetTable},
    partitions::Partitions,
    store::{Place, join_path},
    table::{Table, Version},
};

/// A version that is not committed yet. It is stored as JSON beside its files.
#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The name of the version that this one follows.
    pub base: String,
    /// The number that this version gets when it is committed.
    pub number: u64,
    pub columns: WireSchema,
    /// All files of this version, including those that it keeps from its base.
    pub files: Vec<DataFile>,
    /// The content of the commit file.
    pub actions: String,
}

impl Manifest {
    /// Reads the manifest of the staged rows with this name.
    pub(super) async fn read(folder: &TableFolder, name: &str) -> Result<Self> {
        let content = folder.read_file(format!("{name}{MANIFEST_SUFFIX}")).await?;
        serde_json::from_slice(&content)
            .map_err(|_| MeshError::source_refused(format!("the staged rows `{name}` are damaged")))
    }

    pub(super) async fn write(&self, folder: &TableFolder, name: &str) -> Result<()> {
        let content = serde_json::to_vec(self).map_err(report_encoding_failure)?;
        folder.create_file(format!("{name}{MANIFEST_SUFFIX}"), content).await
    }
}

/// Opens the table at `path` as it would be after the commit of the staged rows with this name.
pub(crate) async fn open_staged(context: &Arc<Context>, place: &Place, path: &str, name: &str) -> Result<Version> {
    let folder = TableFolder { context: context.clone(), path: path.to_owned() };
    let Manifest { columns: WireSchema(stored_columns), files, .. } = Manifest::read(&folder, name).await?;
    let (columns, meanings) = restore_columns(&stored_columns);
    let mut located = Vec::new();
    for file in &files {
        let location = context.store.locate(place, &join_path(path, &file.path), file.bytes)?;
        located.push((location, Some(file.rows)));
    }
    // A written table is not partitioned, so all files belong to one partition without values.
    let partitions = Partitions { constants: vec![Vec::new()], of_file: vec![0; files.len()], ..Partitions::default() };
    let listed = Arc::new(ListedFiles { files: located, partitions });
    let provider = Arc::new(ParquetTable::of_lake(context, &columns, listed, None));
    let table = Arc::new(Table {
        rows: Some(files.iter().map(|file| file.rows).sum()),
        bytes: files.iter().map(|file| file.bytes).sum(),
        ..Table::new(provider, &columns, &meanings)
    });
    Ok(Version { table, name: name.to_owned(), shown: "staged rows".to_owned(), is_lasting: true, content: None })
}
