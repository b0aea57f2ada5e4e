//! Delta tables. `delta_kernel` replays the log and reads deletion vectors, and the data files are scanned like any
//! Parquet files. The kernel blocks.
//!
//! A version is named by the table's id and its number. A folder that was restored from a backup gives those to other
//! content, so a known version is used again only while its commit file is unchanged.

mod files;
mod mapping;

use std::{sync::Arc, time::Duration};

use arrow::datatypes::Schema;
use async_trait::async_trait;
use delta_kernel::{SnapshotRef, engine::arrow_conversion::TryFromKernel, schema::DataType as KernelType};
use greylag_connectors_base::threads::blocking;
use greylag_macros::outline_futures;
use greylag_protocol::{Result, schema::RowGroups, versions::AsOf};
use tokio::time::Instant;

use self::{
    files::DeltaFiles,
    mapping::{list_identities, map_columns},
};
use super::{Lake, Recent, refuse_feature, report_replaced};
use crate::{
    Context,
    delta_log::{Log, engine::ConfinedEngine, name_version},
    fault::translate_lake_error,
    parquet_files::ParquetTable,
    store::{Place, join_path},
    table::{Table, Version, Wanted},
    writing::{check_privacy, find_run, open_staged, restore_columns},
};

const LOG_FOLDER: &str = "_delta_log";
/// A commit file in an object store is not requested again for this long, which covers the sub-queries that follow a pin.
const TRUSTED_FOR: Duration = Duration::from_secs(1);

/// The names and stamps of the files in a log.
type LogListing = Vec<(String, u128)>;

pub(super) struct Delta {
    context: Arc<Context>,
    place: Arc<Place>,
    folder: String,
    recent: Recent<Option<Commit>>,
    /// The listing of the log, and the name of its latest version. One statement reads a changed log at a time.
    latest: tokio::sync::Mutex<(LogListing, String)>,
}

/// The commit file of a version, as it was when it was last looked at. Staged rows have none.
#[derive(Clone)]
struct Commit {
    file: String,
    /// The stamp is `None` if a checkpoint has replaced the file.
    stamp: Option<u128>,
    seen: Instant,
}

impl Delta {
    pub(super) fn new(context: &Arc<Context>, place: &Arc<Place>, folder: &str) -> Self {
        let recent = Default::default();
        let latest = Default::default();
        Self { context: context.clone(), place: place.clone(), folder: folder.to_owned(), recent, latest }
    }

    /// Returns a known version, unless its commit file has changed.
    async fn find_intact(&self, name: &str) -> Result<Option<Version>> {
        let Some((version, commit)) = self.recent.find(name) else { return Ok(None) };
        let Some(commit) = commit else { return Ok(Some(version)) };
        if self.context.store.is_remote() && commit.seen.elapsed() < TRUSTED_FOR {
            return Ok(Some(version));
        }
        let seen = Instant::now();
        if self.context.store.read_stamp(&join_path(&self.folder, LOG_FOLDER), &commit.file).await? != commit.stamp {
            return Ok(None);
        }
        self.recent.keep(&version, Some(Commit { seen, ..commit }));
        Ok(Some(version))
    }

    async fn load(&self, wanted: &Wanted, listing: &LogListing, seen: Instant) -> Result<Version> {
        let engine = Arc::new(ConfinedEngine::new(&self.context.store, &self.folder)?);
        let log = Log { engine, folder: self.folder.clone() };
        let opening = (log.clone(), wanted.clone());
        let snapshot = blocking(move || opening.0.open_snapshot(&opening.1)).await?;
        let name = name_version(&snapshot);
        if matches!(wanted, Wanted::Pinned(pinned) if *pinned != name) {
            return Err(report_replaced(&self.folder));
        }
        let file = format!("{:020}.json", snapshot.version());
        let stamp = listing.iter().find(|(listed, _)| *listed == file).map(|(_, stamp)| *stamp);
        let version = match self.recent.find(&name) {
            Some((known, Some(commit))) if stamp.is_some() && commit.stamp == stamp => known,
            _ => {
                let context = self.context.clone();
                let place = self.place.clone();
                blocking(move || build_version(&context, &place, log, snapshot)).await?
            }
        };
        self.recent.keep(&version, Some(Commit { file, stamp, seen }));
        Ok(version)
    }
}

#[async_trait]
#[outline_futures]
impl Lake for Delta {
    async fn find_version(&self, wanted: &Wanted) -> Result<Option<Version>> {
        if let Wanted::Pinned(name) = wanted
            && let Some(known) = self.find_intact(name).await?
        {
            return Ok(Some(known));
        }
        if let Wanted::Pinned(name) | Wanted::Past(AsOf::Reference(name)) = wanted
            && self.context.settings.retention.is_some()
            && find_run(name).is_some()
        {
            let staged = open_staged(&self.context, &self.place, &self.folder, name).await?;
            self.recent.keep(&staged, None);
            return Ok(Some(staged));
        }
        let seen = Instant::now();
        let listing = self.context.store.list_folder(&join_path(&self.folder, LOG_FOLDER)).await?;
        if listing.is_empty() {
            return Ok(None);
        }
        if !matches!(wanted, Wanted::Latest) {
            return self.load(wanted, &listing, seen).await.map(Some);
        }
        let mut latest = self.latest.lock().await;
        if latest.0 == listing
            && let Some((known, commit)) = self.recent.find(&latest.1)
        {
            self.recent.keep(&known, commit.map(|commit| Commit { seen, ..commit }));
            return Ok(Some(known));
        }
        let version = self.load(wanted, &listing, seen).await?;
        *latest = (listing, version.name.clone());
        Ok(Some(version))
    }
}

/// Replays the log up to a snapshot. This blocks.
fn build_version(context: &Arc<Context>, place: &Arc<Place>, log: Log, snapshot: SnapshotRef) -> Result<Version> {
    let folder = &log.folder;
    check_privacy(context, folder, &snapshot)?;
    let columns = snapshot.schema();
    if let Some(column) = columns.fields().find(|field| matches!(field.data_type(), KernelType::Variant(_))) {
        return Err(refuse_feature(folder, &format!("the type `variant` in column `{}`", column.name())));
    }
    let stated = Schema::try_from_kernel(columns.as_ref()).map_err(|error| translate_lake_error(folder, &error))?;
    let (schema, meanings) = restore_columns(&stated);
    let files = Arc::new(DeltaFiles::list(context, place, log, &snapshot, &schema)?);
    let provider = Arc::new(ParquetTable::of_lake(context, &schema, files.clone(), map_columns(&snapshot)));
    let id = snapshot.table_configuration().metadata().id();
    let table = Table {
        rows: files.count_live_rows(),
        bytes: files.count_bytes(),
        row_groups: Some(RowGroups { count: files.count_files(), digest: snapshot.version().into() }),
        ..Table::new(provider, &schema, &meanings).with_lake_ids(id, &list_identities(&snapshot))
    };
    let name = name_version(&snapshot);
    let content = Some(format!("{name}/{}/{:x}", table.definition, files.digest));
    let shown = format!("Delta version {}", snapshot.version());
    Ok(Version { table: Arc::new(table), name, shown, is_lasting: true, content })
}
