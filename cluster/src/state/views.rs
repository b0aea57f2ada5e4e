//! Views in the state. The coordinator has planned their queries before it proposes them.

use greylag_protocol::{
    MeshError, Result,
    state::{Versioned, View, Views},
};

use super::{
    change::Change,
    checks::{check_name, check_version},
};

/// Views at a time.
const VIEWS_MAX: usize = 1_000;
/// A view's query, description and measures, bytes.
const VIEW_BYTES_MAX: usize = 64 << 10;

pub(super) fn put(views: &mut Views, view: &View, expect_version: Option<u64>) -> Result<Change> {
    let known = views.get(&view.name);
    let version = known.map_or(0, |known| known.version);
    if known.is_some_and(|known| known.value == *view) {
        return Ok(Change::Source { version, changed: false });
    }
    check_version(&format!("view `{}`", view.name), version, expect_version)?;
    check_name(&view.name)?;
    let measures: usize = view.measures.iter().map(|(name, sql)| name.len() + sql.len()).sum();
    let text = view.query.as_ref().map_or(0, |query| query.text.len());
    let bytes = view.sql.len() + text + measures + view.description.as_ref().map_or(0, String::len);
    if bytes > VIEW_BYTES_MAX {
        return Err(MeshError::proposal_refused(format!("view `{}` is over {VIEW_BYTES_MAX} bytes", view.name)));
    }
    if known.is_none() && views.len() >= VIEWS_MAX {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {VIEWS_MAX} views")));
    }
    views.insert(view.name.clone(), Versioned { version: version + 1, value: view.clone() });
    Ok(Change::Source { version: version + 1, changed: true })
}

/// GL6002 if another view uses it.
pub(super) fn delete(views: &mut Views, name: &str) -> Result<Change> {
    let uses = |view: &&View| view.name != name && view.query.as_ref().is_some_and(|query| query.uses(name));
    let user = views.values().map(|view| &view.value).find(uses);
    if let Some(user) = user {
        let message = format!("view `{}` uses `{name}`: change or drop it first", user.name);
        return Err(MeshError::invalid_resource(message));
    }
    let removed = views.remove(name);
    Ok(Change::Source { version: removed.as_ref().map_or(0, |view| view.version), changed: removed.is_some() })
}

/// Decisions depend on shared views, and on no others.
pub(super) fn is_shared(views: &Views, name: &str) -> bool {
    views.get(name).is_some_and(|view| view.value.sharing.is_some())
}
