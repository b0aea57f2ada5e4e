//! Keeps the latest changes of declared resources.

use greylag_protocol::{
    state::{ControlState, History, Resource, ResourceChange, ResourceId},
    wire,
};

/// Changes that are kept, and their size in bytes.
const CHANGES_MAX: usize = 500;
const BYTES_MAX: usize = 1 << 20;

/// Notes that a resource is no longer what it was `before`.
pub(super) fn note(state: &mut ControlState, id: ResourceId, before: Option<Resource>, by: &str, now_unix_ms: u64) {
    let resource = state.resource(&id);
    if resource == before {
        return;
    }
    let history = &mut state.history;
    let mut next = history.last_key_value().map_or(1, |(number, _)| number + 1);
    if before.is_some() && !history.values().any(|change| change.id == id) {
        let first = ResourceChange { id: id.clone(), by: String::new(), at_unix_ms: 0, resource: before };
        history.insert(next, first);
        next += 1;
    }
    history.insert(next, ResourceChange { id, by: by.to_owned(), at_unix_ms: now_unix_ms, resource });
    let mut bytes: usize = history.values().map(size).sum();
    while history.len() > 1 && (history.len() > CHANGES_MAX || bytes > BYTES_MAX) {
        bytes -= pop_first(history);
    }
}

fn pop_first(history: &mut History) -> usize {
    history.pop_first().map_or(0, |(_, change)| size(&change))
}

fn size(change: &ResourceChange) -> usize {
    wire::measure(change).unwrap_or(BYTES_MAX).min(BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use greylag_protocol::state::Command;

    use super::*;
    use crate::state::{apply, fixture::form};

    fn policy(text: &str) -> Command {
        Command::put(Resource::Policy { id: "p".into(), text: text.into() })
    }

    #[test]
    fn what_a_resource_was_before_is_kept_within_limits() {
        let mut state = ControlState::default();
        apply(&mut state, &form(1..=1));
        for text in ["a", "b", "b"] {
            apply(&mut state, &policy(text));
        }
        let id = ResourceId::Policy("p".into());
        apply(&mut state, &Command::DeleteResource { id: id.clone(), by: "ada".into(), now_unix_ms: 7 });
        let kept: Vec<_> = state.history.iter().map(|(number, change)| (*number, change.resource.is_some())).collect();
        assert_eq!(kept, [(1, true), (2, true), (3, false)]);
        assert_eq!(state.history[&3].by, "ada");
        for round in 0..=CHANGES_MAX {
            apply(&mut state, &policy(&format!("{round}{}", "x".repeat(8_000))));
        }
        assert!(state.history.len() < 200 && state.history.values().map(size).sum::<usize>() <= BYTES_MAX);
        assert_eq!(state.history.last_key_value().map(|(number, _)| *number), Some(CHANGES_MAX as u64 + 4));
    }
}
