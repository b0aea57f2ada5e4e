//! A mesh without faults spreads its voters and roles so that it survives the loss of any one site, if its members
//! allow that. Within a single site, the same holds for zones.

use std::collections::{BTreeMap, BTreeSet};

use greylag_cluster::placement::{DOMAIN_LABELS, fits};
use greylag_protocol::{
    NodeId,
    state::{ControlState, Member, Role},
};

use super::{Check, violate};

const NAME: &str = "stays-spread";

/// A member without the label is a domain of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Domain<'a> {
    Named(&'a str),
    Alone(NodeId),
}

pub fn check_spread(state: &ControlState) -> Check {
    let has_several = |label: &&str| {
        let values: BTreeSet<&String> = state.members.values().filter_map(|member| member.labels.get(*label)).collect();
        values.len() > 1
    };
    match DOMAIN_LABELS.into_iter().find(has_several) {
        Some(label) => check_voters(state, label).and_then(|()| check_roles(state, label)),
        None => Ok(()),
    }
}

fn check_voters(state: &ControlState, label: &str) -> Check {
    let able = count_by_domain(state, label, |member| member.may_vote() && !member.outbound_only);
    let voters = count_by_domain(state, label, |member| member.voter);
    let total: usize = voters.values().sum();
    match voters.iter().find(|(_, count)| 2 * **count >= total) {
        Some((domain, count)) if able.len() >= 3 => {
            violate(NAME, format!("{count} of {total} voters stay in one {label}, {domain:?}, though three can vote"))
        }
        _ => Ok(()),
    }
}

fn check_roles(state: &ControlState, label: &str) -> Check {
    for (role, desired) in &state.desired {
        let has_failed = |member: &Member| match role {
            Role::Edge(source) => state.unreached.get(source).is_some_and(|nodes| nodes.contains_key(&member.id)),
            _ => false,
        };
        let holders = count_by_domain(state, label, |member| state.holds(member.id, role));
        let others = count_by_domain(state, label, |member| fits(member, role, &desired.labels) && !has_failed(member));
        if let [(domain, 2..)] = holders.into_iter().collect::<Vec<_>>()[..]
            && others.keys().any(|other| *other != domain)
        {
            return violate(
                NAME,
                format!("all holders of {role} stay in one {label}, {domain:?}, though it has others"),
            );
        }
    }
    Ok(())
}

fn count_by_domain<'a>(
    state: &'a ControlState,
    label: &str,
    counts: impl Fn(&Member) -> bool,
) -> BTreeMap<Domain<'a>, usize> {
    let mut domains = BTreeMap::new();
    for member in state.members.values().filter(|member| counts(member)) {
        let domain = member.labels.get(label).map_or(Domain::Alone(member.id), |name| Domain::Named(name));
        *domains.entry(domain).or_default() += 1;
    }
    domains
}
