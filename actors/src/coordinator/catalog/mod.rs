//! The schemas of all sources, refreshed in the background. The catalog is a linked child of the coordinator: if it
//! fails, the coordinator restarts.

mod actor;
pub mod core;
#[cfg(test)]
mod core_test;
mod known;
mod nested;
mod recall;
#[cfg(test)]
mod renew_test;
mod requested;
mod unreadable;
mod views;
mod written;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use async_trait::async_trait;
use greylag_protocol::{
    Epoch, ErrorClass, ErrorCode, MeshError, Result, SourceName,
    messages::control::TableName,
    principal::Principal,
    schema::SourceSchema,
    state::{Changes, ControlState},
    statement::Session,
};
use parking_lot::Mutex;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout, timeout_at},
};

use self::{
    actor::{CatalogActor, CatalogMessage, has_files},
    core::CatalogView,
    views::Expansions,
    written::Overlay,
};
pub use self::{
    known::{narrow_catalog, nothing},
    requested::requested,
    views::list_needed,
};
use crate::{
    NodeCtx,
    policy::port::CurrentSchemas,
    ports::{
        coordinator::KnownSchemas,
        planner::{Catalog, NestedViews, ParsedStatement, References},
    },
};

/// Longest time a statement waits for sources whose schemas are not known yet, whether it uses them or not.
pub const SETTLE_MAX: Duration = Duration::from_millis(1_000);
/// Longest time a statement waits for a source that it needs.
pub const NEEDED_MAX: Duration = Duration::from_millis(2_000);
/// Longest time a statement waits for the first description of a folder or lake.
const FIRST_READ_MAX: Duration = Duration::from_secs(120);
/// Longest wait for the latest declarations from the leader.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Shortest interval between two reads of a source caused by statements that do not match its schema.
const DOUBT_PAUSE: Duration = Duration::from_secs(1);

/// Access to the catalog for statements.
#[derive(Clone)]
pub struct CatalogHandle {
    ctx: Arc<NodeCtx>,
    actor: ActorRef<CatalogMessage>,
    views: watch::Receiver<Arc<CatalogView>>,
    /// When each source was last read because a statement did not match its schema.
    doubted: Arc<Mutex<BTreeMap<SourceName, Instant>>>,
    expansions: Arc<Expansions>,
    overlay: Arc<Overlay>,
}

impl CatalogHandle {
    /// Starts the catalog as a child of `parent`.
    pub async fn spawn(ctx: &Arc<NodeCtx>, parent: ActorCell) -> Result<Self, ActorProcessingErr> {
        let (publish, views) = watch::channel(Arc::new(CatalogView::default()));
        let name = ctx.name("coordinator/catalog");
        let (actor, _) = Actor::spawn_linked(Some(name), CatalogActor, (ctx.clone(), publish), parent).await?;
        Ok(Self {
            ctx: ctx.clone(),
            actor,
            views,
            doubted: Arc::default(),
            expansions: Arc::default(),
            overlay: Arc::default(),
        })
    }

    pub fn is(&self, cell: &ActorCell) -> bool {
        self.actor.get_id() == cell.get_id()
    }

    pub fn view(&self) -> Arc<CatalogView> {
        self.view_with(&Changes::default())
    }

    /// Returns the catalog as a transaction with these changes sees it.
    pub fn view_with(&self, changes: &Changes) -> Arc<CatalogView> {
        let listed = self.views.borrow().clone();
        self.overlay.complete(listed, &self.ctx.mesh.state().written, changes)
    }

    /// Returns the catalog once it has the sources that are declared now, or after a short wait.
    pub async fn await_declared(&self) -> Arc<CatalogView> {
        settled(&mut self.views.clone(), self.ctx.mesh.state().epoch, |_| true).await;
        self.view()
    }

    /// Requests a new read of a source's schema and waits for it.
    pub async fn renew(&self, source: SourceName) {
        let (sender, begun) = oneshot::channel();
        if self.actor.cast(CatalogMessage::Renew(source.clone(), Some(sender))).is_err() {
            return;
        }
        let read = async {
            // Until the actor has taken this very request, the source looks as if its read had ended.
            let _ = begun.await;
            let _ = self.views.clone().wait_for(|view| !view.reading.contains(&source)).await;
        };
        // If this takes longer, the statement is planned with the old tables and fails again.
        let _ = timeout(NEEDED_MAX, read).await;
    }

    /// Has a source's schema read again, unless that is under way.
    pub fn renew_later(&self, source: &SourceName) {
        if !self.view().reading.contains(source) {
            // The catalog may have stopped meanwhile.
            let _ = self.actor.cast(CatalogMessage::Renew(source.clone(), None));
        }
    }

    /// Lists the tables of folders and lakes again, since each new file may be one. Returns these sources.
    async fn look_for_files(&self, may_help: impl Fn(&SourceName) -> bool) -> Vec<SourceName> {
        let state = self.ctx.mesh.state();
        let is_wanted = |name: &&SourceName| may_help(name) && has_files(&state, name);
        let wanted: Vec<SourceName> = state.sources.keys().filter(is_wanted).cloned().collect();
        let look = async |source: &SourceName| {
            let is_first = self.view().is_first_read(source);
            let mut views = self.views.clone();
            // A read that is under way is not interrupted: with many files and many typos, none would end.
            let idle = views.wait_for(|view| !view.reading.contains(source));
            let is_idle = timeout(if is_first { FIRST_READ_MAX } else { NEEDED_MAX }, idle).await.is_ok();
            if is_idle && !is_first {
                self.renew(source.clone()).await;
            }
        };
        futures::future::join_all(wanted.iter().map(look)).await;
        wanted
    }

    /// Ends the back-off of a source whose schema could not be read.
    pub(super) fn retry_read(&self, source: &SourceName) {
        if self.view().failures.contains_key(source) {
            // The catalog may have stopped meanwhile.
            let _ = self.actor.cast(CatalogMessage::Renew(source.clone(), None));
        }
    }

    /// Reads a schema again, at most once in [`DOUBT_PAUSE`], because anybody can send statements that do not match.
    async fn renew_if_due(&self, source: &SourceName) {
        let now = Instant::now();
        let is_due = {
            let mut doubted = self.doubted.lock();
            doubted.retain(|_, read| now.duration_since(*read) < DOUBT_PAUSE);
            doubted.insert(source.clone(), now).is_none()
        };
        if is_due {
            self.renew(source.clone()).await;
        }
    }

    /// Returns the source of a table that differs from `catalog`. This may read schemas again.
    pub async fn changed(&self, catalog: &Catalog, tables: &[TableName]) -> Option<SourceName> {
        for (name, before) in &catalog.sources {
            let of_source: Vec<&TableName> = tables.iter().filter(|table| table.source == name.as_str()).collect();
            if of_source.is_empty() {
                continue;
            }
            self.renew_if_due(name).await;
            let view = self.view();
            let after = view.catalog_with_types.sources.get(name)?;
            let find = |schema: &SourceSchema, table: &TableName| {
                schema.tables.iter().find(|t| t.schema == table.schema && t.name == table.table).cloned()
            };
            if of_source.into_iter().any(|table| find(before, table) != find(after, table)) {
                return Some(name.clone());
            }
        }
        None
    }

    /// Resolves the tables of a statement. If names cannot be resolved, sources that could help are read once more.
    /// This may compute for long: call it where it delays nobody else.
    pub async fn references(&self, statement: &Arc<dyn ParsedStatement>, session: &Session) -> Result<References> {
        let state = self.ctx.mesh.state();
        if state.written.relations.is_empty()
            && session.options.workspace.get_changes().relations.is_empty()
            && statement.list_view_names().is_empty()
        {
            let references = self.resolve_names(statement, session, &NestedViews::new()).await?;
            // The first written relation may have come to this node's knowledge meanwhile.
            if self.ctx.mesh.state().written.relations.is_empty() {
                return Ok(references);
            }
        }
        let references = self.resolve_with_views(statement, session, &AtomicUsize::new(0)).await?;
        if !references.tables.iter().any(|table| state.written.has_relation(table)) {
            return Ok(references);
        }
        // A statement sees what was committed through any node before it. Without a leader, nothing is committed.
        let _ = timeout(CATCH_UP_MAX, self.ctx.mesh.catch_up()).await;
        if self.ctx.mesh.state().written.revision == state.written.revision {
            return Ok(references);
        }
        self.resolve_with_views(statement, session, &AtomicUsize::new(0)).await
    }

    /// Resolves the one table that a statement names, without looking into it if it is a view.
    pub async fn resolve_table(
        &self,
        statement: &Arc<dyn ParsedStatement>,
        session: &Session,
    ) -> Result<Option<TableName>> {
        Ok(self.resolve_names(statement, session, &NestedViews::new()).await?.tables.pop())
    }

    async fn resolve_in(
        &self,
        listed: &Arc<CatalogView>,
        statement: &Arc<dyn ParsedStatement>,
        session: &Session,
        nested: &NestedViews,
    ) -> Result<References> {
        let changes = session.options.workspace.get_changes();
        let view = self.overlay.complete(listed.clone(), &self.ctx.mesh.state().written, &changes);
        known::references(&self.ctx, session, statement, view.choose_catalog(&**statement), nested).await
    }

    async fn resolve_names(
        &self,
        statement: &Arc<dyn ParsedStatement>,
        session: &Session,
        nested: &NestedViews,
    ) -> Result<References> {
        let mut views = self.views.clone();
        let state = self.ctx.mesh.state();
        let concerns = |source: &SourceName| !is_foreign(&state, source, &session.principal, statement.text());
        let mut view = settled(&mut views, state.epoch, concerns).await;
        let mut error = match self.resolve_in(&view, statement, session, nested).await {
            Ok(references) => return Ok(references),
            Err(error) if !may_be_helped(&error) => return Err(error),
            Err(error) => error,
        };
        // The source may just have been declared on another node. Without a leader this is impossible.
        let _ = timeout(CATCH_UP_MAX, self.ctx.mesh.catch_up()).await;
        if self.ctx.mesh.state().written.revision != state.written.revision
            && let Ok(references) = self.resolve_in(&view, statement, session, nested).await
        {
            return Ok(references);
        }
        // An error names one source, and the statement may name new files in several. Each is listed at most once.
        let mut listed: Vec<SourceName> = Vec::new();
        loop {
            // An error names only the first of the sources that are still being read.
            let only = error.source.as_ref().filter(|source| !view.pending.contains(*source));
            let is_named = |name: &SourceName| only.is_none_or(|only| only == name);
            let found = self.look_for_files(|name| concerns(name) && is_named(name) && !listed.contains(name)).await;
            if found.is_empty() {
                break;
            }
            listed.extend(found);
            view = views.borrow_and_update().clone().keep_unavailable(concerns);
            match self.resolve_in(&view, statement, session, nested).await {
                Err(next) if may_be_helped(&next) => error = next,
                outcome => return outcome,
            }
        }
        if view.is_complete() && view.epoch == Some(self.ctx.mesh.state().epoch) {
            return Err(error);
        }
        let (requested, until) = (view.refreshes, Instant::now() + NEEDED_MAX);
        // If the catalog actor has stopped, the view does not change and the wait below times out.
        let _ = self.actor.cast(CatalogMessage::Refresh);
        loop {
            let changed = timeout_at(until, views.changed()).await;
            view = views.borrow_and_update().clone().keep_unavailable(concerns);
            match self.resolve_in(&view, statement, session, nested).await {
                Ok(references) => return Ok(references),
                Err(error) if !may_be_helped(&error) || !matches!(changed, Ok(Ok(()))) => return Err(error),
                Err(error) if view.refreshes > requested && is_final(&view) => return Err(error),
                Err(_) => {}
            }
        }
    }
}

#[async_trait]
impl CurrentSchemas for CatalogHandle {
    async fn read_since(&self, source: &SourceName, epoch: Epoch) -> Option<Arc<SourceSchema>> {
        let mut views = self.views.clone();
        let until = Instant::now() + NEEDED_MAX;
        loop {
            let view = views.borrow_and_update().clone();
            if view.read_at.get(source).is_some_and(|read_at| *read_at >= epoch) {
                return view.catalog_with_types.sources.get(source).cloned();
            }
            if view.failures.contains_key(source) || Instant::now() >= until {
                return None;
            }
            if view.epoch >= Some(epoch) {
                self.renew_later(source);
            }
            timeout_at(until, views.changed()).await.ok()?.ok()?;
        }
    }
}

#[async_trait]
impl KnownSchemas for CatalogHandle {
    async fn recall(&self, source: &SourceName, epoch: Epoch) -> Option<(Arc<SourceSchema>, Epoch)> {
        let view = settled(&mut self.views.clone(), epoch, |_| false).await;
        if view.epoch < Some(epoch) {
            return None;
        }
        let schema = view.catalog_with_types.sources.get(source)?;
        Some((schema.clone(), *view.read_at.get(source)?))
    }
}

/// Whether the source belongs to another organisation than the reader, and the statement does not mention that one.
fn is_foreign(state: &ControlState, source: &SourceName, reader: &Principal, sql: &str) -> bool {
    let Some(owner) = state.find_organisation(source.as_str()) else { return false };
    let is_of_another =
        reader.organisation().is_some_and(|own| own != owner.name && state.organisations.contains_key(own));
    is_of_another && !sql.to_lowercase().contains(&owner.prefix)
}

/// Whether reading the sources again could help.
fn may_be_helped(error: &MeshError) -> bool {
    let unknown = matches!(error.code, ErrorCode::UnknownTable | ErrorCode::UnknownSource);
    unknown || error.class() != ErrorClass::Permanent
}

/// Whether no further schema is expected soon: no source is being read, or waits for an edge or a link to one.
fn is_final(view: &CatalogView) -> bool {
    let hopeful = |(source, error): (&_, &MeshError)| {
        matches!(error.code, ErrorCode::NoEdge | ErrorCode::PeerUnreachable) || view.reading.contains(source)
    };
    view.pending.is_empty() && !view.catalog.unavailable.iter().any(hopeful)
}

async fn settled(
    views: &mut watch::Receiver<Arc<CatalogView>>,
    epoch: Epoch,
    concerns: impl Fn(&SourceName) -> bool + Copy,
) -> Arc<CatalogView> {
    let until = Instant::now() + SETTLE_MAX;
    loop {
        let view = views.borrow_and_update().clone().keep_unavailable(concerns);
        let known = view.epoch >= Some(epoch) && view.pending.is_empty();
        if known || !matches!(timeout_at(until, views.changed()).await, Ok(Ok(()))) {
            return view;
        }
    }
}
