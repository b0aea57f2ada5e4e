//! Table tests of the choice of voters, and a check that losses and returns in any order move no more votes than
//! necessary.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeSet;

use greylag_protocol::{
    NodeId,
    state::{Command, MemberStatus},
};
use proptest::prelude::*;

use super::{
    leader_tasks::LeaderTask,
    leader_tasks_test::{Scene, nodes},
};
use crate::{
    placement::{DOMAIN_LABEL, SITE_LABEL, list_weaknesses},
    state::apply,
};

/// The voters that the leader would choose, if they differ from the current ones.
fn voters(scene: &Scene) -> Option<Vec<u64>> {
    let changes: Vec<LeaderTask> = scene
        .leader_tasks()
        .into_iter()
        .filter(|task| matches!(task, LeaderTask::ChangeVoters(_) | LeaderTask::RemoveFromLog(_)))
        .collect();
    match changes.as_slice() {
        [] => None,
        [LeaderTask::ChangeVoters(voters)] => Some(voters.iter().map(|n| n.0).collect()),
        other => panic!("{other:?}"),
    }
}

fn in_zones(scene: &mut Scene, zones: &[(u64, &str)]) {
    for (id, zone) in zones {
        let labels = &mut scene.state.members.get_mut(&NodeId(*id)).unwrap().labels;
        labels.insert(DOMAIN_LABEL.to_owned(), (*zone).to_owned());
    }
}

#[test]
fn who_was_admitted_without_a_vote_is_given_none() {
    let mut scene = Scene::new(4, 1);
    let edges = Some(["edge".parse().unwrap()].into());
    scene.state.members.get_mut(&NodeId(2)).unwrap().allowed = edges;
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
}

/// Down for longer than the grace period.
fn lost(scene: &mut Scene, id: u64) {
    scene.down(id);
    scene.lost.insert(NodeId(id));
}

fn back(scene: &mut Scene, id: u64) {
    scene.connected.insert(NodeId(id));
    scene.gone.remove(&NodeId(id));
    scene.lost.remove(&NodeId(id));
    scene.state.members.get_mut(&NodeId(id)).unwrap().status = MemberStatus::Up;
}

/// Applies a change as the log does: a former voter becomes a learner.
fn carry_out(scene: &mut Scene) -> bool {
    let Some(voters) = voters(scene) else { return false };
    let voters = nodes(voters);
    let all: BTreeSet<NodeId> = scene.log.voters.union(&scene.log.learners).copied().collect();
    scene.log.learners = all.difference(&voters).copied().collect();
    scene.log.voters = voters;
    for (id, member) in &mut scene.state.members {
        member.voter = scene.log.voters.contains(id);
    }
    true
}

#[test]
fn voters_are_one_three_or_five() {
    assert_eq!(voters(&Scene::new(2, 1)), None, "two voters tolerate no more losses than one");
    assert_eq!(voters(&Scene::new(3, 1)), Some(vec![1, 2, 3]));
    assert_eq!(voters(&Scene::new(4, 1)), Some(vec![1, 2, 3]));
    assert_eq!(voters(&Scene::new(7, 3)), Some(vec![1, 2, 3, 4, 5]));
    assert_eq!(voters(&Scene::new(7, 5)), None);
    assert_eq!(voters(&Scene::new(3, 2)), Some(vec![1, 2, 3]));
    // Members that are behind, cannot be dialled or are down do not become voters.
    let mut scene = Scene::new(4, 1);
    scene.log.caught_up.remove(&NodeId(2));
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
    scene.state.members.get_mut(&NodeId(3)).unwrap().outbound_only = true;
    assert_eq!(voters(&scene), None);
    let mut scene = Scene::new(5, 1);
    scene.down(2);
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
    // Five voters would need members that have not caught up: three for now.
    let mut scene = Scene::new(5, 1);
    scene.log.caught_up = nodes([4, 5]);
    assert_eq!(voters(&scene), Some(vec![1, 4, 5]));
}

#[test]
fn removals_give_seats_up_and_losses_do_not() {
    // One of five voters, or one of three, was removed and no member can replace it.
    assert_eq!(voters(&Scene::new(4, 4)), Some(vec![1, 2, 3]));
    assert_eq!(voters(&Scene::new(2, 2)), Some(vec![1]));
    // The voter that is down goes first, then one that shares its failure domain.
    let mut scene = Scene::new(4, 4);
    scene.down(2);
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
    let mut scene = Scene::new(4, 4);
    in_zones(&mut scene, &[(1, "a"), (2, "b"), (3, "b"), (4, "c")]);
    assert_eq!(voters(&scene), Some(vec![1, 2, 4]));
    // Losses alone never reduce the number of voters.
    let mut scene = Scene::new(5, 5);
    lost(&mut scene, 4);
    lost(&mut scene, 5);
    assert_eq!(voters(&scene), None);
    // A voter that cannot be dialled, voting since the mesh was founded, counts too.
    let mut scene = Scene::new(3, 3);
    scene.state.members.get_mut(&NodeId(3)).unwrap().outbound_only = true;
    assert_eq!(voters(&scene), None);
}

#[test]
fn a_seat_moves_after_the_grace_and_stays_moved() {
    let mut scene = Scene::new(5, 3);
    scene.state.members.get_mut(&NodeId(5)).unwrap().outbound_only = true;
    scene.down(2);
    assert_eq!(voters(&scene), None, "it may come back");
    lost(&mut scene, 2);
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
    // Out of contact with the leader, but still up in the state.
    scene.state.members.get_mut(&NodeId(2)).unwrap().status = MemberStatus::Up;
    assert_eq!(voters(&scene), None);
    lost(&mut scene, 2);
    assert!(carry_out(&mut scene));
    assert_eq!(voters(&scene), None);
    back(&mut scene, 2);
    assert_eq!(voters(&scene), None, "it stays a learner");
    // It replaces the next voter that is lost.
    lost(&mut scene, 3);
    assert_eq!(voters(&scene), Some(vec![1, 2, 4]));
}

#[test]
fn a_seat_stays_where_nobody_can_take_it() {
    let mut scene = Scene::new(4, 3);
    lost(&mut scene, 2);
    scene.log.caught_up.remove(&NodeId(4));
    assert_eq!(voters(&scene), None, "the learner is behind");
    scene.log.caught_up.insert(NodeId(4));
    scene.down(4);
    assert_eq!(voters(&scene), None, "the learner is down");
    let mut scene = Scene::new(3, 3);
    lost(&mut scene, 2);
    assert_eq!(voters(&scene), None, "there is no learner");
}

#[test]
fn one_seat_at_a_time_and_over_zones() {
    let mut scene = Scene::new(8, 5);
    let zones = [(1, "a"), (2, "b"), (3, "c"), (4, "a"), (5, "b"), (6, "a"), (7, "c"), (8, "b")];
    in_zones(&mut scene, &zones);
    lost(&mut scene, 3);
    lost(&mut scene, 5);
    assert_eq!(voters(&scene), Some(vec![1, 2, 4, 5, 7]), "the lost voter of zone c is replaced by a member of zone c");
    assert!(carry_out(&mut scene));
    assert_eq!(voters(&scene), Some(vec![1, 2, 4, 7, 8]), "then the next one");
    assert!(carry_out(&mut scene));
    assert_eq!(voters(&scene), None);
    // Only three voters are possible: one per zone.
    let mut scene = Scene::new(6, 1);
    in_zones(&mut scene, &[(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c"), (6, "c")]);
    scene.down(6);
    scene.down(4);
    assert_eq!(voters(&scene), Some(vec![1, 3, 5]));
}

#[test]
fn who_drains_or_was_removed_gives_its_seat_away_first() {
    let mut scene = Scene::new(4, 3);
    scene.drain(2);
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
    // The same while it is down, without another grace period.
    scene.down(2);
    assert_eq!(voters(&scene), Some(vec![1, 3, 4]));
    scene.down(4);
    assert_eq!(voters(&scene), None, "it keeps its vote while no member can replace it");
    // After a removal, the vote moves first, then the node leaves the log. Without a replacement it leaves at once.
    let mut scene = Scene::new(4, 3);
    apply(&mut scene.state, &Command::Remove { node: NodeId(3) });
    assert_eq!(scene.leader_tasks()[0], LeaderTask::ChangeVoters(nodes([1, 2, 4])));
    assert!(carry_out(&mut scene));
    assert_eq!(scene.leader_tasks()[0], LeaderTask::RemoveFromLog(NodeId(3)));
    let mut scene = Scene::new(3, 3);
    apply(&mut scene.state, &Command::Remove { node: NodeId(3) });
    assert_eq!(scene.leader_tasks()[0], LeaderTask::RemoveFromLog(NodeId(3)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]
    /// In each step, one member other than the leader is lost for good or comes back.
    #[test]
    fn losses_and_returns_settle_and_never_cost_a_voter(
        members in 1u64..9,
        steps in prop::collection::vec((2u64..9, any::<bool>()), 0..30),
    ) {
        let mut scene = Scene::new(members, 1);
        while carry_out(&mut scene) {}
        let full = scene.log.voters.len();
        prop_assert_eq!(full, match members { 5.. => 5, 3.. => 3, _ => 1 });
        for (id, comes) in steps.into_iter().filter(|(id, _)| *id <= members) {
            let before = scene.log.voters.clone();
            if comes { back(&mut scene, id) } else { lost(&mut scene, id) }
            let mut changes = 0;
            while carry_out(&mut scene) {
                prop_assert_eq!(scene.log.voters.len(), full);
                changes += 1;
                prop_assert!(changes <= 1, "one loss or return moves at most one vote");
            }
            let lost_votes = before.iter().any(|node| scene.lost.contains(node));
            prop_assert!(changes == 0 || lost_votes, "a seat was taken from {:?} without need", before);
            // No live member is a learner while a lost one votes.
            let idle = scene.log.learners.iter().any(|node| !scene.lost.contains(node));
            prop_assert!(!idle || scene.log.voters.iter().all(|node| !scene.lost.contains(node)));
        }
    }
}

/// Members in these zones, of which the first three vote.
fn grow_into(zones: &str) -> Scene {
    let mut scene = Scene::new(zones.len() as u64, 3);
    let labels: Vec<(u64, &str)> = (0..zones.len()).map(|at| (at as u64 + 1, &zones[at..=at])).collect();
    in_zones(&mut scene, &labels);
    scene.is_quiet = true;
    scene
}

/// Returns the zones of the voters once nothing changes any more.
fn settle(scene: &mut Scene) -> String {
    for _ in 0..10 {
        if !carry_out(scene) {
            let mut zones: Vec<&str> =
                scene.log.voters.iter().map(|voter| scene.state.members[voter].labels[DOMAIN_LABEL].as_str()).collect();
            zones.sort_unstable();
            return zones.concat();
        }
    }
    panic!("the voters do not settle");
}

#[test]
fn votes_move_until_the_loss_of_any_zone_leaves_a_majority() {
    for (members, expected) in [
        ("aaa", "aaa"),
        ("aaab", "aab"),
        ("aaabb", "aaabb"),
        // Five voters would have three in one zone.
        ("aaabc", "abc"),
        ("aaaaabc", "abc"),
        ("aaabcb", "aabbc"),
        ("aaabcbc", "aabbc"),
    ] {
        assert_eq!(settle(&mut grow_into(members)), expected, "{members}");
    }
}

#[test]
fn a_vote_moves_for_spread_only_in_a_quiet_mesh_whose_voters_are_all_up() {
    assert_eq!(voters(&grow_into("aaab")), Some(vec![1, 2, 4]));
    let changes: [fn(&mut Scene); 4] = [
        |scene| scene.is_quiet = false,
        |scene| scene.down(2),
        |scene| scene.down(4),
        |scene| scene.log.caught_up.clear(),
    ];
    for change in changes {
        let mut scene = grow_into("aaab");
        change(&mut scene);
        assert_eq!(voters(&scene), None);
    }
}

/// Members at places of a letter and a digit, which are their site and their zone. A zone can span sites.
fn grow_across(places: &[String]) -> Scene {
    let mut scene = grow_into(&places.iter().map(|place| &place[1..]).collect::<String>());
    for (member, place) in scene.state.members.values_mut().zip(places) {
        member.labels.insert(SITE_LABEL.to_owned(), place[..1].to_owned());
    }
    scene
}

/// The leader of a scene is always node 1, so it hands over by changing places with another voter.
fn settle_with_handovers(scene: &mut Scene) {
    for _ in 0..10 {
        settle(scene);
        if !scene.leader_tasks().contains(&LeaderTask::HandOver) {
            return;
        }
        let successor = *scene.log.voters.last().unwrap();
        let members = &mut scene.state.members;
        let own = members[&NodeId(1)].labels.clone();
        let other = std::mem::replace(&mut members.get_mut(&successor).unwrap().labels, own);
        members.get_mut(&NodeId(1)).unwrap().labels = other;
    }
    panic!("the leadership does not settle");
}

#[test]
fn a_leader_whose_own_vote_has_to_move_hands_over() {
    let mut scene = grow_across(&["x1", "x2", "y1", "y2", "z1", "x3"].map(str::to_owned));
    assert_eq!(settle(&mut scene), "11122");
    assert_eq!(scene.leader_tasks(), [LeaderTask::HandOver]);
    settle_with_handovers(&mut scene);
    assert_eq!(list_weaknesses(&scene.state), []);
}

#[test]
fn votes_are_spread_where_that_takes_two_swaps() {
    let mut scene = grow_across(&["z3", "x2", "x2", "z3", "y2", "x4", "y3"].map(str::to_owned));
    settle_with_handovers(&mut scene);
    assert_eq!(scene.log.voters.len(), 5);
    assert_eq!(list_weaknesses(&scene.state), []);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]
    #[test]
    fn no_remedy_promises_a_move_that_the_leader_does_not_make(places in prop::collection::vec("[x-z][1-4]", 3..9)) {
        let mut scene = grow_across(&places);
        settle_with_handovers(&mut scene);
        for weakness in list_weaknesses(&scene.state) {
            prop_assert!(!weakness.remedy.starts_with("nothing needs"), "{:?} {:?}", scene.log.voters, weakness);
        }
    }

    #[test]
    fn three_zones_are_enough_whatever_their_sizes(members in "[a-d]{3,10}") {
        let voters = settle(&mut grow_into(&members));
        let zones: BTreeSet<char> = members.chars().collect();
        let most = zones.iter().map(|zone| voters.matches(*zone).count()).max().unwrap();
        prop_assert_eq!(2 * most < voters.len(), zones.len() >= 3, "{}", voters);
    }
}
