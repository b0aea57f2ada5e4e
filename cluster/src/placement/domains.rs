//! Failure domains: the members with one value of the label `site`, or of `zone`, may all fail at once. A member without
//! one of these labels shares no such domain with others.
//!
//! INVARIANT: a swap that [`find_swap`] returns lowers the exposure, and one of [`find_preparing_swap`] is followed by
//! such a swap. So swaps come to an end.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    NodeId,
    state::{ControlState, Member},
};

/// The label of the wider failure domains, such as data centres.
pub const SITE_LABEL: &str = "site";
/// The label of the narrower failure domains, such as racks or availability zones.
pub const DOMAIN_LABEL: &str = "zone";
/// The labels that name failure domains. Spread over an earlier one goes before spread over a later one.
pub const DOMAIN_LABELS: [&str; 2] = [SITE_LABEL, DOMAIN_LABEL];

/// One number for each of [`DOMAIN_LABELS`].
pub(crate) type PerLabel = [usize; DOMAIN_LABELS.len()];

/// What must be left of a group of members after the loss of one domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Survivors {
    /// The voters need more than half.
    Majority,
    /// A role needs one holder.
    One,
}

/// One member takes the place of another in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Swap {
    pub leaves: NodeId,
    pub comes: NodeId,
}

impl Swap {
    pub(crate) fn apply_to(self, group: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        group.iter().copied().filter(|node| *node != self.leaves).chain([self.comes]).collect()
    }
}

pub(super) fn find_domain<'a>(state: &'a ControlState, node: NodeId, label: &str) -> Option<&'a str> {
    state.member(node)?.labels.get(label).map(String::as_str)
}

/// Counts the other members of the group that are in the same site as `node`, and those in the same zone.
pub(crate) fn count_neighbours(state: &ControlState, group: &BTreeSet<NodeId>, node: NodeId) -> PerLabel {
    DOMAIN_LABELS.map(|label| {
        let Some(domain) = find_domain(state, node, label) else { return 0 };
        group.iter().filter(|other| **other != node && find_domain(state, **other, label) == Some(domain)).count()
    })
}

/// Counts the members that would have to leave their domains, so that the group survives the loss of any one. Where a
/// group can lose no member at all, spread makes no difference, and the result is 0.
pub(crate) fn measure_exposure(state: &ControlState, group: &BTreeSet<NodeId>, survivors: Survivors) -> PerLabel {
    let spare = match survivors {
        Survivors::Majority => group.len().saturating_sub(1) / 2,
        Survivors::One => group.len().saturating_sub(1),
    };
    if spare == 0 {
        return PerLabel::default();
    }
    DOMAIN_LABELS.map(|label| {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for domain in group.iter().filter_map(|node| find_domain(state, *node, label)) {
            *counts.entry(domain).or_default() += 1;
        }
        counts.values().map(|count| count.saturating_sub(spare)).sum()
    })
}

/// Returns the swap that lowers the group's exposure most, if any does. Among equal swaps, it takes the newcomer with
/// the fewest neighbours, and then the nodes that come first in the two lists.
pub(crate) fn find_swap(
    state: &ControlState,
    group: &BTreeSet<NodeId>,
    survivors: Survivors,
    may_leave: &[NodeId],
    may_come: &[NodeId],
) -> Option<Swap> {
    let before = measure_exposure(state, group, survivors);
    if before == PerLabel::default() {
        return None;
    }
    let rated = list_swaps(may_leave, may_come).map(|swap| {
        let after = swap.apply_to(group);
        (measure_exposure(state, &after, survivors), count_neighbours(state, &after, swap.comes), swap)
    });
    let better = rated.filter(|(exposure, ..)| *exposure < before);
    better.min_by_key(|(exposure, neighbours, _)| (*exposure, *neighbours)).map(|(.., swap)| swap)
}

/// Returns a swap of voters that keeps their exposure, but after which another swap lowers it. If zones span sites, each
/// single swap that relieves a zone may crowd a site.
pub(crate) fn find_preparing_swap(
    state: &ControlState,
    voters: &BTreeSet<NodeId>,
    may_leave: &[NodeId],
    may_come: &[NodeId],
) -> Option<Swap> {
    let before = measure_exposure(state, voters, Survivors::Majority);
    let can_improve = |group: &BTreeSet<NodeId>| {
        let inside = Vec::from_iter(group.iter().copied());
        let outside = Vec::from_iter(may_come.iter().copied().filter(|node| !group.contains(node)));
        find_swap(state, group, Survivors::Majority, &inside, &outside).is_some()
    };
    if before == PerLabel::default() || can_improve(voters) {
        return None;
    }
    // Most exposed meshes lack the sites or zones, and are spared the search.
    let mut members = Vec::from_iter(voters.iter().chain(may_come).copied());
    members.sort_unstable();
    let best = measure_best_voters(state, &members, 3);
    if !before.iter().zip(best).any(|(now, best)| *now > 0 && best == 0) {
        return None;
    }
    list_swaps(may_leave, may_come).find(|swap| {
        let after = swap.apply_to(voters);
        measure_exposure(state, &after, Survivors::Majority) == before && can_improve(&after)
    })
}

fn list_swaps(may_leave: &[NodeId], may_come: &[NodeId]) -> impl Iterator<Item = Swap> {
    may_come.iter().flat_map(|comes| may_leave.iter().map(|leaves| Swap { leaves: *leaves, comes: *comes }))
}

/// Returns whether others can dial the member, and its token allows it to vote.
pub(crate) fn can_vote(member: &Member) -> bool {
    !member.outbound_only && member.may_vote()
}

/// Returns the exposure of the best group of `size` voters that these members allow.
pub(crate) fn measure_best_voters(state: &ControlState, members: &[NodeId], size: usize) -> PerLabel {
    let mut group: BTreeSet<NodeId> = members.iter().copied().take(size).collect();
    loop {
        let (inside, outside): (Vec<NodeId>, Vec<NodeId>) = members.iter().partition(|node| group.contains(node));
        match find_swap(state, &group, Survivors::Majority, &inside, &outside) {
            Some(swap) => group = swap.apply_to(&group),
            None => return measure_exposure(state, &group, Survivors::Majority),
        }
    }
}
