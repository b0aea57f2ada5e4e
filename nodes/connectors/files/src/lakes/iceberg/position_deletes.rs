//! Reads Iceberg's deletes by position: Parquet files of paths and positions, and deletion vectors in Puffin files. A
//! scan reads each of them once, when it first needs it.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{Array, AsArray},
    datatypes::{DataType, Field, Int64Type, Schema},
};
use datafusion::{error::Result as DataFusionResult, execution::memory_pool::MemoryReservation};
use futures::TryStreamExt;
use greylag_protocol::MeshError;
use iceberg::metadata_columns::{RESERVED_FIELD_ID_DELETE_FILE_PATH, RESERVED_FIELD_ID_DELETE_FILE_POS};
use roaring::RoaringTreemap;
use tokio::sync::OnceCell;

use super::{delete_file::read_delete_file, manifest::Entry, storage::Storage};
use crate::{
    fault::external,
    lakes::load_once::load_once,
    parquet_files::{ColumnReader, Columns, Fallback, MappedField, Mapping, Shape},
};

const VECTOR_MAGIC: [u8; 4] = [0xd1, 0xd3, 0x39, 0x64];
/// A position takes at most this many bytes in a bitmap, unless it is far from all others.
const POSITION_BYTES: usize = 2;

#[derive(Debug)]
pub(super) struct PositionDeletes {
    storage: Storage,
    entry: Arc<Entry>,
    loaded: OnceCell<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    /// The deleted positions, by the path of their data file.
    positions: BTreeMap<String, RoaringTreemap>,
    charged: MemoryReservation,
}

/// Returns the one data file that all positions of a delete file belong to, if its entry shows that.
pub(super) fn find_referenced_file(entry: &Entry) -> Option<&str> {
    if let Some(path) = &entry.referenced_file {
        return Some(path);
    }
    let paths = entry.find_metric(RESERVED_FIELD_ID_DELETE_FILE_PATH)?;
    if paths.least != paths.greatest {
        return None;
    }
    std::str::from_utf8(paths.least.as_ref()?).ok()
}

pub(super) fn is_vector(entry: &Entry) -> bool {
    entry.format == "puffin"
}

impl PositionDeletes {
    pub(super) fn new(storage: &Storage, entry: &Arc<Entry>) -> Self {
        Self { storage: storage.clone(), entry: entry.clone(), loaded: OnceCell::new() }
    }

    /// Returns the deleted positions of the data file with this path.
    pub(super) async fn find(
        &self,
        path: &str,
        reader: &dyn ColumnReader,
    ) -> DataFusionResult<Option<&RoaringTreemap>> {
        let loaded = load_once(&self.loaded, async {
            let mut loaded = Loaded { positions: BTreeMap::new(), charged: reader.reserve("position deletes") };
            if is_vector(&self.entry) {
                self.load_vector(&mut loaded).await?;
            } else {
                self.load_file(&mut loaded, reader).await?;
            }
            DataFusionResult::<Loaded>::Ok(loaded)
        });
        Ok(loaded.await?.positions.get(path))
    }

    fn report_damage(&self) -> datafusion::error::DataFusionError {
        external(MeshError::source_refused(format!("the deletes in `{}` are damaged", self.entry.path)))
    }

    async fn load_vector(&self, loaded: &mut Loaded) -> DataFusionResult<()> {
        let Entry { path, bytes, rows, blob: Some(blob), referenced_file: Some(data_file), .. } = &*self.entry else {
            return Err(self.report_damage());
        };
        loaded.charged.try_grow((blob.end - blob.start) as usize)?;
        let file = self.storage.locate(path, *bytes).and_then(|facts| self.storage.context.store.open(&facts));
        let blob = file.map_err(external)?.read_range(blob.clone()).await.map_err(external)?;
        let positions = decode_vector(&blob).filter(|positions| positions.len() == *rows);
        loaded.positions.insert(data_file.clone(), positions.ok_or_else(|| self.report_damage())?);
        Ok(())
    }

    async fn load_file(&self, loaded: &mut Loaded, reader: &dyn ColumnReader) -> DataFusionResult<()> {
        let mut batches = read_delete_file(&self.storage, &self.entry, &describe_columns(), 2, reader).await?;
        while let Some(batch) = batches.try_next().await? {
            let paths = batch.column(0).as_string_view();
            let positions = batch.column(1).as_primitive::<Int64Type>();
            if paths.null_count() + positions.null_count() > 0 || positions.values().iter().any(|at| *at < 0) {
                return Err(self.report_damage());
            }
            loaded.charged.try_grow(batch.num_rows() * POSITION_BYTES)?;
            let rows: Vec<(&str, &i64)> = paths.iter().flatten().zip(positions.values()).collect();
            for of_file in rows.chunk_by(|one, next| one.0 == next.0) {
                let path = of_file[0].0;
                if !loaded.positions.contains_key(path) {
                    loaded.charged.try_grow(path.len() + size_of::<RoaringTreemap>())?;
                }
                let deleted = of_file.iter().map(|(_, position)| position.unsigned_abs());
                loaded.positions.entry(path.to_owned()).or_default().extend(deleted);
            }
        }
        Ok(())
    }
}

fn describe_columns() -> Columns {
    let columns = [
        ("file_path", RESERVED_FIELD_ID_DELETE_FILE_PATH, DataType::Utf8View),
        ("pos", RESERVED_FIELD_ID_DELETE_FILE_POS, DataType::Int64),
    ];
    let mapped = columns.iter().map(|(name, id, _)| {
        let name = (*name).to_owned();
        MappedField { stored_names: vec![name.clone()], name, id: Some(*id), default: None, shape: Shape::Leaf }
    });
    let mapping = Arc::new(Mapping::new(mapped.collect(), Fallback::ExactNames));
    let fields = columns.map(|(name, _, data_type)| Field::new(name, data_type, true));
    Columns { schema: Arc::new(Schema::new(Vec::from(fields))), mapping }
}

/// Decodes Puffin's blob `deletion-vector-v1`: a length, a magic number, a Roaring bitmap and a checksum.
fn decode_vector(blob: &[u8]) -> Option<RoaringTreemap> {
    let (length, rest) = blob.split_first_chunk()?;
    let (checked, checksum) = rest.split_last_chunk()?;
    if u32::from_be_bytes(*length) as usize != checked.len()
        || crc32fast::hash(checked) != u32::from_be_bytes(*checksum)
    {
        return None;
    }
    RoaringTreemap::deserialize_from(checked.strip_prefix(&VECTOR_MAGIC)?).ok()
}
