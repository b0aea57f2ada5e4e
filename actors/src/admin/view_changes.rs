//! Compares a view that is applied with the stored one of its name.
//!
//! INVARIANT: a shared view whose SQL is unchanged keeps its owner, tables and columns, whoever applies it. Applying an
//! export would otherwise lend the administrator's rights to every shared view.

use std::sync::Arc;

use greylag_governance::policy::may_be_named;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    owner::Owner,
    schema::{Dialect, SourceSchema},
    state::{ControlState, Resource, View, ViewQuery},
};

use super::{
    draft::QueryChecker,
    materialized::{check_following, check_increments, complete_view},
    views::planned,
};
use crate::{
    context::NodeCtx,
    coordinator::{Coordinator, catalog::core::CatalogView},
    management::{policy_validator::away, review::Review},
    policy::port::{find_view_owner, share_view},
};

/// Returns the view as it is to be stored.
pub(super) async fn plan_view(checker: &QueryChecker, state: &ControlState, declared: &View) -> Result<View> {
    let unchanged =
        state.views.get(&declared.name).map(|stored| &stored.value).filter(|stored| stored.sql == declared.sql);
    let kept_sharing = declared.sharing.as_ref().and(unchanged.and_then(|stored| stored.sharing.clone()));
    let mut view = match unchanged.and_then(|stored| stored.query.as_ref()) {
        Some(stored) if kept_sharing.is_some() => {
            let view = plan_with_stored_names(checker, state, declared, stored).await?;
            View { query: view.query.map(|query| ViewQuery { columns: stored.columns.clone(), ..query }), ..view }
        }
        // While the source of its table is away, a short name could find another source's table.
        Some(stored) if reads_absent_source(stored, state, &checker.get_catalog()) => {
            plan_with_stored_names(checker, state, declared, stored).await?
        }
        stored => match (planned(checker, state.views.clone(), declared).await, stored) {
            // A table that somebody else has added since must not block the file.
            (Err(error), Some(stored)) if error.code == ErrorCode::AmbiguousTable => {
                plan_with_stored_names(checker, state, declared, stored).await?
            }
            (outcome, _) => outcome?,
        },
    };
    complete_view(state, &mut view)?;
    check_increments(checker, state, &view).await?;
    check_following(checker, state, &view).await?;
    if kept_sharing.is_some() {
        view.sharing = kept_sharing;
    } else if view.sharing.is_some() {
        view.sharing = Some(share_view(&checker.coordinator.ctx, state, &view, &checker.session.principal).await?);
    }
    Ok(view)
}

fn reads_absent_source(query: &ViewQuery, state: &ControlState, view: &CatalogView) -> bool {
    state.sources.keys().any(|source| !view.catalog.sources.contains_key(source) && reads_source(query, source))
}

pub(super) fn reads_source(query: &ViewQuery, source: &SourceName) -> bool {
    query.tables.iter().any(|table| table.source == source.as_str())
}

async fn plan_with_stored_names(
    checker: &QueryChecker,
    state: &ControlState,
    declared: &View,
    stored: &ViewQuery,
) -> Result<View> {
    let view = planned(checker, state.views.clone(), &View { sql: stored.text.clone(), ..declared.clone() }).await?;
    let query = view.query.map(|query| ViewQuery { text: stored.text.clone(), ..query });
    Ok(View { query, ..declared.clone() })
}

/// A version from the history names its owner, and a document does not.
pub(super) fn find_named_owner(resource: &Resource) -> Option<Owner> {
    let Resource::View(view) = resource else { return None };
    view.sharing.as_ref()?.owner.as_ref().map(Owner::from)
}

/// Warns of a shared view that gets another owner, or stays without one.
pub(super) async fn warn_of_owner(
    ctx: &NodeCtx,
    before: &ControlState,
    after: &ControlState,
    name: &str,
) -> Option<String> {
    let former = before.views.get(name)?.value.sharing.as_ref()?.owner.as_ref()?;
    let view = &after.views.get(name)?.value;
    view.sharing.as_ref()?;
    match find_view_owner(ctx, after, view).await {
        Ok(owner) if Owner::from(former).is(&owner) => None,
        Ok(owner) => {
            Some(format!("view {name}: it gets the rights of `{}` in place of those of `{}`", owner.id, former.id))
        }
        Err(error) => Some(format!("view {name}: {}; change its SQL to share it anew", error.message)),
    }
}

/// GL6002 if the change of a view takes away a column or a stored table that a forbid or tag names.
pub(super) async fn check_targets_kept(
    coordinator: &Coordinator,
    before: &ControlState,
    after: &ControlState,
    name: &str,
) -> Result<()> {
    let Some(changed) = after.views.get(name) else { return Ok(()) };
    let mut former = before.views.get(name).unwrap_or(changed).clone();
    if !before.views.contains_key(name) {
        // A view may have been dropped and have left its policies. Without a query it counts as having every column.
        former.value.query = None;
    }
    let describe_targets = |view: &View| (view.query.as_ref().map(|query| query.columns.clone()), view.name_storage());
    if describe_targets(&former.value) == describe_targets(&changed.value) || !may_be_named(before, &former.value) {
        return Ok(());
    }
    let mut catalog = coordinator.catalog.view();
    if let Some(table) = former.value.name_storage() {
        // The source still lists the former table. Only views may count as having one there.
        hide_tables(Arc::make_mut(&mut catalog), SourceName::new(table.source)?);
    }
    let mut unchanged = after.clone();
    unchanged.views.insert(name.to_owned(), former);
    let states = [unchanged, after.clone()];
    let ctx = coordinator.ctx.clone();
    let reviewing = move || states.map(|state| Review::new(&ctx, Arc::new(state), catalog.clone()).list_lost_targets());
    let [known, lost] = away(&coordinator.ctx, reviewing).await?;
    match lost.difference(&known).next() {
        None => Ok(()),
        Some(loss) => Err(MeshError::invalid_resource(format!(
            "view `{name}` would take its target from {loss}; change both in one file"
        ))),
    }
}

fn hide_tables(catalog: &mut CatalogView, source: SourceName) {
    let empty = SourceSchema {
        source: source.clone(),
        kind: String::new(),
        dialect: Dialect::DataFusion,
        version: String::new(),
        default_schema: String::new(),
        tables: Vec::new(),
    };
    catalog.assume(&source, Ok(empty));
}
