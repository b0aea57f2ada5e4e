//! Writes the rows of a run as Parquet files, one at a time in memory.
//!
//! An increment replaces the rows from the watermark on, so it rewrites the files that have some. That also merges
//! small increments: the last file grows with each until it is full.

use arrow::{
    array::{AsArray, BooleanArray, Int64Array, RecordBatch},
    compute::{cast, filter_record_batch, max},
    datatypes::{DataType, Int64Type, SchemaRef},
};
use futures::TryStreamExt;
use greylag_connectors_base::errors::refused;
use greylag_protocol::{
    ErrorCode, MeshError, Result, messages::write::Staging, schema::WireSchema, state::StoredVersion,
    statement::BatchStream,
};
use parquet::{
    arrow::{ArrowWriter, arrow_reader::ParquetRecordBatchReaderBuilder},
    basic::Compression,
    file::properties::WriterProperties,
};

use super::{
    Manifest,
    clean::{delete_run_files, delete_unfinished},
    columns::{choose_columns, convert_for_storage},
    folder::TableFolder,
    log::{DataFile, TableLog, TableVersion},
    report_conflict,
};

const FILE_BYTES: usize = 32 << 20;
/// Of the first files of an increment, which the next may have to rewrite.
const SMALL_FILE_BYTES: usize = 4 << 20;
const SMALL_FILES_MAX: usize = 4;
const ROW_GROUP_BYTES: usize = 8 << 20;
/// More is rewritten after the new rows, whose statement would otherwise count as abandoned.
const REWRITTEN_FIRST_BYTES_MAX: u64 = 64 << 20;

/// Returns their name. After an error, their files are deleted.
pub(super) async fn stage_rows(
    log: &TableLog,
    base: TableVersion,
    staging: Staging,
    rows: BatchStream,
) -> Result<String> {
    if base.version.number != staging.base || base.version.run >= staging.run {
        return Err(report_conflict());
    }
    delete_unfinished(&log.folder, base.version.run + 1..staging.run).await?;
    let name = format!("run-{}-{:016x}", staging.run, rand::random::<u64>());
    let columns = choose_columns(&staging.columns.0)?;
    let writer = Writer { folder: &log.folder, name: &name, columns, staging, current: None, written: Vec::new() };
    let staged = writer.write_version(log, base, rows).await;
    if staged.is_err() {
        // They are cleaned later otherwise.
        let _ = delete_run_files(&log.folder, |file, _| file.starts_with(&name)).await;
    }
    staged.map(|()| name)
}

struct Writer<'a> {
    folder: &'a TableFolder,
    name: &'a str,
    columns: SchemaRef,
    staging: Staging,
    /// With the greatest value of the growing column, here and below.
    current: Option<(ArrowWriter<Vec<u8>>, Option<i64>)>,
    written: Vec<(DataFile, Option<i64>)>,
}

impl Writer<'_> {
    async fn write_version(mut self, log: &TableLog, base: TableVersion, mut rows: BatchStream) -> Result<()> {
        let keeps_below = self.staging.keeps_below;
        let (removed, mut files): (Vec<_>, Vec<_>) =
            base.files.into_iter().partition(|file| file.is_open || keeps_below.is_none());
        let is_little = removed.iter().map(|file| file.bytes).sum::<u64>() <= REWRITTEN_FIRST_BYTES_MAX;
        let (first, last) = removed.split_at(if is_little { removed.len() } else { 0 });
        self.rewrite_files(first).await?;
        while let Some(batch) = rows.try_next().await? {
            let columns = batch
                .columns()
                .iter()
                .zip(self.columns.fields())
                .map(|(column, field)| convert_for_storage(column, field));
            let columns = columns.collect::<Result<_>>()?;
            self.write_batch(RecordBatch::try_new(self.columns.clone(), columns).map_err(report_failure)?).await?;
        }
        self.rewrite_files(last).await?;
        self.close_file().await?;
        let watermark = self.written.iter().filter_map(|(_, greatest)| *greatest).chain(keeps_below).max();
        let added =
            self.written.into_iter().map(|(file, greatest)| DataFile { is_open: greatest == watermark, ..file });
        let (added, number): (Vec<_>, _) = (added.collect(), base.version.number + 1);
        let version = StoredVersion {
            number,
            run: self.staging.run,
            fingerprint: self.staging.fingerprint,
            watermark,
            ..base.version
        };
        let actions = log.write_actions(&version, &self.columns, &removed, &added)?;
        files.extend(added);
        let manifest = Manifest { base: version.name, number, columns: WireSchema(self.columns), files, actions };
        self.folder
            .create_file(format!("{}.json", self.name), serde_json::to_vec(&manifest).map_err(report_failure)?)
            .await
    }

    async fn rewrite_files(&mut self, files: &[DataFile]) -> Result<()> {
        let Some((at, below)) = self.staging.growing.zip(self.staging.keeps_below) else { return Ok(()) };
        for DataFile { path, .. } in files {
            let damaged = || refused(format!("`{path}` is damaged; repair it with REFRESH MATERIALIZED VIEW .. FULL"));
            let reader = ParquetRecordBatchReaderBuilder::try_new(self.folder.read_file(path.clone()).await?);
            for batch in reader.and_then(|reader| reader.build()).map_err(|_| damaged())? {
                let batch = batch.map_err(|_| damaged())?;
                let stays = BooleanArray::from_unary(&read_growing(&batch, at)?, |value| value < below);
                self.write_batch(filter_record_batch(&batch, &stays).map_err(report_failure)?).await?;
            }
        }
        Ok(())
    }

    async fn write_batch(&mut self, batch: RecordBatch) -> Result<()> {
        let (file, greatest) = match &mut self.current {
            _ if batch.num_rows() == 0 => return Ok(()),
            Some(current) => current,
            none => {
                let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
                none.insert((
                    ArrowWriter::try_new(Vec::new(), self.columns.clone(), Some(properties)).map_err(report_failure)?,
                    None,
                ))
            }
        };
        if let Some(at) = self.staging.growing {
            *greatest = max(&read_growing(&batch, at)?).max(*greatest);
        }
        file.write(&batch).map_err(report_failure)?;
        if file.in_progress_size() >= ROW_GROUP_BYTES {
            file.flush().map_err(report_failure)?;
        }
        let is_small = self.staging.keeps_below.is_some() && self.written.len() < SMALL_FILES_MAX;
        if file.bytes_written() + file.in_progress_size() >= if is_small { SMALL_FILE_BYTES } else { FILE_BYTES } {
            self.close_file().await?;
        }
        Ok(())
    }

    async fn close_file(&mut self) -> Result<()> {
        let Some((mut file, greatest)) = self.current.take() else { return Ok(()) };
        let rows = file.finish().map_err(report_failure)?.file_metadata().num_rows().unsigned_abs();
        let (content, path) =
            (std::mem::take(file.inner_mut()), format!("{}-{:05}.parquet", self.name, self.written.len()));
        self.written
            .push((DataFile { path: path.clone(), bytes: content.len() as u64, rows, is_open: false }, greatest));
        self.folder.create_file(path, content).await
    }
}

/// GL3011 for NULL, which no increment would select.
fn read_growing(batch: &RecordBatch, at: usize) -> Result<Int64Array> {
    let values = batch.columns().get(at).and_then(|column| cast(column, &DataType::Int64).ok());
    let values =
        values.filter(|values| values.null_count() == 0).map(|values| values.as_primitive::<Int64Type>().clone());
    values.ok_or_else(|| {
        MeshError::new(ErrorCode::ValueOutOfRange, "the column of INCREMENTAL BY is NULL or too large in a row")
    })
}

pub(super) fn report_failure(error: impl std::fmt::Display) -> MeshError {
    MeshError::internal(format!("rows cannot be encoded as Parquet: {error}"))
}
