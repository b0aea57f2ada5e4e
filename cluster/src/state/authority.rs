//! Commands for CA rotation. They never contain the keys.

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    state::{ControlState, Rotation},
};

use super::{CERTIFICATE_BYTES_MAX, change::Change, members::known};

pub(super) fn rotate(state: &mut ControlState, ca_certificate: &[u8], rotation: &Rotation) -> Result<Change> {
    let Some(facts) = &mut state.mesh else {
        return Err(MeshError::proposal_refused("the mesh has not been formed yet"));
    };
    if facts.ca_certificate == ca_certificate {
        return Ok(Change::None);
    }
    if facts.ca_certificate != rotation.former_ca {
        let message = "another CA has taken over in the meantime";
        return Err(MeshError::new(ErrorCode::VersionConflict, message));
    }
    if state.rotation.is_some() {
        return Err(MeshError::proposal_refused(
            "a CA rotation is already in progress; wait until the former CA is no longer trusted",
        ));
    }
    let all = [ca_certificate, &rotation.former_ca, &rotation.new_by_former, &rotation.former_by_new];
    if all.iter().any(|certificate| certificate.is_empty() || certificate.len() > CERTIFICATE_BYTES_MAX) {
        return Err(MeshError::proposal_refused(format!(
            "a CA certificate must have 1 to {CERTIFICATE_BYTES_MAX} bytes"
        )));
    }
    facts.ca_certificate = ca_certificate.to_vec();
    state.rotation = Some(rotation.clone());
    Ok(Change::Made)
}

pub(super) fn certified(state: &mut ControlState, node: NodeId, authority: &[u8]) -> Result<Change> {
    known(state, node)?;
    if authority.len() != 32 {
        return Err(MeshError::proposal_refused("a CA must be identified by its SHA-256"));
    }
    let Some(member) = state.members.get_mut(&node) else { return Ok(Change::None) };
    let changed = member.certified_by != authority;
    member.certified_by = authority.to_vec();
    Ok(Change::made_if(changed))
}

/// Changes nothing if another rotation is in progress.
pub(super) fn end_rotation(state: &mut ControlState, former_ca: &[u8]) -> Change {
    if state.rotation.as_ref().is_none_or(|rotation| rotation.former_ca != former_ca) {
        return Change::None;
    }
    state.rotation = None;
    Change::Made
}
