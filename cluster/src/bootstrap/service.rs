//! Handles requests of nodes that are not members. The reply depends on this node's own stage of bootstrap.

use std::sync::Arc;

use async_trait::async_trait;
use greylag_protocol::{
    ErrorCode, MeshError,
    level::Level,
    messages::{
        authority::{AuthorityReply, AuthorityRequest},
        join::{JoinBody, JoinReply, JoinReplyBody, JoinRequest, JoinToken},
    },
};
use parking_lot::RwLock;

use super::{Admissions, FoundingService, core, known_peers::KnownPeers};
use crate::{
    identity::{proof::Channel, token::KnownToken},
    transport::Joins,
};

/// This node's stage of bootstrap.
#[derive(Clone)]
pub(super) enum Stage {
    /// No token and no mesh yet: requests are refused.
    Closed,
    /// Searching for a mesh or for other fresh nodes.
    Fresh {
        token: Arc<JoinToken>,
        known_peers: Arc<KnownPeers>,
    },
    Founding(Arc<FoundingService>),
    Member(Arc<Admissions>),
}

pub(crate) struct JoinService {
    stage: RwLock<Stage>,
}

impl JoinService {
    pub(crate) fn new() -> Self {
        Self { stage: RwLock::new(Stage::Closed) }
    }

    pub(super) fn look_for_others(&self, token: Arc<JoinToken>, known_peers: Arc<KnownPeers>) {
        self.set(Stage::Fresh { token, known_peers });
    }

    pub(crate) fn found(&self, service: Arc<FoundingService>) {
        self.set(Stage::Founding(service));
    }

    pub(crate) fn admit(&self, admissions: Arc<Admissions>) {
        self.set(Stage::Member(admissions));
    }

    fn set(&self, stage: Stage) {
        *self.stage.write() = stage;
    }

    fn stage(&self) -> Stage {
        self.stage.read().clone()
    }
}

#[async_trait]
impl Joins for JoinService {
    async fn answer(&self, request: JoinRequest, channel: Channel, level: Level) -> JoinReply {
        let stage = self.stage();
        let known = match &stage {
            Stage::Closed => Err(MeshError::new(ErrorCode::NoLeader, "the node is starting")),
            Stage::Fresh { token, .. } if token.id == request.token_id => KnownToken::of(token),
            Stage::Fresh { .. } => Err(wrong_token()),
            Stage::Founding(service) => {
                service.token(&request.token_id).ok_or_else(wrong_token).and_then(KnownToken::of)
            }
            Stage::Member(admissions) => admissions.token(&request.token_id).await,
        };
        let known = match known {
            Ok(known) if channel.is_signed(&known.public_key, &request.signature) => known,
            Ok(_) => return unproven(wrong_token()),
            Err(error) => return unproven(error),
        };
        let body = match stage {
            Stage::Closed => JoinReplyBody::Refused(wrong_token()),
            Stage::Fresh { known_peers, .. } => greet(&known_peers, request.body),
            Stage::Founding(service) => service.answer(request.body).await,
            Stage::Member(admissions) => admissions.answer(&request.token_id, request.body, level).await,
        };
        if let JoinReplyBody::Refused(error) = &body {
            tracing::warn!(token = %request.token_id, %error, "join request refused");
        }
        let proof = known.secret.map_or([0; 32], |secret| channel.prove(&secret));
        JoinReply { proof, body }
    }

    async fn renew(&self, request: AuthorityRequest) -> AuthorityReply {
        match self.stage() {
            Stage::Member(admissions) => admissions.authority.answer_unknown_peer(request).await,
            _ => AuthorityReply::NotKept,
        }
    }
}

fn greet(known_peers: &KnownPeers, body: JoinBody) -> JoinReplyBody {
    let (JoinBody::Hello(candidate) | JoinBody::Enrol { candidate, .. }) = body;
    if let Err(error) = core::check_alike(&known_peers.me(), &candidate) {
        return JoinReplyBody::Refused(error);
    }
    known_peers.hear(candidate);
    JoinReplyBody::Fresh { me: known_peers.me(), others: known_peers.to_pass_on() }
}

fn wrong_token() -> MeshError {
    MeshError::new(ErrorCode::JoinTokenWrong, "unknown join token or wrong secret")
}

/// Refuses the token itself. The two nodes share no secret, so the reply carries no proof.
fn unproven(error: MeshError) -> JoinReply {
    tracing::warn!(%error, "join request refused");
    JoinReply { proof: [0; 32], body: JoinReplyBody::Refused(error) }
}
