//! Remembers the latest version of each followed table. A refresh takes several steps each second, and each of them
//! would otherwise replay the log.
//!
//! INVARIANT: a version is used again only while the log has exactly the files that it had before that version was read.

use std::{collections::VecDeque, fmt};

use parking_lot::Mutex;

use super::{
    log::{TableLog, TableVersion},
    names::COMMIT_SUFFIX,
};

const VERSIONS_MAX: usize = 64;
/// Most data files of all remembered versions together.
const FILES_MAX: usize = 4_096;

/// The most recently read version comes first.
#[derive(Default)]
pub(crate) struct ReplayedVersions(Mutex<VecDeque<Replayed>>);

struct Replayed {
    folder: String,
    application: String,
    listing_stamp: u128,
    version: TableVersion,
}

impl ReplayedVersions {
    /// Returns whether any version of the table is remembered.
    pub(super) fn has_table(&self, log: &TableLog) -> bool {
        self.0.lock().iter().any(|known| known.folder == log.folder.path)
    }

    /// `listing` has the names and stamps of the log's files.
    pub(super) fn find(&self, log: &TableLog, listing: &[(String, u128)]) -> Option<TableVersion> {
        let listing_stamp = combine_stamps(listing);
        let all = self.0.lock();
        let known = all.iter().find(|known| known.folder == log.folder.path)?;
        let is_current = known.listing_stamp == listing_stamp && known.application == log.application;
        is_current.then(|| known.version.clone())
    }

    pub(super) fn keep(&self, log: &TableLog, listing: &[(String, u128)], version: &TableVersion) {
        // A version that was committed after the listing does not belong to it.
        let commit = format!("{:020}{COMMIT_SUFFIX}", version.version.number);
        let is_listed = listing.iter().any(|(name, _)| *name == commit);
        if !is_listed || !version.definition.follows() || version.files.len() > FILES_MAX {
            return;
        }
        let replayed = Replayed {
            folder: log.folder.path.clone(),
            application: log.application.clone(),
            listing_stamp: combine_stamps(listing),
            version: version.clone(),
        };
        let mut all = self.0.lock();
        all.retain(|known| known.folder != replayed.folder);
        all.push_front(replayed);
        all.truncate(VERSIONS_MAX);
        while all.iter().map(|known| known.version.files.len()).sum::<usize>() > FILES_MAX {
            all.pop_back();
        }
    }
}

impl fmt::Debug for ReplayedVersions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ReplayedVersions").finish_non_exhaustive()
    }
}

/// Each stamp is a hash that covers the name of its file.
fn combine_stamps(listing: &[(String, u128)]) -> u128 {
    listing.iter().map(|(_, stamp)| *stamp).fold(0, u128::wrapping_add)
}
