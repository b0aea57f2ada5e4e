//! The handle through which all higher layers use the mesh: read and watch its state, propose changes, open and serve
//! streams. Cheap to clone; dropping the last clone ends the node's membership in this process.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use greylag_macros::compile_once;
use greylag_protocol::{
    ErrorCode, MeshError, MeshId, NodeId, Result,
    authorization::Requirement,
    frame::StreamTag,
    level::Level,
    messages::join::Authority,
    obligation::MaskSalt,
    request::Request,
    state::{AllowedRoles, Command, ControlState, Outcome, Register, RegisterOp, RegisterRequest, SealedSecret},
};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    ca::{CaRotation, MaskSalts},
    environment::{Environment, Probe},
    health::{Gatherer, Health},
    identity::{Keyring, NodeKey, key, token},
    raft::{LinkState, RaftNode},
    sealing::DataKey,
    state::Archive,
    transport::{Endpoint, Incoming, Proposer, Switchboard},
};

mod join;
mod levels;
mod overview;
mod start;

/// Time limit for notifying peers during shutdown.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for the end of relayed links to leave this node, before the links that carry them are closed.
const RELAYED_GOODBYE: Duration = Duration::from_millis(300);

/// Time limit for handing over leadership during shutdown.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Arguments of [`Mesh::start`].
#[derive(Debug, Clone)]
pub struct MeshStart {
    pub config: greylag_config::NodeConfig,
    pub environment: Environment,
}

#[derive(Clone)]
pub struct Mesh {
    inner: Arc<Inner>,
}

struct Inner {
    me: NodeId,
    id: MeshId,
    founded: bool,
    level_max: Level,
    allows_chaos: bool,
    environment: Environment,
    key: Arc<NodeKey>,
    raft: RaftNode,
    board: Arc<Switchboard>,
    proposer: Proposer,
    keyring: Arc<Keyring>,
    gatherer: Gatherer,
    rotation: CaRotation,
    mask_salts: MaskSalts,
    alive: Alive,
}

impl std::fmt::Debug for Mesh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mesh").field("node", &self.inner.me).field("id", &self.inner.id).finish_non_exhaustive()
    }
}

/// Dropped with the handle: stops background tasks and closes connections.
struct Alive {
    stop: CancellationToken,
    endpoint: Endpoint,
}

impl Drop for Alive {
    fn drop(&mut self) {
        self.stop.cancel();
        self.endpoint.close_now();
    }
}

impl Mesh {
    /// Opens the data directory and the endpoint, then resumes an old membership, joins a mesh or forms one. Returns
    /// when the node is a member and has applied everything that the leader had committed when asked. If a restarted
    /// node finds no leader within the time limit of a call, it returns with the state of its own log (and keeps
    /// waiting for a leader if that does not name it yet).
    ///
    /// Dropping the future cancels the start. It fails with GL4004, GL4005, GL4006 or GL4010 as soon as the mesh has
    /// rejected the node, and with GL4001 if the node was removed; unreachable seeds are retried forever.
    #[compile_once]
    pub async fn start(start: MeshStart) -> Result<Self> {
        start::start(start).await
    }

    pub fn node(&self) -> NodeId {
        self.inner.me
    }

    pub fn id(&self) -> MeshId {
        self.inner.id
    }

    /// Whether this start founded the mesh; false after every later start.
    pub fn founded(&self) -> bool {
        self.inner.founded
    }

    pub fn environment(&self) -> &Environment {
        &self.inner.environment
    }

    /// The state as applied by this node.
    pub fn state(&self) -> Arc<ControlState> {
        self.inner.raft.state()
    }

    /// Notifies at every change of the state.
    pub fn watch(&self) -> watch::Receiver<Arc<ControlState>> {
        self.inner.raft.watch()
    }

    /// The leader, as far as this node knows, and the Raft term.
    pub fn leader(&self) -> (Option<NodeId>, u64) {
        self.inner.raft.leader()
    }

    /// Commits a command through the leader. `Outcome::Refused` is returned as an error; GL4007 if no leader could be
    /// reached within the time limit, in which case the change may still be made.
    ///
    /// A command whose reply was lost is proposed again: applying it twice changes nothing the second time (see
    /// `state::apply`). Only `RevokeGrant` and `DeleteResource` may then return "not known", and another client's
    /// change of the same thing in between is overwritten, as it would be by a slower first attempt.
    pub async fn propose(&self, command: Command) -> Result<Outcome> {
        self.inner.proposer.propose(command).await
    }

    /// Waits until this node has applied everything committed anywhere before the call. GL4007 if the time limit passes
    /// first.
    pub async fn catch_up(&self) -> Result<()> {
        self.inner.proposer.catch_up().await
    }

    /// Reads a register, including everything committed anywhere before the call; never only this node's local state.
    /// GL4007 if the time limit passes first.
    pub async fn read_register(&self, name: &str) -> Result<Option<Register>> {
        self.catch_up().await?;
        Ok(self.state().registers.values.get(name).cloned())
    }

    /// Changes a register, at most once per request; `None` makes a new request. After GL4007 the change may have been
    /// made, or may still be made.
    pub async fn change_register(
        &self,
        name: &str,
        op: RegisterOp,
        request: Option<RegisterRequest>,
    ) -> Result<Outcome> {
        let new = || RegisterRequest { id: Uuid::new_v4(), after: self.state().registers.changes };
        let request = request.unwrap_or_else(new);
        self.propose(Command::Register { name: name.to_owned(), op, request }).await
    }

    /// This node's links to the other members, direct or relayed.
    pub fn links(&self) -> watch::Receiver<BTreeMap<NodeId, LinkState>> {
        self.inner.board.links().watch()
    }

    /// Watches this node's direct links to the other members. A member that is reached through a relay counts as lost.
    pub fn watch_direct_links(&self) -> watch::Receiver<BTreeMap<NodeId, LinkState>> {
        self.inner.board.links().watch_direct()
    }

    /// Returns when this node has lost its link to the other one. A stream may take longer to die. That the leader has
    /// lost a node counts for nothing here: the transport then checks the link.
    pub async fn await_link_loss(&self, node: NodeId) -> MeshError {
        let own = self.node();
        let mut links = self.links();
        let is_lost = links.wait_for(|links| node != own && links.get(&node) != Some(&LinkState::Connected));
        if is_lost.await.is_err() {
            // The mesh is closing; the stream itself will tell.
            return std::future::pending().await;
        }
        MeshError::peer_unreachable(format!("the link to {node} was lost"))
    }

    /// Lists the members that this node reaches only through others, each with these relays, the nearest first.
    pub fn list_relayed_links(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        self.inner.board.links().list_relayed()
    }

    /// Lists the members of which two processes have lately replied to this node, each with their addresses.
    pub fn list_duplicates(&self) -> BTreeMap<NodeId, [SocketAddr; 2]> {
        self.inner.board.links().list_twins()
    }

    /// Why there is no direct link to a member: its last reply, or how the last link ended.
    pub fn link_error(&self, peer: NodeId) -> Option<MeshError> {
        self.inner.board.links().error(peer)
    }

    /// When the last link to a member ended, if it ended because the member stopped cleanly.
    pub fn find_clean_stop(&self, peer: NodeId) -> Option<tokio::time::Instant> {
        self.inner.board.links().find_clean_stop(peer)
    }

    /// The current health of every member, as far as it can be determined within about a second.
    pub async fn health(&self) -> BTreeMap<NodeId, Health> {
        self.inner.gatherer.gather().await
    }

    /// What this node and the members that it reaches say about their connections.
    pub async fn collect_reports(&self) -> BTreeMap<NodeId, greylag_protocol::messages::health::HealthReport> {
        self.inner.gatherer.collect_reports().await
    }

    /// Whether a member seems to be cut off by the network: neither its process nor its machine replies to a probe of
    /// about half a second.
    #[deprecated(note = "use `explains_loss`, which also covers a member that has stopped cleanly or has kept running")]
    pub async fn is_cut_off(&self, node: NodeId) -> bool {
        self.inner.gatherer.probe(node).await == Probe::Nothing
    }

    /// Whether the loss of a member has another cause than a crash: it is cut off, has stopped cleanly, or has been
    /// running ever `since`. Takes a few seconds at most.
    pub async fn explains_loss(&self, node: NodeId, since: tokio::time::Instant) -> bool {
        self.inner.gatherer.explains_loss(node, since).await
    }

    /// Opens a stream to a member or to this node itself, and writes its tag. GL4013 at once if there is no link; never
    /// dials, and waits at most a second.
    pub async fn open(&self, to: NodeId, tag: StreamTag) -> Result<(quinn::SendStream, quinn::RecvStream)> {
        self.inner.board.open(to, tag).await
    }

    /// Sends a request to a member or to this node itself, on a stream with this tag. GL4013 at once if there is no
    /// link, GL5002 if there is no reply within `limit`.
    pub async fn call<Q: Request>(&self, to: NodeId, tag: StreamTag, request: &Q, limit: Duration) -> Result<Q::Reply> {
        self.inner.board.call(to, tag, request, limit).await
    }

    /// Closes the connection to a peer. Its streams fail as if the connection had been lost, and the two nodes dial
    /// each other again.
    pub fn reconnect(&self, peer: NodeId) {
        self.inner.board.links().close(peer);
    }

    /// Whether this node's configuration allows faults.
    pub fn allows_chaos(&self) -> bool {
        self.inner.allows_chaos
    }

    /// Closes the direct links to these peers, and refuses new ones until the given times. Replaces the former list.
    /// Other members can still relay.
    pub fn block_links(&self, until: BTreeMap<NodeId, tokio::time::Instant>) {
        self.inner.board.links().block_peers(until);
    }

    /// The streams of one tag that peers open. Each tag can be taken once; a second call is an internal error. The
    /// channel is bounded: peers wait while nobody receives from it. (The cluster itself serves Raft and Forward.)
    pub fn serve(&self, tag: StreamTag) -> Result<mpsc::Receiver<Incoming>> {
        self.inner.board.serve(tag)
    }

    /// Whether a member may send a request with this requirement. GL4016 if its join token does not allow it, GL4001 if
    /// it is not a member.
    pub fn check(&self, caller: NodeId, requirement: Requirement) -> Result<()> {
        self.inner.board.check(caller, requirement)
    }

    /// Signs `bytes` with this node's Ed25519 key.
    pub fn sign(&self, bytes: &[u8]) -> Vec<u8> {
        self.inner.key.sign(bytes)
    }

    /// Returns the data key of a sealed credential, if it has been wrapped for this node.
    pub fn find_data_key(&self, secret: &SealedSecret) -> Option<DataKey> {
        DataKey::unwrap_with(&self.inner.key, secret.wrapped_keys.get(&self.node())?)
    }

    /// Verifies a signature of a current member. GL3005 if it is invalid.
    pub fn verify(&self, signer: NodeId, bytes: &[u8], signature: &[u8]) -> Result<()> {
        let state = self.state();
        let Some(member) = state.member(signer) else {
            return Err(MeshError::new(ErrorCode::BadSignature, format!("the signer {signer} is not a member")));
        };
        key::verify(&member.public_key, bytes, signature)
    }

    /// The CA keys, if this node holds them. Every voter gets them shortly after it becomes one.
    pub fn authority(&self) -> Option<Arc<Authority>> {
        self.inner.keyring.held().map(|held| held.keys.clone())
    }

    /// Rotates the CA, through a member that holds the current keys. Members renew their certificates by themselves.
    /// The former CA stays trusted for at least `overlap`, and until all members that are up have renewed.
    pub async fn rotate_authority(&self, overlap: Duration) -> Result<()> {
        self.inner.rotation.rotate(overlap).await
    }

    /// The whole control state, including everything committed before the call, and the CA keys. GL1005 on a node that
    /// does not hold them.
    pub async fn archive(&self) -> Result<Archive> {
        let keys = self.authority().ok_or_else(|| {
            let message = "this node does not hold the CA keys; use a node that votes";
            MeshError::unsupported(message).at_node(self.node())
        })?;
        self.catch_up().await?;
        Ok(Archive::new((*self.state()).clone(), (*keys).clone()))
    }

    /// Resolves once this node holds the CA keys.
    pub async fn authority_given(&self) -> Arc<Authority> {
        self.inner.keyring.given().await.keys.clone()
    }

    /// The salt of hash masks, for nodes that may coordinate. GL4013 if it is not known here and no voter can be asked.
    pub async fn mask_salt(&self) -> Result<MaskSalt> {
        self.inner.mask_salts.get().await
    }

    /// Creates a join token, as text, for `uses` nodes and valid for `ttl`. These nodes may hold no roles beyond
    /// `allowed`.
    pub async fn create_join_token(&self, uses: u32, ttl: Duration, allowed: AllowedRoles) -> Result<String> {
        let state = self.state();
        let facts = state.mesh.as_ref().ok_or_else(|| MeshError::internal("the mesh has not been formed yet"))?;
        let expires_unix_ms = self.inner.environment.clock.unix_ms().saturating_add(ttl.as_millis() as u64);
        let (token, grant) = token::mint(&facts.ca_certificate, uses, expires_unix_ms, allowed)?;
        self.propose(Command::PutGrant { grant }).await?;
        Ok(token::format(&token))
    }

    /// Resolves when this node's membership has ended for good, with the reason: it was removed (GL4001), it is
    /// too old (GL4009), its disk failed, or it was shut down. Nothing is committed or applied here after that.
    pub async fn stopped(&self) -> MeshError {
        tokio::select! {
            error = self.inner.raft.stopped() => error,
            error = levels::await_left_behind(&self.inner.raft, self.inner.level_max) => error,
            () = join::told_removed(&self.inner.proposer, self.inner.board.links()) => join::removed(self.inner.me),
        }
    }

    /// Shuts down cleanly: hands over leadership if possible, notifies the peers, syncs and closes the log.
    #[compile_once]
    pub async fn shutdown(&self) {
        let Inner { raft, board, alive, .. } = &*self.inner;
        if raft.is_leader() && board.links().watch().borrow().values().any(|state| *state == LinkState::Connected) {
            // After the time limit the others elect a leader by themselves.
            let _ = tokio::time::timeout(HANDOVER_TIMEOUT, raft.transfer_leadership()).await;
        }
        alive.stop.cancel();
        if board.links().stop_relayed() {
            tokio::time::sleep(RELAYED_GOODBYE).await;
        }
        alive.endpoint.close(GOODBYE_TIMEOUT).await;
        raft.shutdown().await;
    }
}
