//! Iceberg tables. The `iceberg` crate parses their metadata and manifest lists, and the data files are scanned like any
//! Parquet files.
//!
//! | module | does |
//! |---|---|
//! | `metadata`, `schema`, `manifest`, `values` | decode what the table says about itself |
//! | `snapshot`, `skipping`, `partitions` | choose the data files of a scan |
//! | `deletes`, `position_deletes`, `equality_deletes`, `key_table`, `delete_file` | find the deleted rows of a data file |
//! | `storage` | finds a file by the path that the table gives it |
//!
//! A version is a snapshot and a schema: columns can change without a new snapshot.

mod delete_file;
mod deletes;
mod equality_deletes;
mod key_table;
mod manifest;
mod metadata;
mod partitions;
mod position_deletes;
mod schema;
mod skipping;
mod snapshot;
mod storage;
mod values;

use std::sync::Arc;

use async_trait::async_trait;
use greylag_connectors_base::threads::blocking;
use greylag_macros::outline_futures;
use greylag_protocol::{MeshError, Result, schema::RowGroups, versions::AsOf};
use iceberg::spec::TableMetadata;

use self::{
    schema::Converter,
    snapshot::{SharedManifests, Snapshot},
};
use super::{Lake, Recent, refuse_feature, report_replaced};
use crate::{
    Context,
    parquet_files::ParquetTable,
    store::{Place, is_iceberg_metadata, join_path},
    table::{Table, Version, Wanted, find_moment},
};

pub(super) use self::{metadata::parse_metadata, storage::Storage};

/// Knows the current metadata of a table.
#[async_trait]
pub(super) trait MetadataSource: Send + Sync {
    /// `None` if the table is gone. With the storage that reads its files.
    async fn load_metadata(&self) -> Result<Option<(Arc<TableMetadata>, Storage)>>;
}

struct MetadataFolder {
    context: Arc<Context>,
    place: Arc<Place>,
    folder: String,
    /// The latest metadata, with the stamp of its file.
    latest: tokio::sync::Mutex<Option<(u128, Arc<TableMetadata>)>>,
}

#[async_trait]
#[outline_futures]
impl MetadataSource for MetadataFolder {
    /// Writers number their files: `v3.metadata.json`, `00003-UUID.metadata.json`.
    async fn load_metadata(&self) -> Result<Option<(Arc<TableMetadata>, Storage)>> {
        let folder = join_path(&self.folder, "metadata");
        let mut files = self.context.store.list_folder(&folder).await?;
        files.retain(|(name, _)| is_iceberg_metadata(name));
        let number = |name: &str| name.trim_start_matches('v').split(['-', '.']).next()?.parse::<u64>().ok();
        let Some((newest, stamp)) = files.iter().max_by_key(|(name, _)| number(name)) else { return Ok(None) };
        let is_repeated = |wanted| files.iter().filter(|(name, _)| number(name) == wanted).count() > 1;
        if is_repeated(number(newest)) || is_repeated(Some(0)) {
            return Err(MeshError::source_refused(format!(
                "`{folder}` does not show which metadata is current: use the table's catalog"
            )));
        }
        let storage = Storage { context: self.context.clone(), place: self.place.clone(), moved: None, vendor: None };
        let mut latest = self.latest.lock().await;
        let metadata = match latest.take().filter(|(known, _)| known == stamp) {
            Some((_, metadata)) => metadata,
            None => {
                let path = join_path(&folder, newest);
                let content = storage.read_whole(&path).await?;
                Arc::new(blocking(move || parse_metadata(&path, &content)).await?)
            }
        };
        *latest = Some((*stamp, metadata.clone()));
        let moved = Some((metadata.location().to_owned(), self.folder.clone()));
        Ok(Some((metadata, Storage { moved, ..storage })))
    }
}

pub(super) struct Iceberg {
    /// The table's name in error messages.
    name: String,
    metadata: Box<dyn MetadataSource>,
    recent: Recent<()>,
    manifests: Arc<SharedManifests>,
}

impl Iceberg {
    pub(super) fn new(name: String, metadata: Box<dyn MetadataSource>) -> Self {
        Self { name, metadata, recent: Recent::default(), manifests: Arc::default() }
    }

    pub(super) fn in_folder(context: &Arc<Context>, place: &Arc<Place>, folder: &str) -> Self {
        let place = place.clone();
        let latest = Default::default();
        Self::new(
            folder.to_owned(),
            Box::new(MetadataFolder { context: context.clone(), place, folder: folder.to_owned(), latest }),
        )
    }

    /// The ids of the snapshot, unless there is none yet, and of the schema.
    fn choose_snapshot(&self, metadata: &TableMetadata, wanted: &Wanted) -> Result<(Option<i64>, i32)> {
        let as_of = match wanted {
            Wanted::Latest => return Ok((metadata.current_snapshot_id(), metadata.current_schema_id())),
            Wanted::Past(as_of) => as_of,
            Wanted::Pinned(name) => {
                let ids = name.strip_prefix(&format!("{}/", metadata.uuid())).and_then(|ids| ids.split_once('/'));
                let ids = ids.and_then(|(snapshot, schema)| Some((snapshot.parse().ok(), schema.parse().ok()?)));
                let exists = |(snapshot, _): &(Option<i64>, i32)| {
                    snapshot.is_none_or(|id| metadata.snapshot_by_id(id).is_some())
                };
                return ids.filter(exists).ok_or_else(|| report_replaced(&self.name));
            }
        };
        let snapshot = match (as_of, find_moment(as_of)?) {
            (AsOf::Version(id), _) => metadata.snapshot_by_id(*id),
            (AsOf::Reference(name), _) => metadata.snapshot_for_ref(name),
            (_, ms) => {
                let then = metadata.history().iter().rfind(|entry| Some(entry.timestamp_ms) <= ms);
                then.and_then(|entry| metadata.snapshot_by_id(entry.snapshot_id))
            }
        };
        let snapshot = snapshot.ok_or_else(|| {
            let missing = match as_of {
                AsOf::Version(id) => format!("snapshot {id}"),
                AsOf::Reference(name) => format!("branch or tag `{name}`"),
                _ => "snapshot of that time or earlier".to_owned(),
            };
            MeshError::source_refused(format!("`{}` has no {missing}", self.name))
        })?;
        Ok((Some(snapshot.snapshot_id()), snapshot.schema_id().unwrap_or(metadata.current_schema_id())))
    }

    fn build_table(
        &self,
        metadata: &Arc<TableMetadata>,
        storage: Storage,
        snapshot_id: Option<i64>,
        schema_id: i32,
    ) -> Result<Table> {
        let snapshot = snapshot_id.and_then(|id| metadata.snapshot_by_id(id));
        let has_key = snapshot.is_some_and(|snapshot| snapshot.encryption_key_id().is_some());
        if has_key || metadata.properties().contains_key("encryption.key-id") {
            return Err(refuse_feature(&self.name, "encryption"));
        }
        let stated = metadata.schema_by_id(schema_id).ok_or_else(|| report_replaced(&self.name))?;
        let converter = Converter::new(&self.name, metadata)?;
        let (schema, meanings, mapping) = converter.describe_table(stated.as_struct().fields())?;
        let schema = Arc::new(schema);
        let columns = stated.as_struct().fields().iter();
        let identities: Vec<[String; 2]> = columns.map(|column| [column.name.clone(), column.id.to_string()]).collect();
        let context = storage.context.clone();
        let list = snapshot.map(|snapshot| snapshot.manifest_list().to_owned());
        let files = Snapshot::new(storage, metadata.clone(), stated.clone(), converter, list, self.manifests.clone());
        let provider = Arc::new(ParquetTable::of_lake(&context, &schema, Arc::new(files), Some(mapping)));
        let summary = snapshot.map(|snapshot| &snapshot.summary().additional_properties);
        let count = |key: &str| summary.map_or(Some(0), |summary| summary.get(key)?.parse::<u64>().ok());
        Ok(Table {
            rows: count("total-records"),
            bytes: count("total-files-size").unwrap_or(0),
            row_groups: count("total-data-files")
                .zip(snapshot_id)
                .map(|(count, id)| RowGroups { count, digest: id.unsigned_abs().into() }),
            ..Table::new(provider, &schema, &meanings).with_lake_ids(&metadata.uuid().to_string(), &identities)
        })
    }
}

#[async_trait]
#[outline_futures]
impl Lake for Iceberg {
    async fn find_version(&self, wanted: &Wanted) -> Result<Option<Version>> {
        if let Wanted::Pinned(name) = wanted
            && let Some((known, ())) = self.recent.find(name)
        {
            return Ok(Some(known));
        }
        let Some((metadata, storage)) = self.metadata.load_metadata().await? else { return Ok(None) };
        let (snapshot, schema) = self.choose_snapshot(&metadata, wanted)?;
        let id = snapshot.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let name = format!("{}/{id}/{schema}", metadata.uuid());
        let table = match self.recent.find(&name) {
            Some((known, ())) => known.table,
            None => Arc::new(self.build_table(&metadata, storage, snapshot, schema)?),
        };
        let version = Version {
            table,
            content: Some(name.clone()),
            name,
            shown: format!("Iceberg snapshot {id}"),
            is_lasting: true,
        };
        self.recent.keep(&version, ());
        Ok(Some(version))
    }
}
