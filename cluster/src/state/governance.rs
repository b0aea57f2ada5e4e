//! Commands for keys, bearer tokens, audit heads and leases on quotas. This code limits the size of the state and keeps
//! it the same on all nodes.
//!
//! INVARIANT: when a change affects decisions, `decided_since` is set to the epoch that it creates.

use greylag_protocol::{
    Epoch, MeshError, Result,
    duration::DAY_MS,
    state::{
        ApiKey, AuditHead, ControlState, FOUNDING_POLICIES, GovernCommand, Governance, QuotaCommand, QuotaLedger,
        QuotaOutcome, StoredPolicy,
    },
};

use super::{KEY_BYTES_MAX, KEYS_MAX, LEASES_MAX, bearers, change::Change, checks::check_name};

/// Keys revoked longer ago than this are deleted when there is no room for new ones.
pub const REVOKED_KEPT_MS: u64 = 30 * DAY_MS;

pub(super) fn founding() -> Governance {
    let policies = FOUNDING_POLICIES.iter().map(|(id, text)| {
        let policy =
            StoredPolicy { text: (*text).to_owned(), version: 1, changed_by: "foundation".into(), changed_unix_ms: 0 };
        ((*id).to_owned(), policy)
    });
    Governance { policies: policies.collect(), ..Governance::default() }
}

/// For a mesh that reaches [`Level::CONSOLE`](greylag_protocol::level::Level::CONSOLE): the policy that lets everybody
/// list tables covers the rest of the catalog too, unless it has been edited.
pub(super) fn extend_founding_policy(state: &mut ControlState) {
    let (id, text) = FOUNDING_POLICIES[1];
    if let Some(policy) = state.governance.policies.get_mut(id).filter(|policy| policy.text == text) {
        policy.text = extend_tables(text);
        note_decisive(state, Change::Made);
    }
}

fn extend_tables(policy: &str) -> String {
    const FORMER: &str = "greylag.system.views, ";
    const ADDED: &str = "greylag.system.relations, greylag.system.terms, greylag.system.dashboards, ";
    policy.replace(FORMER, &format!("{FORMER}{ADDED}"))
}

/// Whether a mesh, at any protocol level, has this policy without anybody applying it.
pub fn is_founding_policy(id: &str, text: &str) -> bool {
    let text = text.trim();
    FOUNDING_POLICIES.iter().any(|(name, first)| *name == id && (*first == text || extend_tables(first) == text))
}

pub(super) fn govern(state: &mut ControlState, command: &GovernCommand) -> Result<Change> {
    let governance = &mut state.governance;
    let revoked = match command {
        GovernCommand::PutKey { key } => return put_key(governance, key),
        GovernCommand::KeysUsed { uses } => {
            keys_used(governance, uses);
            return Ok(Change::None);
        }
        GovernCommand::AuditHead { head } => {
            audit_head(governance, state.next_node, *head)?;
            return Ok(Change::None);
        }
        GovernCommand::PutBearer { token } => return bearers::put(governance, token),
        GovernCommand::RevokeKey { id, now_unix_ms } => revoke_key(governance, id, *now_unix_ms)?,
        GovernCommand::RevokeBearer { id, now_unix_ms } => bearers::revoke(governance, id, *now_unix_ms)?,
    };
    Ok(note_decisive(state, revoked))
}

/// Notes that earlier decisions may have another result after this change.
pub(super) fn note_decisive(state: &mut ControlState, change: Change) -> Change {
    if matches!(change, Change::Made | Change::Source { changed: true, .. }) {
        state.governance.decided_since = Epoch(state.epoch.0 + 1);
    }
    change
}

pub(super) fn quota(ledger: &mut QuotaLedger, command: &QuotaCommand) -> Result<QuotaOutcome> {
    if let QuotaCommand::Lease { key, lease, .. } = command {
        let open = ledger.quotas.get(key).map(|quota| &quota.current.open);
        if open.is_some_and(|open| open.len() >= LEASES_MAX && !open.contains_key(lease)) {
            return Err(MeshError::proposal_refused(format!("the quota {key} is limited to {LEASES_MAX} open leases")));
        }
    }
    Ok(ledger.apply(command))
}

/// Each key is stored once. A repeated request means that the reply was lost.
fn put_key(governance: &mut Governance, key: &ApiKey) -> Result<Change> {
    if let Some(known) = governance.keys.get(&key.id) {
        let same = known.secret_hash == key.secret_hash;
        return if same {
            Ok(Change::None)
        } else {
            Err(MeshError::proposal_refused(format!("key `{}` already exists", key.id)))
        };
    }
    check_name(&key.id)?;
    let attributes: usize = key.principal.attributes.iter().map(|(name, value)| name.len() + value.len()).sum();
    let roles: usize = key.principal.roles.iter().map(String::len).sum();
    let networks = key.networks.len() * size_of::<greylag_protocol::state::Network>();
    if key.principal.id.len() + attributes + roles + networks > KEY_BYTES_MAX {
        return Err(MeshError::proposal_refused(format!("key `{}` is over {KEY_BYTES_MAX} bytes", key.id)));
    }
    if governance.keys.len() >= KEYS_MAX {
        let now = key.created_unix_ms;
        let is_gone = |at: Option<u64>| at.is_some_and(|at| now.saturating_sub(at) > REVOKED_KEPT_MS);
        governance.keys.retain(|_, key| !is_gone(key.revoked_unix_ms) && !is_gone(key.expires_unix_ms));
    }
    if governance.keys.len() >= KEYS_MAX {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {KEYS_MAX} keys")));
    }
    governance.keys.insert(key.id.clone(), key.clone());
    Ok(Change::Made)
}

fn revoke_key(governance: &mut Governance, id: &str, now_unix_ms: u64) -> Result<Change> {
    let Some(key) = governance.keys.get_mut(id) else {
        return Err(MeshError::invalid_resource(format!("no key has the id `{id}`")));
    };
    if key.revoked_unix_ms.is_some() {
        return Ok(Change::None);
    }
    key.revoked_unix_ms = Some(now_unix_ms);
    Ok(Change::Made)
}

fn keys_used(governance: &mut Governance, uses: &[(String, u64)]) {
    for (id, at) in uses {
        let known = match id.strip_prefix("bearer:") {
            Some(id) => governance.bearers.get_mut(id).map(|token| &mut token.last_used_unix_ms),
            None => governance.keys.get_mut(id).map(|key| &mut key.last_used_unix_ms),
        };
        if let Some(last) = known {
            *last = (*last).max(Some(*at));
        }
    }
}

/// Also accepted for removed members, since their audit chains must remain verifiable.
fn audit_head(governance: &mut Governance, next_node: u64, head: AuditHead) -> Result<()> {
    if head.node.0 == 0 || head.node.0 >= next_node {
        return Err(MeshError::proposal_refused(format!("no node ever had the id {}", head.node)));
    }
    match governance.audit_heads.get(&head.node) {
        Some(known) if known.sequence > head.sequence => Ok(()),
        Some(known) if known.sequence == head.sequence && known.hash != head.hash => Err(MeshError::proposal_refused(
            format!("the audit chain of {} already has a different record {}", head.node, head.sequence),
        )),
        _ => {
            governance.audit_heads.insert(head.node, head);
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{
        NodeId,
        state::{
            AttributeKind, Command, GovernanceSettings, Outcome, Period, QuotaKey, Resource, ResourceId, TagPlace,
        },
    };

    use super::*;
    use crate::state::{
        apply,
        fixture::{self, bearer, key},
        resources::POLICY_BYTES_MAX,
    };

    fn formed() -> ControlState {
        let mut state = ControlState::default();
        apply(&mut state, &fixture::form([1, 2]));
        state
    }

    fn put(id: &str, text: &str, expect_version: Option<u64>) -> Command {
        let resource = Resource::Policy { id: id.to_owned(), text: text.to_owned() };
        Command::PutResource { resource, expect_version, by: "ada".to_owned(), now_unix_ms: 5 }
    }

    fn delete(id: ResourceId) -> Command {
        Command::DeleteResource { id, by: String::new(), now_unix_ms: 1 }
    }

    #[test]
    fn a_new_mesh_has_policies_for_its_administrators() {
        let state = formed();
        assert_eq!(state.governance.policies.len(), FOUNDING_POLICIES.len());
        assert_eq!(state.governance.policies["admins-read"].version, 1);
    }

    #[test]
    fn what_decisions_depend_on_raises_the_floor_and_nothing_else_does() {
        let mut state = formed();
        let mut step = |command: Command, floor_moves: bool, epoch_moves: bool| {
            let before = state.clone();
            assert!(!matches!(apply(&mut state, &command), Outcome::Refused(_)), "{command}");
            assert_eq!(state.epoch > before.epoch, epoch_moves, "{command}");
            let moved = state.governance.decided_since > before.governance.decided_since;
            assert_eq!(moved, floor_moves, "{command}");
            if moved {
                assert_eq!(state.governance.decided_since, state.epoch, "{command}");
            }
        };
        let govern = Command::Govern;
        step(put("a", "permit;", Some(0)), true, true);
        step(put("a", "permit;", Some(0)), false, false);
        step(put("a", "forbid;", Some(1)), true, true);
        step(delete(ResourceId::Policy("a".into())), true, true);
        let places = vec![TagPlace { tables: "a.*.*".into(), columns: Some("name".into()) }];
        let settings = GovernanceSettings { environment: "test".into(), ..Default::default() };
        for resource in [
            Resource::Tag { tag: "pii".into(), places },
            Resource::Attribute { name: "ward".into(), kind: AttributeKind::Text },
            Resource::Governance(Box::new(settings)),
        ] {
            step(Command::put(resource.clone()), true, true);
            step(Command::put(resource), false, false);
        }
        for id in [ResourceId::Tag("pii".into()), ResourceId::Attribute("ward".into())] {
            step(delete(id.clone()), true, true);
            step(delete(id), false, false);
        }
        step(govern(GovernCommand::PutKey { key: Box::new(key("k", 1)) }), false, true);
        step(govern(GovernCommand::KeysUsed { uses: vec![("k".into(), 9), ("none".into(), 9)] }), false, false);
        step(govern(GovernCommand::RevokeKey { id: "k".into(), now_unix_ms: 7 }), true, true);
        step(govern(GovernCommand::RevokeKey { id: "k".into(), now_unix_ms: 8 }), false, false);
        step(govern(GovernCommand::PutBearer { token: Box::new(bearer("t", 9)) }), false, true);
        step(govern(GovernCommand::KeysUsed { uses: vec![("bearer:t".into(), 9), ("t".into(), 10)] }), false, false);
        step(govern(GovernCommand::RevokeBearer { id: "t".into(), now_unix_ms: 7 }), true, true);
        let head = AuditHead { node: NodeId(1), sequence: 3, hash: [1; 32] };
        step(govern(GovernCommand::AuditHead { head }), false, false);
        let quota = QuotaKey { organisation: "clinic".into(), agent: None, period: Period::Hour };
        let nobodys = QuotaKey { organisation: String::new(), ..quota.clone() };
        for key in [quota, nobodys] {
            step(Command::put(Resource::Quota { key, limit: 5 }), false, false);
        }
        assert_eq!(state.governance.quotas.keys_of("", Some("a")).len(), 1);
        assert_eq!(state.governance.keys["k"].last_used_unix_ms, Some(9));
        assert_eq!(state.governance.keys["k"].revoked_unix_ms, Some(7));
        assert_eq!(state.governance.bearers["t"].last_used_unix_ms, Some(9));
    }

    #[test]
    fn refusals_change_nothing() {
        let mut state = formed();
        apply(&mut state, &Command::Govern(GovernCommand::PutKey { key: Box::new(key("k", 1)) }));
        let head =
            |node, sequence, hash| GovernCommand::AuditHead { head: AuditHead { node, sequence, hash: [hash; 32] } };
        apply(&mut state, &Command::Govern(head(NodeId(1), 3, 1)));
        let before = state.clone();
        let long = "x".repeat(POLICY_BYTES_MAX + 1);
        for command in [
            put("a", "x", Some(1)),
            put("", "x", None),
            put("a", &long, None),
            delete(ResourceId::Policy("none".into())),
            delete(ResourceId::Governance),
            Command::Govern(GovernCommand::PutKey { key: Box::new(key("k", 2)) }),
            Command::Govern(GovernCommand::RevokeKey { id: "none".into(), now_unix_ms: 1 }),
            Command::Govern(head(NodeId(77), 1, 1)),
            Command::Govern(head(NodeId(1), 3, 2)),
        ] {
            assert!(matches!(apply(&mut state, &command), Outcome::Refused(_)), "{command}");
            assert_eq!(state, before, "{command}");
        }
        apply(&mut state, &Command::Govern(head(NodeId(1), 2, 9)));
        assert_eq!(state, before, "an older audit head");
    }
}
