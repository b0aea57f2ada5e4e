//! The data files of one Iceberg snapshot. Manifests are read when a scan first needs them, and are shared with the
//! other snapshots of the table that have them.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
};

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::{catalog::Session, logical_expr::Expr};
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use greylag_connectors_base::threads::blocking;
use greylag_macros::outline_futures;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{
    ManifestContentType, ManifestFile, NestedFieldRef, PartitionField, SchemaRef as IcebergSchema, TableMetadata,
};
use parking_lot::Mutex;
use tokio::{sync::OnceCell, task::coop::consume_budget};

use super::{
    deletes::{DeleteIndex, DeletePlanner},
    manifest::{Content, Entry, parse_manifest, parse_manifest_list},
    partitions::{describe_partitions, find_decimals, list_doubtful_fields, widen_decimals},
    schema::Converter,
    skipping::Skipper,
    storage::Storage,
};
use crate::{
    lakes::refuse_feature,
    parquet_files::{FileFilter, FileList, Mapping, ParquetFile},
    store::refuse_count,
};

/// Manifests that are read at a time.
const READS_MAX: usize = 16;

/// The manifests that some snapshot of a table still has, by path.
pub(super) type SharedManifests = Mutex<BTreeMap<String, Weak<Manifest>>>;

pub(super) struct Manifest {
    listed: ManifestFile,
    entries: OnceCell<Vec<Arc<Entry>>>,
}

pub(super) struct Snapshot {
    storage: Storage,
    metadata: Arc<TableMetadata>,
    /// The schema of this version comes first, and then the table's others, from the newest on.
    schemas: Vec<IcebergSchema>,
    converter: Converter,
    /// The path of the manifest list. A table without a snapshot has none.
    manifest_list: Option<String>,
    shared: Arc<SharedManifests>,
    manifests: OnceCell<Vec<Arc<Manifest>>>,
    deletes: OnceCell<DeleteIndex>,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.manifest_list.fmt(f)
    }
}

impl Snapshot {
    pub(super) fn new(
        storage: Storage,
        metadata: Arc<TableMetadata>,
        schema: IcebergSchema,
        converter: Converter,
        manifest_list: Option<String>,
        shared: Arc<SharedManifests>,
    ) -> Self {
        let mut schemas: Vec<IcebergSchema> = metadata.schemas_iter().cloned().collect();
        schemas.sort_by_key(|other| std::cmp::Reverse(other.schema_id()));
        schemas.insert(0, schema);
        let manifests = OnceCell::new();
        Self { storage, metadata, schemas, converter, manifest_list, shared, manifests, deletes: OnceCell::new() }
    }

    fn list_columns(&self) -> &[NestedFieldRef] {
        self.schemas[0].as_struct().fields()
    }

    /// Returns the fields of a partition spec.
    fn list_keys(&self, spec: i32) -> Result<&[PartitionField]> {
        let unknown = || MeshError::source_refused(format!("a manifest has the unknown partition spec {spec}"));
        Ok(self.metadata.partition_spec_by_id(spec).ok_or_else(unknown)?.fields())
    }

    /// Returns the manifests that have live entries.
    async fn list_manifests(&self) -> Result<&[Arc<Manifest>]> {
        let Some(path) = &self.manifest_list else { return Ok(&[]) };
        let manifests = self.manifests.get_or_try_init(|| async {
            let content = self.storage.read_whole(path).await?;
            let listed = parse_manifest_list(path, &content, self.metadata.format_version())?.into_iter();
            let live = listed.filter(|listed| listed.has_added_files() || listed.has_existing_files());
            Result::<Vec<Arc<Manifest>>>::Ok(self.share_manifests(live))
        });
        Ok(manifests.await?)
    }

    fn share_manifests(&self, listed: impl Iterator<Item = ManifestFile>) -> Vec<Arc<Manifest>> {
        let mut shared = self.shared.lock();
        shared.retain(|_, manifest| manifest.strong_count() > 0);
        let manifests = listed.map(|listed| match shared.get(&listed.manifest_path).and_then(Weak::upgrade) {
            Some(known) if known.listed == listed => known,
            _ => {
                let manifest = Arc::new(Manifest { listed, entries: OnceCell::new() });
                shared.insert(manifest.listed.manifest_path.clone(), Arc::downgrade(&manifest));
                manifest
            }
        });
        manifests.collect()
    }

    async fn load_entries<'a>(&self, manifest: &'a Manifest) -> Result<&'a [Arc<Entry>]> {
        Ok(manifest.entries.get_or_try_init(|| self.read_manifest(&manifest.listed)).await?)
    }

    async fn read_manifest(&self, listed: &ManifestFile) -> Result<Vec<Arc<Entry>>> {
        let path = &listed.manifest_path;
        if listed.key_metadata.as_ref().is_some_and(|key| !key.is_empty()) {
            return Err(refuse_feature(path, "encryption"));
        }
        let keys = self.list_keys(listed.partition_spec_id)?;
        let find_type = |id| self.schemas.iter().find_map(|schema| Some(schema.field_by_id(id)?.field_type.as_ref()));
        let is_decimal = find_decimals(keys, find_type);
        let content = self.storage.read_whole(path).await?;
        let described = listed.clone();
        let mut entries = blocking(move || parse_manifest(&described, &content)).await?;
        if entries.iter().any(|entry| entry.partition.values.len() != keys.len()) {
            return Err(MeshError::source_refused(format!("`{path}` has other partitions than its spec")));
        }
        entries.iter_mut().for_each(|entry| widen_decimals(entry, &is_decimal));
        Ok(entries.into_iter().map(Arc::new).collect())
    }

    async fn index_deletes(&self, manifests: &[Arc<Manifest>]) -> Result<DeleteIndex> {
        let of_deletes = manifests.iter().filter(|manifest| manifest.listed.content == ManifestContentType::Deletes);
        let reads: Vec<_> = of_deletes.map(|manifest| self.load_entries(manifest)).collect();
        let mut reads = stream::iter(reads).buffered(READS_MAX);
        let mut index = DeleteIndex::default();
        while let Some(entries) = reads.try_next().await? {
            entries.iter().try_for_each(|entry| index.add(entry, self.list_keys(entry.partition.spec)?))?;
        }
        Ok(index)
    }

    /// Fails with GL3003 if a file lacks a field of a struct that is a key of its partition. The scan would read NULL.
    async fn require_nested_keys(&self, selected: &[(Arc<Entry>, ParquetFile)]) -> Result<()> {
        let mut doubts = Vec::new();
        for (entry, file) in selected {
            let ids = list_doubtful_fields(entry, self.list_keys(entry.partition.spec)?, self.list_columns());
            let paths = ids.into_iter().filter_map(|id| self.schemas[0].name_by_field_id(id));
            doubts.extend(paths.map(|path| (entry, file, path)));
        }
        if doubts.is_empty() {
            return Ok(());
        }
        let (.., mapping) = self.converter.describe_table(self.list_columns())?;
        for some in doubts.chunks(READS_MAX) {
            try_join_all(some.iter().map(|(entry, file, path)| self.require_field(entry, file, path, &mapping)))
                .await?;
        }
        Ok(())
    }

    async fn require_field(&self, entry: &Entry, file: &ParquetFile, path: &str, mapping: &Mapping) -> Result<()> {
        let context = &self.storage.context;
        let footer = context.footers.fetch(&context.store.open(&file.facts)?, Some(mapping)).await?;
        if footer.file_metadata().schema_descr().columns().iter().any(|leaf| leaf.path().string() == path) {
            return Ok(());
        }
        Err(MeshError::source_refused(format!(
            "`{}` lacks the field `{path}`, whose value only its partition has; write the file again with it",
            entry.path
        )))
    }

    /// Returns the files of one partition spec that may have matching rows, without their deletes.
    async fn select_of_spec(
        &self,
        manifests: Vec<(usize, &Manifest)>,
        scan: &Selection<'_>,
        selected: &mut Vec<(Arc<Entry>, ParquetFile)>,
    ) -> Result<()> {
        let keys = self.list_keys(manifests[0].1.listed.partition_spec_id)?;
        let skipper = Skipper::new(&scan.filter, self.list_columns(), keys);
        let listed: Vec<&ManifestFile> = manifests.iter().map(|(_, manifest)| &manifest.listed).collect();
        let may_match = skipper.select_manifests(&listed);
        let mut reads = Vec::new();
        for ((place, manifest), _) in manifests.into_iter().zip(may_match).filter(|(_, may_match)| *may_match) {
            reads.push(async move { self.load_entries(manifest).await.map(|entries| (place, entries)) });
        }
        let mut reads = stream::iter(reads).buffered(READS_MAX);
        while let Some((place, entries)) = reads.try_next().await? {
            let may_match = skipper.select_entries(entries);
            let rows: Vec<usize> = (0..entries.len()).filter(|row| may_match[*row]).collect();
            let kept: Vec<&Arc<Entry>> = rows.iter().map(|row| &entries[*row]).collect();
            let partitions = describe_partitions(&kept, keys, self.list_columns(), scan.schema)?;
            let chosen = partitions.select_files(scan.state, scan.schema, scan.conditions);
            let files_max = self.storage.context.settings.files_max;
            if selected.len() + chosen.len() > files_max {
                return Err(refuse_count(files_max));
            }
            for (at, constants) in partitions.describe_files(scan.schema, chosen) {
                consume_budget().await;
                let entry = kept[at];
                if entry.content != Content::Data {
                    return Err(MeshError::source_refused(format!("the deletes `{}` are listed as data", entry.path)));
                }
                entry.require_parquet()?;
                let facts = self.storage.locate(&entry.path, entry.bytes)?;
                let number = (place << u32::BITS) + rows[at];
                let file = ParquetFile { number, facts, rows: Some(entry.rows), constants, deletes: None };
                selected.push((entry.clone(), file));
            }
        }
        Ok(())
    }
}

/// What a scan asks for.
struct Selection<'a> {
    state: &'a dyn Session,
    schema: &'a SchemaRef,
    conditions: &'a [Expr],
    filter: FileFilter,
}

#[async_trait]
#[outline_futures]
impl FileList for Snapshot {
    async fn select_files(
        &self,
        state: &dyn Session,
        schema: &SchemaRef,
        conditions: &[Expr],
    ) -> Result<Vec<ParquetFile>> {
        let manifests = self.list_manifests().await?;
        let mut by_spec: BTreeMap<i32, Vec<(usize, &Manifest)>> = BTreeMap::new();
        for (place, manifest) in manifests.iter().enumerate() {
            if manifest.listed.content == ManifestContentType::Data {
                by_spec.entry(manifest.listed.partition_spec_id).or_default().push((place, manifest));
            }
        }
        let scan = Selection { state, schema, conditions, filter: FileFilter::new(state, schema, conditions) };
        let mut selected = Vec::new();
        for manifests in by_spec.into_values() {
            self.select_of_spec(manifests, &scan, &mut selected).await?;
        }
        let Some(oldest) = selected.iter().map(|(entry, _)| entry.sequence).min() else { return Ok(Vec::new()) };
        selected.sort_by(|(one, _), (other, _)| one.path.cmp(&other.path));
        self.require_nested_keys(&selected).await?;
        let index = self.deletes.get_or_try_init(|| self.index_deletes(manifests)).await?;
        let mut planner = DeletePlanner::new(index, &self.storage, &self.schemas, &self.converter, oldest);
        let files = selected.into_iter().map(|(entry, file)| {
            let deletes = planner.plan(&entry, self.list_keys(entry.partition.spec)?, &file)?;
            Ok(ParquetFile { deletes, ..file })
        });
        files.collect()
    }

    /// The manifest list has the number of rows in each manifest, but not how many of them are deleted.
    async fn count_rows(&self) -> Result<Option<u64>> {
        let add = |rows: u64, manifest: &Arc<Manifest>| match &manifest.listed {
            ManifestFile { content: ManifestContentType::Data, added_rows_count, existing_rows_count, .. } => {
                rows.checked_add((*added_rows_count)?)?.checked_add((*existing_rows_count)?)
            }
            _ => None,
        };
        Ok(self.list_manifests().await?.iter().try_fold(0, add))
    }
}
