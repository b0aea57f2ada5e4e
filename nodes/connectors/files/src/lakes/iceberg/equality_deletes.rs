//! Applies Iceberg's equality deletes as a hash anti-join. All delete files with the same key columns make one table,
//! from each key to the last commit that has deleted it. So a row is probed once, however many commits there were.
//!
//! Keys are compared in today's types, NULL equals NULL, and a column that has been dropped since still counts. The
//! table has a digest of 128 bits for each key, so its size does not depend on the keys' length. A bitmap of the
//! keys' hashes rules out most rows first, since it fits in the processor's cache where the table does not.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, BooleanBufferBuilder, RecordBatch, UInt32Array},
    compute::{is_null, nullif, take_arrays},
    row::{RowConverter, SortField},
};
use datafusion::{
    common::{
        HashMap,
        hash_utils::{RandomState, create_hashes},
    },
    error::Result as DataFusionResult,
    execution::memory_pool::MemoryReservation,
};
use futures::TryStreamExt;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{NestedField, NestedFieldRef, SchemaRef, StructType, Type};
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_128;

use super::{delete_file::read_delete_file, manifest::Entry, schema::Converter, storage::Storage};
use crate::parquet_files::{ColumnReader, Columns, ParquetFile, RowGroup};

type Digest = [u8; 16];

/// The bitmap has at least so many bits for each key, so at most about 1 in 16 other rows gets past it.
const BITS_PER_KEY: usize = 16;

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

/// The delete files that have one key, and apply to one partition or to all. A scan reads them when it first needs them.
#[derive(Debug)]
pub(super) struct EqualityDeletes {
    storage: Storage,
    pub key: Arc<Key>,
    entries: Vec<Arc<Entry>>,
    /// The greatest sequence number among the files.
    pub last_sequence: i64,
    loaded: OnceCell<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    /// The sequence number of the last delete, by the digest of its key.
    deleted_at: HashMap<Digest, i64>,
    /// The bit of each deleted key's hash is set.
    hashes: BooleanBufferBuilder,
    _charged: MemoryReservation,
}

impl EqualityDeletes {
    pub(super) fn new(storage: &Storage, key: Arc<Key>, entries: Vec<Arc<Entry>>) -> Self {
        let last_sequence = entries.iter().map(|entry| entry.sequence).max().unwrap_or(i64::MIN);
        Self { storage: storage.clone(), key, entries, last_sequence, loaded: OnceCell::new() }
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
        let Loaded { deleted_at, hashes, .. } = self.loaded.get_or_try_init(|| self.load(reader)).await?;
        let mut batches = reader.read(file, &self.key.columns, Some(group))?;
        let mut first_row = 0;
        while let Some(batch) = batches.try_next().await? {
            let leaves = list_leaves(&batch)?;
            let bits = locate_bits(&leaves, hashes.len())?.zip(0..);
            let suspects =
                UInt32Array::from_iter_values(bits.filter(|(bit, _)| hashes.get_bit(*bit)).map(|(_, row)| row));
            let digests = digest_keys(&take_arrays(&leaves, &suspects, None)?)?;
            for (row, digest) in suspects.values().iter().zip(&digests) {
                if deleted_at.get(digest).is_some_and(|deleted| *deleted > sequence) {
                    live.set_bit(first_row + *row as usize, false);
                }
            }
            first_row += batch.num_rows();
        }
        Ok(())
    }

    async fn load(&self, reader: &dyn ColumnReader) -> DataFusionResult<Loaded> {
        let rows = self.entries.iter().map(|entry| entry.rows as usize).fold(0, usize::saturating_add);
        let charged = reader.reserve("equality deletes");
        // A hash table has up to twice the room that its entries need.
        charged.try_grow(rows.saturating_mul(2 * size_of::<(Digest, i64)>()))?;
        let mut deleted_at: HashMap<Digest, i64> = HashMap::with_capacity(rows);
        let bits = (rows * BITS_PER_KEY).next_power_of_two();
        charged.try_grow(bits / 8)?;
        let mut hashes = BooleanBufferBuilder::new(bits);
        hashes.append_n(bits, false);
        for entry in &self.entries {
            let Key { columns, leaves, .. } = self.key.as_ref();
            let mut batches = read_delete_file(&self.storage, entry, columns, *leaves, reader).await?;
            while let Some(batch) = batches.try_next().await? {
                let leaves = list_leaves(&batch)?;
                locate_bits(&leaves, bits)?.for_each(|bit| hashes.set_bit(bit, true));
                for digest in digest_keys(&leaves)? {
                    let last = deleted_at.entry(digest).or_insert(entry.sequence);
                    *last = entry.sequence.max(*last);
                }
                charged.try_resize(deleted_at.allocation_size() + bits / 8)?;
            }
        }
        Ok(Loaded { deleted_at, hashes, _charged: charged })
    }
}

/// Returns the position of each row's hash in a bitmap. `bits` is its length, a power of two.
fn locate_bits(leaves: &[ArrayRef], bits: usize) -> DataFusionResult<impl Iterator<Item = usize> + use<>> {
    let mut hashes = vec![0; leaves.first().map_or(0, |leaf| leaf.len())];
    create_hashes(leaves, &RandomState::default(), &mut hashes)?;
    Ok(hashes.into_iter().map(move |hash| hash as usize & (bits - 1)))
}

/// Returns a digest of each row. Arrow's row format gives equal values, and all NULLs, the same bytes.
fn digest_keys(leaves: &[ArrayRef]) -> DataFusionResult<Vec<Digest>> {
    let converter = RowConverter::new(leaves.iter().map(|leaf| SortField::new(leaf.data_type().clone())).collect())?;
    Ok(converter.convert_columns(leaves)?.iter().map(|row| xxh3_128(row.data()).to_le_bytes()).collect())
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
