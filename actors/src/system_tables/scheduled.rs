//! `system.materialized_views`, `system.contracts` and `system.triggers`. Who does not manage one sees it only if it
//! may list its table, and no counts or errors, which are about all rows.

use arrow::array::RecordBatch;
use greylag_protocol::{Result, duration::write_duration, state::ResourceId};

use super::{
    cells::{Cell, batch},
    known::Known,
};
use crate::{NodeCtx, scheduler::core::find_due_time};

fn is_listed(known: &Known, subject: &str) -> bool {
    known.tables.iter().any(|table| table.name.to_string() == subject)
}

pub fn list_views(ctx: &NodeCtx, known: &Known, manages: impl Fn(ResourceId) -> bool) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let rows = state.schedules.iter().filter_map(|(subject, schedule)| {
        let view = state.find_materialized(subject)?;
        let is_managed = manages(ResourceId::View(view.name.clone()));
        if !is_managed && !is_listed(known, subject) {
            return None;
        }
        let (how, last, published) = (view.materialized.as_ref()?, schedule.last.as_ref(), schedule.published.as_ref());
        let error = last.and_then(|run| run.error.as_ref());
        let shown = match (schedule.open, error, published) {
            (Some(_), ..) => "running",
            (_, Some(_), _) => "failed",
            (.., Some(_)) => "ready",
            (.., None) => "waiting",
        };
        Some(vec![
            view.name.clone().into(),
            view.name_storage()?.to_string().into(),
            how.every_ms.map(write_duration).into(),
            how.incremental_by.clone().into(),
            shown.into(),
            schedule.open.map(|run| run.node.to_string()).into(),
            Cell::from_time(schedule.open.map(|run| run.began_unix_ms).or(last.map(|run| run.began_unix_ms))),
            Cell::from_time(published.map(|of| of.published_unix_ms)),
            Cell::from_time(find_due_time(&state, subject, schedule).filter(|due| *due > 0 && schedule.open.is_none())),
            published.map(|of| of.stored.number).into(),
            published.filter(|_| is_managed).map(|of| of.stored.rows).into(),
            error.filter(|_| is_managed).map(ToString::to_string).into(),
        ])
    });
    batch("materialized_views", rows)
}

pub fn list_promises(ctx: &NodeCtx, known: &Known, manages: impl Fn(ResourceId) -> bool) -> Result<RecordBatch> {
    let (state, now_unix_ms) = (ctx.mesh.state(), ctx.environment.clock.unix_ms());
    let is_managed = |name: &str| manages(ResourceId::Contract(name.to_owned()));
    let rows = state.contracts.iter().filter(|(name, _)| is_managed(name) || is_listed(known, name)).flat_map(
        |(name, contract)| {
            let schedule = state.schedules.get(name);
            contract.value.list_findings(schedule, now_unix_ms).into_iter().map(move |finding| {
                vec![
                    name.clone().into(),
                    contract.value.owner.clone().into(),
                    finding.kind.as_str().into(),
                    finding.name.into(),
                    finding.status.as_str().into(),
                    finding.detail.filter(|_| is_managed(name)).into(),
                    Cell::from_time(schedule.and_then(|of| of.last.as_ref()).map(|run| run.ended_unix_ms)),
                ]
            })
        },
    );
    batch("contracts", rows)
}

pub fn list_triggers(ctx: &NodeCtx, manages: impl Fn(ResourceId) -> bool) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let rows = state.schedules.iter().filter_map(|(subject, schedule)| {
        let (trigger, outbox) =
            state.find_trigger(subject).filter(|(of, _)| manages(ResourceId::Trigger(of.name.clone())))?;
        let due =
            find_due_time(&state, subject, schedule).filter(|due| *due > trigger.every_ms && schedule.open.is_none());
        Some(vec![
            trigger.name.clone().into(),
            schedule.open.map(|run| run.node.to_string()).into(),
            Cell::from_time(Some(outbox.checked_unix_ms).filter(|at| *at > 0)),
            Cell::from_time(due),
            (outbox.pending.len() as u64).into(),
            outbox.delivered.into(),
            schedule.last.as_ref().and_then(|run| run.error.as_ref()).map(ToString::to_string).into(),
        ])
    });
    batch("triggers", rows)
}
