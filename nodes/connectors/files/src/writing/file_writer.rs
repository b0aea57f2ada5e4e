//! Writes rows as the Parquet files of a table, with files of their own for each partition. Row groups are encoded on
//! several threads.
//!
//! INVARIANT: the memory of a writer is bounded, however many rows and partitions it gets.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::Arc,
};

use arrow::{
    array::{Array, ArrayRef, RecordBatch, UInt32Array},
    compute::take_record_batch,
    datatypes::SchemaRef,
    row::{RowConverter, SortField},
    util::display::array_value_to_string,
};
use greylag_protocol::{ErrorCode, MeshError, Result, row_bytes::batch_bytes};
use parquet::{
    arrow::{
        ArrowWriter,
        arrow_writer::{ArrowColumnChunk, ArrowColumnWriter, ArrowRowGroupWriterFactory, compute_leaves},
    },
    basic::Compression,
    errors::ParquetError,
    file::{properties::WriterProperties, writer::SerializedFileWriter},
};
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};

use super::{
    data_file::{DataFile, PartitionValues},
    definition::Definition,
    errors::report_encoding_failure,
    folder::TableFolder,
    statistics::write_statistics,
};

/// Size at which a file is closed.
pub(super) const FILE_BYTES: usize = 32 << 20;
/// The same for a followed table. A refresh waits while one of its files is copied without its deleted rows.
pub(super) const FOLLOWED_FILE_BYTES: usize = 4 << 20;
/// Size of all unfinished files at which the largest is closed.
const OPEN_BYTES_MAX: usize = 64 << 20;
/// Size in memory at which the waiting rows of a partition become a row group.
const GROUP_BYTES: usize = 16 << 20;
/// Size of the waiting rows of all partitions at which those of the largest become a row group.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// Size at which a column gives up its dictionary. With Parquet's default, a row group would put most values of a unique
/// column into one first.
const DICTIONARY_BYTES_MAX: usize = 128 << 10;
/// The bytes that a column of a batch takes besides its values.
const COLUMN_BYTES: usize = 128;
/// Most row groups that are encoded at a time.
const ENCODINGS_MAX: usize = 4;
/// Most partitions that one writer fills.
const PARTITIONS_MAX: usize = 1_000;

type OpenFile = SerializedFileWriter<Vec<u8>>;
type Encoding = JoinHandle<Result<Vec<ArrowColumnChunk>, ParquetError>>;

pub(super) struct FileWriter<'a> {
    folder: &'a TableFolder,
    /// The name with which the name of each file begins.
    name: &'a str,
    /// The positions of the table's partition columns.
    partition_columns: Vec<usize>,
    /// The positions of the other columns, which the files have.
    file_columns: Vec<usize>,
    file_schema: SchemaRef,
    encoders: ArrowRowGroupWriterFactory,
    threads: usize,
    file_bytes: usize,
    partitions: BTreeSet<PartitionValues>,
    waiting: BTreeMap<PartitionValues, WaitingRows>,
    waiting_bytes: usize,
    encodings: VecDeque<(PartitionValues, Encoding)>,
    open: BTreeMap<PartitionValues, OpenFile>,
    written: Vec<DataFile>,
    /// The last closed file is stored while the rows of the next are encoded.
    storing: JoinSet<Result<()>>,
}

#[derive(Default)]
struct WaitingRows {
    batches: Vec<RecordBatch>,
    bytes: usize,
}

impl<'a> FileWriter<'a> {
    pub(super) fn new(folder: &'a TableFolder, name: &'a str, definition: &Definition) -> Result<Self> {
        let columns = &definition.columns;
        let is_partition = |at: &usize| definition.get_partition_columns().contains(columns.field(*at).name());
        let (partition_columns, file_columns): (Vec<_>, Vec<_>) = (0..columns.fields().len()).partition(is_partition);
        let file_schema = Arc::new(columns.project(&file_columns).map_err(report_encoding_failure)?);
        let (_, encoders) = begin_file(&file_schema)?;
        Ok(Self {
            folder,
            name,
            partition_columns,
            file_columns,
            file_schema,
            encoders,
            threads: std::thread::available_parallelism().map_or(1, usize::from).min(ENCODINGS_MAX),
            file_bytes: if definition.follows() { FOLLOWED_FILE_BYTES } else { FILE_BYTES },
            partitions: BTreeSet::new(),
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            encodings: VecDeque::new(),
            open: BTreeMap::new(),
            written: Vec::new(),
            storing: JoinSet::new(),
        })
    }

    /// Takes rows that have all columns of the table, in their stored types.
    pub(super) async fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        for (partition, rows) in self.split_by_partition(batch)? {
            self.note_partition(&partition)?;
            let bytes = batch_bytes(&rows) as usize + rows.num_columns() * COLUMN_BYTES;
            let waiting = self.waiting.entry(partition.clone()).or_default();
            waiting.batches.push(rows);
            waiting.bytes += bytes;
            self.waiting_bytes += bytes;
            if waiting.bytes >= GROUP_BYTES {
                self.begin_encoding(partition).await?;
            }
        }
        while self.waiting_bytes > WAITING_BYTES_MAX
            && let Some((largest, _)) = self.waiting.iter().max_by_key(|(_, waiting)| waiting.bytes)
        {
            self.begin_encoding(largest.clone()).await?;
        }
        Ok(())
    }

    /// Stores all rows so far. Later rows go to other files.
    pub(super) async fn close_files(&mut self) -> Result<&[DataFile]> {
        while let Some(partition) = self.waiting.keys().next().cloned() {
            self.begin_encoding(partition).await?;
        }
        while !self.encodings.is_empty() {
            self.append_next_group().await?;
        }
        while let Some(partition) = self.open.keys().next().cloned() {
            self.close_file(partition).await?;
        }
        self.await_stored().await?;
        // The limit is about new rows. Those that are copied afterwards may lie in any number of partitions.
        self.partitions.clear();
        Ok(&self.written)
    }

    pub(super) async fn finish(mut self) -> Result<Vec<DataFile>> {
        self.close_files().await?;
        Ok(self.written)
    }

    fn split_by_partition(&self, batch: &RecordBatch) -> Result<Vec<(PartitionValues, RecordBatch)>> {
        let stored = batch.project(&self.file_columns).map_err(report_encoding_failure)?;
        if batch.num_rows() == 0 {
            return Ok(Vec::new());
        }
        if self.partition_columns.is_empty() {
            return Ok(vec![(PartitionValues::new(), stored)]);
        }
        let keys = batch.project(&self.partition_columns).map_err(report_encoding_failure)?;
        let mut parts = Vec::new();
        for positions in group_rows(keys.columns())? {
            let values = write_partition_values(&keys, positions[0] as usize)?;
            let rows = take_record_batch(&stored, &UInt32Array::from(positions)).map_err(report_encoding_failure)?;
            parts.push((values, rows));
        }
        Ok(parts)
    }

    fn note_partition(&mut self, partition: &PartitionValues) -> Result<()> {
        if !self.partitions.contains(partition) {
            self.partitions.insert(partition.clone());
        }
        if self.partitions.len() > PARTITIONS_MAX {
            let message = format!("one write fills at most {PARTITIONS_MAX} partitions; partition by a coarser column");
            return Err(MeshError::new(ErrorCode::ValueOutOfRange, message));
        }
        Ok(())
    }

    /// Has the waiting rows of a partition encoded as a row group, as soon as a thread is free.
    async fn begin_encoding(&mut self, partition: PartitionValues) -> Result<()> {
        if self.encodings.len() >= self.threads {
            self.append_next_group().await?;
        }
        let WaitingRows { batches, bytes } = self.waiting.remove(&partition).unwrap_or_default();
        self.waiting_bytes -= bytes;
        // The number of a row group matters only in encrypted files.
        let writers = self.encoders.create_column_writers(0).map_err(report_encoding_failure)?;
        self.encodings.push_back((partition, spawn_blocking(move || encode_group(writers, batches))));
        Ok(())
    }

    /// Waits for the oldest row group, appends it to the file of its partition, and closes a file that is due.
    async fn append_next_group(&mut self) -> Result<()> {
        let Some((partition, encoding)) = self.encodings.pop_front() else { return Ok(()) };
        let chunks = encoding.await.map_err(report_encoding_failure)?.map_err(report_encoding_failure)?;
        let mut file = match self.open.remove(&partition) {
            Some(file) => file,
            None => begin_file(&self.file_schema)?.0,
        };
        append_group(&mut file, chunks).map_err(report_encoding_failure)?;
        self.open.insert(partition, file);

        let open_bytes: usize = self.open.values().map(OpenFile::bytes_written).sum();
        if let Some((largest, file)) = self.open.iter().max_by_key(|(_, file)| file.bytes_written())
            && (file.bytes_written() >= self.file_bytes || open_bytes > OPEN_BYTES_MAX)
        {
            self.close_file(largest.clone()).await?;
        }
        Ok(())
    }

    async fn close_file(&mut self, partition: PartitionValues) -> Result<()> {
        let Some(mut file) = self.open.remove(&partition) else { return Ok(()) };
        let footer = file.finish().map_err(report_encoding_failure)?;
        let content = std::mem::take(file.inner_mut());
        let path = format!("{}-{:05}.parquet", self.name, self.written.len());
        self.written.push(DataFile {
            path: path.clone(),
            bytes: content.len() as u64,
            rows: footer.file_metadata().num_rows().unsigned_abs(),
            partition,
            statistics: Some(write_statistics(&footer, &self.file_schema, |_| true)),
            vector: None,
        });
        self.await_stored().await?;
        let folder = self.folder.clone();
        self.storing.spawn(async move { folder.create_file(path, content).await });
        Ok(())
    }

    async fn await_stored(&mut self) -> Result<()> {
        let Some(stored) = self.storing.join_next().await else { return Ok(()) };
        stored.map_err(report_encoding_failure)?
    }
}

pub(super) fn choose_properties() -> WriterProperties {
    let builder = WriterProperties::builder().set_compression(Compression::SNAPPY);
    builder.set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX).build()
}

fn begin_file(columns: &SchemaRef) -> Result<(OpenFile, ArrowRowGroupWriterFactory)> {
    ArrowWriter::try_new(Vec::new(), columns.clone(), Some(choose_properties()))
        .and_then(ArrowWriter::into_serialized_writer)
        .map_err(report_encoding_failure)
}

fn encode_group(
    mut writers: Vec<ArrowColumnWriter>,
    batches: Vec<RecordBatch>,
) -> Result<Vec<ArrowColumnChunk>, ParquetError> {
    for batch in batches {
        let mut leaves = Vec::new();
        for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
            leaves.extend(compute_leaves(field, column)?);
        }
        writers.iter_mut().zip(&leaves).try_for_each(|(writer, leaf)| writer.write(leaf))?;
    }
    writers.into_iter().map(ArrowColumnWriter::close).collect()
}

fn append_group(file: &mut OpenFile, chunks: Vec<ArrowColumnChunk>) -> Result<(), ParquetError> {
    let mut group = file.next_row_group()?;
    chunks.into_iter().try_for_each(|chunk| chunk.append_to_row_group(&mut group))?;
    group.close().map(drop)
}

/// Returns the positions of the rows that have equal values, for each of these values.
fn group_rows(columns: &[ArrayRef]) -> Result<Vec<Vec<u32>>> {
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
    let rows = RowConverter::new(fields).and_then(|converter| converter.convert_columns(columns));
    let rows = rows.map_err(report_encoding_failure)?;
    let mut groups: HashMap<_, Vec<u32>> = HashMap::new();
    for (position, row) in (0..).zip(&rows) {
        groups.entry(row).or_default().push(position);
    }
    Ok(groups.into_values().collect())
}

/// Fails with GL3011 for an empty text, which Delta would read back as NULL.
fn write_partition_values(keys: &RecordBatch, row: usize) -> Result<PartitionValues> {
    let mut values = PartitionValues::new();
    for (field, column) in keys.schema_ref().fields().iter().zip(keys.columns()) {
        let name = field.name();
        let text = column.is_valid(row).then(|| array_value_to_string(column, row));
        let text = text.transpose().map_err(report_encoding_failure)?;
        if text.as_deref() == Some("") {
            let message = format!("Delta cannot store an empty text in the partition column `{name}`; use `nullif`");
            return Err(MeshError::new(ErrorCode::ValueOutOfRange, message));
        }
        values.insert(name.clone(), text);
    }
    Ok(values)
}
