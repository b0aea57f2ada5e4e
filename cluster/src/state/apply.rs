//! The only function that changes the replicated state: the same commands in the same order produce the same state on
//! every node. It reads no clock (commands carry the leader's time), uses no random numbers and iterates only over
//! ordered maps.
//!
//! INVARIANT: a refused command changes nothing. The epoch is raised if and only if something has changed that plans
//! depend on: not by registers, quotas, runs, writes, uses of keys and audit heads. Every command may be proposed again after a
//! lost reply: the second time it changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, Result,
    level::Level,
    state::{Command, ControlState, DesiredRole, Grant, Member, MeshFacts, Outcome, Role, RoleChange},
};

use super::{
    MEMBERS_MAX, WANTED_BYTES_MAX, authority,
    change::Change,
    governance, grants, levels,
    members::{self, labels_bytes, release},
    registers, resources, schedules, sealed, sources, written,
};

/// Applies one committed command.
pub fn apply(state: &mut ControlState, command: &Command) -> Outcome {
    let change = match change(state, command) {
        Ok(change) => change,
        Err(refusal) => return Outcome::Refused(refusal),
    };
    let changed = match change {
        Change::None | Change::QuotaLimit { .. } | Change::Register { .. } | Change::Quota(_) => false,
        Change::Made => true,
        Change::Admitted { new, .. } => new,
        Change::Source { changed, .. } => changed,
    };
    if changed {
        state.epoch = Epoch(state.epoch.0 + 1);
    }
    match change {
        Change::None | Change::Made => Outcome::Done { epoch: state.epoch },
        Change::Admitted { node, .. } => Outcome::Admitted { node, epoch: state.epoch },
        Change::Source { version, changed } => Outcome::Applied { version, changed },
        Change::QuotaLimit { changed } => Outcome::Applied { version: 0, changed },
        Change::Register { version, value } => Outcome::Register { version, value },
        Change::Quota(outcome) => Outcome::Quota(outcome),
    }
}

fn change(state: &mut ControlState, command: &Command) -> Result<Change> {
    if state.mesh.is_none() && !matches!(command, Command::Form { .. } | Command::Restore { .. }) {
        return Err(MeshError::proposal_refused("the mesh has not been formed yet"));
    }
    match command {
        Command::Form { facts, members, desired, grants, level } => {
            form(state, facts, members, desired, grants, *level)
        }
        Command::Restore { state: kept } => restore(state, kept),
        Command::Admit { grant, member, now_unix_ms } => members::admit(state, grant, member, *now_unix_ms),
        Command::Describe { node, uuid, name, address, gateway, labels, outbound_only } => {
            let facts = members::Facts { uuid: *uuid, name, address, gateway, labels, outbound_only: *outbound_only };
            members::describe(state, *node, facts)
        }
        Command::SetStatus { node, from, to, now_unix_ms } => {
            members::set_status(state, *node, *from, *to, *now_unix_ms)
        }
        Command::SetVoter { node, voter } => members::set_voter(state, *node, *voter),
        Command::Remove { node } => members::remove(state, *node),
        Command::PutResource { resource, expect_version, by, now_unix_ms } => {
            resources::put(state, resource, *expect_version, by, *now_unix_ms)
        }
        Command::DeleteResource { id, by, now_unix_ms } => resources::delete(state, id, by, *now_unix_ms),
        Command::ApplyResources { put, delete, by, now_unix_ms } => {
            resources::apply_all(state, put, delete, by, *now_unix_ms)
        }
        Command::SealSecret { source, version, option, secret } => {
            sealed::put_secret(state, source, *version, option, secret)
        }
        Command::ShareSecret { node, source, option, id, wrapped_keys } => {
            Ok(sealed::share_secret(state, *node, source, option, *id, wrapped_keys))
        }
        Command::Want { role, desired } => want(state, role, desired.as_ref()),
        Command::Assign { at, changes } => assign(state, *at, changes),
        Command::PutGrant { grant } => grants::put(state, grant),
        Command::RevokeGrant { id } => grants::revoke(state, id),
        Command::SetDraining { node, draining, now_unix_ms } => {
            members::set_draining(state, *node, *draining, *now_unix_ms)
        }
        Command::ReportSourceHealth { node, source, version, reached, now_unix_ms } => {
            sources::reach(state, *node, source, *version, *reached, *now_unix_ms)
        }
        Command::ResetBackoff { node, source, tries } => Ok(sources::reset_backoff(state, *node, source, *tries)),
        Command::RotateAuthority { ca_certificate, rotation } => authority::rotate(state, ca_certificate, rotation),
        Command::Certified { node, authority } => authority::certified(state, *node, authority),
        Command::EndRotation { former_ca } => Ok(authority::end_rotation(state, former_ca)),
        Command::Register { name, op, request } => registers::change(state, name, op, request),
        Command::Govern(command) => governance::govern(state, command),
        Command::Quota(command) => governance::quota(&mut state.governance.quotas, command).map(Change::Quota),
        Command::ReportIdleRoles { node, roles } => members::rest(state, *node, roles),
        Command::ReportRelease { node, release } => levels::report_release(state, *node, release),
        Command::Run { subject, command } => schedules::apply_command(state, subject, command).map(|()| Change::None),
        Command::Write(command) => written::apply_command(state, command).map(|()| Change::None),
        Command::RaiseLevel { to } => levels::raise_level(state, *to),
        Command::AddRole { role, .. } if state.desired.contains_key(role) => Ok(Change::None),
        Command::AddRole { role, desired } => want(state, role, Some(desired)),
    }
}

fn form(
    state: &mut ControlState,
    facts: &MeshFacts,
    members: &[Member],
    desired: &BTreeMap<Role, DesiredRole>,
    grants: &[Grant],
    level: Level,
) -> Result<Change> {
    if let Some(known) = &state.mesh {
        // The founder lost the reply and retries.
        return if known.id == facts.id {
            Ok(Change::None)
        } else {
            Err(MeshError::proposal_refused("the mesh has been formed already"))
        };
    }
    let ids: BTreeSet<NodeId> = members.iter().map(|m| m.id).collect();
    let uuids: BTreeSet<_> = members.iter().map(|m| m.uuid).collect();
    if members.is_empty() || members.len() > MEMBERS_MAX {
        return Err(MeshError::proposal_refused(format!(
            "a mesh needs 1 to {MEMBERS_MAX} founding members, not {}",
            members.len()
        )));
    }
    if ids.len() != members.len() || uuids.len() != members.len() || ids.contains(&NodeId(0)) {
        return Err(MeshError::proposal_refused("founding members need distinct ids, from 1, and distinct uuids"));
    }
    for member in members {
        members::check_size(member)?;
    }
    for desired in desired.values() {
        check_wanted(desired)?;
    }
    for grant in grants {
        grants::check_size(grant)?;
    }
    state.next_node = ids.iter().map(|id| id.0).max().unwrap_or(0) + 1;
    state.members = members.iter().map(|m| (m.id, m.clone())).collect();
    state.desired = desired.clone();
    state.grants = grants.iter().map(|g| (g.id.clone(), g.clone())).collect();
    state.governance = governance::founding();
    state.level = level;
    if level >= Level::CONSOLE {
        governance::extend_founding_policy(state);
    }
    state.mesh = Some(facts.clone());
    Ok(Change::Made)
}

fn restore(state: &mut ControlState, kept: &ControlState) -> Result<Change> {
    let Some(facts) = &kept.mesh else {
        return Err(MeshError::proposal_refused("the state to restore contains no mesh"));
    };
    if let Some(known) = &state.mesh {
        return if known.id == facts.id {
            Ok(Change::None)
        } else {
            Err(MeshError::proposal_refused("the mesh has been formed already"))
        };
    }
    let ids_fit = kept.members.keys().all(|id| id.0 < kept.next_node && !kept.removed.contains(id));
    if kept.members.is_empty() || !ids_fit {
        return Err(MeshError::proposal_refused("the state to restore has no members or has invalid ids"));
    }
    *state = kept.clone();
    Ok(Change::Made)
}

fn want(state: &mut ControlState, role: &Role, desired: Option<&DesiredRole>) -> Result<Change> {
    let Some(desired) = desired else {
        return Ok(Change::made_if(state.desired.remove(role).is_some()));
    };
    check_wanted(desired)?;
    if let Role::Edge(source) = role
        && !state.sources.contains_key(source)
    {
        return Err(sources::unknown(source));
    }
    let before = state.desired.insert(role.clone(), desired.clone());
    Ok(Change::made_if(before.as_ref() != Some(desired)))
}

fn assign(state: &mut ControlState, at: Epoch, changes: &[RoleChange]) -> Result<Change> {
    if at != state.epoch {
        return Err(MeshError::new(
            ErrorCode::VersionConflict,
            format!("roles were placed at epoch {at}, but the mesh is at epoch {}", state.epoch),
        ));
    }
    for change in changes {
        if change.held && !members::known(state, change.node)?.may_hold(&change.role) {
            return Err(MeshError::proposal_refused(format!("{} may not hold the role {}", change.node, change.role)));
        }
    }
    // Compared as a whole, because one list may give a role and take it away again.
    let before = state.held.clone();
    for RoleChange { role, node, held } in changes {
        if *held {
            state.held.entry(role.clone()).or_default().insert(*node);
        } else {
            release(state, role, *node);
        }
    }
    Ok(Change::made_if(state.held != before))
}

fn check_wanted(desired: &DesiredRole) -> Result<()> {
    if labels_bytes(&desired.labels) > WANTED_BYTES_MAX {
        return Err(MeshError::invalid_resource(format!(
            "the labels of a desired role are over {WANTED_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}
