//! Tables whose log says which files they have: Delta and Iceberg. Their libraries read the logs, through the source's
//! own store.
//!
//! INVARIANT: a version never changes, and a feature that cannot be read is refused by its name.

mod catalog;
pub(crate) mod delta;
pub(crate) mod delta_engine;
mod iceberg;
mod iceberg_filter;
mod iceberg_metadata;
mod iceberg_nested;
mod iceberg_storage;
mod iceberg_task;

use std::{collections::VecDeque, error::Error, sync::Arc};

use arrow::datatypes::{DataType, Field};
use async_trait::async_trait;
use greylag_connectors_base::{
    conversion::simplify_field,
    errors::{find_cause, list_causes, refused, shortened},
};
use greylag_protocol::{ErrorCode, MeshError, Result, versions::AsOf};
use parking_lot::Mutex;

use crate::{
    Context,
    layout::{Format, refuse_part_of_lake},
    store::{Place, Store, is_iceberg_metadata, join_path, translate_store_error},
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
    let steps: Vec<_> = steps
        .take_while(|(above, _)| place.heeds_lakes() && !above.ends_with('/') && !above.is_empty())
        .take(ANCESTORS_MAX)
        .collect();
    for (above, name) in steps {
        let (log, format) = if name == "data" { ("metadata", Format::Iceberg) } else { ("_delta_log", Format::Delta) };
        let files = store.list_folder(&join_path(above, log)).await.unwrap_or_default();
        if files.iter().any(|(name, _)| format == Format::Delta || is_iceberg_metadata(name)) {
            return Err(refuse_part_of_lake(format, above));
        }
    }
    Ok(())
}

/// The versions that were last asked for.
#[derive(Default)]
struct Recent(Mutex<VecDeque<Version>>);

impl Recent {
    fn find(&self, name: &str) -> Option<Version> {
        self.0.lock().iter().find(|version| version.name == name).cloned()
    }

    fn keep(&self, version: &Version) {
        let mut recent = self.0.lock();
        recent.retain(|known| known.name != version.name);
        recent.truncate(VERSIONS_MAX - 1);
        recent.push_front(version.clone());
    }
}

/// Unix milliseconds, if it names a time. GL3003 for one that has not come: its version could still change.
fn find_moment(as_of: &AsOf) -> Result<Option<i64>> {
    let now_ms = std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
    match as_of {
        AsOf::Version(_) | AsOf::Reference(_) => Ok(None),
        AsOf::UnixMs(ms) if *ms <= now_ms => Ok(Some(*ms)),
        AsOf::AgoMs(ms @ 0..) => Ok(Some(now_ms - ms)),
        AsOf::UnixMs(_) | AsOf::AgoMs(_) => Err(refused("the time after AS OF lies in the future")),
    }
}

fn report_replaced(table: &str) -> MeshError {
    refused(format!("the version of `{table}` that was pinned no longer exists: it has expired, or been replaced"))
}

fn refuse_feature(table: &str, feature: &str) -> MeshError {
    refused(shortened(&format!("`{table}` has {feature}, which is not supported")))
}

/// A library's error about a table, unless it only wraps one of the store or of the network.
fn translate(table: &str, error: &(dyn Error + 'static)) -> MeshError {
    let of_store =
        || list_causes(error).find_map(|cause| cause.downcast_ref()).map(|cause| translate_store_error(table, cause));
    let of_network = || {
        list_causes(error)
            .find_map(|cause| cause.downcast_ref::<iceberg_reqwest::Error>())
            .filter(|cause| !cause.is_decode())?;
        Some(MeshError::new(ErrorCode::SourceUnreachable, format!("`{table}`: the catalog does not answer")))
    };
    find_cause(error)
        .or_else(of_store)
        .or_else(of_network)
        .unwrap_or_else(|| refused(shortened(&format!("`{table}` cannot be read: {error}").replace("\n- ", " "))))
}

/// The field with the types that tables of files have.
pub(crate) fn simplify_column(field: &Field) -> Field {
    simplify_field(field, &mut |leaf| match leaf {
        DataType::LargeUtf8 => Some(DataType::Utf8),
        DataType::LargeBinary => Some(DataType::Binary),
        DataType::Timestamp(unit, Some(_)) => Some(DataType::Timestamp(*unit, Some("UTC".into()))),
        _ => None,
    })
    .with_nullable(true)
}
