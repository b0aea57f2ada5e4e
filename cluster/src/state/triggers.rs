//! Triggers and their outboxes in the state.

use greylag_protocol::{
    MeshError, Result,
    state::{Condition, ControlState, PENDING_MAX, RunCommand, Trigger, name_trigger_subject},
    wire,
};

use super::{
    change::Change,
    metadata::{Limits, delete_named, put_within},
};

const TRIGGERS: Limits = Limits { kind: "trigger", count_max: 200, bytes_max: 16 << 10 };
const FIRING_BYTES_MAX: usize = 768;

/// What is pending stays, so that a wrong address can be corrected.
pub(super) fn put_trigger(
    state: &mut ControlState,
    new: &Trigger,
    expected: Option<u64>,
    now_unix_ms: u64,
) -> Result<Change> {
    let former = state.triggers.get(&new.name).map(|known| &known.value);
    let is_same = former.is_some_and(|former| former.condition == new.condition && former.principal == new.principal);
    let change = put_within(&TRIGGERS, &mut state.triggers, &new.name, new, expected)?;
    let outbox = state.outboxes.entry(name_trigger_subject(&new.name)).or_default();
    if !is_same {
        outbox.checked_unix_ms = 0;
        outbox.mark = match new.condition {
            Condition::Rows { .. } => 0,
            Condition::Similar { .. } => now_unix_ms.saturating_mul(1_000),
        };
    }
    Ok(change)
}

pub(super) fn delete_trigger(state: &mut ControlState, name: &str) -> Change {
    state.outboxes.remove(&name_trigger_subject(name));
    delete_named(&mut state.triggers, name)
}

pub(super) fn update_outbox(state: &mut ControlState, subject: &str, command: &RunCommand) -> Result<()> {
    let open = state.schedules.get(subject).and_then(|schedule| schedule.open).map(|run| run.id);
    let outbox = state
        .outboxes
        .get_mut(subject)
        .ok_or_else(|| MeshError::proposal_refused(format!("`{subject}` has no outbox")))?;
    match command {
        RunCommand::Fire { run, after, mark, checked_unix_ms, firings }
            if open == Some(*run) && outbox.mark == *after =>
        {
            let is_large = firings.iter().any(|firing| wire::measure(firing).is_none_or(|all| all > FIRING_BYTES_MAX));
            if is_large || outbox.pending.len() + firings.len() > PENDING_MAX {
                return Err(MeshError::proposal_refused(format!(
                    "an outbox has {PENDING_MAX} firings of {FIRING_BYTES_MAX} bytes"
                )));
            }
            outbox.pending.extend_from_slice(firings);
            (outbox.mark, outbox.checked_unix_ms) = (*mark, *checked_unix_ms);
        }
        RunCommand::Deliver { id } => {
            outbox.delivered += outbox.pending.extract_if(.., |firing| firing.id == *id).count() as u64;
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use greylag_protocol::{NodeId, state::Firing};

    use super::{super::schedules::apply_command, *};

    #[test]
    fn a_firing_enters_once_and_stays_until_it_is_delivered() {
        let mut state = ControlState::default();
        state.schedules.entry("t".into()).or_default();
        state.outboxes.entry("t".into()).or_default();
        let fire = |run, after, mark: u64| {
            let firings = vec![Firing { id: mark.to_string(), at_unix_ms: 0, body: String::new() }];
            RunCommand::Fire { run, after, mark, checked_unix_ms: 0, firings }
        };
        for (command, pending, delivered) in [
            (RunCommand::Claim { after: 0, claims: 0, node: NodeId(1), now_unix_ms: 100 }, "", 0),
            (fire(99, 0, 1), "", 0),
            (fire(100, 0, 2), "2", 0),
            (fire(100, 0, 3), "2", 0),
            (fire(100, 2, 4), "24", 0),
            (RunCommand::Deliver { id: "2".into() }, "4", 1),
        ] {
            for _ in 0..2 {
                apply_command(&mut state, "t", &command).unwrap();
                let ids: String = state.outboxes["t"].pending.iter().map(|firing| firing.id.as_str()).collect();
                assert_eq!((ids.as_str(), state.outboxes["t"].delivered), (pending, delivered), "{command:?}");
            }
        }
    }
}
