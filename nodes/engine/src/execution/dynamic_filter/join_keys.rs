//! The keys of a join at an edge, as the operators below its probe side get them.

use std::sync::{Arc, OnceLock};

use arrow::{
    array::{BooleanArray, RecordBatch},
    compute::and,
};
use datafusion::common::Result;

use super::build_keys::BuildKeys;
use crate::functions::key_set::SearchedKeys;

/// The columns of an operator whose values have to be keys of joins above it, by their positions.
pub(super) type Wanted = Vec<(usize, Arc<JoinKeys>)>;

/// The keys of one column of a join.
#[derive(Debug)]
pub(super) struct JoinKeys {
    seen: Arc<BuildKeys>,
    /// This is set if the build side is certain to be read to its end once the join runs.
    is_awaited: bool,
    searched: OnceLock<Option<Arc<SearchedKeys>>>,
}

impl JoinKeys {
    pub(super) fn new(seen: Arc<BuildKeys>, is_awaited: bool) -> Self {
        Self { seen, is_awaited, searched: OnceLock::new() }
    }

    /// Waits until the keys are complete, unless that might never happen.
    pub(super) async fn wait_if_safe(&self) {
        if self.is_awaited {
            self.seen.wait_until_complete().await;
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.seen.is_complete()
    }

    /// Returns `None` while the keys are incomplete, and if there are too many.
    pub(super) fn get_searched(&self) -> Option<&Arc<SearchedKeys>> {
        let prepare = || self.seen.set().map(|set| Arc::new(SearchedKeys::from(&set)));
        if self.is_complete() { self.searched.get_or_init(prepare).as_ref() } else { None }
    }
}

/// Returns for each row whether all of these columns have one of their keys, or `None` if there are no columns.
pub(super) fn find_matches<'a>(
    batch: &RecordBatch,
    columns: impl Iterator<Item = (usize, &'a Arc<SearchedKeys>)>,
) -> Result<Option<BooleanArray>> {
    let mut matches: Option<BooleanArray> = None;
    for (position, keys) in columns {
        let found = keys.contains(batch.column(position))?;
        matches = Some(match matches {
            Some(earlier) => and(&earlier, &found)?,
            None => found,
        });
    }
    Ok(matches)
}
