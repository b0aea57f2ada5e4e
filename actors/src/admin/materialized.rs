//! What administrators do with materialized views beyond what they do with all views.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    ids::RESERVED_NAMES,
    state::{Command, ControlState, Extent, ResourceId, RunCommand, Schedule, View, qualify_view},
    statement::Session,
};
use tokio::time::{sleep, timeout};

use super::done;
use crate::{
    NodeCtx,
    coordinator::statements::TIMEOUT_MAX,
    management::{Manager, recorded::recorded},
    scheduler::{INTERVAL_MS_MIN, erase_table, find_growing},
};

/// Runs do not change the epoch, so nothing announces their end.
const POLL: Duration = Duration::from_millis(50);

/// Checks a planned view, and gives it the only writable source if it names none.
pub(super) fn complete_view(state: &ControlState, view: &mut View) -> Result<()> {
    let (Some(how), Some(query)) = (&mut view.materialized, &view.query) else { return Ok(()) };
    let refuse = |why: &str| Err(MeshError::new(ErrorCode::InvalidResource, format!("view `{}`: {why}", view.name)));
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
    if view.name.starts_with('_') {
        return refuse("a folder whose name begins with `_` is hidden; choose another name");
    }
    if let Some(table) = query.tables.iter().find(|of| of.source == RESERVED_NAMES[0] || state.is_writable(&of.source))
    {
        return refuse(&format!("`{table}` cannot be materialized; other materialized views are read as `views.NAME`"));
    }
    find_growing(&query.columns.0, how.incremental_by.as_deref()).map(drop)
}

/// Deletes the table that a view had `before`, unless it still has that.
pub(super) async fn erase_former_table(ctx: &NodeCtx, before: &ControlState, name: &str, after: Option<&View>) {
    let former = before.views.get(name).and_then(|view| view.value.name_storage());
    if let Some(table) = former.filter(|table| after.and_then(View::name_storage).as_ref() != Some(table)) {
        let last_id = before.schedules.get(&qualify_view(name)).map_or(0, |schedule| schedule.last_id);
        erase_table(ctx, &table, last_id.max(ctx.environment.clock.unix_ms())).await;
    }
}

/// Returns the view's rows after a run that begins after this call, or that run's error. The run outlives the caller.
pub async fn refresh_view(ctx: &Arc<NodeCtx>, session: &Session, name: &str, extent: Extent) -> Result<u64> {
    ctx.mesh.catch_up().await?;
    let subject = qualify_view(name);
    let find_schedule = |state: &ControlState| {
        let schedule = state.find_materialized(&subject).and(state.schedules.get(&subject)).cloned();
        schedule.ok_or_else(|| {
            MeshError::new(ErrorCode::InvalidResource, format!("there is no materialized view `{name}`"))
        })
    };
    let managed = Manager::identify(ctx, session).await.and_then(|of| of.check_id(&ResourceId::View(name.to_owned())));
    let after = managed.and_then(|()| find_schedule(&ctx.mesh.state())).map(|of| of.last_id);
    let request = after
        .clone()
        .map(|after| Command::Run { subject: subject.clone(), command: RunCommand::Request { after, extent } });
    let mesh = ctx.mesh.clone();
    recorded(ctx, session, ("refresh view", name.to_owned()), async move { done(mesh.propose(request?).await?) })
        .await?;
    ctx.mesh.catch_up().await?;
    let after = after?;
    let is_over = |of: &Schedule| {
        let awaits_whole = extent == Extent::Whole && of.requested.max(of.open.map(|run| run.extent)) == Some(extent);
        !awaits_whole && of.last.as_ref().is_some_and(|run| run.id > after)
    };
    let waiting = async {
        loop {
            match find_schedule(&ctx.mesh.state()) {
                Ok(schedule) if !is_over(&schedule) => sleep(POLL).await,
                ended => return ended,
            }
        }
    };
    let ended = timeout(session.options.timeout.unwrap_or(TIMEOUT_MAX), waiting).await;
    let late = |_| MeshError::new(ErrorCode::Deadline, "the refresh goes on; see system.materialized_views");
    let Schedule { last, published, .. } = ended.map_err(late)??;
    last.and_then(|run| run.error).map_or(Ok(published.map_or(0, |of| of.stored.rows)), Err)
}
