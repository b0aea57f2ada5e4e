//! The administration that materialized views need beyond that of plain views: choosing their source, deleting their
//! tables, and `REFRESH`.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    ids::RESERVED_NAMES,
    level::Level,
    messages::{capture::CaptureRequest, control::TableName},
    state::{Command, ControlState, Extent, MAIN_SCHEMA, ResourceId, RunCommand, Schedule, View, qualify_view},
    statement::Session,
};
use tokio::time::{sleep, timeout};

use super::{done, draft::QueryChecker};
use crate::{
    NodeCtx,
    audit::AuditSubject,
    coordinator::{edges::capture_table, statements::TIMEOUT_MAX},
    management::{Manager, recorded::recorded},
    scheduler::{INTERVAL_MS_MIN, choose_key, describe_followed, erase_table, find_growing, sweep_source},
};

/// How often `REFRESH` looks whether its run has ended. Runs do not change the epoch, so nothing announces their end.
const POLL: Duration = Duration::from_millis(50);
/// Time limit for asking a database whether one of its tables can be followed.
const CHECK_MAX: Duration = Duration::from_secs(10);

/// Checks a planned view, and gives it the only writable source if it names none.
pub(super) fn complete_view(state: &ControlState, view: &mut View) -> Result<()> {
    let shared = view.list_used(&state.views).into_iter().find(|used| used.sharing.is_some());
    let (Some(how), Some(query)) = (&mut view.materialized, &view.query) else { return Ok(()) };
    let refuse = |why: &str| Err(MeshError::invalid_resource(format!("view `{}`: {why}", view.name)));
    if let Some(shared) = shared {
        return refuse(&format!(
            "its rows would outlast the sharing of `{}`; materialize that view instead",
            shared.name
        ));
    }
    how.set_zone(how.find_zone());
    // An organisation can read and change the files of its sources.
    let is_fit =
        |name: &str| state.is_writable(name) && state.find_organisation(name) == state.find_organisation(&view.name);
    let writable: Vec<_> = state.sources.values().filter(|source| is_fit(source.spec.name.as_str())).collect();
    match (how.source.as_str(), &writable[..]) {
        ("", [only]) => how.source = only.spec.name.to_string(),
        ("", [_, ..]) => return refuse("several sources are writable; choose one with `IN source`"),
        (name, _) if is_fit(name) => {}
        _ => return refuse("it can be stored only in a `delta` source of the same owner with `writable: true`"),
    }
    if how.every_ms.is_some_and(|ms| ms < INTERVAL_MS_MIN) {
        return refuse("it can be refreshed at most every second");
    }
    let storage = TableName { source: how.source.clone(), schema: MAIN_SCHEMA.to_owned(), table: view.name.clone() };
    if state.written.has_relation(&storage) {
        return refuse(&format!("a statement has created `{storage}`, whose name its rows would need"));
    }
    if view.name.starts_with('_') {
        return refuse("a folder whose name begins with `_` is hidden; choose another name");
    }
    let is_unfit_input = |table: &&TableName| table.source == RESERVED_NAMES[0] || state.is_writable(&table.source);
    if let Some(table) = query.tables.iter().find(is_unfit_input) {
        return refuse(&format!("`{table}` cannot be materialized; other materialized views are read as `views.NAME`"));
    }
    if let Some(table) = query.tables.iter().find(|table| state.find_role_source(&table.source).is_some()) {
        return refuse(&format!(
            "`{table}` cannot be materialized: with `user_role` its rows depend on who reads them"
        ));
    }
    if how.usable_within_ms.is_some_and(|ms| ms < INTERVAL_MS_MIN) {
        return refuse("USABLE WITHIN needs at least 1 second");
    }
    if how.following.is_some() {
        if how.incremental_by.is_some() || !how.unique_key.is_empty() || !how.refresh_at.is_empty() {
            return refuse("FOLLOW goes with none of INCREMENTAL BY, UNIQUE KEY and REFRESH AT");
        }
        let is_own_database = |table: &TableName| {
            let mut sources = state.sources.values().map(|source| &source.spec);
            sources.any(|source| source.name.as_str() == table.source && source.kind == "postgres")
                && state.find_organisation(&table.source) == state.find_organisation(&view.name)
        };
        if query.depth > 1 || !matches!(&query.tables[..], [only] if is_own_database(only)) {
            return refuse("FOLLOW needs one table of a `postgres` source of the same owner");
        }
    }
    find_growing(&query.columns.0, how)?;
    choose_key(&query.columns.0, how, None).map(drop)
}

/// Refuses an incremental view whose increments would give other rows than its query. One that is stored like this
/// already can be applied again, and is refreshed in full.
pub(super) async fn check_increments(checker: &QueryChecker, state: &ControlState, view: &View) -> Result<()> {
    let (Some(how), Some(query)) = (&view.materialized, &view.query) else { return Ok(()) };
    let Some(growing) = find_growing(&query.columns.0, how)? else { return Ok(()) };
    let stored = state.views.get(&view.name).map(|stored| &stored.value).filter(|stored| stored.sql == view.sql);
    if stored.and_then(|stored| stored.materialized.as_ref()).is_some_and(|stored| stored.has_same_rows(how)) {
        return Ok(());
    }
    let Some(growth) = checker.trace_growth(query.text.clone(), state.views.clone(), growing).await? else {
        return Ok(());
    };
    choose_key(&query.columns.0, how, Some((growing, &growth))).map(drop)
}

/// Refuses a view that cannot follow its table. If its source is away, or is only being declared, the first refresh does.
pub(super) async fn check_following(checker: &QueryChecker, state: &ControlState, view: &View) -> Result<()> {
    let ctx = &checker.coordinator.ctx;
    let (Some(follower), Some(query)) = (view.find_follower(), &view.query) else { return Ok(()) };
    let stored = state.views.get(&view.name).map(|stored| &stored.value);
    if stored.is_some_and(|stored| stored.sql == view.sql && stored.find_follower().is_some()) {
        return Ok(());
    }
    let Some(lineage) = checker.trace_lineage(query.text.clone(), state.views.clone()).await? else { return Ok(()) };
    let table = describe_followed(ctx.mesh.id(), follower, &lineage, &checker.get_catalog().catalog)?;
    let source = SourceName::new(&follower.table.source)?;
    let find_spec = |state: &ControlState| state.sources.get(&source).map(|declared| declared.spec.clone());
    if find_spec(state) != find_spec(&ctx.mesh.state()) {
        return Ok(());
    }
    match capture_table(ctx, &source, &CaptureRequest::Check(table), CHECK_MAX).await {
        Err(error) if error.code == ErrorCode::InvalidResource => Err(error),
        _ => Ok(()),
    }
}

/// Gives a view that a statement declares without a time zone that of the session.
pub(super) fn adopt_zone(state: &ControlState, session: &Session, view: &mut View) {
    if let Some(how) = view.materialized.as_mut().filter(|how| how.time_zone.is_none())
        && state.level >= Level::WRITES
    {
        how.set_zone(session.options.find_zone());
    }
}

/// Deletes the table that a view had in the state `before`, unless the view is still stored in it. The same goes for its
/// replication slot.
pub(super) async fn erase_former_table(ctx: &NodeCtx, before: &ControlState, name: &str, after: Option<&View>) {
    let followed = before.views.get(name).and_then(|view| view.value.find_follower());
    if let Some(source) = followed.and_then(|follower| SourceName::new(&follower.table.source).ok())
        && ctx.mesh.catch_up().await.is_ok()
    {
        // If this fails, the coordinator that keeps the slots drops it.
        let _ = sweep_source(ctx, &ctx.mesh.state(), &source).await;
    }
    let former = before.views.get(name).and_then(|view| view.value.name_storage());
    if let Some(table) = former.filter(|table| after.and_then(View::name_storage).as_ref() != Some(table)) {
        let last_id = before.schedules.get(&qualify_view(name)).map_or(0, |schedule| schedule.last_id);
        erase_table(ctx, &table, last_id.max(ctx.environment.clock.unix_ms())).await;
    }
}

/// Requests a refresh, waits for a run that begins after this call, and returns the view's row count or that run's
/// error. The run goes on if the caller leaves.
pub async fn refresh_view(ctx: &Arc<NodeCtx>, session: &Session, name: &str, extent: Extent) -> Result<u64> {
    ctx.mesh.catch_up().await?;
    let after = request_refresh(ctx, session, name, extent).await?;
    ctx.mesh.catch_up().await?;
    let time_limit = session.options.timeout.unwrap_or(TIMEOUT_MAX);
    let Ok(ended) = timeout(time_limit, await_refresh(ctx, name, after, extent)).await else {
        return Err(MeshError::new(ErrorCode::Deadline, "the refresh goes on; see system.materialized_views"));
    };
    let Schedule { last, published, .. } = ended?;
    if let Some(error) = last.and_then(|run| run.error) {
        return Err(error);
    }
    Ok(published.map_or(0, |published| published.stored.rows))
}

/// Proposes the request, and returns the id of the last run before it.
async fn request_refresh(ctx: &Arc<NodeCtx>, session: &Session, name: &str, extent: Extent) -> Result<u64> {
    let last_run = find_last_run(ctx, session, name).await;
    let mesh = ctx.mesh.clone();
    let subject = qualify_view(name);
    recorded(ctx, session, AuditSubject::new("refresh view", name), async move {
        // A refusal is raised only here, so that the audit log records it.
        let after = last_run?;
        done(mesh.propose(Command::Run { subject, command: RunCommand::Request { after, extent } }).await?)?;
        Ok(after)
    })
    .await
}

/// Checks that the session may manage the view, and returns the id of the view's last run.
async fn find_last_run(ctx: &NodeCtx, session: &Session, name: &str) -> Result<u64> {
    Manager::identify(ctx, session).await?.check_id(&ResourceId::View(name.to_owned()))?;
    Ok(find_schedule(&ctx.mesh.state(), name)?.last_id)
}

/// Returns the view's schedule once a run with an id above `after` has ended, and no requested full refresh is left.
async fn await_refresh(ctx: &NodeCtx, name: &str, after: u64, extent: Extent) -> Result<Schedule> {
    loop {
        let schedule = find_schedule(&ctx.mesh.state(), name)?;
        let outstanding = schedule.requested.max(schedule.open.map(|run| run.extent));
        let awaits_whole = extent == Extent::Whole && outstanding == Some(Extent::Whole);
        if !awaits_whole && schedule.last.as_ref().is_some_and(|run| run.id > after) {
            return Ok(schedule);
        }
        sleep(POLL).await;
    }
}

fn find_schedule(state: &ControlState, name: &str) -> Result<Schedule> {
    let subject = qualify_view(name);
    match state.schedules.get(&subject) {
        Some(schedule) if state.find_materialized(&subject).is_some() => Ok(schedule.clone()),
        _ => Err(MeshError::invalid_resource(format!("there is no materialized view `{name}`"))),
    }
}
