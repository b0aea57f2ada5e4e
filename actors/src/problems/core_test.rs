//! Tables of signs, and the problems and obstacles that follow from them.

#![expect(clippy::unwrap_used)]

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_cluster::health::{Health, HealthProblem};
use greylag_protocol::{
    NodeId, NodeUuid, SourceName,
    duration::DAY_MS,
    problem::{Lifetime, NodeSigns},
    state::{Allowed, ControlState, Member, MemberStatus, Pool, ResourceId, Role, Versioned},
};

use super::{
    core::{GovernanceReview, Signs, UNLINKED_GRACE, list_findings, list_obstacles},
    finding::TEXT_CHARS_MAX,
    kinds::Kind,
    sources::{SourceCondition, SourceStatus},
};

const ME: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
const NOW_UNIX_MS: u64 = 1_000 * DAY_MS;
const ELECTION_GRACE: Duration = Duration::from_secs(5);
/// Every name in these tests has this word, so that an obstacle can be searched for names.
const SECRET: &str = "secret";

fn make_member(id: NodeId) -> Member {
    Member {
        id,
        uuid: NodeUuid(uuid::Uuid::from_u128(id.0.into())),
        name: format!("{SECRET}-{}", id.0),
        address: format!("{SECRET}:{}", id.0),
        gateway: None,
        labels: BTreeMap::new(),
        outbound_only: false,
        voter: true,
        status: MemberStatus::Up,
        status_since_unix_ms: 0,
        public_key: Vec::new(),
        allowed: None,
        certified_by: Vec::new(),
    }
}

/// Makes the signs of the first of three healthy voters, which hold all roles.
fn make_signs() -> Signs {
    let nodes = [ME, SECOND, THIRD];
    let mut state = ControlState::default();
    state.members.extend(nodes.map(|id| (id, make_member(id))));
    state.held.extend([Role::Coordinator, Role::Planner, Role::Policy].map(|role| (role, nodes.into())));
    Signs {
        me: ME,
        now_unix_ms: NOW_UNIX_MS,
        state: Arc::new(state),
        voters: nodes.into(),
        missing_links: BTreeMap::new(),
        leaderless: Duration::ZERO,
        election_grace: ELECTION_GRACE,
        is_stopping: false,
        runs_coordinator: true,
        authority: None,
        nodes: nodes.map(|id| (id, NodeSigns::default())).into(),
        health: BTreeMap::new(),
        sources: Vec::new(),
        governance: GovernanceReview::default(),
    }
}

fn change_state(signs: &mut Signs) -> &mut ControlState {
    Arc::make_mut(&mut signs.state)
}

fn change_member(signs: &mut Signs, node: NodeId) -> &mut Member {
    change_state(signs).members.get_mut(&node).unwrap()
}

fn change_report(signs: &mut Signs, node: NodeId) -> &mut NodeSigns {
    signs.nodes.get_mut(&node).unwrap()
}

fn cut_links(signs: &mut Signs, peers: &[NodeId], leaderless: Duration) {
    signs.missing_links.extend(peers.iter().map(|peer| (*peer, format!("{SECRET} timed out"))));
    signs.leaderless = leaderless;
}

fn set_health(signs: &mut Signs, node: NodeId, problem: HealthProblem) {
    signs.health.insert(node, Health { problem, detail: None });
}

fn add_source(signs: &mut Signs, status: SourceStatus, edges: &[NodeId]) {
    let name = SourceName::new(SECRET).unwrap();
    signs.sources.push(SourceCondition { name, status, edges: edges.to_vec(), error: None });
}

/// Checks the kinds of problem after a change to healthy signs, apart from weaknesses, and whether the node is fit.
#[track_caller]
fn check(change: impl FnOnce(&mut Signs), expected: &[Kind], is_fit: bool) {
    let mut signs = make_signs();
    change(&mut signs);
    let findings = list_findings(&signs);
    let kinds: Vec<Kind> = findings.iter().map(|found| found.kind).filter(|kind| *kind != Kind::WeakSpread).collect();
    assert_eq!(kinds, expected);
    let mut obstacles = list_obstacles(&signs);
    assert_eq!(obstacles.is_empty(), is_fit, "{obstacles:?}");
    assert!(obstacles.iter().all(|obstacle| !obstacle.contains(SECRET)), "{obstacles:?}");
    let mut listed: Vec<String> = findings.into_iter().filter_map(|finding| finding.obstacle).collect();
    listed.sort();
    obstacles.sort();
    assert_eq!(listed, obstacles, "readiness and the list disagree");
}

#[test]
fn an_election_is_no_problem_until_it_lasts() {
    check(|_| {}, &[], true);
    check(|signs| signs.leaderless = ELECTION_GRACE - Duration::from_millis(1), &[], true);
    check(|signs| cut_links(signs, &[SECOND], UNLINKED_GRACE), &[Kind::NodeUnreachable], true);
    check(|signs| signs.leaderless = ELECTION_GRACE, &[Kind::NoLeader], false);
}

#[test]
fn a_node_without_links_is_unfit_sooner() {
    let unreachable = [Kind::NodeUnreachable; 2];
    check(|signs| cut_links(signs, &[SECOND, THIRD], UNLINKED_GRACE / 2), &unreachable, true);
    let expected = [[Kind::NoMajority, Kind::Isolated], unreachable].concat();
    check(|signs| cut_links(signs, &[SECOND, THIRD], UNLINKED_GRACE), &expected, false);
}

#[test]
fn a_link_to_a_learner_makes_no_majority() {
    let lose_voter = |signs: &mut Signs| {
        signs.voters = [ME, SECOND].into();
        cut_links(signs, &[SECOND], UNLINKED_GRACE);
    };
    check(lose_voter, &[Kind::NoMajority, Kind::NodeUnreachable], false);
}

#[test]
fn the_only_voter_is_not_isolated_by_the_loss_of_all_others() {
    let lose_learners = |signs: &mut Signs| {
        signs.voters = [ME].into();
        cut_links(signs, &[SECOND, THIRD], Duration::ZERO);
    };
    check(lose_learners, &[Kind::NodeUnreachable; 2], true);
}

#[test]
fn a_restricted_edge_misses_neither_other_edges_nor_roles() {
    let make_edges = |signs: &mut Signs| {
        for edge in [ME, THIRD] {
            change_member(signs, edge).allowed = Some([Allowed::AnyEdge].into());
        }
        change_state(signs).held.clear();
        signs.voters = [SECOND].into();
        cut_links(signs, &[THIRD], Duration::ZERO);
    };
    check(make_edges, &[Kind::NoCoordinator], false);
    let isolate = |signs: &mut Signs| {
        make_edges(signs);
        cut_links(signs, &[SECOND], Duration::MAX);
    };
    check(isolate, &[Kind::Isolated, Kind::NodeUnreachable, Kind::NoCoordinator], false);
}

#[test]
fn only_its_own_drain_and_audit_log_make_a_node_unfit() {
    for (node, is_fit) in [(ME, false), (SECOND, true)] {
        check(|signs| change_state(signs).draining.extend([node]), &[Kind::NodeDraining], is_fit);
        let break_audit =
            |signs: &mut Signs| change_report(signs, node).audit_error = Some(format!("/{SECRET} is full"));
        check(break_audit, &[Kind::AuditUnavailable], is_fit);
    }
}

#[test]
fn a_node_needs_a_coordinator_and_a_policy_actor() {
    check(|signs| signs.is_stopping = true, &[Kind::NodeStopping], false);
    check(|signs| signs.runs_coordinator = false, &[Kind::NoCoordinator], false);
    let lose_policy = |signs: &mut Signs| {
        change_state(signs).held.insert(Role::Policy, [SECOND].into());
        change_member(signs, SECOND).status = MemberStatus::Down;
    };
    check(lose_policy, &[Kind::RoleVacant, Kind::NodeDown], false);
}

#[test]
fn a_member_has_one_problem_that_names_the_cause() {
    for (problem, when_up, when_down) in [
        (HealthProblem::Unreachable, Kind::NodeUnreachable, Kind::NodeDown),
        (HealthProblem::OneWay, Kind::NodeUnreachable, Kind::NodeUnreachable),
        (HealthProblem::Stalled, Kind::NodeStalled, Kind::NodeStalled),
        (HealthProblem::DiskFull, Kind::DiskFull, Kind::DiskFull),
        (HealthProblem::SlowDisk, Kind::SlowDisk, Kind::NodeDown),
    ] {
        check(|signs| set_health(signs, SECOND, problem), &[when_up], true);
        let lose = |signs: &mut Signs| {
            set_health(signs, SECOND, problem);
            change_member(signs, SECOND).status = MemberStatus::Down;
        };
        check(lose, &[when_down], true);
    }
}

#[test]
fn only_the_member_that_is_cut_off_from_all_is_named() {
    let cut = |signs: &mut Signs| {
        for node in [ME, SECOND, THIRD] {
            set_health(signs, node, HealthProblem::OneWay);
        }
        change_member(signs, THIRD).status = MemberStatus::Down;
    };
    check(cut, &[Kind::NodeUnreachable], true);
}

#[test]
fn what_several_nodes_report_is_one_problem() {
    let relay = |signs: &mut Signs| {
        for (node, peer) in [(SECOND, THIRD), (THIRD, SECOND)] {
            change_report(signs, node).relayed.insert(peer, vec![ME]);
            set_health(signs, node, HealthProblem::Unreachable);
        }
    };
    check(relay, &[Kind::LinkRelayed], true);
    let relay_by_design = |signs: &mut Signs| {
        change_report(signs, SECOND).relayed.insert(THIRD, vec![ME]);
        change_member(signs, SECOND).outbound_only = true;
        change_member(signs, THIRD).outbound_only = true;
    };
    check(relay_by_design, &[], true);
    let duplicate = |signs: &mut Signs| {
        for (node, seen) in [(ME, THIRD), (SECOND, THIRD), (SECOND, NodeId(9))] {
            change_report(signs, node).duplicates.insert(seen, vec!["a:1".to_owned(), "b:1".to_owned()]);
        }
    };
    check(duplicate, &[Kind::DuplicateIdentity], true);
}

#[test]
fn a_certificate_is_a_problem_only_after_it_should_have_been_renewed() {
    let hour_ms = DAY_MS / 24;
    for (life_ms, left_ms, expected) in [
        (3 * DAY_MS, DAY_MS, &[][..]),
        (3 * DAY_MS, 17 * hour_ms, &[Kind::CertificateEnding]),
        (900 * DAY_MS, 30 * DAY_MS, &[]),
        (900 * DAY_MS, 29 * DAY_MS, &[Kind::CertificateEnding]),
        (3 * DAY_MS, 0, &[Kind::CertificateExpired]),
    ] {
        let ends_unix_ms = NOW_UNIX_MS + left_ms;
        let lifetime = Some(Lifetime::new(ends_unix_ms - life_ms, ends_unix_ms));
        check(|signs| signs.authority = lifetime, expected, true);
        check(|signs| change_report(signs, ME).node_certificate = lifetime, expected, true);
        check(|signs| change_report(signs, SECOND).gateway_certificate = lifetime, expected, true);
    }
}

#[test]
fn no_source_makes_a_node_unfit() {
    for (status, edges, expected) in [
        (SourceStatus::Ready, &[SECOND][..], &[][..]),
        (SourceStatus::Pending, &[SECOND], &[Kind::SourcePending]),
        (SourceStatus::Stale, &[SECOND], &[Kind::SourceDegraded]),
        (SourceStatus::Unavailable, &[SECOND], &[Kind::SourceUnreachable]),
        (SourceStatus::Unreachable, &[SECOND], &[Kind::SourceUnreachable]),
        (SourceStatus::Unreachable, &[], &[Kind::SourceWithoutEdge]),
        (SourceStatus::Pending, &[], &[Kind::SourceWithoutEdge]),
    ] {
        check(|signs| add_source(signs, status, edges), expected, true);
    }
}

#[test]
fn a_source_is_not_blamed_for_the_link_to_its_edge() {
    let mut signs = make_signs();
    add_source(&mut signs, SourceStatus::Unreachable, &[SECOND]);
    assert!(list_findings(&signs)[0].problem.remedy.starts_with("Check that the source runs"));
    cut_links(&mut signs, &[SECOND], Duration::ZERO);
    assert!(list_findings(&signs)[0].problem.remedy.starts_with("Repair the links"));
}

#[test]
fn a_pool_is_noticed_while_it_is_paused_or_lacks_its_workers() {
    let add_pool = |signs: &mut Signs, running_max: u32, tier: &str| {
        let mut pool = Pool::default();
        pool.name = "batch".to_owned();
        pool.running_statements_max = Some(running_max);
        pool.labels.insert("tier".to_owned(), tier.to_owned());
        change_member(signs, THIRD).labels.insert("tier".to_owned(), "slow".to_owned());
        change_state(signs).held.insert(Role::Worker, [ME, THIRD].into());
        change_state(signs).pools.insert(pool.name.clone(), Versioned { version: 1, value: pool });
    };
    check(|signs| add_pool(signs, 1, "slow"), &[], true);
    check(|signs| add_pool(signs, 0, "slow"), &[Kind::PoolPaused], true);
    check(|signs| add_pool(signs, 1, "fast"), &[Kind::PoolWithoutWorker], true);
    let drain_its_worker = |signs: &mut Signs| {
        add_pool(signs, 1, "slow");
        change_state(signs).draining.insert(THIRD);
    };
    check(drain_its_worker, &[Kind::NodeDraining, Kind::PoolWithoutWorker], true);
}

#[test]
fn an_unfinished_review_of_policies_is_a_problem_of_its_own() {
    let interrupt = |signs: &mut Signs| signs.governance = GovernanceReview::Unfinished("it still runs".to_owned());
    check(interrupt, &[Kind::GovernanceUnchecked], true);
}

#[test]
fn foreign_text_stays_on_one_short_line() {
    let mut signs = make_signs();
    let text = format!("a\nno problems\u{1b}[2J{}", "é".repeat(TEXT_CHARS_MAX));
    signs.governance = GovernanceReview::Flaws(vec![(ResourceId::Policy(text.clone()), text)]);
    let problem = list_findings(&signs).remove(0).problem;
    for shown in [problem.subject, problem.message] {
        assert!(shown.starts_with("a no problems [2Jé"), "{shown}");
        assert_eq!(shown.chars().count(), TEXT_CHARS_MAX);
    }
}
