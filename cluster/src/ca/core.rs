//! Decides when a certificate is renewed, which members to ask, and which requests to grant.

use std::time::Duration;

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    authorization::Requirement,
    backoff::shortened,
    messages::join::Authority,
    state::{ControlState, MemberStatus},
};
use rustls::pki_types::CertificateDer;

use crate::{
    identity::{
        CertificateAuthority,
        authority::bearer_public_key,
        certificate::{Validity, node_of, public_key_of, validity_of, verify_chain},
    },
    transport::REMOVED,
};

/// Most members asked in one round.
const ASKED_MAX: usize = 64;

/// When to renew a certificate, Unix milliseconds: with a third of its life left or up to a twelfth of it earlier. The
/// random number spreads this, so that nodes enrolled together do not all renew at once.
pub(super) fn due_unix_ms(validity: Validity, random: u64) -> u64 {
    let life = Duration::from_millis(validity.expires_unix_ms.saturating_sub(validity.issued_unix_ms));
    // A quarter plus a twelfth to a sixth of its life.
    let left = life / 4 + shortened(life / 6, random);
    validity.expires_unix_ms.saturating_sub(left.as_millis() as u64)
}

/// The members to ask, voters first because they hold the CA keys. The state may not know some of them yet.
pub(super) fn whom_to_ask(state: &ControlState, others: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    let mut others: Vec<NodeId> = others.collect();
    others.sort_by_key(|node| {
        let (down, votes) = state.member(*node).map_or((false, false), |m| (m.status == MemberStatus::Down, m.voter));
        (down, !votes, *node)
    });
    others.truncate(ASKED_MAX);
    others
}

/// Whether `node`, which has proved that it has this key, may get a certificate for it. GL4001 if it is not a member,
/// GL4002 if the member has another key.
pub(super) fn check(state: &ControlState, node: NodeId, key: &[u8]) -> Result<()> {
    if state.removed.contains(&node) {
        return Err(MeshError::new(ErrorCode::NotAMember, REMOVED));
    }
    let Some(member) = state.member(node) else {
        return Err(MeshError::new(
            ErrorCode::NotAMember,
            format!("{node} is not a member, so it gets no certificate"),
        ));
    };
    if member.public_key != key {
        let message = format!("{node} requests a certificate for a key that is not its own");
        return Err(MeshError::foreign_certificate(message));
    }
    Ok(())
}

/// Whether `node` may have the CA keys. GL4001 if it is not a member, GL2003 if it does not vote.
pub(super) fn check_voter(state: &ControlState, node: NodeId) -> Result<()> {
    match state.member(node) {
        // Its join token may not allow voting, however it became a voter.
        Some(member) if member.voter && !member.may_vote() => Requirement::Voter.check(member),
        Some(member) if member.voter => Ok(()),
        Some(_) => {
            let message = format!("{node} does not vote, so it may not have the CA keys");
            Err(MeshError::denied(message))
        }
        None => Err(MeshError::new(ErrorCode::NotAMember, format!("{node} is not a member"))),
    }
}

/// Whether these keys belong to this mesh. GL4002 if not.
pub(super) fn check_keys(keys: &Authority, ca: &[u8], state: &ControlState) -> Result<()> {
    CertificateAuthority::open(keys, ca)?;
    let known = state.mesh.as_ref().map(|facts| &facts.bearer_public_key);
    if known != Some(&bearer_public_key(keys)?) {
        return Err(MeshError::foreign_certificate("the bearer token key belongs to another mesh"));
    }
    Ok(())
}

/// Whether this CA has signed a certificate, regardless of its dates.
pub(super) fn is_signed_by(certificate: &[u8], ca: &[u8]) -> bool {
    let Ok(validity) = validity_of(certificate) else { return false };
    verify_chain(&CertificateDer::from(certificate), &CertificateDer::from(ca), validity.issued_unix_ms).is_ok()
}

/// The voters that must store a new CA's keys before it takes over: all that are up. GL4007 if they are no majority,
/// for then the other voters could never sign again.
pub(super) fn heirs(state: &ControlState, me: NodeId) -> Result<Vec<NodeId>> {
    let voters = || state.members.values().filter(|member| member.voter);
    let there: Vec<NodeId> = voters().filter(|m| m.status != MemberStatus::Down).map(|m| m.id).collect();
    if there.len() * 2 <= voters().count() {
        let message = "most voters are down; rotate the CA once they are back";
        return Err(MeshError::new(ErrorCode::NoLeader, message));
    }
    Ok(there.into_iter().filter(|node| *node != me).collect())
}

/// Whether a certificate is the one that this node requested. GL4002 if not.
pub(super) fn accept(certificate: &[u8], ca: &[u8], me: NodeId, key: &[u8], now_unix_ms: u64) -> Result<Validity> {
    let parsed = CertificateDer::from(certificate);
    verify_chain(&parsed, &CertificateDer::from(ca), now_unix_ms)?;
    if node_of(&parsed)? != me || public_key_of(&parsed)? != key {
        return Err(MeshError::foreign_certificate("the certificate is for another node or key"));
    }
    validity_of(certificate)
}
