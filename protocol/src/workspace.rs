//! What a connection has written and not yet committed, and its temporary tables. The gateway owns the workspace, and
//! the coordinator of the same process fills it.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock, Mutex, PoisonError},
};

use crate::state::Changes;

static NO_CHANGES: LazyLock<Arc<Changes>> = LazyLock::new(Arc::default);

/// A handle on a workspace. Clones share it. The default has none, and each statement of its session commits itself.
#[derive(Debug, Clone, Default)]
pub struct Workspace(Option<Arc<Mutex<Content>>>);

#[derive(Debug, Default)]
struct Content {
    current: Arc<Changes>,
    /// The temporary tables as they were when the transaction began.
    settled: Arc<Changes>,
    /// The folders that the session has created, and that may have to be deleted.
    drafts: BTreeSet<String>,
}

impl Workspace {
    /// Opens a workspace that begins with these changes.
    pub fn open(changes: Arc<Changes>) -> Self {
        Self(Some(Arc::new(Mutex::new(Content {
            current: changes.clone(),
            settled: changes,
            drafts: BTreeSet::new(),
        }))))
    }

    pub fn is_open(&self) -> bool {
        self.0.is_some()
    }

    pub fn get_changes(&self) -> Arc<Changes> {
        self.visit(|content| content.current.clone()).unwrap_or_else(|| NO_CHANGES.clone())
    }

    pub fn set_changes(&self, changes: Arc<Changes>) {
        self.visit(|content| content.current = changes);
    }

    /// Returns whether the open transaction has changed anything.
    pub fn has_news(&self) -> bool {
        self.visit(|content| !Arc::ptr_eq(&content.current, &content.settled)).unwrap_or_default()
    }

    /// Ends a transaction that has been committed. Only its temporary tables stay.
    pub fn settle(&self) {
        self.visit(|content| {
            content.settled = Arc::new(Arc::make_mut(&mut content.current).take_temporary());
            content.current = content.settled.clone();
        });
    }

    pub fn roll_back(&self) {
        self.visit(|content| content.current = content.settled.clone());
    }

    /// Rolls back, and drops the temporary tables too.
    pub fn clear(&self) {
        self.visit(|content| content.settled = Arc::default());
        self.roll_back();
    }

    pub fn note_draft(&self, folder: &str) {
        self.visit(|content| content.drafts.insert(folder.to_owned()));
    }

    /// Forgets the folders that no temporary table has any more, and returns them. A transaction must not be open.
    pub fn take_unused_drafts(&self) -> Vec<String> {
        let take = |Content { current, drafts, .. }: &mut Content| {
            drafts.extract_if(.., |draft| current.list_folders().all(|folder| folder != draft)).collect()
        };
        self.visit(take).unwrap_or_default()
    }

    fn visit<T>(&self, visitor: impl FnOnce(&mut Content) -> T) -> Option<T> {
        Some(visitor(&mut self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl PartialEq for Workspace {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for Workspace {}
