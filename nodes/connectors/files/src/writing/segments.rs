//! Rewrites the files of the table of memories, which are called segments.
//!
//! Each segment has the rows of one owner, and a digest of that owner in its name. Parquet statistics therefore let a
//! reader skip the segments of all other owners, and replacing or forgetting a memory needs no index.
//!
//! A write merges the owner's smaller segments into its new one (size-tiered compaction), so that an owner has few
//! segments and a row is seldom written again.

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
use greylag_connectors_base::conversion::convert;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    memories::{MEMORIES_MAX, OWNER_COLUMN, Reassignment, build_memory_schema},
    messages::write::{MemoryChange, MemoryContent},
    text::json::quoted,
};
use parquet::{
    arrow::ArrowWriter,
    basic::Compression,
    file::properties::{EnabledStatistics, WriterProperties},
};
use ring::digest::{SHA256, digest};

use super::{
    errors::report_encoding_failure, folder::TableFolder, log::DataFile, names::find_run, reader::read_parquet,
};

const ID_COLUMN: &str = "id";
/// Size up to which a segment is merged into any new segment that has room for it.
const SMALL_BYTES: u64 = 64 << 10;
/// Largest sum of the sizes of the segments that are merged into one.
const SEGMENT_BYTES: u64 = 8 << 20;

/// A change with the `created` value that its new memory gets.
pub(super) struct TimedChange<'a> {
    pub created_unix_us: u64,
    pub change: &'a MemoryChange,
}

/// The files that one commit removes and adds.
pub(super) struct Rewrite<'a> {
    folder: &'a TableFolder,
    /// The commit's time bound. It takes the place of the run in the names of the added files.
    pub time_bound_unix_us: u64,
    pub removed: Vec<DataFile>,
    pub added: Vec<DataFile>,
}

/// A stored segment with the ids of its memories.
struct Segment<'a> {
    file: &'a DataFile,
    ids: Vec<String>,
}

/// The memories of one owner while changes are applied to them.
struct OwnMemories<'a> {
    /// The ids of the stored memories that stay.
    kept: BTreeSet<&'a String>,
    /// The row of each new memory, by its id.
    new: BTreeMap<String, RecordBatch>,
}

/// The rows that are collected for one new segment.
#[derive(Default)]
struct NextSegment {
    batches: Vec<RecordBatch>,
    /// The sum of the sizes of the stored segments that these rows come from. New memories do not count.
    merged_bytes: u64,
}

/// Returns whether a file was written here, and not by another program.
pub(super) fn is_segment(file: &DataFile) -> bool {
    find_run(&file.path).is_some()
}

impl<'a> Rewrite<'a> {
    pub(super) fn new(folder: &'a TableFolder, time_bound_unix_us: u64) -> Self {
        Self { folder, time_bound_unix_us, removed: Vec::new(), added: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Replaces a file of another program, such as an import or a compaction, by segments for each of its owners.
    pub(super) async fn split_by_owner(&mut self, file: &DataFile) -> Result<()> {
        let mut batches = read_parquet(self.folder, file, None).await?;
        while let Some(batch) = batches.try_next().await? {
            let owners = read_strings(&batch, OWNER_COLUMN)?;
            for owner in owners.iter().collect::<BTreeSet<_>>() {
                let rows = select_rows(&batch, owners.iter().map(|other| other == owner))?;
                let segment = self.write_segment(owner, &[rows]).await?;
                self.added.extend(segment);
            }
        }
        self.removed.push(file.clone());
        Ok(())
    }

    /// Writes a segment again under its owner's name at an issuer, if the reassignment covers it, and returns how many
    /// memories have moved. One that the new owner has stored since under the same id replaces the former one.
    pub(super) async fn reassign_segment(
        &mut self,
        segment: &DataFile,
        files: &[DataFile],
        reassignment: &Reassignment,
    ) -> Result<u64> {
        let batches: Vec<RecordBatch> = read_parquet(self.folder, segment, None).await?.try_collect().await?;
        let Some(first) = batches.first() else { return Ok(0) };
        let former = read_strings(first, OWNER_COLUMN)?.pop().unwrap_or_default();
        let Some(owner) = add_issuer(&former, reassignment) else { return Ok(0) };
        let owner_digest = digest_owner(&owner);
        let mut replaced = BTreeSet::new();
        for file in files.iter().filter(|file| file.path.contains(&owner_digest)) {
            replaced.extend(self.read_ids(file).await?);
        }
        let mut moved = Vec::new();
        for batch in &batches {
            let ids = read_strings(batch, ID_COLUMN)?;
            let (schema, mut columns, count) =
                select_rows(batch, ids.iter().map(|id| !replaced.contains(id)))?.into_parts();
            // The owner is the first column of `build_memory_schema`.
            columns[0] = Arc::new(StringArray::new_repeated(&owner, count));
            moved.push(RecordBatch::try_new(schema, columns).map_err(report_encoding_failure)?);
        }
        let written = self.write_segment(&owner, &moved).await?;
        let count = written.as_ref().map_or(0, |file| file.rows);
        self.added.extend(written);
        self.removed.push(segment.clone());
        Ok(count)
    }

    /// Applies the changes of one owner in order, and returns for each how many memories it has deleted. If the whole
    /// call fails, the rewrite stays as it was.
    pub(super) async fn apply_changes(
        &mut self,
        files: &[DataFile],
        owner: &str,
        changes: &[TimedChange<'_>],
    ) -> Result<Vec<Result<u64>>> {
        let owner_digest = digest_owner(owner);
        let mut own_files: Vec<&DataFile> = files.iter().filter(|file| file.path.contains(&owner_digest)).collect();
        // Forgetting everything reads no file, so it also gets rid of a damaged one.
        if let [only] = changes
            && only.change.id.is_none()
        {
            let deleted = own_files.iter().map(|file| file.rows).sum();
            self.removed.extend(own_files.into_iter().cloned());
            return Ok(vec![Ok(deleted)]);
        }
        own_files.sort_by_key(|file| file.bytes);
        let mut segments = Vec::new();
        for file in own_files {
            segments.push(Segment { file, ids: self.read_ids(file).await? });
        }
        let mut memories = OwnMemories::new(&segments);
        let outcomes = changes.iter().map(|change| memories.apply(change)).collect();
        self.replace_segments(owner, &segments, memories).await?;
        Ok(outcomes)
    }

    /// Writes the owner's new memories, rewrites each segment that has lost a memory, and merges small segments on the
    /// way. `segments` must be sorted by size, the smallest first.
    async fn replace_segments(
        &mut self,
        owner: &str,
        segments: &[Segment<'_>],
        memories: OwnMemories<'_>,
    ) -> Result<()> {
        let OwnMemories { kept, new } = memories;
        let mut next = NextSegment { batches: new.into_values().collect(), merged_bytes: 0 };
        let mut added = Vec::new();
        let mut removed = Vec::new();
        for Segment { file, ids } in segments {
            let is_unchanged = ids.iter().all(|id| kept.contains(id));
            if is_unchanged && !next.should_absorb(file) {
                continue;
            }
            if !next.has_room_for(file) {
                added.extend(self.write_segment(owner, &next.batches).await?);
                next = NextSegment::default();
            }
            next.batches.extend(self.read_kept_rows(file, &kept).await?);
            next.merged_bytes += file.bytes;
            removed.push(DataFile::clone(file));
        }
        added.extend(self.write_segment(owner, &next.batches).await?);
        // The rewrite changes only now, when nothing can fail any more.
        self.added.extend(added);
        self.removed.extend(removed);
        Ok(())
    }

    async fn read_ids(&self, file: &DataFile) -> Result<Vec<String>> {
        let mut batches = read_parquet(self.folder, file, Some(ID_COLUMN)).await?;
        let mut ids = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            ids.extend(read_strings(&batch, ID_COLUMN)?);
        }
        Ok(ids)
    }

    async fn read_kept_rows(&self, file: &DataFile, kept: &BTreeSet<&String>) -> Result<Vec<RecordBatch>> {
        let mut batches = read_parquet(self.folder, file, None).await?;
        let mut kept_rows = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            let ids = read_strings(&batch, ID_COLUMN)?;
            kept_rows.push(select_rows(&batch, ids.iter().map(|id| kept.contains(id)))?);
        }
        Ok(kept_rows)
    }

    /// Stores rows as a segment. Returns `None`, and stores nothing, if there are no rows.
    async fn write_segment(&self, owner: &str, batches: &[RecordBatch]) -> Result<Option<DataFile>> {
        let rows = batches.iter().map(|batch| batch.num_rows() as u64).sum();
        if rows == 0 {
            return Ok(None);
        }
        let content = encode_segment(batches).map_err(report_encoding_failure)?;
        let path =
            format!("run-{}-{}-{:016x}.parquet", self.time_bound_unix_us, digest_owner(owner), rand::random::<u64>());
        let segment = DataFile { path: path.clone(), bytes: content.len() as u64, rows, is_open: false };
        self.folder.create_file(path, content).await?;
        Ok(Some(segment))
    }
}

impl<'a> OwnMemories<'a> {
    fn new(segments: &'a [Segment<'_>]) -> Self {
        Self { kept: segments.iter().flat_map(|segment| &segment.ids).collect(), new: BTreeMap::new() }
    }

    fn count(&self) -> u64 {
        (self.kept.len() + self.new.len()) as u64
    }

    /// Applies one change, and returns how many memories it has deleted or replaced.
    fn apply(&mut self, timed: &TimedChange<'_>) -> Result<u64> {
        let MemoryChange { owner, id, new: content } = timed.change;
        let Some(id) = id else {
            let deleted = self.count();
            self.kept.clear();
            self.new.clear();
            return Ok(deleted);
        };
        let was_stored = self.kept.remove(id);
        let was_new = self.new.remove(id).is_some();
        let existed = was_stored || was_new;
        if let Some(content) = content {
            if !existed && self.count() >= MEMORIES_MAX {
                return Err(MeshError::new(ErrorCode::MemoriesFull, format!("you have {MEMORIES_MAX} memories")));
            }
            self.new.insert(id.clone(), build_row(owner, id, timed.created_unix_us, content)?);
        }
        Ok(u64::from(existed))
    }
}

impl NextSegment {
    fn has_room_for(&self, file: &DataFile) -> bool {
        self.merged_bytes + file.bytes <= SEGMENT_BYTES
    }

    /// Returns whether an unchanged segment is worth merging into this one: it must be small, or at most twice as large
    /// as the segments that are merged already.
    fn should_absorb(&self, file: &DataFile) -> bool {
        let is_being_written = !self.batches.is_empty();
        is_being_written && self.has_room_for(file) && file.bytes <= SMALL_BYTES.max(2 * self.merged_bytes)
    }
}

/// Encodes rows as Parquet. A segment is not compressed, so that its size bounds the memory that a merge needs.
fn encode_segment(batches: &[RecordBatch]) -> parquet::errors::Result<Vec<u8>> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::UNCOMPRESSED)
        .set_dictionary_enabled(false)
        .set_column_dictionary_enabled(OWNER_COLUMN.into(), true)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .build();
    let mut writer = ArrowWriter::try_new(Vec::new(), build_memory_schema(), Some(properties))?;
    for batch in batches {
        writer.write(batch)?;
    }
    writer.into_inner()
}

/// Returns the owner with the issuer as its fifth part, or `None` if it has one or is to stay.
fn add_issuer(owner: &str, reassignment: &Reassignment) -> Option<String> {
    let [_organisation, _kind, id, _person]: [Option<String>; 4] = serde_json::from_str(owner).ok()?;
    let parts = owner.strip_suffix(']')?;
    reassignment.covers(&id?).then(|| format!("{parts},{}]", quoted(&reassignment.issuer)))
}

/// Returns the first 16 bytes of the owner's SHA-256 digest, in hexadecimal.
fn digest_owner(owner: &str) -> String {
    digest(&SHA256, owner.as_bytes()).as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn build_row(owner: &str, id: &str, created_unix_us: u64, content: &MemoryContent) -> Result<RecordBatch> {
    let build_string = |value: Option<&str>| -> ArrayRef { Arc::new(StringArray::from(vec![value])) };
    let embedding = content.embedding.as_ref().map(|bits| bits.iter().map(|bits| Some(f32::from_bits(*bits))));
    // The order is that of the columns in `build_memory_schema`.
    let columns: [ArrayRef; 7] = [
        build_string(Some(owner)),
        build_string(Some(id)),
        build_string(Some(&content.text)),
        build_string(content.metadata.as_deref()),
        build_string(content.model.as_deref()),
        Arc::new(TimestampMicrosecondArray::from(vec![created_unix_us as i64]).with_timezone("UTC")),
        Arc::new(ListArray::from_iter_primitive::<Float32Type, _, _>([embedding])),
    ];
    let schema = build_memory_schema();
    let names = schema.fields().iter().map(|field| field.name());
    let row = RecordBatch::try_from_iter(names.zip(columns)).map_err(report_encoding_failure)?;
    select_rows(&row, std::iter::once(true))
}

/// Returns the rows for which `is_selected` yields true, with the columns and types of the table of memories.
fn select_rows(batch: &RecordBatch, is_selected: impl Iterator<Item = bool>) -> Result<RecordBatch> {
    let is_selected: BooleanArray = is_selected.map(Some).collect();
    let selected = filter_record_batch(batch, &is_selected).map_err(report_encoding_failure)?;
    let schema = build_memory_schema();
    let mut columns = Vec::new();
    for field in schema.fields() {
        columns.push(read_column(&selected, field.name(), field.data_type())?);
    }
    RecordBatch::try_new(schema, columns).map_err(report_encoding_failure)
}

/// Reads a column of strings, with an empty string for NULL.
fn read_strings(batch: &RecordBatch, name: &str) -> Result<Vec<String>> {
    let column = read_column(batch, name, &DataType::Utf8)?;
    Ok(column.as_string::<i32>().iter().map(|value| value.unwrap_or_default().to_owned()).collect())
}

/// Reads a column as the given type. A column that the file lacks is all NULL.
fn read_column(batch: &RecordBatch, name: &str, data_type: &DataType) -> Result<ArrayRef> {
    let Some(column) = batch.column_by_name(name) else { return Ok(new_null_array(data_type, batch.num_rows())) };
    convert(column, data_type)
        .map_err(|_| MeshError::source_refused(format!("a file of memories has another type in its column `{name}`")))
}
