//! Sends one request to one seed, over its own connection.

use std::{net::SocketAddr, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    messages::authority::{AuthorityBody, AuthorityReply, AuthorityRequest},
    messages::join::{JoinBody, JoinReply, JoinReplyBody, JoinRequest, JoinToken},
};
use quinn::{ClientConfig, Connection};

use crate::{
    identity::{NodeKey, proof::Channel},
    transport::{Endpoint, PeerStatus, REMOVED, call_once},
};

/// Time limit of one request; longer than a seed works on it.
const ASK_TIMEOUT: Duration = Duration::from_secs(6);

/// Sends join requests to seeds with one join token.
pub(super) struct Asker {
    pub endpoint: Endpoint,
    pub token: JoinToken,
    pub dialler: ClientConfig,
}

pub(super) struct Reply {
    pub body: JoinReplyBody,
    /// Whether the seed proved that it knows the token's secret. Refusals may come without proof, and so may any reply
    /// of a member whose CA the token pins.
    pub proven: bool,
}

impl Asker {
    pub(super) fn new(endpoint: Endpoint, token: JoinToken) -> Result<Self> {
        let dialler = endpoint.join_dialler(token.ca_pin)?;
        Ok(Self { endpoint, token, dialler })
    }

    pub(super) async fn ask(&self, seed: SocketAddr, body: JoinBody) -> Result<Reply> {
        let connection = self.endpoint.dial_with(self.dialler.clone(), seed).await?;
        let channel = Channel::of(&connection)?;
        let signature = channel.sign(&self.token.secret)?;
        let request = JoinRequest { token_id: self.token.id.clone(), signature, body };
        let JoinReply { proof, body } = call_once(&connection, &request, ASK_TIMEOUT).await?;
        let proven = channel.is_proven(&self.token.secret, &proof);
        // If the token pins a CA, TLS has already verified the seed's certificate against it.
        let believed = proven || self.token.ca_pin.is_some();
        if !believed && !matches!(body, JoinReplyBody::Refused(_)) {
            let message = "the seed does not know the join token's secret; if its mesh exists already, join with what \
                           `greylag token create` prints there";
            return Err(MeshError::new(ErrorCode::JoinTokenWrong, message));
        }
        Ok(Reply { body, proven })
    }
}

/// Asks a node what it takes the holder of this id and key for, by requesting a certificate: only members get one.
/// `None` if it does not reply or does not hold the CA keys.
pub(super) async fn ask_own_status(connection: &Connection, me: NodeId, key: &NodeKey) -> Option<PeerStatus> {
    let request = AuthorityRequest { node: me, body: AuthorityBody::Renew { csr: key.certificate_request().ok()? } };
    match call_once(connection, &request, ASK_TIMEOUT).await.ok()? {
        AuthorityReply::Certificate(_) => Some(PeerStatus::Member),
        AuthorityReply::Refused(error) => match error.code {
            ErrorCode::NotAMember if error.message == REMOVED => Some(PeerStatus::Removed),
            ErrorCode::NotAMember | ErrorCode::ForeignCertificate => Some(PeerStatus::Unknown),
            _ => None,
        },
        _ => None,
    }
}
