//! Finds the versions of the tables that statements write. A source does not list these tables: each pinned version
//! names its folder.

use std::{collections::BTreeMap, sync::Arc};

use greylag_ports::edge::refuse_writing;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::table_step::TABLES_FOLDER,
    versions::{AsOf, WrittenVersion},
};
use parking_lot::Mutex;

use super::{folder::TableFolder, log::TableLog, names::check_folder_name};
use crate::{
    Context,
    store::join_path,
    table::{Version, Wanted},
};

/// The application id of all commits. It names no mesh, because a restored mesh takes the tables over.
const APPLICATION: &str = "greylag/tables";
/// Most tables of which the run of the latest version is remembered.
const TABLES_MAX: usize = 1_024;

/// For each folder, the name and the run of the version that was found last.
#[derive(Default)]
pub(crate) struct WrittenTables(Mutex<BTreeMap<String, (String, u64)>>);

impl WrittenTables {
    /// Returns the path of a table's folder.
    pub(crate) fn locate(context: &Arc<Context>, folder: &str) -> Result<String> {
        Ok(open_table_log(context, folder)?.folder.path)
    }

    /// `find` looks a version up in the table's log. `as_of` counts only if `wanted` does not name a version.
    pub(crate) async fn find_version<F: Future<Output = Result<Option<Version>>>>(
        &self,
        context: &Arc<Context>,
        wanted: &WrittenVersion,
        as_of: Option<AsOf>,
        find: impl Fn(Wanted) -> F,
    ) -> Result<Version> {
        let WrittenVersion { folder, run, name, .. } = wanted;
        let gone = || MeshError::new(ErrorCode::SnapshotLost, "the table's folder has no files any more");
        let found = match as_of {
            _ if !name.is_empty() => find(Wanted::Pinned(name.clone())).await?.ok_or_else(gone)?,
            Some(as_of) => find(Wanted::Past(as_of)).await?.ok_or_else(gone)?,
            None => {
                let latest = find(Wanted::Latest).await?.ok_or_else(gone)?;
                if self.0.lock().get(folder).is_some_and(|(known, own_run)| *known == latest.name && own_run <= run) {
                    latest
                } else {
                    let (number, own_run) = open_table_log(context, folder)?.find_last_of_run(*run).await?;
                    let is_latest = latest.name.ends_with(&format!("/{number}"));
                    let past = Wanted::Past(AsOf::Version(number as i64));
                    let found = if is_latest { latest } else { find(past).await?.ok_or_else(gone)? };
                    self.remember(folder, &found.name, own_run);
                    found
                }
            }
        };
        Ok(Version { name: WrittenVersion::new(folder, *run, &found.name).to_string(), ..found })
    }

    fn remember(&self, folder: &str, version: &str, run: u64) {
        let mut known = self.0.lock();
        if known.len() >= TABLES_MAX {
            known.pop_first();
        }
        known.insert(folder.to_owned(), (version.to_owned(), run));
    }
}

pub(super) fn open_table_log(context: &Arc<Context>, folder: &str) -> Result<TableLog> {
    let retention = context.settings.retention.ok_or_else(refuse_writing)?;
    check_folder_name(folder)?;
    let tables = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), TABLES_FOLDER) };
    tables.check_unlinked(folder)?;
    let folder = TableFolder { path: join_path(&tables.path, folder), ..tables };
    Ok(TableLog { folder, application: APPLICATION.to_owned(), retention, has_one_writer: false })
}
