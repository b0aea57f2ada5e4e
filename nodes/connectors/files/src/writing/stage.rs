//! Stages the rows of a refresh: writes them as Parquet files, and then their manifest.
//!
//! An increment replaces the stored rows from a value of the growing column on, and those that have the key of a new
//! row. It copies the other rows out of the files that it removes.
//!
//! INVARIANT: nothing is staged if the new rows equal those that they would replace.

use std::{collections::BTreeSet, sync::Arc};

use arrow::{
    array::{Array, AsArray, BooleanArray, Int64Array, RecordBatch},
    compute::{cast, filter_record_batch, max, not},
    datatypes::{DataType, Int64Type, Schema, SchemaRef},
};
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::write::{Merge, Staging, WriteReply},
    schema::WireSchema,
    statement::BatchStream,
};

use super::{
    changes::{ChangeWriter, ChangedFiles},
    clean::{delete_staged, delete_unfinished},
    columns::{choose_columns, convert_batch},
    data_file::DataFile,
    definition::{Definition, FINGERPRINT},
    errors::{report_conflict, report_encoding_failure},
    features::Effect,
    file_writer::FileWriter,
    log::{Commit, TableLog, TableVersion},
    manifest::Manifest,
    names::name_staged,
    pruning::{FileBounds, SoughtValues},
    reader::read_rows,
    row_hash::{HASHES_MAX, RowDigest, collect_hashes, hash_rows},
};

/// Stages rows as the version after `base`. Unless the reply names them, their files are deleted.
pub(super) async fn stage_rows(
    log: &TableLog,
    base: TableVersion,
    staging: Staging,
    rows: BatchStream,
) -> Result<WriteReply> {
    if base.version.number != staging.base || base.version.run >= staging.run {
        return Err(report_conflict());
    }
    log.check_features(&base.definition, Effect::Keeps)?;
    let failed_runs = base.version.run + 1..staging.run;
    delete_unfinished(&log.folder, failed_runs).await?;
    let name = name_staged(staging.run);
    let stager = Stager::new(log, &name, &base, &staging)?;
    let outcome = stager.write_version(rows).await;
    if !matches!(outcome, Ok(WriteReply::Staged(_))) {
        // If this fails too, a later run deletes the files.
        let _ = delete_staged(&log.folder, &name).await;
    }
    outcome
}

/// Writes the files of one staged version.
struct Stager<'a> {
    log: &'a TableLog,
    name: &'a str,
    base: &'a TableVersion,
    staging: &'a Staging,
    merge: Merge,
    /// The table's definition after the commit.
    definition: Definition,
}

/// What is known about the rows that a refresh has delivered.
#[derive(Default)]
struct NewRows {
    digest: RowDigest,
    /// The digest of the rows below the former watermark.
    settled: RowDigest,
    /// The greatest value of the growing column.
    greatest: Option<i64>,
    /// The sorted hashes of the keys of an increment.
    keys: Vec<u128>,
    key_values: Vec<SoughtValues>,
}

/// The files that a refresh removes.
struct Removal {
    files: Vec<DataFile>,
    /// Those of them that come back with another deletion vector.
    marked: Vec<DataFile>,
    effect: Effect,
    only_grew: bool,
}

impl<'a> Stager<'a> {
    fn new(log: &'a TableLog, name: &'a str, base: &'a TableVersion, staging: &'a Staging) -> Result<Self> {
        let mut merge = staging.merge.clone().unwrap_or_default();
        merge.watermark = merge.watermark.or(staging.keeps_below);
        let sent = staging.columns.0.fields();
        let stored_count = sent.len().saturating_sub(usize::from(merge.has_changes));
        let columns = choose_columns(&Schema::new(sent[..stored_count].to_vec()))?;
        let mut definition = base.definition.clone();
        let keeps_rows = staging.keeps_below.is_some() || merge.has_changes;
        if keeps_rows && !definition.has_columns(&columns, &merge.partition_by) {
            return Err(report_conflict());
        }
        if merge.key.iter().chain(&staging.growing).any(|position| *position >= columns.fields().len()) {
            return Err(MeshError::internal("a refresh names a column that it does not have"));
        }
        definition.set_columns(&columns, &merge.partition_by)?;
        definition.set_property(FINGERPRINT, staging.fingerprint.clone());
        definition.set_follows(merge.follows);
        Ok(Self { log, name, base, staging, merge, definition })
    }

    async fn write_version(&self, rows: BatchStream) -> Result<WriteReply> {
        let mut writer = FileWriter::new(&self.log.folder, self.name, &self.definition)?;
        let mut new = NewRows::default();
        let removal = match self.merge.has_changes {
            true => self.write_changes(rows, &mut writer).await?,
            false => self.write_rows(rows, &mut new, &mut writer).await?,
        };
        let Some(Removal { files: removed, marked, effect, only_grew }) = removal else {
            return Ok(WriteReply::Unchanged);
        };
        let added = [writer.finish().await?, marked].concat();
        let commit = Commit {
            run: self.staging.run,
            definition: &self.definition,
            removed: &removed,
            added: &added,
            effect,
            is_compaction: false,
        };
        let actions = self.log.write_actions(Some(&self.base.definition), &commit)?;
        let removed_paths: BTreeSet<&String> = removed.iter().map(|file| &file.path).collect();
        let kept = self.base.files.iter().filter(|file| !removed_paths.contains(&file.path));
        let manifest = Manifest {
            base: self.base.version.name.clone(),
            number: self.base.version.number + 1,
            columns: WireSchema(self.definition.columns.clone()),
            files: kept.chain(&added).cloned().collect(),
            actions,
            // The watermark never falls, even if the rows that had it are gone from the source.
            watermark: new.greatest.max(self.merge.watermark),
            only_grew,
            edits: None,
        };
        manifest.write(&self.log.folder, self.name).await?;
        Ok(WriteReply::Staged(self.name.to_owned()))
    }

    async fn write_changes(&self, changes: BatchStream, writer: &mut FileWriter<'_>) -> Result<Option<Removal>> {
        let definition = &self.definition;
        let change_writer = ChangeWriter { log: self.log, base: self.base, definition, key: &self.merge.key };
        Ok(change_writer.write_changes(changes, writer).await?.map(|ChangedFiles { removed: files, marked }| {
            let effect = if files.is_empty() { Effect::Keeps } else { Effect::RewritesFiles };
            Removal { files, marked, effect, only_grew: false }
        }))
    }

    async fn write_rows(
        &self,
        mut rows: BatchStream,
        new: &mut NewRows,
        writer: &mut FileWriter<'_>,
    ) -> Result<Option<Removal>> {
        while let Some(batch) = rows.try_next().await? {
            let batch = convert_batch(batch.columns(), &self.definition.columns)?;
            self.note_new_rows(new, &batch)?;
            writer.write(&batch).await?;
        }
        new.keys.sort_unstable();
        match self.staging.keeps_below {
            Some(threshold) => self.replace_some(threshold, new, writer).await,
            None => self.replace_all(new, writer).await,
        }
    }

    fn note_new_rows(&self, new: &mut NewRows, batch: &RecordBatch) -> Result<()> {
        new.digest.add(batch)?;
        let Some(growing) = self.read_growing(batch)? else { return Ok(()) };
        if growing.null_count() > 0 && !self.merge.has_nulls {
            let message = "the column of INCREMENTAL BY is NULL in a row, which no increment would find";
            return Err(MeshError::new(ErrorCode::ValueOutOfRange, message));
        }
        new.greatest = new.greatest.max(max(&growing));
        if self.staging.keeps_below.is_none() {
            return Ok(());
        }
        new.settled.add(&self.select_settled(batch)?)?;
        if !self.merge.key.is_empty() {
            let keys = batch.project(&self.merge.key).map_err(report_encoding_failure)?;
            collect_hashes(&mut new.keys, &keys, "use REFRESH MATERIALIZED VIEW .. FULL")?;
            SoughtValues::widen_all(&mut new.key_values, &keys);
        }
        Ok(())
    }

    /// Returns whether the refresh may end without a commit.
    fn may_skip(&self) -> bool {
        self.staging.merge.is_some() && self.definition == self.base.definition
    }

    /// Removes all files, unless they have just the new rows.
    async fn replace_all(&self, new: &NewRows, writer: &mut FileWriter<'_>) -> Result<Option<Removal>> {
        // The refresh repairs a table whose files cannot be read.
        if self.may_skip()
            && self.base.version.rows == new.digest.rows
            && self.digest_stored_rows().await.is_ok_and(|stored| stored == new.digest)
        {
            return Ok(None);
        }
        if self.merge.checks_key {
            self.check_written_keys(writer.close_files().await?, new.digest.rows).await?;
        }
        let effect = if self.base.files.is_empty() { Effect::Keeps } else { Effect::DropsFiles };
        Ok(Some(Removal { files: self.base.files.clone(), marked: Vec::new(), effect, only_grew: false }))
    }

    async fn digest_stored_rows(&self) -> Result<RowDigest> {
        let mut digest = RowDigest::default();
        for file in &self.base.files {
            let mut batches = read_rows(&self.log.folder, file, &self.definition.columns).await?;
            while let Some(batch) = batches.try_next().await? {
                digest.add(&batch)?;
            }
        }
        Ok(digest)
    }

    /// Checks that the key is unique in these files. Each pass over them takes a share of the hashes that fits memory.
    async fn check_written_keys(&self, files: &[DataFile], rows: u64) -> Result<()> {
        let columns = self.project_key()?;
        let passes = u128::from(rows.div_ceil(HASHES_MAX as u64));
        for pass in 0..passes {
            let mut keys = Vec::new();
            for file in files {
                let mut batches = read_rows(&self.log.folder, file, &columns).await?;
                while let Some(batch) = batches.try_next().await? {
                    keys.extend(hash_rows(&batch)?.into_iter().filter(|hash| hash % passes == pass));
                }
            }
            keys.sort_unstable();
            check_unique(&keys)?;
        }
        Ok(())
    }

    /// Removes the files that have replaced rows, and copies their other rows. Does nothing if there is no news.
    async fn replace_some(
        &self,
        threshold: i64,
        new: &NewRows,
        writer: &mut FileWriter<'_>,
    ) -> Result<Option<Removal>> {
        check_unique(&new.keys)?;
        let bounds = FileBounds::read(self.log, self.base).await?;
        let (mut affected, tail) = self.find_tail(threshold, &bounds).await?;
        if self.may_skip() && tail == new.digest {
            return Ok(None);
        }
        self.add_files_with_keys(&mut affected, new, &bounds).await?;

        // The new rows get files of their own, because the next increment rewrites those at the watermark.
        writer.close_files().await?;
        let mut settled = RowDigest::default();
        let mut effect = if affected.is_empty() { Effect::Keeps } else { Effect::DropsFiles };
        affected.sort_by_key(|file| &file.partition);
        for of_partition in affected.chunk_by(|one, other| one.partition == other.partition) {
            for file in of_partition {
                let mut batches = read_rows(&self.log.folder, file, &self.definition.columns).await?;
                while let Some(batch) = batches.try_next().await? {
                    let is_replaced = self.mark_replaced(&batch, threshold, &new.keys)?;
                    settled.add(&self.select_settled(&select_rows(&batch, &is_replaced)?)?)?;
                    let kept = select_rows(&batch, &not(&is_replaced).map_err(report_encoding_failure)?)?;
                    if kept.num_rows() > 0 {
                        effect = Effect::RewritesFiles;
                    }
                    writer.write(&kept).await?;
                }
            }
            writer.close_files().await?;
        }
        let files = affected.into_iter().cloned().collect();
        Ok(Some(Removal { files, marked: Vec::new(), effect, only_grew: settled == new.settled }))
    }

    /// Returns the files with rows from the threshold on, and the digest of these rows.
    async fn find_tail(&self, threshold: i64, bounds: &FileBounds) -> Result<(Vec<&'a DataFile>, RowDigest)> {
        let columns = &self.definition.columns;
        let mut candidates: Vec<&DataFile> = self.base.files.iter().collect();
        if let Some(growing) = self.staging.growing.map(|position| columns.field(position)) {
            let least = ScalarValue::from(threshold).cast_to(growing.data_type()).ok();
            let sought = SoughtValues { least, greatest: None, has_values: true, has_null: true };
            bounds.narrow(&mut candidates, growing, &sought);
        }
        let mut affected = Vec::new();
        let mut digest = RowDigest::default();
        for file in candidates {
            let rows_before = digest.rows;
            let mut batches = read_rows(&self.log.folder, file, columns).await?;
            while let Some(batch) = batches.try_next().await? {
                digest.add(&select_rows(&batch, &self.mark_replaced(&batch, threshold, &[])?)?)?;
            }
            // A file of an earlier release has no statistics. It is rewritten once, so that it is not read for ever.
            let is_described = || {
                let mut stored = columns.fields().iter().filter(|column| !file.partition.contains_key(column.name()));
                stored.any(|column| bounds.describes(file, column))
            };
            if digest.rows > rows_before || !is_described() {
                affected.push(file);
            }
        }
        Ok((affected, digest))
    }

    async fn add_files_with_keys(
        &self,
        affected: &mut Vec<&'a DataFile>,
        new: &NewRows,
        bounds: &FileBounds,
    ) -> Result<()> {
        if new.keys.is_empty() {
            return Ok(());
        }
        let columns = self.project_key()?;
        let known: BTreeSet<&String> = affected.iter().map(|file| &file.path).collect();
        let mut candidates: Vec<&DataFile> =
            self.base.files.iter().filter(|file| !known.contains(&file.path)).collect();
        for (column, sought) in columns.fields().iter().zip(&new.key_values) {
            bounds.narrow(&mut candidates, column, sought);
        }
        for file in candidates {
            let mut batches = read_rows(&self.log.folder, file, &columns).await?;
            while let Some(batch) = batches.try_next().await? {
                if hash_rows(&batch)?.iter().any(|key| new.keys.binary_search(key).is_ok()) {
                    affected.push(file);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Marks the stored rows from the threshold on, those without a growing value, and those with one of the keys.
    fn mark_replaced(&self, batch: &RecordBatch, threshold: i64, keys: &[u128]) -> Result<BooleanArray> {
        let growing = self.read_growing(batch)?.ok_or_else(|| MeshError::internal("an increment does not grow"))?;
        let mut is_replaced: Vec<bool> =
            growing.iter().map(|value| value.is_none_or(|value| value >= threshold)).collect();
        if !keys.is_empty() {
            let own_keys = hash_rows(&batch.project(&self.merge.key).map_err(report_encoding_failure)?)?;
            for (is_replaced, key) in is_replaced.iter_mut().zip(own_keys) {
                *is_replaced |= keys.binary_search(&key).is_ok();
            }
        }
        Ok(is_replaced.into())
    }

    /// Returns the rows below the former watermark.
    fn select_settled(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let Some((growing, watermark)) = self.read_growing(batch)?.zip(self.merge.watermark) else {
            return Ok(batch.slice(0, 0));
        };
        select_rows(batch, &BooleanArray::from_unary(&growing, |value| value < watermark))
    }

    /// Reads the growing column as integers, if the view has one.
    fn read_growing(&self, batch: &RecordBatch) -> Result<Option<Int64Array>> {
        let Some(position) = self.staging.growing else { return Ok(None) };
        let stored = batch.column(position);
        // The cast turns a value that is too large into NULL.
        match cast(stored, &DataType::Int64) {
            Ok(values) if values.null_count() == stored.null_count() => {
                Ok(Some(values.as_primitive::<Int64Type>().clone()))
            }
            _ => Err(MeshError::new(ErrorCode::ValueOutOfRange, "the column of INCREMENTAL BY is too large in a row")),
        }
    }

    fn project_key(&self) -> Result<SchemaRef> {
        self.definition.columns.project(&self.merge.key).map(Arc::new).map_err(report_encoding_failure)
    }
}

fn select_rows(batch: &RecordBatch, is_selected: &BooleanArray) -> Result<RecordBatch> {
    filter_record_batch(batch, is_selected).map_err(report_encoding_failure)
}

fn check_unique(sorted_keys: &[u128]) -> Result<()> {
    if sorted_keys.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(MeshError::new(ErrorCode::DuplicateKey, "two rows of the view have the same UNIQUE KEY"));
    }
    Ok(())
}
