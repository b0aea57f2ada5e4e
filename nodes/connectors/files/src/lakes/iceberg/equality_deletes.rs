//! Applies Iceberg's equality deletes as a hash anti-join. All delete files with the same key columns make one table,
//! from each key to the last commit that has deleted it. So a row is probed once, however many commits there were.
//!
//! Keys are compared in today's types, NULL equals NULL, and a column that has been dropped since still counts.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use arrow::{
    array::{ArrayRef, AsArray, BooleanBufferBuilder, RecordBatch},
    compute::{is_null, nullif},
};
use datafusion::error::Result as DataFusionResult;
use futures::TryStreamExt;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{NestedField, NestedFieldRef, SchemaRef, StructType, Type};
use tokio::sync::OnceCell;

use super::{delete_file::read_delete_file, key_table::KeyTable, manifest::Entry, schema::Converter, storage::Storage};
use crate::{
    lakes::load_once::load_once,
    parquet_files::{ColumnReader, Columns, ParquetFile, RowGroup},
};

/// The columns by which some delete files identify rows.
#[derive(Debug)]
pub(super) struct Key {
    /// The structs among these have only the fields that belong to the key.
    pub fields: Vec<NestedFieldRef>,
    pub columns: Columns,
    leaves: usize,
}

impl Key {
    /// Takes the fields with the ids of a delete file from the first schema that has all of them.
    pub(super) fn find(entry: &Entry, schemas: &[SchemaRef], converter: &Converter) -> Result<Self> {
        let mut ids = entry.equality_ids.clone();
        ids.sort_unstable();
        ids.dedup();
        let mut candidates = schemas.iter().map(|schema| keep_fields(schema.as_struct(), &ids));
        let Some(fields) = candidates.find(|fields| !ids.is_empty() && count_leaves(fields) == ids.len()) else {
            return Err(MeshError::source_refused(format!(
                "`{}` deletes rows by the fields {ids:?}, which no schema of its table has as single values",
                entry.path
            )));
        };
        Ok(Self { columns: converter.describe_stored(&fields)?, fields, leaves: ids.len() })
    }
}

fn keep_fields(parent: &StructType, ids: &[i32]) -> Vec<NestedFieldRef> {
    let kept = parent.fields().iter().filter_map(|field| match field.field_type.as_ref() {
        Type::Primitive(_) => ids.contains(&field.id).then(|| field.clone()),
        Type::Struct(members) => {
            let members = keep_fields(members, ids);
            if members.is_empty() {
                return None;
            }
            let field_type = Box::new(Type::Struct(StructType::new(members)));
            Some(Arc::new(NestedField { field_type, initial_default: None, ..NestedField::clone(field) }))
        }
        _ => None,
    });
    kept.collect()
}

fn count_leaves(fields: &[NestedFieldRef]) -> usize {
    let count = |field: &NestedFieldRef| match field.field_type.as_ref() {
        Type::Struct(members) => count_leaves(members.fields()),
        _ => 1,
    };
    fields.iter().map(count).sum()
}

/// The delete files that have one key, and apply to one partition or to all. A scan reads them when it first needs them,
/// and its readers share that work.
#[derive(Debug)]
pub(super) struct EqualityDeletes {
    storage: Storage,
    pub key: Arc<Key>,
    /// The cell of a file is set once the table has all its keys.
    files: Vec<(Arc<Entry>, OnceCell<()>)>,
    /// The position of the next file that no reader has taken.
    next_file: AtomicUsize,
    /// The greatest sequence number among the files.
    pub last_sequence: i64,
    table: OnceCell<KeyTable>,
}

impl EqualityDeletes {
    pub(super) fn new(storage: &Storage, key: Arc<Key>, entries: Vec<Arc<Entry>>) -> Self {
        Self {
            storage: storage.clone(),
            key,
            last_sequence: entries.iter().map(|entry| entry.sequence).max().unwrap_or(i64::MIN),
            files: entries.into_iter().map(|entry| (entry, OnceCell::new())).collect(),
            next_file: AtomicUsize::new(0),
            table: OnceCell::new(),
        }
    }

    /// Clears the bits of the group's rows whose key was deleted after `sequence`, that of their data file.
    pub(super) async fn mark_deleted(
        &self,
        live: &mut BooleanBufferBuilder,
        file: ParquetFile,
        sequence: i64,
        group: &RowGroup,
        reader: &dyn ColumnReader,
    ) -> DataFusionResult<()> {
        let table = self.load(reader).await?;
        let mut batches = reader.read(file, &self.key.columns, Some(group))?;
        let mut first_row = 0;
        while let Some(batch) = batches.try_next().await? {
            for row in table.find_deleted(&list_leaves(&batch)?, sequence)? {
                live.set_bit(first_row + row as usize, false);
            }
            first_row += batch.num_rows();
        }
        Ok(())
    }

    /// Reads files that no other reader has taken, and then waits for the rest. It takes over the file of a reader that
    /// has failed or was dropped.
    async fn load(&self, reader: &dyn ColumnReader) -> DataFusionResult<&KeyTable> {
        let rows = self.files.iter().map(|(entry, _)| entry.rows as usize).fold(0, usize::saturating_add);
        let table = load_once(&self.table, async { KeyTable::new(rows, reader.reserve("equality deletes")) }).await?;
        while let Some((entry, is_added)) = self.files.get(self.next_file.fetch_add(1, Ordering::Relaxed)) {
            load_once(is_added, self.add_file(entry, table, reader)).await?;
        }
        for (entry, is_added) in &self.files {
            load_once(is_added, self.add_file(entry, table, reader)).await?;
        }
        Ok(table)
    }

    async fn add_file(&self, entry: &Entry, table: &KeyTable, reader: &dyn ColumnReader) -> DataFusionResult<()> {
        let Key { columns, leaves, .. } = self.key.as_ref();
        let mut batches = read_delete_file(&self.storage, entry, columns, *leaves, reader).await?;
        while let Some(batch) = batches.try_next().await? {
            table.add(&list_leaves(&batch)?, entry.sequence)?;
        }
        Ok(())
    }
}

fn list_leaves(batch: &RecordBatch) -> DataFusionResult<Vec<ArrayRef>> {
    let mut leaves = Vec::new();
    batch.columns().iter().try_for_each(|column| collect_leaves(column.clone(), &mut leaves))?;
    Ok(leaves)
}

/// A field of a struct is NULL wherever the struct is.
fn collect_leaves(column: ArrayRef, leaves: &mut Vec<ArrayRef>) -> DataFusionResult<()> {
    let Some(parent) = column.as_struct_opt() else {
        leaves.push(column);
        return Ok(());
    };
    let is_absent = is_null(parent)?;
    parent.columns().iter().try_for_each(|field| collect_leaves(nullif(field, &is_absent)?, leaves))
}
