//! Commands for grants, and checks of a grant. A used-up grant is kept until its room is needed, so that a node with
//! its token learns that the token is used up, not that it is unknown.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    state::{ControlState, Grant},
};

use super::{GRANT_BYTES_MAX, GRANTS_MAX, change::Change};

/// Repeating the command keeps the remaining uses: a retry after a lost reply restores none.
pub(super) fn put(state: &mut ControlState, grant: &Grant) -> Result<Change> {
    if let Some(known) = state.grants.get(&grant.id) {
        let same = known.public_key == grant.public_key
            && known.expires_unix_ms == grant.expires_unix_ms
            && known.allowed == grant.allowed;
        return if same {
            Ok(Change::None)
        } else {
            Err(MeshError::proposal_refused(format!("grant `{}` exists already", grant.id)))
        };
    }
    check_size(grant)?;
    grant.check_roles()?;
    if state.grants.len() >= GRANTS_MAX {
        state.grants.retain(|_, g| g.uses_left > 0);
    }
    if state.grants.len() >= GRANTS_MAX {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {GRANTS_MAX} grants; revoke some")));
    }
    state.grants.insert(grant.id.clone(), grant.clone());
    Ok(Change::Made)
}

pub(super) fn revoke(state: &mut ControlState, id: &str) -> Result<Change> {
    match state.grants.remove(id) {
        Some(_) => Ok(Change::Made),
        None => Err(MeshError::proposal_refused(format!("grant `{id}` is not known"))),
    }
}

/// GL4004 if the grant does not exist.
pub(super) fn known<'a>(state: &'a ControlState, id: &str) -> Result<&'a Grant> {
    state
        .grants
        .get(id)
        .ok_or_else(|| MeshError::new(ErrorCode::JoinTokenWrong, format!("join token `{id}` is not known")))
}

/// GL4005 once expired, GL4006 once used up.
pub(super) fn check_usable(grant: &Grant, now_unix_ms: u64) -> Result<()> {
    if now_unix_ms >= grant.expires_unix_ms {
        return Err(MeshError::new(ErrorCode::JoinTokenExpired, format!("join token `{}` has expired", grant.id)));
    }
    if grant.uses_left == 0 {
        return Err(MeshError::new(ErrorCode::JoinTokenSpent, format!("join token `{}` has been used up", grant.id)));
    }
    Ok(())
}

/// Uses the grant once.
pub(super) fn spend(state: &mut ControlState, id: &str) {
    if let Some(grant) = state.grants.get_mut(id) {
        grant.uses_left = grant.uses_left.saturating_sub(1);
    }
}

pub(super) fn check_size(grant: &Grant) -> Result<()> {
    let allowed: usize = grant.allowed.iter().flatten().map(|role| role.to_string().len()).sum();
    if grant.id.len() + grant.public_key.len() + allowed > GRANT_BYTES_MAX {
        return Err(MeshError::proposal_refused(format!(
            "the id, key and roles of a grant are over {GRANT_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}
