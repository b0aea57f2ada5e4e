//! Makes the rows of `system.materialized_views` and `system.triggers`.
//!
//! INVARIANT: a reader who does not manage a view sees it only if it may know of its table. Such a reader sees no counts
//! or errors, because they are about all rows. Only its managers see a trigger.

use arrow::array::RecordBatch;
use greylag_protocol::{
    Result,
    duration::write_duration,
    state::{ControlState, ResourceId, Schedule},
};

use super::known::Known;
use crate::{
    NodeCtx,
    scheduler::{core::find_due_time, name_slot},
    system_catalog::{
        UnixMs,
        scheduled::{MATERIALIZED_VIEWS, MaterializedViewsRow, TRIGGERS, TriggersRow},
    },
};

pub fn list_views(ctx: &NodeCtx, known: &Known, manages: impl Fn(ResourceId) -> bool) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let mut rows = Vec::new();
    for (subject, schedule) in &state.schedules {
        let Some(view) = state.find_materialized(subject) else { continue };
        let is_managed = manages(ResourceId::View(view.name.clone()));
        if !is_managed && !is_known(known, subject) {
            continue;
        }
        let Some(materialization) = &view.materialized else { continue };
        let Some(storage) = view.name_storage() else { continue };
        let open_began = schedule.open.map(|run| run.began_unix_ms);
        let last_began = schedule.last.as_ref().map(|run| run.began_unix_ms);
        // A due time of 0 stands for "at once".
        let due = find_next_run(&state, subject, schedule).filter(|due| *due > 0);
        let published = schedule.published.as_ref();
        let published_rows = published.map(|publication| publication.stored.rows);
        let capture = published.and_then(|publication| publication.capture.as_ref()).filter(|_| is_managed);
        rows.push(MaterializedViewsRow {
            name: view.name.clone(),
            storage: storage.to_string(),
            refresh_every: materialization.find_interval_ms().map(write_duration),
            incremental_by: materialization.incremental_by.clone(),
            state: name_view_state(schedule),
            node: schedule.open.map(|run| run.node.to_string()),
            started: open_began.or(last_began).map(UnixMs),
            published: published.map(|publication| UnixMs(publication.published_unix_ms)),
            due: due.map(UnixMs),
            version: published.map(|publication| publication.stored.number),
            rows: if is_managed { published_rows } else { None },
            error: if is_managed { write_last_error(schedule) } else { None },
            refresh_at: write_list(&materialization.refresh_at),
            time_zone: materialization.find_zone().write_label(),
            look_back: materialization.look_back.map(|distance| distance.to_string()),
            unique_key: write_list(&materialization.unique_key),
            partition_by: write_list(&materialization.partition_by),
            usable_within: materialization.usable_within_ms.map(write_duration),
            lag_ms: published.and_then(|publication| publication.measure_age_ms(ctx.environment.clock.unix_ms())),
            slot: view.find_follower().filter(|_| is_managed).map(|follower| name_slot(ctx.mesh.id(), follower)),
            wal_bytes: capture.map(|capture| capture.wal_bytes),
            copied: capture.map(|capture| UnixMs(capture.copied_unix_ms)),
            copy_reason: capture.map(|capture| capture.copy_reason.clone()),
        });
    }
    MATERIALIZED_VIEWS.build_batch(rows)
}

fn write_list(items: &[impl ToString]) -> Option<String> {
    let texts: Vec<String> = items.iter().map(ToString::to_string).collect();
    (!texts.is_empty()).then(|| texts.join(", "))
}

fn name_view_state(schedule: &Schedule) -> &'static str {
    if schedule.open.is_some() {
        "running"
    } else if schedule.last.as_ref().is_some_and(|run| run.error.is_some()) {
        "failed"
    } else if schedule.published.is_some() {
        "ready"
    } else {
        "waiting"
    }
}

pub fn list_triggers(ctx: &NodeCtx, manages: impl Fn(ResourceId) -> bool) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let mut rows = Vec::new();
    for (subject, schedule) in &state.schedules {
        let Some((trigger, outbox)) = state.find_trigger(subject) else { continue };
        if !manages(ResourceId::Trigger(trigger.name.clone())) {
            continue;
        }
        // A trigger that is due at once has a check time of 0, so its due time is at most its interval.
        let is_checked = outbox.checked_unix_ms > 0;
        let due = find_next_run(&state, subject, schedule).filter(|due| *due > trigger.every_ms);
        rows.push(TriggersRow {
            name: trigger.name.clone(),
            node: schedule.open.map(|run| run.node.to_string()),
            checked: is_checked.then_some(UnixMs(outbox.checked_unix_ms)),
            due: due.map(UnixMs),
            pending: outbox.pending.len() as u64,
            delivered: outbox.delivered,
            error: write_last_error(schedule),
        });
    }
    TRIGGERS.build_batch(rows)
}

/// Whether the reader may know of the table or view with this full name.
pub(super) fn is_known(known: &Known, name: &str) -> bool {
    known.tables.iter().any(|table| table.name.to_string() == name)
}

/// Finds the time at which the next run is due. There is none while a run is open.
fn find_next_run(state: &ControlState, subject: &str, schedule: &Schedule) -> Option<u64> {
    if schedule.open.is_some() {
        return None;
    }
    find_due_time(state, subject, schedule)
}

fn write_last_error(schedule: &Schedule) -> Option<String> {
    schedule.last.as_ref()?.error.as_ref().map(ToString::to_string)
}
