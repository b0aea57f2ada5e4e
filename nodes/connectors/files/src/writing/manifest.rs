//! The manifest of staged rows. With it, any edge can read those rows as a version of their table, or commit them.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::{Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::{catalog::Session, common::ScalarValue, logical_expr::Expr};
use greylag_protocol::{MeshError, Result, schema::WireSchema};
use serde::{Deserialize, Serialize};

use super::{
    columns::restore_columns,
    data_file::{DataFile, decode_path},
    deletion_vector::DeletedRows,
    errors::report_encoding_failure,
    folder::TableFolder,
    names::MANIFEST_SUFFIX,
};
use crate::{
    Context,
    parquet_files::{Deletes, FileList, ListedFiles, ParquetFile, ParquetTable},
    partitions::Partitions,
    store::{Place, join_path},
    table::{Table, Version},
};

/// A version that is not committed yet. It is stored as JSON beside its files.
#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The name of the version that this one follows.
    pub base: String,
    /// The number that this version gets if it is committed directly after its base.
    pub number: u64,
    pub columns: WireSchema,
    /// All files of this version, including those that it keeps from its base.
    pub files: Vec<DataFile>,
    /// The content of the commit file of a refresh.
    pub actions: String,
    /// See `StoredVersion::watermark`.
    #[serde(default)]
    pub watermark: Option<i64>,
    /// See `StoredVersion::only_grew`.
    #[serde(default)]
    pub only_grew: bool,
    /// It is set in place of `actions` if statements have staged the version.
    #[serde(default)]
    pub edits: Option<FileEdits>,
}

/// How the statements of a transaction have changed the files of their base.
#[derive(Serialize, Deserialize)]
pub(super) struct FileEdits {
    pub removed: Vec<DataFile>,
    pub added: Vec<DataFile>,
    /// The columns of the base. The manifest has other ones after `ALTER TABLE`.
    pub former_columns: WireSchema,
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
    let mut deletes = Vec::new();
    for file in &files {
        let whole_path = decode_path(&file.path).map_or_else(|| file.path.clone(), |own| join_path(path, own.as_ref()));
        let location = context.store.locate(place, &whole_path, file.bytes)?;
        located.push((location, (file.rows > 0).then(|| file.count_live_rows())));
        let deleted = file.decode_deleted()?;
        deletes.push((!deleted.is_empty()).then(|| -> Arc<dyn Deletes> { Arc::new(DeletedRows(deleted)) }));
    }
    let rows = located.iter().map(|(_, rows)| *rows).sum();
    let listed = ListedFiles { files: located, partitions: list_partitions(&stored_columns, &files)? };
    let provider = Arc::new(ParquetTable::of_lake(context, &columns, Arc::new(StagedFiles { listed, deletes }), None));
    let bytes = files.iter().map(|file| file.bytes).sum();
    let table = Arc::new(Table { rows, bytes, ..Table::new(provider, &columns, &meanings) });
    let content = Some(name.to_owned());
    Ok(Version { table, name: name.to_owned(), shown: "staged rows".to_owned(), is_lasting: true, content })
}

/// The files of a staged version, and the deleted rows of each.
#[derive(Debug)]
struct StagedFiles {
    listed: ListedFiles,
    deletes: Vec<Option<Arc<dyn Deletes>>>,
}

#[async_trait]
impl FileList for StagedFiles {
    async fn select_files(
        &self,
        state: &dyn Session,
        schema: &SchemaRef,
        conditions: &[Expr],
    ) -> Result<Vec<ParquetFile>> {
        let mut files = self.listed.select_files(state, schema, conditions).await?;
        for file in &mut files {
            file.deletes.clone_from(&self.deletes[file.number]);
        }
        Ok(files)
    }

    async fn count_rows(&self) -> Result<Option<u64>> {
        self.listed.count_rows().await
    }
}

fn list_partitions(columns: &Schema, files: &[DataFile]) -> Result<Partitions> {
    let names = files.iter().take(1).flat_map(|file| file.partition.keys());
    let positions = names.filter_map(|name| columns.index_of(name).ok()).collect();
    let mut partitions = Partitions { columns: positions, ..Partitions::default() };
    let mut known = BTreeMap::new();
    for file in files {
        let next = known.len();
        partitions.of_file.push(*known.entry(&file.partition).or_insert(next));
        if known.len() > next {
            let mut constants = Vec::new();
            for position in &partitions.columns {
                let value = file.read_partition_value(columns.field(*position), 1)?;
                constants.push(value.and_then(|value| ScalarValue::try_from_array(&value, 0).ok()));
            }
            partitions.constants.push(constants);
        }
    }
    Ok(partitions)
}
