//! Resolves the views that a statement reads as tables: shared ones, those that policies name, those that
//! `unreadable` finds, materialized ones whose query runs in a time zone of its own, and those of writable sources.
//!
//! INVARIANT: a view that the reader may not know of is not nested, so its name fails like that of no view.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use futures::future::BoxFuture;
use greylag_cluster::environment::Cores;
use greylag_governance::policy::describe_view;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    claims::Claims,
    messages::control::TableName,
    state::{ControlState, Versioned, View},
    statement::Session,
    workspace::Workspace,
};

use super::{
    CatalogHandle,
    known::narrow_catalog,
    requested::requested,
    views::{check_query_served, find_own_zone},
};
use crate::{
    policy::port::{find_view_owner, is_private, report_ended_sharing},
    ports::planner::{Catalog, NestedView, NestedViews, ParsedStatement, References, name_nested_view},
    task::computed,
};

/// Most nested views of one statement, also within each other.
const NESTED_MAX: usize = 256;

impl CatalogHandle {
    /// `count` is the number of views that the outermost statement has nested so far.
    pub(super) fn resolve_with_views<'a>(
        &'a self,
        statement: &'a Arc<dyn ParsedStatement>,
        session: &'a Session,
        count: &'a AtomicUsize,
    ) -> BoxFuture<'a, Result<References>> {
        Box::pin(async move {
            let state = self.ctx.mesh.state();
            let mut views = NestedViews::new();
            for name in statement.list_view_names() {
                if let Some(stored) = state.views.get(&name)
                    && self.shows_nested(&state, session, &stored.value).await?
                {
                    count_view(count)?;
                    views.insert(name, Arc::new(self.nest_view(&state, session, stored, count).await?));
                }
            }
            let mut references = self.resolve_names(statement, session, &views).await?;
            if self.nest_written_views(&references, session, count, &mut views).await? {
                references.catalog = Arc::new(Catalog { views: views.clone(), ..Catalog::clone(&references.catalog) });
            }
            let within = views.values().flat_map(|view| &view.query.tables);
            let tables: BTreeSet<TableName> = references.tables.iter().chain(within).cloned().collect();
            if tables.iter().any(|table| requested(table, &references.catalog).is_err()) {
                // The reader's catalog lacks what only the views read.
                let sources = narrow_catalog(
                    &self.view_with(&session.options.workspace.get_changes()).catalog_with_types,
                    &tables,
                )
                .sources;
                references.catalog = Arc::new(Catalog { sources, ..Catalog::clone(&references.catalog) });
            }
            Ok(References { tables: tables.into_iter().collect(), ..references })
        })
    }

    /// Adds the views of writable sources that a statement names, and returns whether there are any. Their queries have
    /// the reader's rights.
    async fn nest_written_views(
        &self,
        references: &References,
        session: &Session,
        count: &AtomicUsize,
        views: &mut NestedViews,
    ) -> Result<bool> {
        let state = self.ctx.mesh.state();
        let changes = session.options.workspace.get_changes();
        let before = views.len();
        for name in &references.tables {
            let view = state.written.view_with(&changes).find_relation(name).filter(|found| found.storage.is_none());
            let Some((view, query)) = view.and_then(|view| Some((view, view.query.as_ref()?))) else { continue };
            count_view(count)?;
            let (catalog, own_session, text) = (self.clone(), session.clone(), query.text.clone());
            let parsing = async move { catalog.parse_with_views(&own_session, &text).await };
            let statement = computed(&self.ctx.computing, Cores::One, "parsing", (), parsing).await?;
            let query =
                self.resolve_with_views(&statement, session, count).await.map_err(|error| match error.code {
                    // The error would name an input that the reader may not know of.
                    ErrorCode::UnknownTable => {
                        MeshError::new(error.code, format!("an input of the view `{name}` is not known"))
                    }
                    _ => error,
                })?;
            let nested = NestedView::new(requested(name, &references.catalog)?, view.stamp, query);
            views.insert(name_nested_view(name), Arc::new(nested));
        }
        Ok(views.len() > before)
    }

    async fn nest_view(
        &self,
        state: &ControlState,
        reader: &Session,
        stored: &Versioned<View>,
        count: &AtomicUsize,
    ) -> Result<NestedView> {
        let mut view = stored.value.clone();
        let described = describe_view(&view);
        let zone = find_own_zone(state, reader, &view);
        if view.sharing.is_none() {
            check_query_served(state, &view)?;
            let mut nested =
                NestedView::new(described, stored.version, self.resolve_query(&view, reader, count).await?);
            nested.zone = zone;
            return Ok(nested);
        }
        let principal = find_view_owner(&self.ctx, state, &view).await?;
        self.look_for_inputs(&view).await;
        let mut owner = Session { principal, claims: Claims::default(), ..reader.clone() };
        owner.options.workspace = Workspace::default();
        let is_stored = self.choose_storage(state, &owner, &mut view).await?;
        if !is_stored {
            check_query_served(state, &view)?;
        }
        let query = self.resolve_query(&view, &owner, count).await.map_err(|error| match error.code {
            ErrorCode::UnknownTable => report_ended_sharing(&view.name),
            ErrorCode::NoEdge => {
                MeshError::new(error.code, format!("an input of the view `{}` cannot be read at the moment", view.name))
            }
            _ => error,
        })?;
        if query.tables.iter().any(|table| is_private(state, table)) {
            return Err(report_ended_sharing(&view.name));
        }
        let mut nested = NestedView::new(described, stored.version, query);
        nested.owner = Some(owner.principal);
        nested.is_stored = is_stored;
        nested.zone = zone.filter(|_| !is_stored);
        Ok(nested)
    }

    /// The coordinator that has stored a view may know of tables that this one has not seen yet.
    async fn look_for_inputs(&self, view: &View) {
        let catalog = self.view().catalog_with_types.clone();
        for source in catalog.sources.keys() {
            let mut inputs = view.query.iter().flat_map(|query| &query.tables);
            if inputs.any(|table| table.source == source.as_str() && requested(table, &catalog).is_err()) {
                self.renew_if_due(source).await;
            }
        }
    }

    async fn resolve_query(&self, view: &View, session: &Session, count: &AtomicUsize) -> Result<References> {
        let statement = self.parse_with_views(session, view.query.as_ref().map_or("", |query| &query.text)).await?;
        self.resolve_with_views(&statement, session, count).await
    }
}

fn count_view(count: &AtomicUsize) -> Result<()> {
    if count.fetch_add(1, Ordering::Relaxed) >= NESTED_MAX {
        return Err(MeshError::unsupported(format!(
            "a statement can read at most {NESTED_MAX} views that are shared, have policies or lie in a writable source"
        )));
    }
    Ok(())
}
