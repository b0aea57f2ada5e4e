//! Finds the materialized views that follow a table.

use super::{ControlState, Following, Publication, View, qualify_view};
use crate::name::TableName;

/// A view that follows a table.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Follower<'a> {
    pub view: &'a View,
    pub table: &'a TableName,
    pub following: Following,
}

impl View {
    pub fn find_follower(&self) -> Option<Follower<'_>> {
        let following = self.materialized.as_ref()?.following?;
        Some(Follower { view: self, table: self.query.as_ref()?.tables.first()?, following })
    }
}

impl ControlState {
    pub fn list_followers(&self) -> impl Iterator<Item = Follower<'_>> {
        self.views.values().filter_map(|view| view.value.find_follower())
    }
}

impl Follower<'_> {
    pub fn find_publication<'s>(&self, state: &'s ControlState) -> Option<&'s Publication> {
        state.schedules.get(&qualify_view(&self.view.name))?.published.as_ref()
    }
}
