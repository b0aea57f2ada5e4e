//! Commands for upgrades: the releases of members, and the protocol level of the mesh.
//!
//! INVARIANT: the level only rises, and only as far as every member allows, also one that is down. The levels of the
//! release that applies a command play no part, or nodes would disagree.

use greylag_protocol::{
    MeshError, NodeId, Result,
    level::{Level, RELEASE_NAME_BYTES_MAX, Release},
    state::{BearerToken, ControlState, Member},
};

use super::{change::Change, governance, members};

/// Most members that an error names.
const NAMED_MAX: usize = 5;

pub(super) fn report_release(state: &mut ControlState, node: NodeId, release: &Release) -> Result<Change> {
    members::known(state, node)?;
    if release.name.len() > RELEASE_NAME_BYTES_MAX || !release.name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(MeshError::proposal_refused(format!(
            "a release's name must be at most {RELEASE_NAME_BYTES_MAX} visible characters"
        )));
    }
    Ok(Change::made_if(state.releases.insert(node, release.clone()).as_ref() != Some(release)))
}

pub(super) fn raise_level(state: &mut ControlState, to: Level) -> Result<Change> {
    if to < state.level {
        return Err(MeshError::proposal_refused(format!(
            "the mesh is at protocol level {} already, which cannot be lowered",
            state.level
        )));
    }
    let behind: Vec<&Member> = state.members.values().filter(|member| state.find_ceiling(member) < to).collect();
    if behind.is_empty() {
        if state.level < Level::CONSOLE && to >= Level::CONSOLE {
            governance::extend_founding_policy(state);
        }
        if state.level < Level::GOVERNANCE && to >= Level::GOVERNANCE {
            // Older nodes have signed people in without their issuer, which would make them principals of the mesh.
            state.governance.bearers.retain(|_, token| token.created_by != BearerToken::SIGN_IN);
        }
        return Ok(Change::made_if(std::mem::replace(&mut state.level, to) != to));
    }
    let describe = |Member { id, name, .. }: &&Member| match state.releases.get(id) {
        Some(release) => format!("`{}` ({id}) supports levels up to {}", name.escape_debug(), release.level_max),
        None => format!("`{}` ({id}) has not reported its release", name.escape_debug()),
    };
    let named = behind.iter().take(NAMED_MAX).map(describe).collect::<Vec<_>>().join(", ");
    let others = if behind.len() > NAMED_MAX { ", and others are behind too" } else { "" };
    Err(MeshError::proposal_refused(format!(
        "the protocol level cannot be raised to {to}: {named}{others}; start these nodes with a later release, or \
         remove them with `greylag node remove`"
    )))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::state::{Allowed, Command, Outcome};

    use super::*;
    use crate::state::{apply, fixture::form};

    /// Two voters and an edge, which support these levels. 0: not reported.
    fn form_mesh(levels: [u32; 3]) -> ControlState {
        let mut state = ControlState::default();
        apply(&mut state, &form(1..=3));
        state.members.get_mut(&NodeId(3)).unwrap().allowed = Some([Allowed::AnyEdge].into());
        for (node, level) in (1..).map(NodeId).zip(levels).filter(|(_, level)| *level > 0) {
            let release = Release { level_max: Level(level), ..Release::current(None) };
            apply(&mut state, &Command::ReportRelease { node, release });
        }
        state
    }

    #[test]
    fn the_catalog_of_the_console_opens_to_everybody_unless_the_founding_policy_was_edited() {
        const ID: &str = "everyone-lists-tables";
        for is_edited in [false, true] {
            let mut state = form_mesh([9, 9, 9]);
            state.governance.policies.get_mut(ID).unwrap().text.extend(is_edited.then_some(' '));
            let mut raise = |to| {
                apply(&mut state, &Command::RaiseLevel { to });
                state.governance.policies[ID].text.contains("system.relations")
            };
            assert_eq!([raise(Level::WORKERS), raise(Level::CONSOLE)], [false, !is_edited]);
        }
    }

    #[test]
    fn the_level_rises_as_far_as_every_member_allows_and_never_falls() {
        for (levels, highest, named) in [
            ([9, 9, 9], 9, "(n1) supports levels up to 9"),
            ([9, 4, 9], 4, "(n2) supports levels up to 4"),
            ([9, 9, 4], 5, "(n3) supports levels up to 4"),
            ([9, 0, 9], 1, "(n2) has not reported"),
            ([9, 9, 0], 1, "(n3) has not reported"),
        ] {
            let mut state = form_mesh(levels);
            let error = raise_level(&mut state, Level(highest + 1)).unwrap_err();
            assert!(error.message.contains(named), "{error}");
            assert_eq!(state, form_mesh(levels));
            assert_eq!(raise_level(&mut state, Level(highest)), Ok(Change::made_if(highest > 1)));
            assert_eq!(raise_level(&mut state, Level(highest)), Ok(Change::None));
            raise_level(&mut state, Level(highest - 1)).unwrap_err();
            assert_eq!(state.level, Level(highest));
        }
    }

    #[test]
    fn a_removed_member_holds_nothing_back() {
        let mut state = form_mesh([3, 3, 1]);
        apply(&mut state, &Command::Remove { node: NodeId(3) });
        assert!(matches!(apply(&mut state, &Command::RaiseLevel { to: Level(3) }), Outcome::Done { .. }));
        assert_eq!(state.releases.len(), 2);
    }

    #[test]
    fn only_an_edge_may_be_behind_and_only_by_one_level() {
        let mut state = form_mesh([3, 3, 2]);
        raise_level(&mut state, Level(3)).unwrap();
        let fits = |is_edge| [1, 2, 3, 4].map(|max| state.check_node_level("n", Level(max), is_edge).is_ok());
        assert_eq!([fits(false), fits(true)], [[false, false, true, true], [false, true, true, true]]);
        assert_eq!([1, 3].map(|id| state.find_level_of(NodeId(id))), [Level(3), Level(2)]);
    }

    #[test]
    fn the_name_of_a_release_is_short_and_printable() {
        let report =
            |name| report_release(&mut form_mesh([0; 3]), NodeId(3), &Release { name, ..Release::current(None) });
        assert_eq!(report("x".repeat(RELEASE_NAME_BYTES_MAX)), Ok(Change::Made));
        report("x".repeat(RELEASE_NAME_BYTES_MAX + 1)).unwrap_err();
        report("\u{1b}[2J".into()).unwrap_err();
    }
}
