//! Admits a joining node: one log command checks the grant behind its join token, uses it once and assigns a node id;
//! the certificate is signed afterwards. A node that lost the reply retries and gets the same id.

use std::sync::Arc;

use greylag_protocol::{
    ErrorCode, MeshError, MeshId, NodeId, Result,
    level::Level,
    messages::join::{Candidate, Enrolment, JoinBody, JoinReplyBody, JoinToken},
    state::{Command, ControlState, Grant, Member, MemberStatus, Outcome},
};

use super::core;
use crate::{
    ca::CaService,
    environment::Clock,
    identity::{CertificateAuthority, token::KnownToken},
    transport::Proposer,
};

/// Most member addresses sent to a joining node.
const ADDRESSES_MAX: usize = 64;

pub(crate) struct Admissions {
    pub mesh: MeshId,
    pub me: NodeId,
    pub mesh_name: String,
    /// The join token in this node's configuration: the only one it can check until its log has been replicated.
    pub own_token: Option<JoinToken>,
    /// Members when this node was enrolled.
    pub enrolled_with: Vec<(NodeId, String)>,
    pub authority: Arc<CaService>,
    pub proposer: Proposer,
    pub clock: Arc<dyn Clock>,
}

impl Admissions {
    /// Looks up a join token. GL4004 if no grant exists for it.
    pub(super) async fn token(&self, token: &str) -> Result<KnownToken> {
        let state = self.proposer.state();
        let own = self.own_token.as_ref().filter(|own| own.id == token).map(KnownToken::of).transpose()?;
        if state.mesh.is_none() {
            return own.ok_or_else(still_forming);
        }
        let grant = match state.grants.get(token) {
            Some(grant) => Some(grant.clone()),
            None => {
                // The grant may be so new that this node has not applied it yet.
                self.proposer.catch_up().await?;
                self.proposer.state().grants.get(token).cloned()
            }
        };
        let Some(grant) = grant else {
            let message = "unknown join token or wrong secret";
            return Err(MeshError::new(ErrorCode::JoinTokenWrong, message));
        };
        match own {
            Some(own) if grant.public_key.is_empty() => Ok(own),
            // The founders' token: the log has no key for it, so this node cannot check it.
            None if grant.public_key.is_empty() => Err(spent(&grant)),
            own => Ok(KnownToken { public_key: grant.public_key, secret: own.and_then(|own| own.secret) }),
        }
    }

    /// Handles a request from a node that has proved that it knows the token's secret.
    pub(super) async fn answer(&self, token: &str, body: JoinBody, level: Level) -> JoinReplyBody {
        self.consider(token, body, level).await.unwrap_or_else(JoinReplyBody::Refused)
    }

    async fn consider(&self, token: &str, body: JoinBody, level: Level) -> Result<JoinReplyBody> {
        let state = self.proposer.state();
        let (JoinBody::Hello(candidate) | JoinBody::Enrol { candidate, .. }) = &body;
        core::check_name(&self.mesh_name, candidate)?;
        if let Some(grant) = state.grants.get(token)
            && !state.members.values().any(|member| member.uuid == candidate.uuid)
        {
            check_usable(grant, self.clock.unix_ms())?;
        }
        match body {
            JoinBody::Hello(_) => Ok(JoinReplyBody::Formed { mesh: self.mesh, members: self.addresses(&state) }),
            JoinBody::Enrol { candidate, csr } => match self.authority.keyring.held() {
                Some(held) if state.mesh.is_some() => {
                    // Before the token is used up.
                    let is_edge_only = state.grants.get(token).is_some_and(Grant::is_edge_only);
                    state.check_node_level("the joining node", level, is_edge_only)?;
                    let enrolment = self.enrol(&held.ca, token, candidate, &csr).await?;
                    Ok(JoinReplyBody::Enrolled(Box::new(enrolment)))
                }
                _ => Ok(JoinReplyBody::AskOthers(self.addresses(&state))),
            },
        }
    }

    async fn enrol(
        &self,
        authority: &CertificateAuthority,
        token: &str,
        candidate: Candidate,
        csr: &[u8],
    ) -> Result<Enrolment> {
        let public_key = CertificateAuthority::requested_key(csr)?;
        let (uuid, now_unix_ms) = (candidate.uuid, self.clock.unix_ms());
        let member = member(candidate, public_key, now_unix_ms);
        let admitted = self
            .proposer
            .propose(Command::Admit { grant: token.to_owned(), member: Box::new(member), now_unix_ms })
            .await?;
        let Outcome::Admitted { node, .. } = admitted else {
            return Err(MeshError::internal("unexpected outcome of an admission"));
        };
        let issued = authority.issue(node, csr, now_unix_ms, self.authority.life)?;
        tracing::info!(%node, %uuid, "node admitted");
        let state = self.proposer.state();
        // Until its log is replicated, the new node trusts the members listed here, also as leaders.
        let members = state
            .members
            .values()
            .filter(|m| m.may_vote())
            .map(|m| (m.id, if m.outbound_only { String::new() } else { m.address.clone() }));
        Ok(Enrolment {
            mesh: self.mesh,
            node,
            certificate: issued.certificate,
            ca_certificate: authority.certificate().to_vec(),
            authority: None,
            members: members.collect(),
            rotation: state.rotation.clone(),
            epoch: state.epoch,
        })
    }

    /// Addresses of other members that can be dialled, those that are up first.
    fn addresses(&self, state: &ControlState) -> Vec<String> {
        if state.mesh.is_none() {
            let others = self.enrolled_with.iter().filter(|(id, address)| *id != self.me && !address.is_empty());
            return others.map(|(_, address)| address.clone()).take(ADDRESSES_MAX).collect();
        }
        let helps = |m: &&Member| m.id != self.me && !m.outbound_only && m.may_vote();
        let mut others: Vec<&Member> = state.members.values().filter(helps).collect();
        // Voters hold the CA keys.
        others.sort_by_key(|m| (m.status == MemberStatus::Down, !m.voter, m.id));
        others.into_iter().map(|m| m.address.clone()).take(ADDRESSES_MAX).collect()
    }
}

/// Checks a grant before proposing, so that a hopeless request does not reach the log. GL4006 or GL4005.
fn check_usable(grant: &Grant, unix_ms: u64) -> Result<()> {
    if grant.uses_left == 0 {
        return Err(spent(grant));
    }
    if unix_ms >= grant.expires_unix_ms {
        return Err(MeshError::new(ErrorCode::JoinTokenExpired, format!("join token `{}` has expired", grant.id)));
    }
    Ok(())
}

fn spent(grant: &Grant) -> MeshError {
    MeshError::new(ErrorCode::JoinTokenSpent, format!("join token `{}` has been used up", grant.id))
}

fn still_forming() -> MeshError {
    MeshError::new(ErrorCode::NoLeader, "the mesh is still being formed")
}

/// The entry of a candidate that joins now. Its id is still to be assigned.
pub(super) fn member(candidate: Candidate, public_key: Vec<u8>, now_unix_ms: u64) -> Member {
    let Candidate { uuid, name, address, labels, gateway, outbound_only, .. } = candidate;
    Member {
        id: NodeId(0),
        uuid,
        name,
        address,
        gateway,
        labels,
        outbound_only,
        voter: false,
        status: MemberStatus::Up,
        status_since_unix_ms: now_unix_ms,
        public_key,
        allowed: None,
        certified_by: Vec::new(),
    }
}
