//! Puts the queries of views in the place of their names, and keeps the texts that this gives for short statements.
//!
//! INVARIANT: the views are chosen anew for each statement, by its principal's rights. A kept text is used only for the
//! very views that it was made of.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    num::NonZeroUsize,
    sync::Arc,
};

use greylag_governance::policy::{describe_view, may_be_named};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    level::Level,
    messages::control::TableName,
    state::{ControlState, Versioned, View, Views, qualify_view},
    statement::Session,
    text::zone::Zone,
    wire,
};
use lru::LruCache;
use parking_lot::Mutex;

use super::{
    CatalogHandle,
    known::{is_own, survey},
    requested,
    unreadable::Unreadable,
};
use crate::{
    policy::port::{may_read_stored, visibility_of},
    ports::planner::ParsedStatement,
};

const STATEMENTS_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();
/// Of one statement: readers with other rights get other views.
const EXPANSIONS_MAX: usize = 4;
/// Of a kept statement, as written and expanded, and of the views that it may name. Shared threads work with these.
const TEXT_BYTES_MAX: usize = 4 << 10;
const VIEWS_BYTES_MAX: usize = 16 << 10;

/// By the statement as written.
pub(super) struct Expansions(Mutex<LruCache<String, Expanded>>);

struct Expanded {
    /// Of the state in which the statement may name these views.
    epoch: Epoch,
    named: Views,
    /// The newest first, each with its chosen views.
    texts: Vec<(Views, String)>,
}

impl Default for Expansions {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(STATEMENTS_MAX)))
    }
}

impl Expansions {
    fn find_named(&self, sql: &str, epoch: Epoch) -> Option<Views> {
        self.0.lock().get(sql).filter(|kept| kept.epoch == epoch).map(|kept| kept.named.clone())
    }

    fn find_text(&self, sql: &str, chosen: &Views) -> Option<String> {
        self.0.lock().peek(sql)?.texts.iter().find(|(views, _)| views == chosen).map(|(_, text)| text.clone())
    }

    fn keep_text(&self, sql: &str, epoch: Epoch, named: Views, chosen: Views, text: &str) {
        let is_small = || wire::measure(&named).is_some_and(|bytes| bytes <= VIEWS_BYTES_MAX);
        if named.is_empty() || sql.len().max(text.len()) > TEXT_BYTES_MAX || !is_small() {
            return;
        }
        let mut all = self.0.lock();
        let others = all.pop(sql).into_iter().flat_map(|kept| kept.texts).filter(|(views, _)| *views != chosen);
        let mut texts: Vec<_> = others.take(EXPANSIONS_MAX - 1).collect();
        texts.insert(0, (chosen, text.to_owned()));
        all.put(sql.to_owned(), Expanded { epoch, named, texts });
    }
}

impl CatalogHandle {
    /// Parses a statement with the queries of its views in the place of their names.
    pub async fn parse_with_views(&self, session: &Session, sql: &str) -> Result<Arc<dyn ParsedStatement>> {
        let (state, engine) = (self.ctx.mesh.state(), &self.ctx.engine);
        let named = list_named_views(&state.views, sql);
        let chosen = self.choose_views(&state, session, named.clone()).await?;
        let expanded = if chosen.is_empty() { None } else { engine.expand(sql, &chosen)? };
        let text = expanded.as_deref().unwrap_or(sql);
        self.expansions.keep_text(sql, state.epoch, named, chosen, text);
        engine.parse(text)
    }

    /// The text that [`Self::parse_with_views`] would parse. `None` if it is not known, and may be much longer.
    pub async fn expand_briefly<'a>(&self, session: &Session, sql: &'a str) -> Result<Option<Cow<'a, str>>> {
        let state = self.ctx.mesh.state();
        if !may_name_view(&state.views, sql) {
            return Ok(Some(sql.into()));
        }
        let Some(named) = self.expansions.find_named(sql, state.epoch) else { return Ok(None) };
        let chosen = Box::pin(self.choose_views(&state, session, named)).await?;
        Ok(self.expansions.find_text(sql, &chosen).map(Cow::from))
    }

    /// To a principal that may not know of all inputs of a view it is as if the view did not exist. One that may not
    /// read a materialized view's table gets its query. A view that is to be nested is returned without its text.
    async fn choose_views(&self, state: &ControlState, session: &Session, mut views: Views) -> Result<Views> {
        views.retain(|name, _| state.shows_view(name, &session.principal));
        let mut inputs = BTreeMap::new();
        for (name, Versioned { value: view, .. }) in &mut views {
            if view.sharing.is_none() && self.choose_storage(state, session, view).await? {
                continue;
            }
            inputs.insert(name.clone(), list_needed(state, view));
            let has_own_zone = find_own_zone(state, session, view).is_some();
            let is_withheld = check_query_served(state, view).is_err();
            if (view.sharing.is_some() || may_be_named(state, view) || has_own_zone || is_withheld)
                && let Some(query) = &mut view.query
            {
                query.text.clear();
            }
        }
        let (known, unreadable) =
            self.survey_inputs(state, session, inputs.values().flatten().cloned().collect()).await?;
        views.retain(|name, _| inputs.get(name).is_none_or(|needed| needed.is_subset(&known)));
        // The binder checks all of the scheduler's text like that of a view.
        if state.level >= Level::GOVERNANCE && !session.principal.is_scheduler_at(&session.gateway) {
            let unstored = views.values_mut().filter(|view| inputs.contains_key(&view.value.name));
            let queries = unstored.filter_map(|view| view.value.query.as_mut());
            queries.filter(|query| unreadable.may_change(&query.text)).for_each(|query| query.text.clear());
        }
        Ok(views)
    }

    /// Whether the principal may name a view with its schema. That way, a shared view is also open to other
    /// organisations.
    pub(super) async fn shows_nested(&self, state: &ControlState, session: &Session, view: &View) -> Result<bool> {
        if state.level < Level::GOVERNANCE
            || (view.sharing.is_none() && !state.shows_view(&view.name, &session.principal))
        {
            return Ok(false);
        }
        let needed = list_needed(state, view);
        let (known, _) = self.survey_inputs(state, session, needed.clone()).await?;
        Ok(known == needed)
    }

    /// Points a materialized view at its table if the principal may read that, and says whether it has.
    pub(super) async fn choose_storage(
        &self,
        state: &ControlState,
        session: &Session,
        view: &mut View,
    ) -> Result<bool> {
        if view.name_storage().is_some_and(|table| session.options.own_versions.contains_key(&table)) {
            point_at_storage(view);
            return Ok(true);
        }
        let published = view
            .name_storage()
            .filter(|table| state.is_writable(&table.source) && state.find_publication(table).is_some());
        let Some(table) = published else { return Ok(false) };
        let may_read = may_read_stored(&self.ctx, session, table).await?;
        if may_read {
            point_at_storage(view);
        }
        Ok(may_read)
    }

    /// Returns those of the tables and views that the principal may know of, and the columns that it may not read.
    async fn survey_inputs(
        &self,
        state: &ControlState,
        session: &Session,
        names: BTreeSet<TableName>,
    ) -> Result<(BTreeSet<TableName>, Unreadable)> {
        let mut unreadable = Unreadable::default();
        let is_admin = session.principal.is_admin();
        let has_forbid = || state.governance.policies.values().any(|policy| policy.text.contains("forbid"));
        if names.is_empty() || (is_admin && !has_forbid()) {
            return Ok((names, unreadable));
        }
        let catalog = &self.view().catalog_with_types;
        let mut views = Vec::new();
        let mut tables = Vec::new();
        for name in &names {
            if name.is_view() {
                views.extend(state.views.get(&name.table).map(|view| describe_view(&view.value)));
            } else if is_own(name) {
                tables.push(name.clone());
            } else if let Ok(described) = requested(name, catalog) {
                unreadable.is_incomplete |= described.columns.0.fields().is_empty() && has_forbid();
                tables.push(described.table);
            }
        }
        let mut answers = survey(&self.ctx, session, &tables, catalog).await?;
        let of_views = visibility_of(&self.ctx, session, &views).await?;
        answers.extend(views.into_iter().map(|view| view.table).zip(of_views));
        answers.retain(|(_, visibility)| visibility.known());
        answers.iter().for_each(|(_, visibility)| unreadable.add(visibility));
        let known = if is_admin { names } else { answers.into_iter().map(|(name, _)| name).collect() };
        Ok((known, unreadable))
    }
}

/// Lists the tables and views that a reader has to know of in order to know of this view.
pub fn list_needed(state: &ControlState, view: &View) -> BTreeSet<TableName> {
    if view.sharing.is_some() {
        return [view.name_table()].into();
    }
    let mut needed = view.list_inputs(&state.views);
    needed.extend(may_be_named(state, view).then(|| view.name_table()));
    needed
}

/// Returns the zone in which a materialized view is computed, unless that is the session's.
pub(super) fn find_own_zone(state: &ControlState, session: &Session, view: &View) -> Option<Zone> {
    let zone = view.materialized.as_ref()?.find_zone();
    (state.level >= Level::GOVERNANCE && zone != session.options.find_zone()).then_some(zone)
}

/// Fails if the query of a materialized view must not run in place of its table. Nothing checks the rows of that query,
/// so it is served only while the view's last refresh has found that they keep its contract.
pub(super) fn check_query_served(state: &ControlState, view: &View) -> Result<()> {
    if view.materialized.is_none() || state.level < Level::GOVERNANCE {
        return Ok(());
    }
    let subject = qualify_view(&view.name);
    if !state.contracts.get(&subject).is_some_and(|contract| contract.value.guards_rows()) {
        return Ok(());
    }
    let schedule = state.schedules.get(&subject);
    let last_error = schedule.and_then(|schedule| schedule.last.as_ref()?.error.as_ref());
    let why = if last_error.is_some_and(|error| error.code == ErrorCode::ContractBreached) {
        "its last refresh has breached its contract"
    } else if schedule.is_none_or(|schedule| schedule.published.is_none()) {
        "no refresh has checked its contract yet"
    } else {
        return Ok(());
    };
    Err(MeshError::new(ErrorCode::ContractBreached, format!("the view `{}` cannot be read: {why}", view.name)))
}

/// Makes a materialized view read its table in place of its query.
fn point_at_storage(view: &mut View) {
    if let (Some(TableName { source, schema, table }), Some(query)) = (view.name_storage(), &mut view.query) {
        query.text = format!("SELECT * FROM \"{source}\".\"{schema}\".\"{table}\"");
        query.tables.clear();
    }
}

fn may_name_view(views: &Views, sql: &str) -> bool {
    !views.is_empty() && {
        let text = sql.to_lowercase();
        views.keys().any(|name| text.contains(name.as_str()))
    }
}

/// Views that the text may name, and those that they use.
fn list_named_views(views: &Views, sql: &str) -> Views {
    if views.is_empty() {
        return Views::new();
    }
    let text = sql.to_lowercase();
    let mut named: Views =
        views.iter().filter(|(name, _)| text.contains(name.as_str())).map(|(n, v)| (n.clone(), v.clone())).collect();
    let mut open: Vec<String> = named.keys().cloned().collect();
    while let Some(name) = open.pop() {
        let Some(query) = views.get(&name).and_then(|view| view.value.query.as_ref()) else { continue };
        for (name, view) in views.iter().filter(|(name, _)| query.uses(name)) {
            if named.insert(name.clone(), view.clone()).is_none() {
                open.push(name.clone());
            }
        }
    }
    named
}
