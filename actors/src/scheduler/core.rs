//! Decides when a run is due, and which coordinator claims it. Pure.

use std::collections::BTreeSet;

use greylag_protocol::{
    NodeId,
    state::{ControlState, EndedRun, Outbox, PENDING_MAX, Role, RunCommand, Schedule, Trigger, View, qualify_view},
};

/// Until a run that has failed for a passing reason is repeated, at most.
const RETRY_MS: u64 = 60_000;
/// Between two attempts to deliver a firing.
const REDELIVERY_MS: [u64; 2] = [1_000, 300_000];

/// What this node should claim now, the longest overdue first. It includes its own open runs, which a restart has lost.
pub fn list_claims(state: &ControlState, node: NodeId, now_unix_ms: u64) -> Vec<(String, RunCommand)> {
    let mut nodes = state.live_holders(&Role::Coordinator);
    nodes.retain(|node| !state.draining.contains(node));
    let mut claims = Vec::new();
    for (at, (subject, schedule)) in state.schedules.iter().enumerate() {
        let holder = schedule.open.map(|run| run.node).filter(|holder| nodes.contains(holder));
        if holder.or_else(|| nodes.get(at % nodes.len().max(1)).copied()) != Some(node) {
            continue;
        }
        let due = if schedule.open.is_some() { Some(0) } else { find_due_time(state, subject, schedule) };
        if let Some(due) = due.filter(|due| *due <= now_unix_ms)
            && (schedule.open.is_some() || !awaits_upstream(state, subject, schedule, now_unix_ms))
        {
            let claim = RunCommand::Claim {
                after: schedule.last_id,
                claims: schedule.open.map_or(0, |run| run.claims),
                node,
                now_unix_ms,
            };
            claims.push((due, subject.clone(), claim));
        }
    }
    claims.sort_by_key(|(due, ..)| *due);
    claims.into_iter().map(|(_, subject, claim)| (subject, claim)).collect()
}

/// `None` if only a request or a view that it reads can make it due. Missed times are not made up for.
pub fn find_due_time(state: &ControlState, subject: &str, schedule: &Schedule) -> Option<u64> {
    let Some(last) = schedule.last.as_ref().filter(|_| schedule.requested.is_none()) else { return Some(0) };
    if let Some((trigger, outbox)) = state.find_trigger(subject) {
        return find_trigger_time(trigger, outbox, last);
    }
    let every_ms = match state.find_materialized(subject) {
        Some(view) => view.materialized.as_ref()?.every_ms,
        None => Some(state.contracts.get(subject)?.value.every_ms),
    };
    // A contract may be declared before its table.
    let is_passing = last
        .error
        .as_ref()
        .is_some_and(|error| super::is_passing(error) || error.code == greylag_protocol::ErrorCode::UnknownTable);
    let follows = every_ms.is_none() || schedule.published.is_none();
    let upstream = if follows { list_upstream(state, subject) } else { Vec::new() };
    let published = upstream.into_iter().filter_map(|(_, of)| of.published.as_ref());
    let newer = published.filter(|of| of.sequence > schedule.sequence).map(|_| last.ended_unix_ms);
    newer
        .chain(every_ms.map(|ms| last.began_unix_ms + ms))
        .chain(is_passing.then_some(last.ended_unix_ms + RETRY_MS))
        .min()
}

/// A delivery is repeated after as long as its firing has waited already: exponential backoff, without a counter.
fn find_trigger_time(trigger: &Trigger, outbox: &Outbox, last: &EndedRun) -> Option<u64> {
    let ([least, most], ended) = (REDELIVERY_MS, last.ended_unix_ms);
    let delivery = outbox.pending.first().map(|of| ended + ended.saturating_sub(of.at_unix_ms).clamp(least, most));
    let check = match outbox.checked_unix_ms.saturating_add(trigger.every_ms) {
        due if last.error.is_some() && due <= last.began_unix_ms => ended + trigger.every_ms.min(RETRY_MS),
        due => due,
    };
    (outbox.pending.len() < PENDING_MAX).then_some(check).into_iter().chain(delivery).min()
}

/// Waits for views that it reads and that are about to run, unless they have news already: so a slow one starves
/// nobody.
fn awaits_upstream(state: &ControlState, subject: &str, own: &Schedule, now_unix_ms: u64) -> bool {
    list_upstream(state, subject).into_iter().any(|(name, of)| {
        let has_news = of.last.as_ref().is_some_and(|run| run.error.is_some())
            || of.published.as_ref().is_some_and(|of| of.sequence > own.sequence);
        !has_news && (of.open.is_some() || find_due_time(state, name, of).is_some_and(|due| due <= now_unix_ms))
    })
}

/// The materialized views that one reads: directly, or through plain views.
pub fn list_upstream<'a>(state: &'a ControlState, subject: &str) -> Vec<(&'a String, &'a Schedule)> {
    let (mut open, mut seen, mut found) =
        (Vec::from_iter(state.find_materialized(subject)), BTreeSet::new(), Vec::new());
    while let Some(query) = open.pop().and_then(|view: &View| view.query.as_ref()) {
        let views = state.views.values().map(|view| &view.value).take_while(|_| query.depth > 1);
        for view in views.filter(|view| query.uses(&view.name) && seen.insert(&view.name)) {
            match view.materialized {
                Some(_) => found.extend(state.schedules.get_key_value(&qualify_view(&view.name))),
                None => open.push(view),
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::datatypes::Schema;
    use greylag_protocol::{
        ErrorCode, MeshError,
        state::{Extent, Materialization, Publication, Versioned, ViewQuery},
    };

    use super::*;

    /// `up` refreshes every ten minutes; `down` follows it through the plain view `between`. Both ran at 1000.
    fn build_pipeline() -> ControlState {
        let mut state = ControlState::default();
        for (name, reads, every_ms) in
            [("up", "", Some(Some(600_000))), ("between", "up", None), ("down", "between", Some(None))]
        {
            let query = Some(ViewQuery {
                text: format!(r#""views"."{reads}""#),
                tables: Vec::new(),
                depth: 2,
                columns: Schema::empty().into(),
            });
            let materialized = every_ms.map(|every_ms| Materialization { every_ms, ..Materialization::default() });
            let value = View {
                name: name.into(),
                sql: String::new(),
                description: None,
                measures: [].into(),
                query,
                materialized,
            };
            state.views.insert(name.into(), Versioned { version: 1, value });
            let last = Some(EndedRun {
                id: 1000,
                began_unix_ms: 1000,
                ended_unix_ms: 1500,
                error: None,
                findings: Vec::new(),
            });
            state.schedules.extend(every_ms.map(|_| {
                (qualify_view(name), Schedule { last, published: Some(Publication::default()), ..Schedule::default() })
            }));
        }
        state
    }

    fn fail(schedule: &mut Schedule, code: ErrorCode) {
        schedule.last.as_mut().unwrap().error = Some(MeshError::new(code, ""));
    }

    #[test]
    fn a_view_is_due_by_its_interval_or_after_what_it_reads() {
        let [up, down] = ["up", "down"].map(qualify_view);
        // What happens to `up`; when each is due; whether `down` would wait at 2000.
        for (change, due, waits) in [
            ((|_| ()) as fn(&mut Schedule), [Some(601_000), None], false),
            (|up| up.requested = Some(Extent::Whole), [Some(0), None], true),
            (|up| up.published.as_mut().unwrap().sequence = 1, [Some(601_000), Some(1500)], false),
            (|up| fail(up, ErrorCode::NoEdge), [Some(61_500), None], false),
            (|up| fail(up, ErrorCode::ContractBreached), [Some(601_000), None], false),
            (|up| *up = Schedule::default(), [Some(0), None], true),
        ] {
            let mut state = build_pipeline();
            change(state.schedules.get_mut(&up).unwrap());
            assert_eq!([&up, &down].map(|name| find_due_time(&state, name, &state.schedules[name])), due);
            assert_eq!(awaits_upstream(&state, &down, &state.schedules[&down], 2000), waits, "{due:?}");
        }
    }
}
