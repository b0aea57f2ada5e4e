//! Both sides of each guard, the budget, and the choice by seed.

#![expect(clippy::unwrap_used, reason = "test code")]

use std::collections::BTreeSet;

use greylag_protocol::{
    NodeId, SourceName,
    messages::chaos::{ChaosEnding, ChaosProgress, ChaosReport, ChaosSpec, Fault, FaultKind},
    state::Role,
};

use super::core::{Injection, Refusal, Survey, SurveyedNode, find_ending, is_fault_due};

const SPEC: ChaosSpec = ChaosSpec {
    seed: 7,
    kinds: BTreeSet::new(),
    nodes: Vec::new(),
    duration_ms: 60_000,
    faults_max: 20,
    concurrent_max: 2,
    interval_ms: 1_000,
    hold_ms: 1_000,
    delay_ms: 100,
    errors_max: 3,
};

/// What is the matter before a fault.
#[derive(Debug)]
enum Before {
    Silent(u64),
    Draining(u64),
    Forbids(u64),
    ServesNothing(u64),
    Unlinked(u64, u64),
    Leaderless,
    Active(Injection),
}
use Before::*;

fn name_edge() -> Role {
    Role::Edge(SourceName::new("orders").unwrap())
}

/// Voters from 1, which drives, and the restricted edges 8 and 9.
fn survey_healthy(voters: u64) -> Survey {
    let ids: BTreeSet<NodeId> = (1..=voters).chain([8, 9]).map(NodeId).collect();
    let describe = |id: &NodeId| {
        let (name, is_voter) = (id.to_string(), id.0 <= voters);
        let roles: BTreeSet<Role> = if is_voter { [Role::Policy, Role::Worker].into() } else { [name_edge()].into() };
        let linked = ids.iter().copied().filter(|peer| is_voter || peer.0 <= voters).collect();
        let report = Some(ChaosReport { allows_faults: true, serving: roles.clone(), linked, ..Default::default() });
        (*id, SurveyedNode { name, is_selected: true, is_voter, is_restricted: !is_voter, is_up: true, roles, report })
    };
    Survey { driver: NodeId(1), has_leader: true, nodes: ids.iter().map(describe).collect() }
}

fn get_node(survey: &mut Survey, id: u64) -> &mut SurveyedNode {
    survey.nodes.get_mut(&NodeId(id)).unwrap()
}

fn get_report(survey: &mut Survey, id: u64) -> &mut ChaosReport {
    get_node(survey, id).report.as_mut().unwrap()
}

fn restart_role(node: u64, role: Role) -> Injection {
    Injection { node: NodeId(node), fault: Fault::RestartRole { role } }
}

fn drop_link(node: u64, peer: u64) -> Injection {
    Injection { node: NodeId(node), fault: Fault::DropLink { peer: NodeId(peer) } }
}

fn delay_edge(node: u64) -> Injection {
    Injection {
        node: NodeId(node),
        fault: Fault::DelayEdge { source: SourceName::new("orders").unwrap(), delay_ms: 1 },
    }
}

#[test]
fn guards_count_what_is_already_down() {
    let (restart_edge, last_edge) = (|node| restart_role(node, name_edge()), || Err(Refusal::LastHolder(name_edge())));
    for (voters, before, next, expected) in [
        (3, vec![], drop_link(2, 3), Ok(())),
        (3, vec![], drop_link(1, 3), Err(Refusal::DriverLink)),
        (3, vec![Forbids(1)], drop_link(2, 3), Ok(())),
        (3, vec![Forbids(3)], drop_link(2, 3), Err(Refusal::NotAllowed)),
        (3, vec![Silent(3)], drop_link(2, 3), Err(Refusal::Silent)),
        (3, vec![Unlinked(3, 2)], drop_link(2, 3), Err(Refusal::Faulty)),
        (3, vec![Leaderless], drop_link(2, 3), Err(Refusal::NoLeader)),
        (5, vec![Silent(5)], drop_link(2, 3), Ok(())),
        (5, vec![Silent(4), Silent(5)], drop_link(2, 3), Err(Refusal::Majority)),
        (5, vec![Active(drop_link(4, 5))], drop_link(2, 3), Ok(())),
        (5, vec![Silent(5), Unlinked(3, 4), Active(drop_link(2, 4))], drop_link(2, 3), Err(Refusal::Majority)),
        // The others may have given their leases to another experiment.
        (3, vec![Silent(2), Silent(3)], delay_edge(8), Err(Refusal::Majority)),
        (3, vec![Silent(2)], delay_edge(8), Ok(())),
        (3, vec![], restart_edge(8), Ok(())),
        (3, vec![Forbids(9)], restart_edge(8), Ok(())),
        (3, vec![Active(delay_edge(9))], restart_edge(8), Ok(())),
        (3, vec![Silent(9)], restart_edge(8), last_edge()),
        (3, vec![Draining(9)], restart_edge(8), last_edge()),
        (3, vec![ServesNothing(9)], restart_edge(8), last_edge()),
        (3, vec![Unlinked(2, 9)], restart_edge(8), last_edge()),
        (3, vec![Active(restart_edge(9))], restart_edge(8), last_edge()),
        (3, vec![Active(drop_link(3, 8))], drop_link(2, 8), Ok(())),
        (3, vec![Active(drop_link(3, 9))], drop_link(2, 8), last_edge()),
        (3, vec![Silent(9)], drop_link(2, 8), last_edge()),
        (3, vec![Silent(8), Silent(9)], drop_link(2, 3), Ok(())),
        (3, vec![Silent(9)], delay_edge(8), Ok(())),
        (3, vec![Active(delay_edge(8))], delay_edge(8), Err(Refusal::Faulty)),
        (3, vec![], restart_role(1, Role::Policy), Ok(())),
        (3, vec![ServesNothing(1)], drop_link(2, 3), Err(Refusal::LastHolder(Role::Policy))),
        (1, vec![], restart_role(1, Role::Policy), Err(Refusal::LastHolder(Role::Policy))),
        (1, vec![], restart_role(1, Role::Worker), Ok(())),
    ] {
        let (case, mut survey, mut active) = (format!("{voters} {before:?} {next:?}"), survey_healthy(voters), vec![]);
        for matter in before {
            match matter {
                Silent(id) => get_node(&mut survey, id).report = None,
                Draining(id) => get_node(&mut survey, id).is_up = false,
                Forbids(id) => get_report(&mut survey, id).allows_faults = false,
                ServesNothing(id) => get_report(&mut survey, id).serving.clear(),
                Unlinked(id, peer) => get_report(&mut survey, id).linked.retain(|other| other.0 != peer),
                Leaderless => survey.has_leader = false,
                Active(injection) => active.push(injection),
            }
        }
        assert_eq!(survey.check_fault(&active, &next), expected, "{case}");
    }
}

#[test]
fn a_seed_chooses_among_the_selected_kinds_and_nodes() {
    let mut survey = survey_healthy(3);
    let faults = survey.plan_faults(&SPEC).faults;
    assert_eq!(faults, survey.plan_faults(&SPEC).faults);
    assert_ne!(faults, survey.plan_faults(&ChaosSpec { seed: 8, ..SPEC }).faults);
    assert!(["restart", "drop", "delay"].iter().all(|kind| faults.iter().any(|fault| fault.starts_with(kind))));
    get_node(&mut survey, 9).is_selected = false;
    let delays = survey.plan_faults(&ChaosSpec { kinds: [FaultKind::DelayEdge].into(), ..SPEC });
    assert_eq!(delays.faults, ["delay edge/orders on n8 by 100 ms"; 20]);
}

#[test]
fn the_budget_limits_faults_time_and_errors() {
    for (faults, recovered, since_ms, is_due) in [
        (0, 0, None, true),
        (1, 0, Some(999), false),
        (1, 0, Some(1_000), true),
        (2, 0, Some(1_000), false),
        (19, 19, Some(1_000), true),
        (20, 20, Some(1_000), false),
    ] {
        assert_eq!(is_fault_due(&SPEC, &ChaosProgress { faults, recovered, ..Default::default() }, since_ms), is_due);
    }
    for (recovered, errors, elapsed_ms, passes) in
        [(19, 3, 59_999, None), (20, 3, 0, Some(true)), (0, 3, 60_000, Some(true)), (20, 4, 0, Some(false))]
    {
        let ending = find_ending(&SPEC, &ChaosProgress { recovered, errors, ..Default::default() }, elapsed_ms);
        assert_eq!(ending.map(|ending| ending == ChaosEnding::Completed), passes);
    }
}
