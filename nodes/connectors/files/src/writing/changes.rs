//! Applies the changes of a followed table: copies the files that have a changed key without those rows, and adds the new
//! rows in a file of their own. Rows that change often so come to lie in small files.

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch},
    compute::{concat, filter_record_batch, not, sort},
    datatypes::SchemaRef,
};
use futures::TryStreamExt;
use greylag_protocol::{MeshError, Result, statement::BatchStream};

use super::{
    columns::convert_batch,
    data_file::DataFile,
    errors::report_encoding_failure,
    file_writer::FileWriter,
    log::{TableLog, TableVersion},
    pruning::FileBounds,
    reader::read_rows,
    row_hash::{RowDigest, collect_hashes, hash_rows},
};

/// Writes the files of one version of a followed table.
pub(super) struct ChangeWriter<'a> {
    pub log: &'a TableLog,
    pub base: &'a TableVersion,
    pub columns: &'a SchemaRef,
    /// The positions of the key's columns.
    pub key: &'a [usize],
}

/// What is known about the changes that have arrived.
#[derive(Default)]
struct Received {
    /// The hashes of all their keys.
    keys: Vec<u128>,
    /// The values in the first column of those keys.
    leading_values: Vec<ArrayRef>,
    added: RowDigest,
}

impl ChangeWriter<'_> {
    /// Returns the files to remove, or `None` if the changes leave the stored columns as they are.
    pub(super) async fn write_changes(
        &self,
        mut changes: BatchStream,
        writer: &mut FileWriter<'_>,
    ) -> Result<Option<Vec<DataFile>>> {
        let mut received = Received::default();
        while let Some(batch) = changes.try_next().await? {
            writer.write(&self.note_changes(&mut received, &batch)?).await?;
        }
        received.keys.sort_unstable();

        let mut removed = Vec::new();
        let mut replaced = RowDigest::default();
        for file in self.list_candidates(&received).await? {
            if !self.has_any_key(file, &received.keys).await? {
                continue;
            }
            writer.close_files().await?;
            let mut batches = read_rows(&self.log.folder, file, self.columns).await?;
            while let Some(batch) = batches.try_next().await? {
                let is_replaced = mark_keys(&self.project_key(&batch)?, &received.keys)?;
                replaced.add(&filter_record_batch(&batch, &is_replaced).map_err(report_encoding_failure)?)?;
                writer.write(&leave_out(&batch, &is_replaced)?).await?;
            }
            removed.push(file.clone());
        }
        Ok((replaced != received.added).then_some(removed))
    }

    /// Returns the rows to add.
    fn note_changes(&self, received: &mut Received, changes: &RecordBatch) -> Result<RecordBatch> {
        let marks = changes.columns().last().and_then(|marks| marks.as_boolean_opt());
        let is_deleted = marks.ok_or_else(|| MeshError::internal("changes do not say which rows are deleted"))?;
        let rows = convert_batch(changes.columns(), self.columns)?;
        let keys = self.project_key(&rows)?;
        collect_hashes(&mut received.keys, &keys, "use REFRESH MATERIALIZED VIEW .. FULL")?;
        received.leading_values.extend(keys.columns().first().cloned());
        let added = leave_out(&rows, is_deleted)?;
        received.added.add(&added)?;
        Ok(added)
    }

    /// Lists the files whose statistics allow one of the keys.
    async fn list_candidates(&self, received: &Received) -> Result<Vec<&DataFile>> {
        let mut files: Vec<&DataFile> = self.base.files.iter().collect();
        let parts: Vec<&dyn Array> = received.leading_values.iter().map(AsRef::as_ref).collect();
        if let Some(leading) = self.key.first()
            && let Ok(sorted) = concat(&parts).and_then(|values| sort(&values, None))
        {
            let bounds = FileBounds::read(self.log, self.base).await?;
            bounds.narrow_to_values(&mut files, self.columns.field(*leading), &sorted);
        }
        Ok(files)
    }

    async fn has_any_key(&self, file: &DataFile, sorted_keys: &[u128]) -> Result<bool> {
        let columns = self.columns.project(self.key).map_err(report_encoding_failure)?;
        let mut batches = read_rows(&self.log.folder, file, &columns.into()).await?;
        while let Some(keys) = batches.try_next().await? {
            if mark_keys(&keys, sorted_keys)?.true_count() > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn project_key(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        rows.project(self.key).map_err(report_encoding_failure)
    }
}

fn mark_keys(keys: &RecordBatch, sorted_keys: &[u128]) -> Result<BooleanArray> {
    Ok(hash_rows(keys)?.iter().map(|key| Some(sorted_keys.binary_search(key).is_ok())).collect())
}

fn leave_out(rows: &RecordBatch, is_left_out: &BooleanArray) -> Result<RecordBatch> {
    not(is_left_out).and_then(|is_kept| filter_record_batch(rows, &is_kept)).map_err(report_encoding_failure)
}
