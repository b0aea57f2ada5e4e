//! What the founder of a mesh does: it decides on the members, creates the CA, issues a certificate to every founding
//! member, and only then initializes the log.
//!
//! INVARIANT: the founding plan is on disk before the founder replies to any node, and each member's key before that
//! member gets its certificate, so a restarted founder continues where it stopped.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use greylag_protocol::{
    Epoch, ErrorCode, MeshError, MeshId, NodeId, NodeUuid, Result,
    level::Level,
    messages::join::{Candidate, Enrolment, JoinBody, JoinReplyBody, JoinToken},
    state::{Command, ControlState, Grant, Member, MeshFacts, list_standard_roles},
};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::{admission, core};
use crate::{
    environment::Clock,
    identity::{
        CertificateAuthority, NodeKey,
        authority::bearer_public_key,
        store::{Founder, Founding, IdentityStore, Membership},
    },
};

/// Creates a new mesh's facts and keys. `members` are in order of id; `token` is shared by all of them.
pub(crate) fn mint(name: &str, members: Vec<Candidate>, token: Option<&JoinToken>, unix_ms: u64) -> Result<Founding> {
    let mesh = MeshId(Uuid::new_v4());
    let (authority, ca_certificate) = CertificateAuthority::mint(mesh, unix_ms)?;
    let mut voters: Vec<(bool, NodeUuid)> = members.iter().map(|m| (m.outbound_only, m.uuid)).collect();
    voters.sort();
    voters.truncate(core::voters(members.len()));
    let voters: BTreeSet<NodeUuid> = voters.into_iter().map(|(_, uuid)| uuid).collect();
    let founder = |(ordinal, candidate): (usize, Candidate)| Founder {
        id: NodeId(ordinal as u64 + 1),
        voter: voters.contains(&candidate.uuid),
        candidate,
        public_key: None,
    };
    Ok(Founding {
        mesh,
        name: name.to_owned(),
        founded_unix_ms: unix_ms,
        authority,
        ca_certificate,
        token: token.cloned(),
        members: members.into_iter().enumerate().map(founder).collect(),
        restored: None,
    })
}

/// Enrols the founder itself as a member. Idempotent.
pub(crate) async fn found(
    mut founding: Founding,
    me: NodeUuid,
    key: &NodeKey,
    store: &IdentityStore,
    unix_ms: u64,
    life: Duration,
) -> Result<(Founding, Membership)> {
    let own = founding.members.iter_mut().find(|member| member.candidate.uuid == me);
    let Some(own) = own else { return Err(MeshError::internal("the founder is not among the founding members")) };
    own.public_key = Some(key.public_key().to_vec());
    let id = own.id;
    store.store_founding(founding.clone()).await?;
    let ca = CertificateAuthority::open(&founding.authority, &founding.ca_certificate)?;
    let issued = ca.issue(id, &key.certificate_request()?, unix_ms, life)?;
    let membership = store.enrol(enrolment(&founding, id, issued.certificate, true)).await?;
    Ok((founding, membership))
}

fn enrolment(founding: &Founding, node: NodeId, certificate: Vec<u8>, authority: bool) -> Enrolment {
    Enrolment {
        mesh: founding.mesh,
        node,
        certificate,
        ca_certificate: founding.ca_certificate.clone(),
        authority: authority.then(|| founding.authority.clone()),
        members: founding.members.iter().map(|m| (m.id, dialled_at(&m.candidate))).collect(),
        rotation: founding.restored.as_ref().and_then(|kept| kept.rotation.clone()),
        epoch: Epoch(0),
    }
}

/// Address at which other nodes can dial a candidate; empty if they cannot.
fn dialled_at(candidate: &Candidate) -> String {
    if candidate.outbound_only { String::new() } else { candidate.address.clone() }
}

/// Handles join requests of the founding members until the log is initialized.
pub(crate) struct FoundingService {
    founding: Mutex<Founding>,
    /// Immutable copy from `founding`.
    mesh: MeshId,
    token: Option<JoinToken>,
    ca: CertificateAuthority,
    store: IdentityStore,
    clock: Arc<dyn Clock>,
    /// Validity of issued certificates.
    life: Duration,
}

impl FoundingService {
    pub(crate) fn new(founding: Founding, store: IdentityStore, clock: Arc<dyn Clock>, life: Duration) -> Result<Self> {
        let ca = CertificateAuthority::open(&founding.authority, &founding.ca_certificate)?;
        let (mesh, token) = (founding.mesh, founding.token.clone());
        Ok(Self { founding: Mutex::new(founding), mesh, token, ca, store, clock, life })
    }

    pub(super) fn token(&self, id: &str) -> Option<&JoinToken> {
        self.token.as_ref().filter(|token| token.id == id)
    }

    pub(super) async fn answer(&self, body: JoinBody) -> JoinReplyBody {
        self.consider(body).await.unwrap_or_else(JoinReplyBody::Refused)
    }

    async fn consider(&self, body: JoinBody) -> Result<JoinReplyBody> {
        let mut founding = self.founding.lock().await;
        let (JoinBody::Hello(candidate) | JoinBody::Enrol { candidate, .. }) = &body;
        core::check_name(&founding.name, candidate)?;
        let uuid = candidate.uuid;
        let Some(place) = founding.members.iter().position(|member| member.candidate.uuid == uuid) else {
            let message = "the mesh already has all the founding members it expects, and this node is not one of them";
            return Err(MeshError::new(ErrorCode::JoinTokenSpent, message));
        };
        match body {
            JoinBody::Hello(_) => Ok(JoinReplyBody::Formed { mesh: self.mesh, members: Vec::new() }),
            JoinBody::Enrol { candidate, csr } => {
                let enrolment = self.enrol(&mut founding, place, candidate, &csr).await?;
                Ok(JoinReplyBody::Enrolled(Box::new(enrolment)))
            }
        }
    }

    async fn enrol(
        &self,
        founding: &mut Founding,
        place: usize,
        candidate: Candidate,
        csr: &[u8],
    ) -> Result<Enrolment> {
        let issued = self.ca.issue(founding.members[place].id, csr, self.clock.unix_ms(), self.life)?;
        let member = &mut founding.members[place];
        if member.public_key.as_ref().is_some_and(|known| *known != issued.public_key) {
            let message = format!("node uuid {} is already enrolled with another key", candidate.uuid);
            return Err(MeshError::new(ErrorCode::FormationMismatch, message));
        }
        member.public_key = Some(issued.public_key);
        member.candidate = candidate;
        let (id, voter, name) = (member.id, member.voter, member.candidate.name.clone());
        self.store.store_founding(founding.clone()).await?;
        tracing::info!(node = %id, %name, "founding member enrolled");
        Ok(enrolment(founding, id, issued.certificate, voter))
    }

    /// The founding members, as currently known.
    pub(crate) async fn members(&self) -> Vec<Founder> {
        self.founding.lock().await.members.clone()
    }

    /// The log's first command. An internal error until every member is enrolled.
    pub(crate) async fn form_command(&self, level: Level) -> Result<Command> {
        let founding = self.founding.lock().await;
        let members: Option<Vec<Member>> =
            founding.members.iter().map(|m| member(m, founding.founded_unix_ms)).collect();
        let Some(members) = members else {
            return Err(MeshError::internal("the mesh cannot be formed before all founding members are enrolled"));
        };
        if let Some(kept) = &founding.restored {
            let members = members.into_iter().map(|member| (member.id, member)).collect();
            return Ok(Command::Restore { state: Box::new(ControlState { members, ..(**kept).clone() }) });
        }
        Ok(Command::Form {
            facts: MeshFacts {
                id: founding.mesh,
                name: founding.name.clone(),
                ca_certificate: founding.ca_certificate.clone(),
                bearer_public_key: bearer_public_key(&founding.authority)?,
                founded_unix_ms: founding.founded_unix_ms,
            },
            members,
            desired: list_standard_roles(level),
            level,
            grants: founding.token.iter().map(spent).collect(),
        })
    }
}

/// The founders' token, recorded as used up and without expiry, so that a node that presents it later gets that error.
fn spent(token: &JoinToken) -> Grant {
    Grant { id: token.id.clone(), public_key: Vec::new(), uses_left: 0, expires_unix_ms: u64::MAX, allowed: None }
}

fn member(founder: &Founder, unix_ms: u64) -> Option<Member> {
    let joined = admission::member(founder.candidate.clone(), founder.public_key.clone()?, unix_ms);
    Some(Member { id: founder.id, voter: founder.voter, ..joined })
}
