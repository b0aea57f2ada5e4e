//! Opens and ends scheduled runs. A command that has lost a race changes nothing: its proposer reads the state to learn
//! whose run it is.

use greylag_protocol::{
    MeshError, Result,
    level::Level,
    state::{
        ControlState, EndedRun, Extent, OpenRun, Publication, Resource, ResourceId, RunCommand, View,
        name_trigger_subject, qualify_view,
    },
    wire,
};

use super::triggers::update_outbox;

/// Of the inputs and findings of all schedules.
const TOTAL_BYTES_MAX: usize = 4 << 20;

/// A run that began under another declaration is given up, and a new one is due.
pub(super) fn follow_resource(state: &mut ControlState, id: &ResourceId, before: Option<&Resource>) {
    if state.level >= Level::WRITES {
        request_dependents(state, id, before);
    }
    let (subject, keeps_rows) = match (id, before, state.resource(id)) {
        (_, before, after) if before == after.as_ref() => return,
        (_, Some(Resource::View(before)), Some(Resource::View(after))) if has_same_rows(before, &after) => return,
        (ResourceId::View(name), ..) => (qualify_view(name), false),
        (ResourceId::Contract(name), ..) => (name.clone(), true),
        (ResourceId::Trigger(name), ..) => (name_trigger_subject(name), false),
        _ => return,
    };
    if state.find_materialized(&subject).is_none()
        && !state.contracts.contains_key(&subject)
        && !state.outboxes.contains_key(&subject)
    {
        state.schedules.remove(&subject);
        return;
    }
    let schedule = state.schedules.entry(subject).or_default();
    schedule.requested = schedule.requested.max(schedule.open.take().map(|run| run.extent));
    schedule.last = None;
    schedule.published.take_if(|_| !keeps_rows);
}

/// Makes the materialized views due whose rows depend on a plain view or a source that has changed.
fn request_dependents(state: &mut ControlState, id: &ResourceId, before: Option<&Resource>) {
    let (Some(before), Some(after)) = (before, state.resource(id)) else { return };
    let depends = |view: &View| match (before, &after) {
        (Resource::View(before), Resource::View(after)) => {
            // The readers of a materialized view are refreshed when it has published.
            let has_changed = before.query != after.query || before.measures != after.measures;
            has_changed
                && after.materialized.is_none()
                && view.list_used(&state.views).iter().any(|used| used.name == after.name)
        }
        (Resource::Source(before), Resource::Source(after)) => {
            let has_moved = before.kind != after.kind || before.list_placing_options() != after.list_placing_options();
            let mut tables = view.query.iter().flat_map(|query| &query.tables);
            has_moved && tables.any(|table| table.source == after.name.as_str())
        }
        _ => false,
    };
    let views = state.views.values().map(|view| &view.value);
    let dependents = views.filter(|view| view.materialized.is_some() && depends(view));
    let subjects: Vec<String> = dependents.map(|view| qualify_view(&view.name)).collect();
    for subject in subjects {
        if let Some(schedule) = state.schedules.get_mut(&subject) {
            schedule.requested = schedule.requested.max(Some(Extent::AsDeclared));
        }
    }
}

fn has_same_rows(one: &View, other: &View) -> bool {
    let is_stored_alike = match (&one.materialized, &other.materialized) {
        (Some(one), Some(other)) => one.has_same_rows(other),
        (one, other) => one == other,
    };
    one.query == other.query && is_stored_alike
}

pub(super) fn apply_command(state: &mut ControlState, subject: &str, command: &RunCommand) -> Result<()> {
    let others = state.schedules.iter().filter(|(other, _)| *other != subject).map(|(_, other)| wire::measure(other));
    let is_too_large = matches!(command, RunCommand::End { .. })
        && others.chain([wire::measure(command)]).sum::<Option<usize>>().is_none_or(|bytes| bytes > TOTAL_BYTES_MAX);
    let sequences =
        state.schedules.values().map(|of| of.published.as_ref().map_or(0, |of| of.sequence).max(of.sequence));
    let sequence = sequences.max().unwrap_or_default();
    let schedule = state
        .schedules
        .get_mut(subject)
        .ok_or_else(|| MeshError::proposal_refused(format!("`{subject}` has no runs")))?;
    match *command {
        RunCommand::Fire { .. } | RunCommand::Deliver { .. } => return update_outbox(state, subject, command),
        RunCommand::Withdraw { run } => {
            if schedule.open.is_some_and(|open| open.id == run) {
                schedule.published = None;
            }
        }
        RunCommand::Request { after, extent } => {
            if schedule.last_id == after || schedule.open.map_or(Extent::AsDeclared, |run| run.extent) < extent {
                schedule.requested = schedule.requested.max(Some(extent));
            }
        }
        RunCommand::Claim { after, claims, .. }
            if (after, claims) != (schedule.last_id, schedule.open.map_or(0, |run| run.claims)) => {}
        RunCommand::Claim { after, claims, node, now_unix_ms } => {
            let run = schedule.open.get_or_insert_with(|| {
                schedule.sequence = sequence;
                let extent = schedule.requested.take().unwrap_or(Extent::AsDeclared);
                OpenRun {
                    id: now_unix_ms.max(after.saturating_add(1)),
                    extent,
                    began_unix_ms: now_unix_ms,
                    node,
                    claims,
                }
            });
            (schedule.last_id, run.node, run.claims) = (run.id, node, claims.saturating_add(1));
        }
        RunCommand::End { claims, ref run, ref published } => {
            if schedule.open.take_if(|open| (open.id, open.claims) == (run.id, claims)).is_none() {
                return Ok(());
            }
            let run = EndedRun::clone(run);
            if is_too_large {
                let message = format!("the inputs and findings of all runs would exceed {TOTAL_BYTES_MAX} bytes");
                let error = Some(MeshError::invalid_resource(message));
                schedule.last = Some(EndedRun { error, findings: Vec::new(), ..run });
            } else {
                let number =
                    |of: &Publication| if of.capture.is_some() && of.sequence > 0 { of.sequence } else { sequence + 1 };
                let published = published.as_deref().map(|of| Publication { sequence: number(of), ..of.clone() });
                (schedule.last, schedule.published) = (Some(run), published.or(schedule.published.take()));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use greylag_protocol::NodeId;

    use super::*;

    #[test]
    fn one_node_has_a_run_and_a_repeated_command_changes_nothing() {
        let mut state = ControlState { schedules: [("t".to_owned(), Default::default())].into(), ..Default::default() };
        let claim = |after, claims, node| RunCommand::Claim { after, claims, node: NodeId(node), now_unix_ms: 100 };
        let run =
            Box::new(EndedRun { id: 100, began_unix_ms: 100, ended_unix_ms: 101, error: None, findings: Vec::new() });
        let end = |claims| RunCommand::End { claims, run: run.clone(), published: None };
        let request = |after| RunCommand::Request { after, extent: Extent::AsDeclared };
        // The open run with its node, and whether another is requested.
        for (command, open, is_requested) in [
            (request(0), None, true),
            (claim(0, 0, 1), Some((100, 1)), false),
            (claim(0, 0, 2), Some((100, 1)), false),
            (request(0), Some((100, 1)), false),
            (request(100), Some((100, 1)), true),
            (claim(100, 1, 2), Some((100, 2)), true),
            (end(1), Some((100, 2)), true),
            (end(2), None, true),
            (claim(100, 2, 3), None, true),
            (claim(100, 0, 3), Some((101, 3)), false),
            (end(1), Some((101, 3)), false),
        ] {
            for _ in 0..2 {
                apply_command(&mut state, "t", &command).unwrap();
                let now = &state.schedules["t"];
                assert_eq!(
                    (now.open.map(|run| (run.id, run.node.0)), now.requested.is_some()),
                    (open, is_requested),
                    "{command:?}"
                );
            }
        }
    }
}
