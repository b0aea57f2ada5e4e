//! Tables whose log says which files they have: Delta and Iceberg. The log gives the files of a version, their
//! deletes and the mapping of their columns, and `parquet_files` scans them.
//!
//! INVARIANT: a version never changes, and a feature that cannot be read is refused by its name.

mod catalog;
mod delta;
mod iceberg;
mod load_once;

use std::{collections::VecDeque, sync::Arc};

use async_trait::async_trait;
use greylag_connectors_base::errors::shortened;
use greylag_protocol::{MeshError, Result};
use parking_lot::Mutex;

use crate::{
    Context,
    format::Format,
    layout::refuse_part_of_lake,
    store::{Place, Store, is_iceberg_metadata, join_path},
    table::{Version, Wanted},
};

pub(crate) use self::catalog::Catalog;

/// Versions of one table whose lists of files are kept.
const VERSIONS_MAX: usize = 4;
/// Folders above the source's in which a log is looked for.
const ANCESTORS_MAX: usize = 6;

#[async_trait]
pub(crate) trait Lake: Send + Sync {
    /// `None` if the table is gone.
    async fn find_version(&self, wanted: &Wanted) -> Result<Option<Version>>;
}

pub(crate) fn open(context: &Arc<Context>, place: &Arc<Place>, format: Format, folder: &str) -> Arc<dyn Lake> {
    match format {
        Format::Delta => Arc::new(delta::Delta::new(context, place, folder)),
        _ => Arc::new(iceberg::Iceberg::in_folder(context, place, folder)),
    }
}

/// GL3003 if the source's folder lies inside of a lake table. Folders that may not be listed count as ordinary ones.
pub(crate) async fn check_ancestors(store: &Store, place: &Place) -> Result<()> {
    let steps = std::iter::successors(place.folder.rsplit_once('/'), |(above, _)| above.rsplit_once('/'));
    let steps = steps.take_while(|(above, _)| place.heeds_lakes() && !above.ends_with('/') && !above.is_empty());
    let check = async |above: &str, name: &str| {
        let (log, format) = if name == "data" { ("metadata", Format::Iceberg) } else { ("_delta_log", Format::Delta) };
        let files = store.list_folder(&join_path(above, log)).await.unwrap_or_default();
        if files.iter().any(|(name, _)| format == Format::Delta || is_iceberg_metadata(name)) {
            return Err(refuse_part_of_lake(format, above));
        }
        Ok(())
    };
    let checks: Vec<_> = steps.take(ANCESTORS_MAX).map(|(above, name)| check(above, name)).collect();
    futures::future::try_join_all(checks).await.map(drop)
}

/// The versions that were last asked for, each with what its lake has noted about it.
struct Recent<Note>(Mutex<VecDeque<(Version, Note)>>);

impl<Note> Default for Recent<Note> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Note: Clone> Recent<Note> {
    fn find(&self, name: &str) -> Option<(Version, Note)> {
        self.0.lock().iter().find(|(version, _)| version.name == name).cloned()
    }

    fn keep(&self, version: &Version, note: Note) {
        let mut recent = self.0.lock();
        recent.retain(|(known, _)| known.name != version.name);
        recent.truncate(VERSIONS_MAX - 1);
        recent.push_front((version.clone(), note));
    }
}

fn report_replaced(table: &str) -> MeshError {
    MeshError::source_refused(format!(
        "the version of `{table}` that was pinned no longer exists: it has expired, or been replaced"
    ))
}

fn refuse_feature(table: &str, feature: &str) -> MeshError {
    MeshError::source_refused(shortened(&format!("`{table}` has {feature}, which is not supported")))
}
