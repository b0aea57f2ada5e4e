//! Commands for bearer tokens. The log lists each valid token, so that a revocation is never forgotten: a token that is
//! not listed is invalid.
//!
//! INVARIANT: an invalid entry never becomes valid again. Revoked or expired entries are only ever deleted.

use greylag_protocol::{
    MeshError, Result,
    duration::DAY_MS,
    state::{BearerToken, Governance},
};

use super::{BEARERS_MAX, GOVERNANCE_NAME_BYTES_MAX, KEY_BYTES_MAX, change::Change, checks::check_name};

/// Tokens that expired longer ago than this are deleted when there is no room for new ones.
pub const EXPIRED_KEPT_MS: u64 = DAY_MS;

/// Each token is listed once. A repeated request means that the reply was lost.
pub(super) fn put(governance: &mut Governance, token: &BearerToken) -> Result<Change> {
    if let Some(known) = governance.bearers.get(&token.id) {
        let same = known.principal == token.principal && known.expires_unix_ms == token.expires_unix_ms;
        let message = || MeshError::proposal_refused(format!("bearer token `{}` already exists", token.id));
        return if same { Ok(Change::None) } else { Err(message()) };
    }
    check_name(&token.id)?;
    let principal = &token.principal;
    let attributes: usize = principal.attributes.iter().map(|(name, value)| name.len() + value.len()).sum();
    let roles: usize = principal.roles.iter().map(String::len).sum();
    if principal.id.len() + attributes + roles > KEY_BYTES_MAX || token.created_by.len() > GOVERNANCE_NAME_BYTES_MAX {
        let message = format!("the names and roles of a bearer token's principal are over {KEY_BYTES_MAX} bytes");
        return Err(MeshError::proposal_refused(message));
    }
    if governance.bearers.len() >= BEARERS_MAX {
        let now = token.created_unix_ms;
        governance.bearers.retain(|_, token| now.saturating_sub(token.expires_unix_ms) <= EXPIRED_KEPT_MS);
    }
    if governance.bearers.len() >= BEARERS_MAX {
        let message = format!(
            "the mesh is limited to {BEARERS_MAX} bearer tokens: let some expire, use shorter lifetimes or API keys"
        );
        return Err(MeshError::proposal_refused(message));
    }
    governance.bearers.insert(token.id.clone(), token.clone());
    Ok(Change::Made)
}

pub(super) fn revoke(governance: &mut Governance, id: &str, now_unix_ms: u64) -> Result<Change> {
    let Some(token) = governance.bearers.get_mut(id) else {
        return Err(MeshError::invalid_resource(format!("no bearer token has the id `{id}`")));
    };
    if token.revoked_unix_ms.is_some() {
        return Ok(Change::None);
    }
    token.revoked_unix_ms = Some(now_unix_ms);
    Ok(Change::Made)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{ErrorCode, state::CredentialStatus};

    use super::*;
    use crate::state::fixture::bearer;

    #[test]
    fn what_is_listed_is_good_until_it_is_revoked_and_never_again() {
        let mut governance = Governance::default();
        let status = |governance: &Governance| governance.status("bearer:a", 5);
        assert_eq!(status(&governance), CredentialStatus::Unknown);
        assert!(matches!(put(&mut governance, &bearer("a", 9)), Ok(Change::Made)));
        assert_eq!(status(&governance), CredentialStatus::Good);
        assert!(matches!(revoke(&mut governance, "a", 6), Ok(Change::Made)));
        // The command that listed it arrives again, late.
        assert!(matches!(put(&mut governance, &bearer("a", 9)), Ok(Change::None)));
        assert!(matches!(revoke(&mut governance, "a", 7), Ok(Change::None)));
        assert_eq!((status(&governance), governance.bearers["a"].revoked_unix_ms), (CredentialStatus::Over, Some(6)));
        assert!(put(&mut governance, &bearer("a", 10)).is_err() && revoke(&mut governance, "none", 7).is_err());
    }

    #[test]
    fn there_are_so_many_and_those_that_have_expired_make_room() {
        let mut governance = Governance::default();
        for number in 0..BEARERS_MAX {
            put(&mut governance, &bearer(&format!("t{number}"), 10 + number as u64 % 2 * u64::MAX / 2)).unwrap();
        }
        revoke(&mut governance, "t1", 1).unwrap();
        assert_eq!(put(&mut governance, &bearer("more", 99)).unwrap_err().code, ErrorCode::ProposalRefused);
        let late = BearerToken { created_unix_ms: 11 + EXPIRED_KEPT_MS, ..bearer("late", u64::MAX) };
        put(&mut governance, &late).unwrap();
        assert_eq!(governance.bearers.len(), BEARERS_MAX / 2 + 1);
        assert_eq!(
            governance.status("bearer:t1", 5),
            CredentialStatus::Over,
            "a revocation is kept until the token expires"
        );
        assert_eq!(governance.status("bearer:t0", 5), CredentialStatus::Unknown);
        let mut wordy = bearer("wordy", 99);
        wordy.principal.roles = vec!["r".repeat(KEY_BYTES_MAX + 1)];
        assert!(put(&mut governance, &wordy).is_err());
    }
}
