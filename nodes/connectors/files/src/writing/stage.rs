//! Stages the rows of a refresh: writes them as Parquet files, one file at a time in memory, and then their manifest.
//!
//! An incremental refresh replaces the rows from the watermark on, so it rewrites the *open* files, which have such
//! rows. That also merges small increments: the last file grows with each of them until it is full.

use arrow::{
    array::{AsArray, BooleanArray, Int64Array, RecordBatch},
    compute::{cast, filter_record_batch, max},
    datatypes::{DataType, Int64Type, SchemaRef},
};
use futures::TryStreamExt;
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
    clean::{delete_staged, delete_unfinished},
    columns::{choose_columns, convert_for_storage},
    errors::{report_conflict, report_encoding_failure},
    log::{DataFile, TableLog, TableVersion},
    manifest::Manifest,
};

/// Size at which a file is closed.
const FILE_BYTES: usize = 32 << 20;
/// Size at which the first files of an increment are closed. They are small because the next increment may have to
/// rewrite them.
const SMALL_FILE_BYTES: usize = 4 << 20;
/// Number of files of an increment that are kept small.
const SMALL_FILES_MAX: usize = 4;
const ROW_GROUP_BYTES: usize = 8 << 20;
/// Largest size of open files that are rewritten before the new rows are read. Larger ones are rewritten afterwards,
/// because the statement that delivers the rows would count as abandoned in the meantime.
const REWRITTEN_FIRST_BYTES_MAX: u64 = 64 << 20;

/// Stages rows as the version after `base`, and returns their name. After an error, their files are deleted.
pub(super) async fn stage_rows(
    log: &TableLog,
    base: TableVersion,
    staging: Staging,
    rows: BatchStream,
) -> Result<String> {
    if base.version.number != staging.base || base.version.run >= staging.run {
        return Err(report_conflict());
    }
    let failed_runs = base.version.run + 1..staging.run;
    delete_unfinished(&log.folder, failed_runs).await?;
    let name = format!("run-{}-{:016x}", staging.run, rand::random::<u64>());
    let columns = choose_columns(&staging.columns.0)?;
    let stager = Stager { log, name: &name, columns, staging, current: None, written: Vec::new() };
    if let Err(error) = stager.write_version(base, rows).await {
        // If this fails too, a later run deletes the files.
        let _ = delete_staged(&log.folder, &name).await;
        return Err(error);
    }
    Ok(name)
}

/// Writes the files of one staged version.
struct Stager<'a> {
    log: &'a TableLog,
    /// The name of the staged rows, with which the name of each file begins.
    name: &'a str,
    /// The columns with the types in which they are stored.
    columns: SchemaRef,
    staging: Staging,
    current: Option<FileInProgress>,
    written: Vec<WrittenFile>,
}

struct FileInProgress {
    writer: ArrowWriter<Vec<u8>>,
    /// The greatest value of the growing column so far.
    greatest: Option<i64>,
}

struct WrittenFile {
    path: String,
    bytes: u64,
    rows: u64,
    /// The greatest value of the growing column in this file.
    greatest: Option<i64>,
}

impl Stager<'_> {
    async fn write_version(mut self, base: TableVersion, mut rows: BatchStream) -> Result<()> {
        let replaces_all = self.staging.keeps_below.is_none();
        let (removed, kept): (Vec<_>, Vec<_>) = base.files.into_iter().partition(|file| replaces_all || file.is_open);
        let removed_bytes: u64 = removed.iter().map(|file| file.bytes).sum();
        if removed_bytes <= REWRITTEN_FIRST_BYTES_MAX {
            self.copy_kept_rows(&removed).await?;
            self.write_new_rows(&mut rows).await?;
        } else {
            self.write_new_rows(&mut rows).await?;
            self.copy_kept_rows(&removed).await?;
        }
        self.close_file().await?;
        let manifest = self.build_manifest(base.version, kept, &removed)?;
        manifest.write(&self.log.folder, self.name).await
    }

    /// Copies the rows below the watermark out of the files that an increment removes. A full refresh copies nothing.
    async fn copy_kept_rows(&mut self, files: &[DataFile]) -> Result<()> {
        let Some(growing) = self.staging.growing else { return Ok(()) };
        let Some(watermark) = self.staging.keeps_below else { return Ok(()) };
        for DataFile { path, .. } in files {
            let content = self.log.folder.read_file(path.clone()).await?;
            let reader = ParquetRecordBatchReaderBuilder::try_new(content).and_then(|builder| builder.build());
            for batch in reader.map_err(|_| report_damage(path))? {
                let batch = batch.map_err(|_| report_damage(path))?;
                let is_kept = BooleanArray::from_unary(&read_growing(&batch, growing)?, |value| value < watermark);
                self.write_batch(filter_record_batch(&batch, &is_kept).map_err(report_encoding_failure)?).await?;
            }
        }
        Ok(())
    }

    async fn write_new_rows(&mut self, rows: &mut BatchStream) -> Result<()> {
        while let Some(batch) = rows.try_next().await? {
            let converted = self.convert_batch(&batch)?;
            self.write_batch(converted).await?;
        }
        Ok(())
    }

    fn convert_batch(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = Vec::new();
        for (column, field) in batch.columns().iter().zip(self.columns.fields()) {
            columns.push(convert_for_storage(column, field)?);
        }
        RecordBatch::try_new(self.columns.clone(), columns).map_err(report_encoding_failure)
    }

    /// Appends a batch to the current file, and closes the file if it is full.
    async fn write_batch(&mut self, batch: RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let file = match &mut self.current {
            Some(file) => file,
            none => none.insert(FileInProgress::new(self.columns.clone())?),
        };
        file.append(&batch, self.staging.growing)?;
        if file.measure_bytes() >= self.choose_file_bytes() {
            self.close_file().await?;
        }
        Ok(())
    }

    fn choose_file_bytes(&self) -> usize {
        let is_incremental = self.staging.keeps_below.is_some();
        if is_incremental && self.written.len() < SMALL_FILES_MAX { SMALL_FILE_BYTES } else { FILE_BYTES }
    }

    /// Stores the current file, if there is one.
    async fn close_file(&mut self) -> Result<()> {
        let Some(FileInProgress { mut writer, greatest }) = self.current.take() else { return Ok(()) };
        let rows = writer.finish().map_err(report_encoding_failure)?.file_metadata().num_rows().unsigned_abs();
        let content = std::mem::take(writer.inner_mut());
        let path = format!("{}-{:05}.parquet", self.name, self.written.len());
        self.written.push(WrittenFile { path: path.clone(), bytes: content.len() as u64, rows, greatest });
        self.log.folder.create_file(path, content).await
    }

    /// Describes the version that consists of the base's `kept` files and the written ones.
    fn build_manifest(&self, base: StoredVersion, kept: Vec<DataFile>, removed: &[DataFile]) -> Result<Manifest> {
        // The watermark never falls, even if the rows that had it are gone from the source.
        let watermark = self.written.iter().filter_map(|file| file.greatest).chain(self.staging.keeps_below).max();
        let added: Vec<DataFile> = self.written.iter().map(|file| file.describe(watermark)).collect();
        let version = StoredVersion {
            number: base.number + 1,
            run: self.staging.run,
            fingerprint: self.staging.fingerprint.clone(),
            watermark,
            ..base.clone()
        };
        let actions = self.log.write_actions(&version, &self.columns, removed, &added)?;
        Ok(Manifest {
            base: base.name,
            number: version.number,
            columns: WireSchema(self.columns.clone()),
            files: kept.into_iter().chain(added).collect(),
            actions,
        })
    }
}

impl FileInProgress {
    fn new(columns: SchemaRef) -> Result<Self> {
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = ArrowWriter::try_new(Vec::new(), columns, Some(properties)).map_err(report_encoding_failure)?;
        Ok(Self { writer, greatest: None })
    }

    /// Appends a batch. `growing` is the position of the growing column, if the view has one.
    fn append(&mut self, batch: &RecordBatch, growing: Option<usize>) -> Result<()> {
        if let Some(growing) = growing {
            let greatest_in_batch = max(&read_growing(batch, growing)?);
            self.greatest = self.greatest.max(greatest_in_batch);
        }
        self.writer.write(batch).map_err(report_encoding_failure)?;
        if self.writer.in_progress_size() >= ROW_GROUP_BYTES {
            self.writer.flush().map_err(report_encoding_failure)?;
        }
        Ok(())
    }

    fn measure_bytes(&self) -> usize {
        self.writer.bytes_written() + self.writer.in_progress_size()
    }
}

impl WrittenFile {
    fn describe(&self, watermark: Option<i64>) -> DataFile {
        DataFile { path: self.path.clone(), bytes: self.bytes, rows: self.rows, is_open: self.greatest == watermark }
    }
}

/// Reads the growing column as integers. Fails with GL3011 for NULL, because no increment would ever select that row.
fn read_growing(batch: &RecordBatch, position: usize) -> Result<Int64Array> {
    // The cast turns a value that is too large into NULL.
    match batch.columns().get(position).and_then(|column| cast(column, &DataType::Int64).ok()) {
        Some(values) if values.null_count() == 0 => Ok(values.as_primitive::<Int64Type>().clone()),
        _ => {
            let message = "the column of INCREMENTAL BY is NULL or too large in a row";
            Err(MeshError::new(ErrorCode::ValueOutOfRange, message))
        }
    }
}

fn report_damage(path: &str) -> MeshError {
    MeshError::source_refused(format!("`{path}` is damaged; repair it with REFRESH MATERIALIZED VIEW .. FULL"))
}
