//! The files of the table of memories. A segment has the rows of one owner, whose digest is in its name. A write takes
//! in the owner's smaller segments (size-tiered compaction), so that each has few, and a row is seldom written again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::{
    array::{
        ArrayRef, AsArray, BooleanArray, ListArray, RecordBatch, StringArray, TimestampMicrosecondArray, new_null_array,
    },
    compute::filter_record_batch,
    datatypes::{DataType, Float32Type},
};
use futures::TryStreamExt;
use greylag_connectors_base::{conversion::convert, errors::refused};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    memories::{MEMORIES_MAX, OWNER_COLUMN, build_memory_schema},
    messages::write::{MemoryChange, MemoryContent},
};
use parquet::{
    arrow::ArrowWriter,
    basic::Compression,
    file::properties::{EnabledStatistics, WriterProperties},
};
use ring::digest::{SHA256, digest};

use super::{find_run, folder::TableFolder, log::DataFile, stage::report_failure};

/// Segments up to this size are always taken in.
const SMALL_BYTES: u64 = 64 << 10;
/// No merge makes a larger one.
const SEGMENT_BYTES: u64 = 8 << 20;

/// The files that one commit removes and adds.
pub(super) struct Rewrite<'a> {
    folder: &'a TableFolder,
    pub run: u64,
    pub removed: Vec<DataFile>,
    pub added: Vec<DataFile>,
}

pub(super) fn is_segment(file: &DataFile) -> bool {
    find_run(&file.path).is_some()
}

impl<'a> Rewrite<'a> {
    pub(super) fn new(folder: &'a TableFolder, run: u64) -> Self {
        Self { folder, run, removed: Vec::new(), added: Vec::new() }
    }

    /// For a file of another program, such as an import or a compaction.
    pub(super) async fn split_by_owner(&mut self, file: &DataFile) -> Result<()> {
        let mut batches = self.folder.read_parquet(file, None).await?;
        while let Some(batch) = batches.try_next().await? {
            let owners = read_texts(&batch, OWNER_COLUMN)?;
            for owner in owners.iter().collect::<BTreeSet<_>>() {
                let rows = select_rows(&batch, owners.iter().map(|other| other == owner))?;
                self.added.extend(self.write_segment(owner, &[rows]).await?);
            }
        }
        self.removed.push(file.clone());
        Ok(())
    }

    /// Each change comes with its time, and returns how many memories it has deleted. An error changes nothing.
    pub(super) async fn apply_changes(
        &mut self,
        files: &[DataFile],
        owner: &str,
        changes: &[(u64, &MemoryChange)],
    ) -> Result<Vec<Result<u64>>> {
        let name = digest_owner(owner);
        let mut own: Vec<&DataFile> = files.iter().filter(|file| file.path.contains(&name)).collect();
        // Nothing is read, so that this gets rid of a damaged file too.
        if let [(_, MemoryChange { id: None, .. })] = changes {
            self.removed.extend(own.iter().copied().cloned());
            return Ok(vec![Ok(own.iter().map(|file| file.rows).sum())]);
        }
        own.sort_by_key(|file| file.bytes);
        let mut ids = Vec::new();
        for file in &own {
            ids.push(self.read_ids(file).await?);
        }
        let (mut kept, mut new) = (ids.iter().flatten().collect::<BTreeSet<_>>(), BTreeMap::new());
        let apply = |(created, change): &(u64, &MemoryChange)| {
            let Some(id) = &change.id else {
                return Ok((std::mem::take(&mut kept).len() + std::mem::take(&mut new).len()) as u64);
            };
            let existed = kept.remove(id) | new.remove(id).is_some();
            if let Some(content) = &change.new {
                if !existed && (kept.len() + new.len()) as u64 >= MEMORIES_MAX {
                    return Err(MeshError::new(ErrorCode::MemoriesFull, format!("you have {MEMORIES_MAX} memories")));
                }
                new.insert(id.clone(), build_row([owner, id], *created, content)?);
            }
            Ok(u64::from(existed))
        };
        let outcomes = changes.iter().map(apply).collect();
        let (mut rows, mut bytes, mut removed, mut added) =
            (Vec::from_iter(new.into_values()), 0, Vec::new(), Vec::new());
        for (file, ids) in own.into_iter().zip(&ids) {
            let fits = bytes + file.bytes <= SEGMENT_BYTES;
            let is_merged = fits && !rows.is_empty() && file.bytes <= SMALL_BYTES.max(2 * bytes);
            if !is_merged && ids.iter().all(|id| kept.contains(id)) {
                continue;
            }
            if !fits {
                added.extend(self.write_segment(owner, &std::mem::take(&mut rows)).await?);
                bytes = 0;
            }
            let mut batches = self.folder.read_parquet(file, None).await?;
            while let Some(batch) = batches.try_next().await? {
                rows.push(select_rows(&batch, read_texts(&batch, "id")?.iter().map(|id| kept.contains(id)))?);
            }
            bytes += file.bytes;
            removed.push(file.clone());
        }
        added.extend(self.write_segment(owner, &rows).await?);
        self.added.extend(added);
        self.removed.extend(removed);
        Ok(outcomes)
    }

    async fn read_ids(&self, file: &DataFile) -> Result<Vec<String>> {
        let (mut batches, mut ids) = (self.folder.read_parquet(file, Some("id")).await?, Vec::new());
        while let Some(batch) = batches.try_next().await? {
            ids.extend(read_texts(&batch, "id")?);
        }
        Ok(ids)
    }

    /// `None` without rows. It is not compressed, so that its size bounds the memory of a merge.
    async fn write_segment(&self, owner: &str, batches: &[RecordBatch]) -> Result<Option<DataFile>> {
        let rows = batches.iter().map(|batch| batch.num_rows() as u64).sum();
        if rows == 0 {
            return Ok(None);
        }
        let properties = WriterProperties::builder()
            .set_compression(Compression::UNCOMPRESSED)
            .set_dictionary_enabled(false)
            .set_column_dictionary_enabled(OWNER_COLUMN.into(), true)
            .set_statistics_enabled(EnabledStatistics::Chunk);
        let mut file = ArrowWriter::try_new(Vec::new(), build_memory_schema(), Some(properties.build()))
            .map_err(report_failure)?;
        batches.iter().try_for_each(|batch| file.write(batch)).map_err(report_failure)?;
        let content = file.into_inner().map_err(report_failure)?;
        let path = format!("run-{}-{}-{:016x}.parquet", self.run, digest_owner(owner), rand::random::<u64>());
        let segment = DataFile { path: path.clone(), bytes: content.len() as u64, rows, is_open: false };
        self.folder.create_file(path, content).await.map(|()| Some(segment))
    }
}

fn digest_owner(owner: &str) -> String {
    digest(&SHA256, owner.as_bytes()).as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn build_row([owner, id]: [&str; 2], created: u64, content: &MemoryContent) -> Result<RecordBatch> {
    let texts = [Some(owner), Some(id), Some(&content.text), content.metadata.as_deref(), content.model.as_deref()];
    let numbers = content.embedding.as_ref().map(|bits| bits.iter().map(|bits| Some(f32::from_bits(*bits))));
    let others: [ArrayRef; 2] = [
        Arc::new(TimestampMicrosecondArray::from(vec![created as i64]).with_timezone("UTC")),
        Arc::new(ListArray::from_iter_primitive::<Float32Type, _, _>([numbers])),
    ];
    let columns = texts.into_iter().map(|text| Arc::new(StringArray::from(vec![text])) as ArrayRef).chain(others);
    let named =
        RecordBatch::try_from_iter(build_memory_schema().fields().iter().map(|field| field.name()).zip(columns));
    select_rows(&named.map_err(report_failure)?, [true].into_iter())
}

/// With the table's own types.
fn select_rows(batch: &RecordBatch, stays: impl Iterator<Item = bool>) -> Result<RecordBatch> {
    let (schema, stays) = (build_memory_schema(), stays.map(Some).collect::<BooleanArray>());
    let batch = filter_record_batch(batch, &stays).map_err(report_failure)?;
    let columns = schema.fields().iter().map(|field| read_column(&batch, field.name(), field.data_type()));
    RecordBatch::try_new(schema.clone(), columns.collect::<Result<_>>()?).map_err(report_failure)
}

fn read_texts(batch: &RecordBatch, name: &str) -> Result<Vec<String>> {
    let column = read_column(batch, name, &DataType::Utf8)?;
    Ok(column.as_string::<i32>().iter().map(|text| text.unwrap_or_default().to_owned()).collect())
}

fn read_column(batch: &RecordBatch, name: &str, of: &DataType) -> Result<ArrayRef> {
    let Some(column) = batch.column_by_name(name) else { return Ok(new_null_array(of, batch.num_rows())) };
    convert(column, of).map_err(|_| refused(format!("a file of memories has another type in its column `{name}`")))
}
