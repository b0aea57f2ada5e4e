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
    array::{ArrayRef, AsArray, BooleanArray, ListArray, RecordBatch, StringArray, TimestampMicrosecondArray},
    compute::filter_record_batch,
    datatypes::{Float32Type, SchemaRef},
};
use futures::TryStreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    memories::{MEMORIES_MAX, OWNER_COLUMN, Reassignment, build_memory_schema},
    messages::write::{MemoryChange, MemoryContent},
    text::json::quoted,
};
use parquet::{
    arrow::ArrowWriter,
    basic::Compression,
    file::{
        metadata::ParquetMetaData,
        properties::{EnabledStatistics, WriterProperties},
    },
};
use ring::digest::{SHA256, digest};

use super::{
    data_file::DataFile,
    errors::report_encoding_failure,
    folder::TableFolder,
    names::find_run,
    reader::{conform_batch, read_rows},
    statistics::write_statistics,
};

pub(super) const CREATED_COLUMN: &str = "created";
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
    /// The columns of the table, to which other programs may have added some.
    columns: SchemaRef,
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
    pub(super) fn new(folder: &'a TableFolder, columns: SchemaRef, time_bound_unix_us: u64) -> Self {
        Self { folder, columns, time_bound_unix_us, removed: Vec::new(), added: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Replaces a file of another program, such as an import or a compaction, by segments for each of its owners.
    pub(super) async fn split_by_owner(&mut self, file: &DataFile) -> Result<()> {
        let mut batches = read_rows(self.folder, file, &self.columns).await?;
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
        let batches: Vec<RecordBatch> = read_rows(self.folder, segment, &self.columns).await?.try_collect().await?;
        let Some(first) = batches.first() else { return Ok(0) };
        let former = read_strings(first, OWNER_COLUMN)?.pop().unwrap_or_default();
        let Some(owner) = add_issuer(&former, reassignment) else { return Ok(0) };
        let owner_digest = digest_owner(&owner);
        let mut replaced = BTreeSet::new();
        for file in files.iter().filter(|file| file.path.contains(&owner_digest)) {
            replaced.extend(self.read_column(file, ID_COLUMN).await?);
        }
        let mut moved = Vec::new();
        for batch in &batches {
            let ids = read_strings(batch, ID_COLUMN)?;
            let (schema, mut columns, count) =
                select_rows(batch, ids.iter().map(|id| !replaced.contains(id)))?.into_parts();
            let position = schema.index_of(OWNER_COLUMN).map_err(report_encoding_failure)?;
            columns[position] = Arc::new(StringArray::new_repeated(&owner, count));
            moved.push(RecordBatch::try_new(schema, columns).map_err(report_encoding_failure)?);
        }
        let written = self.write_segment(&owner, &moved).await?;
        let count = written.as_ref().map_or(0, |file| file.rows);
        self.added.extend(written);
        self.removed.push(segment.clone());
        Ok(count)
    }

    /// Writes a segment again without the memories that were created before this time. A segment that has none of them
    /// is rewritten only if it `lacks_statistics`.
    pub(super) async fn expire_segment(
        &mut self,
        segment: &DataFile,
        unix_us: i64,
        lacks_statistics: bool,
    ) -> Result<()> {
        let batches: Vec<RecordBatch> = read_rows(self.folder, segment, &self.columns).await?.try_collect().await?;
        let mut kept = Vec::new();
        for batch in &batches {
            let times = batch.column_by_name(CREATED_COLUMN).and_then(|times| times.as_primitive_opt());
            let times: &TimestampMicrosecondArray = times.ok_or_else(|| refuse_type(CREATED_COLUMN))?;
            kept.push(select_rows(
                batch,
                times.iter().map(|created| created.is_none_or(|created| created >= unix_us)),
            )?);
        }
        if kept != batches || lacks_statistics {
            let owner = self.read_owner(segment).await?;
            let written = self.write_segment(&owner, &kept).await?;
            self.added.extend(written);
            self.removed.push(segment.clone());
        }
        Ok(())
    }

    pub(super) async fn read_owner(&self, segment: &DataFile) -> Result<String> {
        Ok(self.read_column(segment, OWNER_COLUMN).await?.pop().unwrap_or_default())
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
            segments.push(Segment { file, ids: self.read_column(file, ID_COLUMN).await? });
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

    /// Reads one column of strings.
    async fn read_column(&self, file: &DataFile, name: &str) -> Result<Vec<String>> {
        let column = self.columns.index_of(name).and_then(|position| self.columns.project(&[position]));
        let mut batches = read_rows(self.folder, file, &Arc::new(column.map_err(|_| refuse_type(name))?)).await?;
        let mut values = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            values.extend(read_strings(&batch, name)?);
        }
        Ok(values)
    }

    async fn read_kept_rows(&self, file: &DataFile, kept: &BTreeSet<&String>) -> Result<Vec<RecordBatch>> {
        let mut batches = read_rows(self.folder, file, &self.columns).await?;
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
        let path =
            format!("run-{}-{}-{:016x}.parquet", self.time_bound_unix_us, digest_owner(owner), rand::random::<u64>());
        let mut segment = DataFile { path: path.clone(), rows, ..DataFile::default() };
        let batches = batches.iter().map(|batch| conform_batch(batch, &segment, &self.columns));
        let batches = batches.collect::<Result<Vec<_>>>()?;
        let (content, footer) = encode_segment(&self.columns, &batches).map_err(report_encoding_failure)?;
        segment.bytes = content.len() as u64;
        // The log outlasts a forgotten memory, so it gets no bounds of texts.
        segment.statistics = Some(write_statistics(&footer, &self.columns, |column| column.name() == CREATED_COLUMN));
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
fn encode_segment(columns: &SchemaRef, batches: &[RecordBatch]) -> parquet::errors::Result<(Vec<u8>, ParquetMetaData)> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::UNCOMPRESSED)
        .set_dictionary_enabled(false)
        .set_column_dictionary_enabled(OWNER_COLUMN.into(), true)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .build();
    let mut writer = ArrowWriter::try_new(Vec::new(), columns.clone(), Some(properties))?;
    for batch in batches {
        writer.write(batch)?;
    }
    let footer = writer.finish()?;
    Ok((std::mem::take(writer.inner_mut()), footer))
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
    RecordBatch::try_from_iter(names.zip(columns)).map_err(report_encoding_failure)
}

/// Returns the rows for which `is_selected` yields true.
fn select_rows(batch: &RecordBatch, is_selected: impl Iterator<Item = bool>) -> Result<RecordBatch> {
    let is_selected: BooleanArray = is_selected.map(Some).collect();
    filter_record_batch(batch, &is_selected).map_err(report_encoding_failure)
}

/// Reads a column of strings, with an empty string for NULL.
fn read_strings(batch: &RecordBatch, name: &str) -> Result<Vec<String>> {
    let texts = batch.column_by_name(name).and_then(|column| column.as_string_opt::<i32>());
    Ok(texts.ok_or_else(|| refuse_type(name))?.iter().map(|value| value.unwrap_or_default().to_owned()).collect())
}

pub(super) fn refuse_type(column: &str) -> MeshError {
    MeshError::source_refused(format!("the table of memories lacks its column `{column}`, or has another type there"))
}
