//! The data files of one version of a Delta table, with their partitions, bounds and deletion vectors.

use std::{collections::BTreeMap, fmt, sync::Arc};

use arrow::{buffer::BooleanBuffer, datatypes::SchemaRef};
use async_trait::async_trait;
use datafusion::{catalog::Session, common::ScalarValue, error::Result as DataFusionResult, logical_expr::Expr};
use delta_kernel::{
    Snapshot, SnapshotRef,
    scan::state::{DvInfo, ScanFile},
    schema::DataType as KernelType,
};
use greylag_connectors_base::threads::blocking;
use greylag_macros::outline_futures;
use greylag_protocol::{MeshError, Result};
use percent_encoding::percent_decode_str;
use roaring::RoaringTreemap;
use tokio::{sync::OnceCell, task::coop::consume_budget};
use url::Url;
use xxhash_rust::xxh3::Xxh3;

use crate::{
    Context,
    delta_log::{Log, bounds::read_bounds},
    fault::external,
    lakes::load_once::load_once,
    parquet_files::{
        ColumnBounds, ColumnReader, Deletes, FileFilter, FileList, ParquetFile, RowGroup,
        positions::{Vector, mark_all_live, mark_deleted},
    },
    partitions::Partitions,
    store::{Place, join_path},
};

pub(super) struct DeltaFiles {
    context: Arc<Context>,
    place: Arc<Place>,
    log: Log,
    /// The files are sorted by path.
    files: Vec<DataFile>,
    partitions: Partitions,
    /// The bounds of each column of the table.
    bounds: Vec<ColumnBounds>,
    /// Two versions with equal digests have the same files and deletion vectors.
    pub digest: u128,
}

#[derive(Debug, Clone)]
struct DataFile {
    /// The file's whole path or URL.
    location: String,
    bytes: u64,
    /// The number of rows includes the deleted ones.
    rows: Option<u64>,
    deleted_rows: u64,
    vector: DvInfo,
}

impl fmt::Debug for DeltaFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.log.folder)
    }
}

impl DeltaFiles {
    /// Replays the log, and blocks meanwhile.
    pub(super) fn list(
        context: &Arc<Context>,
        place: &Arc<Place>,
        log: Log,
        snapshot: &SnapshotRef,
        schema: &SchemaRef,
    ) -> Result<Self> {
        let (listed, statistics) = log.list_files_with_statistics(snapshot, context.settings.files_max)?;
        let mode = snapshot.table_configuration().column_mapping_mode();
        let columns = snapshot.schema();
        let bounds = columns.fields().map(|field| match (&statistics, field.data_type()) {
            (Some(statistics), KernelType::Primitive(_)) => read_bounds(statistics, field.physical_name(mode)),
            _ => ColumnBounds::default(),
        });
        let mut digest = Xxh3::new();
        for ScanFile { path, size, modification_time, dv_info, .. } in &listed {
            digest.update(format!("{path} {size} {modification_time} {dv_info:?}").as_bytes());
        }
        Ok(Self {
            context: context.clone(),
            place: place.clone(),
            partitions: read_partitions(&log.folder, snapshot, schema, &listed)?,
            files: listed.into_iter().map(|file| DataFile::new(&log, file)).collect::<Result<_>>()?,
            bounds: bounds.collect(),
            digest: digest.digest128(),
            log,
        })
    }

    pub(super) fn count_files(&self) -> u64 {
        self.files.len() as u64
    }

    pub(super) fn count_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).fold(0, u64::saturating_add)
    }

    /// Returns `None` if the log does not state the rows of every file.
    pub(super) fn count_live_rows(&self) -> Option<u64> {
        self.files.iter().try_fold(0_u64, |rows, file| rows.checked_add(file.count_live_rows()?))
    }
}

impl DataFile {
    fn new(log: &Log, file: ScanFile) -> Result<Self> {
        let path = percent_decode_str(&file.path).decode_utf8_lossy();
        let is_absolute = path.starts_with('/') || Url::parse(&file.path).is_ok();
        Ok(Self {
            location: if is_absolute { path.into_owned() } else { join_path(&log.folder, &path) },
            bytes: file.size.unsigned_abs(),
            rows: file.stats.map(|stats| stats.num_records),
            deleted_rows: file.dv_info.cardinality().map_err(|error| log.translate(error))?.unwrap_or(0),
            vector: file.dv_info,
        })
    }

    fn count_live_rows(&self) -> Option<u64> {
        self.rows?.checked_sub(self.deleted_rows)
    }
}

#[async_trait]
#[outline_futures]
impl FileList for DeltaFiles {
    async fn select_files(
        &self,
        state: &dyn Session,
        schema: &SchemaRef,
        conditions: &[Expr],
    ) -> Result<Vec<ParquetFile>> {
        let rows = self.files.iter().map(|file| file.rows).collect();
        let may_match = FileFilter::new(state, schema, conditions).select(rows, |column| self.bounds[column].clone());
        let mut selected = self.partitions.select_files(state, schema, conditions);
        selected.retain(|file| may_match[*file]);
        let mut files = Vec::with_capacity(selected.len());
        for (number, constants) in self.partitions.describe_files(schema, selected) {
            consume_budget().await;
            let file = &self.files[number];
            let facts = self.context.store.locate(&self.place, &file.location, file.bytes)?;
            let deletes = file.vector.has_vector().then(|| -> Arc<dyn Deletes> {
                let log = Log { folder: file.location.clone(), ..self.log.clone() };
                Arc::new(DeletionVector { log, file: file.clone(), vector: OnceCell::new() })
            });
            files.push(ParquetFile { number, facts, rows: file.count_live_rows(), constants, deletes });
        }
        Ok(files)
    }

    async fn count_rows(&self) -> Result<Option<u64>> {
        Ok(self.count_live_rows())
    }
}

fn read_partitions(folder: &str, snapshot: &Snapshot, schema: &SchemaRef, files: &[ScanFile]) -> Result<Partitions> {
    let configuration = snapshot.table_configuration();
    let stated = snapshot.schema();
    let keys: Vec<_> = configuration.logical_partition_columns().iter().filter_map(|name| stated.field(name)).collect();
    let columns = keys.iter().filter_map(|key| schema.index_of(key.name()).ok()).collect();
    let mut partitions = Partitions { columns, ..Partitions::default() };
    let mut known = BTreeMap::new();
    for file in files {
        let texts =
            keys.iter().map(|key| file.partition_values.get(key.physical_name(configuration.column_mapping_mode())));
        let texts: Vec<Option<&String>> = texts.collect();
        let next = known.len();
        partitions.of_file.push(*known.entry(texts.clone()).or_insert(next));
        if known.len() > next {
            let values = keys.iter().zip(texts).map(|(key, text)| {
                let KernelType::Primitive(primitive) = key.data_type() else { return None };
                let value = primitive.parse_scalar(text.map_or("", String::as_str)).ok()?;
                ScalarValue::try_from_array(&value.to_array(1).ok()?, 0).ok().map(Some)
            });
            let invalid =
                || MeshError::source_refused(format!("`{folder}` has invalid partition values for `{}`", file.path));
            partitions.constants.push(values.collect::<Option<_>>().ok_or_else(invalid)?);
        }
    }
    Ok(partitions)
}

/// The deletion vector of one file. A scan reads it when it first needs it.
struct DeletionVector {
    log: Log,
    file: DataFile,
    vector: OnceCell<Vector>,
}

impl fmt::Debug for DeletionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

impl DeletionVector {
    async fn load(&self, reader: &dyn ColumnReader) -> DataFusionResult<Vector> {
        let DataFile { location, rows, deleted_rows, vector, .. } = &self.file;
        // The kernel returns the positions as a list.
        let listed = reader.reserve("a deletion vector");
        listed.try_grow((*deleted_rows as usize).saturating_mul(size_of::<u64>()))?;
        let log = self.log.clone();
        let vector = vector.clone();
        let positions = blocking(move || log.read_deleted_rows(&vector)).await.map_err(external)?;
        let positions = RoaringTreemap::from_sorted_iter(positions).unwrap_or_default();
        let is_beyond = positions.max().zip(*rows).is_some_and(|(last, rows)| last >= rows);
        if positions.len() != *deleted_rows || is_beyond {
            let message = format!("the deletion vector of `{location}` does not have the rows that the log states");
            return Err(external(MeshError::source_refused(message)));
        }
        Vector::new(positions, reader)
    }
}

#[async_trait]
#[outline_futures]
impl Deletes for DeletionVector {
    async fn find_live_rows(&self, group: &RowGroup, reader: &dyn ColumnReader) -> DataFusionResult<BooleanBuffer> {
        let vector = load_once(&self.vector, self.load(reader)).await?;
        let mut live = mark_all_live(group);
        mark_deleted(&mut live, group, &vector.positions);
        Ok(live.finish())
    }
}
