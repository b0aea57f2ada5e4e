//! Offers an authorized statement the materialized views that are declared usable and read only its tables. The engine
//! decides which of them stand for parts of its plan.
//!
//! No further decision is needed: the plan keeps the reader's row filters and masks, and computes from the stored rows
//! only what it would have computed from the tables.
//!
//! INVARIANT: a view is offered only in its published version, within its declared age, and while its rows can be judged
//! by the names of its inputs. The files of an organisation's view, which that organisation can change, serve only its
//! members.

use std::{sync::Arc, time::Duration};

use greylag_governance::policy::may_be_named;
use greylag_protocol::{
    duration::write_duration,
    name::TableName,
    schema::SourceSchema,
    state::{ControlState, Publication, View, Views},
};
use tokio::time::timeout;

use super::{prepared::Authorized, progress::Progress, state::Query};
use crate::{
    coordinator::edges::candidates,
    policy::port::{has_present_inputs, is_in_doubt},
    ports::planner::{Catalog, References, StoredView, StoredViews},
};

/// Most views that are offered to one statement.
const OFFERS_MAX: usize = 8;
/// Longest wait for the edge of a view's table. The statement then reads its own tables.
const PIN_MAX: Duration = Duration::from_secs(2);

/// Adds the views to the statement's catalog, and returns whether there are any to use or to explain.
pub(super) async fn offer_views(query: &Query, authorized: &mut Authorized, progress: &mut Progress) -> bool {
    let state = query.ctx().mesh.state();
    let mut views: Vec<&View> = state.views.values().map(|view| &view.value).collect();
    views.retain(|view| is_concerned(&state, query, authorized, view));
    if views.is_empty() {
        return false;
    }
    views.sort_by_key(|view| find_publication(&state, view).map(|(_, published)| published.stored.rows));
    let mut stored = StoredViews::default();
    for view in views {
        let offer = match stored.offered.len() {
            OFFERS_MAX => Err(format!("{OFFERS_MAX} views with fewer rows were considered")),
            _ => Box::pin(offer_view(query, &state, &authorized.references, view, progress)).await,
        };
        match offer {
            Ok(offer) => stored.offered.push(Arc::new(offer)),
            Err(reason) if authorized.references.statement.is_explain() => {
                stored.passed_over.push((view.name.clone(), reason))
            }
            Err(_) => {}
        }
    }
    if stored.is_empty() {
        return false;
    }
    authorized.references.catalog = Arc::new(Catalog { stored, ..Catalog::clone(&authorized.references.catalog) });
    true
}

/// Whether a view is declared usable, reads only tables of the statement, and may be known to its reader.
fn is_concerned(state: &ControlState, query: &Query, authorized: &Authorized, view: &View) -> bool {
    let (Some(how), Some(own)) = (&view.materialized, &view.query) else { return false };
    let reader = &query.session.principal;
    how.usable_within_ms.is_some()
        && !own.tables.is_empty()
        && own.tables.iter().all(|table| authorized.grant.covers(table))
        && state.find_organisation(&view.name).is_none_or(|owner| owner.has_member(reader))
        && (reader.is_admin() || !is_governed(state, view))
}

/// A policy that names a view may keep its very name from the reader.
fn is_governed(state: &ControlState, view: &View) -> bool {
    view.list_used(&state.views).into_iter().chain([view]).any(|view| may_be_named(state, view))
}

fn find_publication<'a>(state: &'a ControlState, view: &View) -> Option<(TableName, &'a Publication)> {
    let table = view.name_storage().filter(|table| state.is_writable(&table.source))?;
    let published = state.find_publication(&table)?;
    Some((table, published))
}

/// The error completes "is not used:".
async fn offer_view(
    query: &Query,
    state: &ControlState,
    references: &References,
    view: &View,
    progress: &mut Progress,
) -> Result<StoredView, String> {
    let ctx = query.ctx();
    if let Some(obstacle) = find_obstacle(query, state, view, progress) {
        return Err(obstacle.to_owned());
    }
    let (table, published) = find_publication(state, view).ok_or("it has published no rows")?;
    let age_ms = published.measure_age_ms(ctx.environment.clock.unix_ms()).ok_or("the age of its rows is not known")?;
    let age_ms_max = view.materialized.as_ref().and_then(|how| how.usable_within_ms).unwrap_or_default();
    if age_ms > age_ms_max {
        return Err(format!("its rows are older than {}", write_duration(age_ms_max)));
    }
    if !has_present_inputs(state, published, &references.catalog) || is_in_doubt(ctx, state, published).await {
        return Err("what it reads may have changed since its refresh".to_owned());
    }
    let version = &published.stored.name;
    let pinning = timeout(PIN_MAX, pin_storage(query, references, &table, version, progress));
    let storage = pinning.await.ok().flatten().ok_or("its stored table cannot be reached")?;

    let used = view.list_used(&state.views).into_iter().filter_map(|used| state.views.get_key_value(&used.name));
    let used: Views = used.map(|(name, used)| (name.clone(), used.clone())).collect();
    let identity = format!("{table} {} {version}", published.stored.fingerprint);
    Ok(StoredView::new(view.clone(), used, storage, identity, age_ms))
}

fn find_obstacle(query: &Query, state: &ControlState, view: &View, progress: &Progress) -> Option<&'static str> {
    let find_zone = |view: &View| view.materialized.as_ref().map(|how| how.find_zone());
    let used = view.list_used(&state.views);
    let mut tables = view.query.iter().flat_map(|own| &own.tables);
    let obstacles = [
        (query.session.options.skips_rewriting, "the session has set `greylag.rewrite` to `off`"),
        (progress.pins.transaction.is_some(), "the statement's transaction reads a snapshot of its own"),
        (is_governed(state, view), "policies may name it, or a view that it uses"),
        (tables.any(|table| state.find_role_source(&table.source).is_some()), "a source has `user_role`"),
        (
            used.into_iter().filter_map(find_zone).any(|zone| Some(zone) != find_zone(view)),
            "it reads a materialized view of another time zone",
        ),
    ];
    obstacles.into_iter().find_map(|(is_present, obstacle)| is_present.then_some(obstacle))
}

/// Pins a version of a stored table, and returns its source with that table alone.
async fn pin_storage(
    query: &Query,
    references: &References,
    table: &TableName,
    version: &str,
    progress: &mut Progress,
) -> Option<SourceSchema> {
    let known = query.coordinator.catalog.view();
    let source = known.catalog.sources.values().find(|source| source.source.as_str() == table.source)?;
    let edges = candidates(query.ctx(), &query.coordinator.circuits, &source.source);
    if !edges.iter().any(|edge| edge.linked && edge.condition.rest_ms == 0)
        || progress.omissions.contains(&source.source)
    {
        return None;
    }
    let is_named = references.tables.contains(table);
    let described = progress.pins.pin_stored(query, &progress.restarts, source, table, version, is_named).await?;
    Some(SourceSchema {
        source: source.source.clone(),
        kind: source.kind.clone(),
        dialect: source.dialect,
        version: source.version.clone(),
        default_schema: source.default_schema.clone(),
        tables: vec![described],
    })
}
