//! Works out what dropping or renaming a view means for the resources that use it.

use greylag_governance::policy::may_be_named;
use greylag_protocol::{
    MeshError, Result,
    apply::ApplyRequest,
    state::{ControlState, Resource, ResourceId, View, qualify_view},
};

/// Lists a view and all views that use it, each before those that it uses.
pub(super) fn list_dropped_with(state: &ControlState, name: &str) -> Vec<ResourceId> {
    let mut users: Vec<(usize, &View)> = Vec::new();
    for view in state.views.values().map(|view| &view.value) {
        let used = view.list_used(&state.views);
        if used.iter().any(|used| used.name == name) {
            users.push((used.len(), view));
        }
    }
    // A view uses more views than any of those that it uses.
    users.sort_by_key(|(used, _)| std::cmp::Reverse(*used));
    let names = users.into_iter().map(|(_, view)| view.name.as_str()).chain([name]);
    names.map(|name| ResourceId::View(name.to_owned())).collect()
}

/// Returns the changes that give a view another name. Fails with GL6002 if something would keep the former name.
pub(super) fn plan_renaming(state: &ControlState, from: &str, to: &str) -> Result<ApplyRequest> {
    let refuse = |why: &str| Err(MeshError::invalid_resource(format!("view `{from}` cannot be renamed: {why}")));
    let Some(view) = state.views.get(from).map(|stored| &stored.value) else { return refuse("it does not exist") };
    if may_be_named(state, view) {
        return refuse("policies or tags may name it; change them and the view in one file");
    }
    if view.sharing.is_some() {
        return refuse("it is shared with its owner's rights; create it under the new name");
    }
    if state.contracts.contains_key(&qualify_view(from)) {
        return refuse("a contract names it; change both in one file");
    }
    // The stored text has the full names of the tables, which a short name might no longer find.
    let sql = view.query.as_ref().map_or(&view.sql, |query| &query.text).clone();
    let renamed = View { name: to.to_owned(), sql, query: None, ..view.clone() };
    Ok(ApplyRequest::new(vec![Resource::View(Box::new(renamed))], vec![ResourceId::View(from.to_owned())], false))
}
