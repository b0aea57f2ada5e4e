//! The materialized views that a coordinator offers to the plan of a statement which does not name them.

use std::sync::Arc;

use greylag_protocol::{
    schema::SourceSchema,
    state::{View, Views},
};

/// What the coordinator has found out about the views that are declared usable, and read only tables of the statement.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StoredViews {
    /// The view with the fewest rows comes first.
    pub offered: Vec<Arc<StoredView>>,
    /// The names of the other views, each with the reason why it is not offered.
    pub passed_over: Vec<(String, String)>,
}

/// A view whose published rows are fresh enough, and pinned for the statement.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StoredView {
    pub view: View,
    /// The views that its query uses.
    pub used: Views,
    /// Its writable source, with no other table than its own.
    pub storage: Arc<SourceSchema>,
    /// It is equal for two offers only if they have the same query and the same rows.
    pub identity: String,
    pub age_ms: u64,
}

impl StoredViews {
    pub fn is_empty(&self) -> bool {
        self.offered.is_empty() && self.passed_over.is_empty()
    }

    /// Lists what the plan and the result of a statement depend on.
    pub fn list_identities(&self) -> Vec<String> {
        self.offered.iter().map(|stored| stored.identity.clone()).collect()
    }
}

impl StoredView {
    pub fn new(view: View, used: Views, storage: SourceSchema, identity: String, age_ms: u64) -> Self {
        Self { view, used, storage: Arc::new(storage), identity, age_ms }
    }
}
