//! Lets a former member join again: one that was removed, or that has outlived the restore of its mesh. Its identity is
//! set aside before the start, which is then that of a fresh node with a new key.
//!
//! INVARIANT: this takes a token that the node's own log does not list, so a removed node does not return by a restart.
//! Only a node that only runs stages may use its token again, because the leader removes it for a mere absence. And it
//! takes a CA holder of the same mesh that accepts the token and does not count this node as a member.

use std::{net::SocketAddr, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use greylag_config::NodeConfig;
use greylag_protocol::{
    Result,
    messages::join::{Candidate, JoinBody, JoinReplyBody, JoinToken},
    state::Member,
};

use super::{
    ask::{Asker, ask_own_status},
    restore,
};
use crate::{
    environment::Environment,
    identity::{
        NodeKey,
        store::{IdentityStore, Membership},
    },
    raft::replay_log,
    transport::{Endpoint, PeerStatus},
};

/// Longest delay of a start. Without a reply the node keeps its identity.
const INQUIRY_TIMEOUT: Duration = Duration::from_secs(8);
/// Most nodes asked.
const ASKED_MAX: usize = 64;

/// Sets the identity in the data directory aside if the node is to join again with `token`.
pub(crate) async fn prepare_rejoin(config: &NodeConfig, environment: &Environment, token: &JoinToken) -> Result<()> {
    // A fresh node with either would found a mesh.
    if config.is_alone() || token.ca_pin.is_none() {
        return Ok(());
    }
    let store = IdentityStore::new(environment);
    let Some(membership) = store.membership().await? else { return Ok(()) };
    let (me, state) = (membership.node, replay_log(membership.node, environment).await?.state);
    let is_new_token = !state.grants.contains_key(&token.id);
    if !is_new_token && !state.member(me).is_some_and(Member::is_worker_only) {
        return Ok(());
    }
    let (uuid, key) = store.node().await?;
    // On another port: the node's own is bound for the key that it will have.
    let any_port = SocketAddr::new(config.listen.ip(), 0);
    let endpoint = Endpoint::bind(any_port, &key, environment, &config.limits, &config.timing).await?;
    let asker = Asker::new(endpoint.clone(), token.clone())?;
    let inquiry = Inquiry { asker, candidate: restore::candidate(&config.mesh, uuid), membership, key };
    let mut names = config.seeds.clone();
    if names.is_empty() {
        names.extend(state.members.values().filter(|member| member.voter).map(|member| member.address.clone()));
    }
    let status = tokio::time::timeout(INQUIRY_TIMEOUT, inquiry.ask_all(&names)).await.ok().flatten();
    endpoint.close_now();
    // If the log names this node, the token is younger than its admission, and whoever knows one knows the other.
    let is_forgotten = is_new_token && status == Some(PeerStatus::Unknown) && state.member(me).is_some();
    if status == Some(PeerStatus::Removed) || is_forgotten {
        tracing::warn!(node = %me, "this node is no longer a member; setting its identity aside to join again");
        store.set_aside(me).await?;
    }
    Ok(())
}

struct Inquiry {
    asker: Asker,
    candidate: Candidate,
    membership: Membership,
    key: NodeKey,
}

impl Inquiry {
    /// This node's status according to the first CA holder that replies, among these nodes and those that they name.
    async fn ask_all(&self, names: &[String]) -> Option<PeerStatus> {
        let mut asked = self.asker.endpoint.resolve_all(names).await;
        let mut replies: FuturesUnordered<_> = asked.iter().take(ASKED_MAX).map(|seed| self.ask_one(*seed)).collect();
        while let Some(reply) = replies.next().await {
            let Some((status, mut others)) = reply else { continue };
            if status.is_some() {
                return status;
            }
            others.truncate(ASKED_MAX);
            for other in self.asker.endpoint.resolve_all(&others).await {
                if asked.len() < ASKED_MAX && asked.insert(other) {
                    replies.push(self.ask_one(other));
                }
            }
        }
        None
    }

    /// If the seed accepts the token: this node's status there, and the addresses of other members.
    async fn ask_one(&self, seed: SocketAddr) -> Option<(Option<PeerStatus>, Vec<String>)> {
        match self.asker.ask(seed, JoinBody::Hello(self.candidate.clone())).await.ok()?.body {
            JoinReplyBody::Formed { mesh, members } if mesh == self.membership.mesh => {
                let connection = self.asker.endpoint.dial_with(self.asker.dialler.clone(), seed).await.ok()?;
                return Some((ask_own_status(&connection, self.membership.node, &self.key).await, members));
            }
            JoinReplyBody::Formed { mesh, .. } => {
                tracing::warn!(%seed, %mesh, "`join_token` is of another mesh: to join it, use an empty `data_dir`");
            }
            JoinReplyBody::Refused(error) => tracing::info!(%seed, %error, "`join_token` cannot be used to join again"),
            _ => {}
        }
        None
    }
}
