//! Sends one request to one CA holder: over the link to it or, if this node's certificate has expired, over a
//! connection as joining nodes use it.

use std::time::Duration;

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::StreamTag,
    messages::authority::{AuthorityBody, AuthorityReply, AuthorityRequest},
};

use crate::{
    identity::certificate::fingerprint,
    transport::{Endpoint, Switchboard, call_once},
};

/// Time limit of one request. The CA holder contacts the leader first, which may take as long as any call.
const ASK_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends a request over the link to a member. GL4013 at once if there is no link.
pub(super) async fn member(board: &Switchboard, ca_holder: NodeId, body: AuthorityBody) -> Result<AuthorityReply> {
    let request = AuthorityRequest { node: board.me(), body };
    let reply = board.call(ca_holder, StreamTag::Authority, &request, ASK_TIMEOUT).await;
    reply.map_err(|error| match error.code {
        // Another holder may reply, or the same one later.
        ErrorCode::Deadline => MeshError::peer_unreachable(&error.message).at_node(ca_holder),
        _ => error,
    })
}

/// Sends a request to a member's address without showing a certificate. The member must show one that this CA has
/// signed.
pub(super) async fn as_unknown_peer(
    endpoint: &Endpoint,
    address: &str,
    ca: &[u8],
    me: NodeId,
    body: AuthorityBody,
) -> Result<AuthorityReply> {
    let dialler = endpoint.join_dialler(Some(fingerprint(ca)))?;
    let request = AuthorityRequest { node: me, body };
    let mut last = MeshError::peer_unreachable("the CA holder has no address");
    for address in endpoint.resolve(address).await? {
        let calling = async {
            let connection = endpoint.dial_with(dialler.clone(), address).await?;
            call_once(&connection, &request, ASK_TIMEOUT).await
        };
        match calling.await {
            Ok(reply) => return Ok(reply),
            Err(error) => last = error,
        }
    }
    Err(last)
}
