//! The part of the state that a restricted member receives: enough to serve its sources, or to run stages. Its disk
//! may be in untrusted hands, where even the names of tables, people and other sources are worth something.
//!
//! Such a member's log has the same positions as on other nodes, but contains these parts instead of commands.
//!
//! INVARIANT: this lists every field of the state, so that a new field does not compile until somebody has decided who
//! may know it.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    NodeId, SourceName,
    level::Level,
    state::{Allowed, AllowedRoles, ControlState, Governance, Grant, Member, Organisation, Role, Versioned},
};

use super::sealed::outline_secrets;

/// The part for a restricted member: itself, the sources whose edges it holds, who coordinates, and how to reach the
/// members that may exchange rows with it or admit nodes. A node that is not a member (yet, or any more) gets only the
/// facts about the mesh.
pub fn part_for(node: NodeId, state: &ControlState) -> ControlState {
    let ControlState {
        mesh,
        epoch,
        members,
        removed,
        next_node: _,
        desired: _,
        held,
        sources,
        grants,
        draining,
        idle_roles,
        rotation,
        unreached,
        registers: _,
        governance,
        views: _,
        history: _,
        level,
        releases,
        metadata: _,
        contracts: _,
        schedules: _,
        organisations,
        triggers: _,
        outboxes: _,
        sealed: _,
        pools: _,
        written: _,
    } = state;
    let understood = state.find_level_of(node);
    let mut part = ControlState {
        mesh: mesh.clone(),
        epoch: *epoch,
        level: *level,
        releases: releases.get_key_value(&node).map(owned).into_iter().collect(),
        // Only ids, so that it can reject removed members.
        removed: removed.clone(),
        rotation: rotation.clone(),
        // It refers joining nodes to other members, and has to check their tokens for that.
        grants: grants.iter().map(|(id, grant)| (id.clone(), without_purpose(grant, understood))).collect(),
        ..ControlState::default()
    };
    let Some(itself) = members.get(&node) else { return part };
    part.held = held.iter().filter(|(_, nodes)| nodes.contains(&node)).map(owned).collect();
    let source_of = |role: &Role| if let Role::Edge(source) = role { Some(source.clone()) } else { None };
    let served: BTreeSet<SourceName> = part.held.keys().filter_map(source_of).collect();
    part.sources = sources.iter().filter(|(name, _)| served.contains(name)).map(owned).collect();
    part.organisations = outline_owners(organisations, &served);
    part.sealed = outline_secrets(state, node);
    // Its own failures to reach these sources.
    let own_failures = |nodes: &BTreeMap<NodeId, _>| nodes.get(&node).map(|failures| [(node, *failures)].into());
    let failures = unreached.iter().filter(|(name, _)| served.contains(name));
    part.unreached = failures.filter_map(|(name, nodes)| Some((name.clone(), own_failures(nodes)?))).collect();
    // A draining node must know whether another node serves its sources.
    let serves_the_same = |other: &Member| part.held.values().any(|nodes| nodes.contains(&other.id));
    let others = members.values().filter(|other| other.id != node);
    let others = others.filter(|other| itself.may_link(other) || serves_the_same(other));
    let others = others.map(|other| outline(other, understood));
    part.members = others.chain([itself.clone()]).map(|member| (member.id, member)).collect();
    // It accepts sub-queries and stages only from these.
    part.held.extend(held.get_key_value(&Role::Coordinator).map(owned));
    part.draining = draining.iter().filter(|id| part.members.contains_key(id)).copied().collect();
    part.idle_roles = idle_roles.get(&node).map(|roles| (node, roles.clone())).into_iter().collect();
    part.governance = Governance {
        decided_since: governance.decided_since,
        audit_heads: governance.audit_heads.get(&node).map(|head| (node, *head)).into_iter().collect(),
        ..Governance::default()
    };
    part
}

type Organisations = BTreeMap<String, Versioned<Organisation>>;

/// Enough to look for links below their folders.
fn outline_owners(all: &Organisations, served: &BTreeSet<SourceName>) -> Organisations {
    let owners = all.iter().filter(|(_, of)| served.iter().any(|source| of.value.owns_identifier(source.as_str())));
    let outlines = owners.map(|(name, Versioned { version, value })| {
        let value = Organisation { prefix: value.prefix.clone(), paths: value.paths.clone(), ..Default::default() };
        (name.clone(), Versioned { version: *version, value })
    });
    outlines.collect()
}

fn owned<K: Clone, V: Clone>((key, value): (&K, &V)) -> (K, V) {
    (key.clone(), value.clone())
}

/// Reduces another member to what is needed to reach it and to check its requests. An edge-only member is never
/// contacted from here, so its address is left out too.
fn outline(member: &Member, understood: Level) -> Member {
    let reached = !member.is_edge_only();
    Member {
        id: member.id,
        uuid: member.uuid,
        name: String::new(),
        address: if reached { member.address.clone() } else { String::new() },
        gateway: None,
        labels: BTreeMap::new(),
        outbound_only: member.outbound_only,
        voter: member.voter,
        status: member.status,
        status_since_unix_ms: member.status_since_unix_ms,
        public_key: member.public_key.clone(),
        allowed: reduce_allowed(&member.allowed, understood),
        certified_by: member.certified_by.clone(),
    }
}

fn without_purpose(grant: &Grant, understood: Level) -> Grant {
    Grant { allowed: reduce_allowed(&grant.allowed, understood), ..grant.clone() }
}

/// Removes source names, since tokens name the sources that they are for, and roles that the edge could not decode.
fn reduce_allowed(allowed: &AllowedRoles, understood: Level) -> AllowedRoles {
    let stays = |allowed: &&Allowed| !matches!(allowed, Allowed::Edge(_)) && allowed.level() <= understood;
    Some(allowed.as_ref()?.iter().filter(stays).cloned().collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::state::{Command, GovernCommand, Resource, RoleChange};

    use super::*;
    use crate::state::{
        apply,
        fixture::{form, grant, key, member, source},
    };

    const EDGE: NodeId = NodeId(3);
    const OTHER_EDGE: NodeId = NodeId(4);

    fn edge(source: &str) -> Role {
        Role::Edge(SourceName::new(source).unwrap())
    }

    /// Two members without restrictions, and two that are edges of one source each.
    fn state() -> ControlState {
        let mut state = ControlState::default();
        let mut done = |command| apply(&mut state, &command);
        done(form([1, 2]));
        for (id, name) in [(3, "archive"), (4, "payroll")] {
            done(Command::put(Resource::Source(source(name))));
            let allowed = Some([Allowed::Edge(SourceName::new(name).unwrap())].into());
            let token = format!("token-{id}");
            done(Command::PutGrant { grant: Grant { allowed, ..grant(&token, 1) } });
            let member = Member { gateway: Some(format!("gateway-{name}:32010")), ..member(id) };
            done(Command::Admit { grant: token, member: Box::new(member), now_unix_ms: 1 });
        }
        done(Command::Govern(GovernCommand::PutKey { key: Box::new(key("adas", 1)) }));
        let given = |role, node| RoleChange { role, node, held: true };
        let changes = vec![
            given(edge("archive"), EDGE),
            given(edge("payroll"), OTHER_EDGE),
            given(edge("payroll"), NodeId(1)),
            given(Role::Coordinator, NodeId(1)),
        ];
        let at = state.epoch;
        apply(&mut state, &Command::Assign { at, changes });
        state
    }

    #[test]
    fn an_edge_is_told_of_its_own_source_and_of_those_that_may_ask_it() {
        let state = state();
        let part = part_for(EDGE, &state);
        assert_eq!(part.sources.keys().map(ToString::to_string).collect::<Vec<_>>(), ["archive"]);
        assert_eq!(part.roles_of(EDGE), [edge("archive")]);
        assert!(part.holds(NodeId(1), &Role::Coordinator) && !part.holds(NodeId(2), &Role::Coordinator));
        assert_eq!(part.member(EDGE), state.member(EDGE));
        assert_eq!(part.members.keys().copied().collect::<Vec<_>>(), [1, 2, 3].map(NodeId));
        assert_eq!(part.members[&NodeId(1)].address, state.members[&NodeId(1)].address);
        assert_eq!((part.epoch, &part.mesh), (state.epoch, &state.mesh));
        assert_eq!(part.grants["token-4"].public_key, state.grants["token-4"].public_key);
        let reported = format!("{part:?}");
        for hidden in ["payroll", "ada", "admin", "permit", "n1", "10.0.0.4", "gateway-payroll"] {
            assert!(!reported.contains(&format!("\"{hidden}")), "`{hidden}` is in {reported}");
        }
    }

    #[test]
    fn who_serves_the_same_source_is_there_without_an_address() {
        let mut state = state();
        state.held.get_mut(&edge("archive")).unwrap().insert(OTHER_EDGE);
        let part = part_for(EDGE, &state);
        assert!(part.others_stay(EDGE, &edge("archive")));
        let other = part.member(OTHER_EDGE).unwrap();
        assert_eq!((other.address.as_str(), &other.gateway, other.is_edge_only()), ("", &None, true));
        assert!(!format!("{part:?}").contains("payroll"));
    }

    #[test]
    fn workers_and_edges_know_nothing_of_each_other_and_a_worker_nothing_of_sources_or_people() {
        let mut state = state();
        state.level = Level::COMPUTING;
        let allowed = Some([Allowed::Worker].into());
        apply(&mut state, &Command::PutGrant { grant: Grant { allowed, ..grant("workers", 2) } });
        for id in [5, 6] {
            let member = Box::new(member(id));
            apply(&mut state, &Command::Admit { grant: "workers".into(), member, now_unix_ms: 1 });
        }
        state.held.insert(Role::Worker, [1, 5, 6].map(NodeId).into());
        let part = part_for(NodeId(5), &state);
        assert_eq!(part.members.keys().copied().collect::<Vec<_>>(), [1, 2, 5, 6].map(NodeId));
        assert_eq!(part.members[&NodeId(6)].address, state.members[&NodeId(6)].address);
        assert!(part.members[&NodeId(6)].is_worker_only());
        let reported = format!("{part:?}");
        for hidden in ["archive", "payroll", "ada", "admin", "permit"] {
            assert!(!reported.contains(&format!("\"{hidden}")), "`{hidden}` is in {reported}");
        }
        let of_edge = part_for(EDGE, &state);
        assert_eq!(of_edge.members.keys().copied().collect::<Vec<_>>(), [1, 2, 3].map(NodeId));
        // This edge has not said that it could decode the role.
        assert_eq!(of_edge.grants["workers"].allowed, Some([].into()));
    }

    #[test]
    fn who_is_no_member_is_told_nothing_of_others() {
        let state = state();
        let part = part_for(NodeId(9), &state);
        assert!(part.members.is_empty() && part.sources.is_empty() && part.held.is_empty());
    }
}
