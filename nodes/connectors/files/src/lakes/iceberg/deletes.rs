//! Decides which delete files apply to a data file, by the rules of Iceberg's specification:
//!
//! | deletes | apply to the data files | whose sequence number is |
//! |---|---|---|
//! | a deletion vector | that it names, in place of all position delete files | not greater |
//! | by position | that they name, within their partition | not greater |
//! | by equality | of their partition, or to all if their spec has no partitions | less |
//!
//! INVARIANT: a data file gets all its deletes, whatever the scan's conditions, because its live rows are cached.

use std::{collections::BTreeMap, sync::Arc};

use arrow::buffer::BooleanBuffer;
use async_trait::async_trait;
use datafusion::error::Result as DataFusionResult;
use greylag_macros::outline_futures;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{PartitionField, SchemaRef, Transform};

use super::{
    equality_deletes::{EqualityDeletes, Key},
    manifest::{Content, Entry, Partition},
    partitions::list_identities,
    position_deletes::{PositionDeletes, find_referenced_file, is_vector},
    schema::Converter,
    storage::Storage,
};
use crate::{
    parquet_files::{
        ColumnReader, Deletes, ParquetFile, RowGroup,
        positions::{mark_all_live, mark_deleted},
    },
    partitions::describe_constants,
};

/// The delete files of a snapshot.
#[derive(Debug, Default)]
pub(super) struct DeleteIndex {
    /// Deletion vectors and position delete files that belong to one data file, by its path.
    by_file: BTreeMap<String, Vec<Arc<Entry>>>,
    positions: BTreeMap<Partition, Vec<Arc<Entry>>>,
    /// The partition is `None` for equality deletes that apply to all files.
    equalities: BTreeMap<Option<Partition>, Vec<Arc<Entry>>>,
}

impl DeleteIndex {
    /// `keys` are the fields of the entry's partition spec.
    pub(super) fn add(&mut self, entry: &Arc<Entry>, keys: &[PartitionField]) -> Result<()> {
        let is_global = keys.iter().all(|key| key.transform == Transform::Void);
        let entries = match (entry.content, find_referenced_file(entry)) {
            (Content::PositionDeletes, Some(path)) => self.by_file.entry(path.to_owned()).or_default(),
            (Content::PositionDeletes, None) => self.positions.entry(entry.partition.clone()).or_default(),
            (Content::EqualityDeletes, _) => {
                self.equalities.entry((!is_global).then(|| entry.partition.clone())).or_default()
            }
            (Content::Data, _) => {
                return Err(MeshError::source_refused(format!("the data file `{}` is listed as deletes", entry.path)));
            }
        };
        entries.push(entry.clone());
        Ok(())
    }

    fn list_position_deletes(&self, data: &Entry) -> Vec<&Arc<Entry>> {
        let of_file = self.by_file.get(&data.path).into_iter().flatten();
        let of_partition = self.positions.get(&data.partition).into_iter().flatten();
        let mut entries: Vec<_> = of_file.chain(of_partition).filter(|entry| entry.sequence >= data.sequence).collect();
        if entries.iter().any(|entry| is_vector(entry)) {
            entries.retain(|entry| is_vector(entry));
        }
        entries
    }
}

/// Gives the data files of one scan their deletes. Files share what they have in common, so it is read only once.
pub(super) struct DeletePlanner<'a> {
    index: &'a DeleteIndex,
    storage: &'a Storage,
    /// The schemas in which the keys of equality deletes are looked for, in this order.
    schemas: &'a [SchemaRef],
    converter: &'a Converter,
    /// The least sequence number among the scan's data files. Equality deletes up to it apply to none.
    oldest: i64,
    /// The position deletes are found by their path, and by where they begin in a Puffin file.
    positions: BTreeMap<(&'a str, Option<u64>), Arc<PositionDeletes>>,
    equalities: BTreeMap<Option<Partition>, Vec<Arc<EqualityDeletes>>>,
    keys: BTreeMap<&'a [i32], Arc<Key>>,
}

impl<'a> DeletePlanner<'a> {
    pub(super) fn new(
        index: &'a DeleteIndex,
        storage: &'a Storage,
        schemas: &'a [SchemaRef],
        converter: &'a Converter,
        oldest: i64,
    ) -> Self {
        let positions = BTreeMap::new();
        let equalities = BTreeMap::new();
        Self { index, storage, schemas, converter, oldest, positions, equalities, keys: BTreeMap::new() }
    }

    /// Returns the deletes of a data file, if it has any. `keys` are the fields of its partition spec.
    pub(super) fn plan(
        &mut self,
        data: &Arc<Entry>,
        keys: &[PartitionField],
        file: &ParquetFile,
    ) -> Result<Option<Arc<dyn Deletes>>> {
        let mut deletes = FileDeletes { data: data.clone(), positions: Vec::new(), equalities: Vec::new() };
        for entry in self.index.list_position_deletes(data) {
            let shared = self.positions.entry((&entry.path, entry.blob.as_ref().map(|blob| blob.start)));
            deletes.positions.push(shared.or_insert_with(|| PositionDeletes::new(self.storage, entry).into()).clone());
        }
        for scope in [None, Some(data.partition.clone())] {
            for equality in self.list_equalities(scope)?.iter().filter(|found| found.last_sequence > data.sequence) {
                // A file may leave a column of the key to its partition.
                let Key { fields, columns, .. } = equality.key.as_ref();
                let identities = list_identities(data, keys, fields, &columns.schema)?;
                let constants = describe_constants(&columns.schema, identities.iter().map(|(at, value)| (*at, value)));
                deletes.equalities.push((equality.clone(), ParquetFile { constants, ..file.clone() }));
            }
        }
        let has_any = !deletes.positions.is_empty() || !deletes.equalities.is_empty();
        Ok(has_any.then(|| Arc::new(deletes) as Arc<dyn Deletes>))
    }

    /// Returns the equality deletes of a partition, or the global ones, grouped by their key.
    fn list_equalities(&mut self, scope: Option<Partition>) -> Result<&[Arc<EqualityDeletes>]> {
        let Some(entries) = self.index.equalities.get(&scope) else { return Ok(&[]) };
        if !self.equalities.contains_key(&scope) {
            let mut by_key: BTreeMap<&'a [i32], Vec<Arc<Entry>>> = BTreeMap::new();
            for entry in entries.iter().filter(|entry| entry.sequence > self.oldest) {
                by_key.entry(&entry.equality_ids).or_default().push(entry.clone());
            }
            let mut groups = Vec::new();
            for (ids, entries) in by_key {
                if !self.keys.contains_key(ids) {
                    self.keys.insert(ids, Arc::new(Key::find(&entries[0], self.schemas, self.converter)?));
                }
                groups.push(Arc::new(EqualityDeletes::new(self.storage, self.keys[ids].clone(), entries)));
            }
            self.equalities.insert(scope.clone(), groups);
        }
        Ok(&self.equalities[&scope])
    }
}

/// All deletes of one data file.
#[derive(Debug)]
struct FileDeletes {
    data: Arc<Entry>,
    positions: Vec<Arc<PositionDeletes>>,
    /// Each comes with the data file as it is read for the columns of that key.
    equalities: Vec<(Arc<EqualityDeletes>, ParquetFile)>,
}

#[async_trait]
#[outline_futures]
impl Deletes for FileDeletes {
    async fn find_live_rows(&self, group: &RowGroup, reader: &dyn ColumnReader) -> DataFusionResult<BooleanBuffer> {
        let mut live = mark_all_live(group);
        for deletes in &self.positions {
            if let Some(positions) = deletes.find(&self.data.path, reader).await? {
                mark_deleted(&mut live, group, positions);
            }
        }
        for (deletes, file) in &self.equalities {
            deletes.mark_deleted(&mut live, file.clone(), self.data.sequence, group, reader).await?;
        }
        Ok(live.finish())
    }
}
