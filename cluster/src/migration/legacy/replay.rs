//! Applies a command of log format 1 with the outcome that it had then: by today's `apply`, with a correction wherever
//! a rule has changed since.
//!
//! INVARIANT: the result equals the snapshot that the old release would have made there. Nodes have their snapshots at
//! different entries, and must arrive at the same state.

use greylag_protocol::{
    NodeId, Result, SourceName,
    state::{self, Command, ControlState, LeaseId, QuotaKey, Resource, ResourceId},
};

use super::{
    bincode_layout::{ApplySource, Bincode, FORMER_POLICIES, Govern, QuotaCommand},
    frozen::Command as Old,
    transcode,
};
use crate::state::apply;

/// Beyond its need, a lease got up to this share of what was left, or the floor if that was more.
const LEASE_SHARE: u64 = 4;
const LEASE_FLOOR: u64 = 1_000_000;

pub(super) fn replay_command(state: &mut ControlState, old: Old<Bincode>) -> Result<()> {
    let Some(command) = translate_command(state, old)? else { return Ok(()) };
    match &command {
        Command::Form { .. } if state.mesh.is_none() => {
            apply(state, &command);
            for (id, text) in FORMER_POLICIES {
                state.governance.policies.entry(id.to_owned()).and_modify(|policy| policy.text = text.to_owned());
            }
        }
        // Every member could have a gateway, and a change of it raised the epoch.
        Command::Admit { member, .. } => {
            let next = NodeId(state.next_node);
            apply(state, &command);
            state.members.entry(next).and_modify(|admitted| admitted.gateway.clone_from(&member.gateway));
        }
        Command::Describe { node, .. } => {
            let allowed = state.members.get_mut(node).and_then(|member| member.allowed.take());
            apply(state, &command);
            state.members.entry(*node).and_modify(|member| member.allowed = allowed);
        }
        Command::Quota(state::QuotaCommand::Lease { key, lease, need, want, now_unix_ms }) => {
            replay_lease(state, key, *lease, (*need, *want), *now_unix_ms);
        }
        _ => drop(apply(state, &command)),
    }
    state.history.clear();
    Ok(())
}

/// Has today's ledger grant the least amount, and enlarges the lease to what it was then.
fn replay_lease(state: &mut ControlState, key: &QuotaKey, lease: LeaseId, (need, want): (u64, u64), now_unix_ms: u64) {
    let was_open = state.governance.quotas.quotas.get(key).is_some_and(|quota| quota.current.open.contains_key(&lease));
    let least = need.max(want.min(1));
    let request = state::QuotaCommand::Lease { key: key.clone(), lease, need: least, want: 0, now_unix_ms };
    apply(state, &Command::Quota(request));
    if let Some(quota) = state.governance.quotas.quotas.get_mut(key).filter(|_| !was_open) {
        let left = quota.limit.unwrap_or_default().saturating_sub(quota.current.committed()).saturating_add(least);
        let amount = left.min(need.max(want.min((left / LEASE_SHARE).max(LEASE_FLOOR))));
        quota.current.open.entry(lease).and_modify(|granted| granted.amount = amount);
    }
}

/// `None` for a command that was refused, and would not be today.
fn translate_command(state: &ControlState, old: Old<Bincode>) -> Result<Option<Command>> {
    let by = String::new;
    let put = |resource, expect_version| Command::PutResource { resource, expect_version, by: by(), now_unix_ms: 0 };
    let delete = |id| Command::DeleteResource { id, by: by(), now_unix_ms: 0 };
    Ok(Some(match old {
        Old::PutResource(ApplySource { spec, expect_version }) => {
            put(Resource::Source(transcode(&spec)?), expect_version)
        }
        Old::DeleteResource(source) => delete(ResourceId::Source(SourceName::new(source)?)),
        Old::Govern(Govern::PutPolicy { id, text, by, now_unix_ms, expect_version }) => {
            Command::PutResource { resource: Resource::Policy { id, text }, expect_version, by, now_unix_ms }
        }
        Old::Govern(Govern::DropPolicy { id }) => delete(ResourceId::Policy(id)),
        Old::Govern(Govern::PutTag { tag, places, expect_version }) if places.is_empty() => {
            let version = state.governance.tags.get(&tag).map(|tag| tag.version);
            return Ok((expect_version.is_none() || expect_version == version).then(|| delete(ResourceId::Tag(tag))));
        }
        Old::Govern(Govern::PutTag { tag, places, expect_version }) => {
            put(Resource::Tag { tag, places: transcode(&places)? }, expect_version)
        }
        Old::Govern(Govern::DeclareAttribute { name, kind }) => match transcode(&kind)? {
            Some(kind) => put(Resource::Attribute { name, kind }, None),
            None => delete(ResourceId::Attribute(name)),
        },
        Old::Govern(Govern::PutSettings { settings, expect_version }) => {
            put(Resource::Governance(transcode(&settings)?), expect_version)
        }
        Old::Quota(QuotaCommand::SetLimit { key, limit: Some(limit), now_unix_ms }) => {
            let resource = Resource::Quota { key: transcode(&key)?, limit };
            Command::PutResource { resource, expect_version: None, by: by(), now_unix_ms }
        }
        Old::Quota(QuotaCommand::SetLimit { key, limit: None, now_unix_ms }) => {
            Command::DeleteResource { id: ResourceId::Quota(transcode(&key)?), by: by(), now_unix_ms }
        }
        Old::Quota(QuotaCommand::Report { key, lease, spent, closed }) => {
            let (key, lease) = transcode(&(key, lease))?;
            Command::Quota(state::QuotaCommand::Report { key, lease, spent, closed, kept: u64::MAX })
        }
        alike => transcode(&alike)?,
    }))
}
