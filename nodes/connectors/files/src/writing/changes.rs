//! Applies the changes of a followed table. The new rows go to a file of their own. The rows that they replace are marked
//! in the deletion vectors of their files, and a file is copied without them only if it is small or has many of them.

use std::cmp::Reverse;

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::{concat, filter_record_batch, not, sort},
    datatypes::SchemaRef,
};
use futures::TryStreamExt;
use greylag_protocol::{ErrorCode, MeshError, Result, statement::BatchStream};
use hashbrown::HashSet;
use roaring::RoaringTreemap;

use super::{
    columns::convert_batch,
    data_file::DataFile,
    definition::Definition,
    errors::report_encoding_failure,
    file_writer::FileWriter,
    log::{TableLog, TableVersion},
    pruning::FileBounds,
    reader::read_rows_except,
    row_hash::{collect_hashes, hash_rows},
};

/// Size up to which a file is copied in place of getting a deletion vector.
const COPIED_BYTES_MAX: u64 = 64 << 10;
/// Number of deleted rows from which a file is due to be copied. Each commit that marks a row repeats the whole vector.
const DELETED_ROWS_DUE: u64 = 4_096;
/// A file is also due if one in so many of its rows is deleted.
const DELETED_SHARE_DUE: u64 = 4;
/// One refresh copies one in so many of the files that are due, because they tend to become so together.
const COPIED_SHARE: usize = 8;

/// Writes the files of one version of a followed table.
pub(super) struct ChangeWriter<'a> {
    pub log: &'a TableLog,
    pub base: &'a TableVersion,
    /// The table's definition after the commit.
    pub definition: &'a Definition,
    /// The positions of the key's columns.
    pub key: &'a [usize],
}

/// What changes do to the files of their base.
#[derive(Default)]
pub(super) struct ChangedFiles {
    pub removed: Vec<DataFile>,
    /// Those of the removed files that come back with another deletion vector.
    pub marked: Vec<DataFile>,
}

/// What is known about the changes that have arrived.
#[derive(Default)]
struct Received {
    /// The hashes of all their keys.
    keys: Vec<u128>,
    /// The values in the first column of those keys.
    leading_values: Vec<ArrayRef>,
    /// The hashes of the rows to add.
    added: Vec<u128>,
}

/// A file with rows that the changes replace or delete.
struct TouchedFile<'a> {
    file: &'a DataFile,
    replaced: RoaringTreemap,
    /// The positions of those rows, and of the ones that were deleted before.
    deleted: RoaringTreemap,
}

impl ChangeWriter<'_> {
    /// Returns `None` if the changes leave the stored columns as they are.
    pub(super) async fn write_changes(
        &self,
        mut changes: BatchStream,
        writer: &mut FileWriter<'_>,
    ) -> Result<Option<ChangedFiles>> {
        let mut received = Received::default();
        while let Some(batch) = changes.try_next().await? {
            writer.write(&self.note_changes(&mut received, &batch)?).await?;
        }
        let added: HashSet<u128> = HashSet::from_iter(received.added.iter().copied());
        if added.len() < received.added.len() {
            return Err(MeshError::new(ErrorCode::DuplicateKey, "the database has returned a changed row twice"));
        }
        let keys = HashSet::from_iter(received.keys);
        let mut touched = Vec::new();
        for file in self.list_candidates(&received.leading_values).await? {
            touched.extend(self.find_replaced(file, &keys).await?);
        }
        touched.sort_by_key(|touched| touched.file.bytes);
        if !self.has_news(&touched, &added).await? {
            return Ok(None);
        }
        self.remove_rows(touched, writer).await.map(Some)
    }

    /// Returns the rows to add.
    fn note_changes(&self, received: &mut Received, changes: &RecordBatch) -> Result<RecordBatch> {
        const ADVICE: &str = "use REFRESH MATERIALIZED VIEW .. FULL";
        let marks = changes.columns().last().and_then(|marks| marks.as_boolean_opt());
        let is_deleted = marks.ok_or_else(|| MeshError::internal("changes do not say which rows are deleted"))?;
        let rows = convert_batch(changes.columns(), &self.definition.columns)?;
        let keys = rows.project(self.key).map_err(report_encoding_failure)?;
        collect_hashes(&mut received.keys, &keys, ADVICE)?;
        received.leading_values.extend(keys.columns().first().cloned());
        let is_added = not(is_deleted).map_err(report_encoding_failure)?;
        let added = filter_record_batch(&rows, &is_added).map_err(report_encoding_failure)?;
        collect_hashes(&mut received.added, &added, ADVICE)?;
        Ok(added)
    }

    /// Lists the files whose statistics allow one of the keys.
    async fn list_candidates(&self, leading_values: &[ArrayRef]) -> Result<Vec<&DataFile>> {
        let mut files: Vec<&DataFile> = self.base.files.iter().collect();
        let parts: Vec<&dyn Array> = leading_values.iter().map(AsRef::as_ref).collect();
        if let Some(leading) = self.key.first()
            && let Ok(sorted) = concat(&parts).and_then(|values| sort(&values, None))
        {
            let bounds = FileBounds::read(self.log, self.base).await?;
            bounds.narrow_to_values(&mut files, self.definition.columns.field(*leading), &sorted);
        }
        Ok(files)
    }

    async fn find_replaced<'f>(&self, file: &'f DataFile, keys: &HashSet<u128>) -> Result<Option<TouchedFile<'f>>> {
        let columns: SchemaRef = self.definition.columns.project(self.key).map_err(report_encoding_failure)?.into();
        let mut batches = read_rows_except(&self.log.folder, file, &columns, &RoaringTreemap::new()).await?;
        let mut found = RoaringTreemap::new();
        let mut first = 0;
        while let Some(batch) = batches.try_next().await? {
            let hashes = (first..).zip(hash_rows(&batch)?);
            found.extend(hashes.filter(|(_, hash)| keys.contains(hash)).map(|(position, _)| position));
            first += batch.num_rows() as u64;
        }
        if first != file.rows {
            return Err(MeshError::source_refused(format!("`{}` has other rows than the log states", file.path)));
        }
        let former = file.decode_deleted()?;
        let replaced = found - &former;
        Ok((!replaced.is_empty()).then(|| TouchedFile { file, deleted: former | &replaced, replaced }))
    }

    /// Returns whether the added rows differ from the replaced ones. Each has its own key, so no two are equal.
    async fn has_news(&self, touched: &[TouchedFile<'_>], added: &HashSet<u128>) -> Result<bool> {
        if touched.iter().map(|touched| touched.replaced.len()).sum::<u64>() != added.len() as u64 {
            return Ok(true);
        }
        for TouchedFile { file, replaced, .. } in touched {
            let mut others = RoaringTreemap::new();
            others.insert_range(0..file.rows);
            others -= replaced;
            let mut batches = read_rows_except(&self.log.folder, file, &self.definition.columns, &others).await?;
            while let Some(batch) = batches.try_next().await? {
                if !hash_rows(&batch)?.iter().all(|hash| added.contains(hash)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    async fn remove_rows(
        &self,
        mut touched: Vec<TouchedFile<'_>>,
        writer: &mut FileWriter<'_>,
    ) -> Result<ChangedFiles> {
        let may_mark = self.definition.allows_deletion_vectors();
        touched.sort_by_key(|touched| Reverse(touched.deleted.len()));
        let mut copies_left = touched.iter().filter(|touched| touched.is_due()).count().div_ceil(COPIED_SHARE);
        let mut changed = ChangedFiles::default();
        for touched in touched {
            let TouchedFile { file, deleted, .. } = &touched;
            changed.removed.push(DataFile::clone(file));
            if deleted.len() == file.rows {
                continue;
            }
            let is_turn = touched.is_due() && copies_left > 0;
            if may_mark && !touched.is_small() && !is_turn {
                changed.marked.push(file.mark_deleted(deleted)?);
                continue;
            }
            copies_left -= usize::from(is_turn);
            // Each copy gets a file of its own, whose range of keys is no wider than before.
            writer.close_files().await?;
            let mut batches = read_rows_except(&self.log.folder, file, &self.definition.columns, deleted).await?;
            while let Some(batch) = batches.try_next().await? {
                writer.write(&batch).await?;
            }
        }
        Ok(changed)
    }
}

impl TouchedFile<'_> {
    fn is_small(&self) -> bool {
        self.file.bytes <= COPIED_BYTES_MAX
    }

    /// Returns whether a large file has so many deleted rows that the others should be copied out of it.
    fn is_due(&self) -> bool {
        let deleted = self.deleted.len();
        let has_many = deleted >= DELETED_ROWS_DUE || deleted * DELETED_SHARE_DUE >= self.file.rows;
        has_many && deleted < self.file.rows && !self.is_small()
    }
}
