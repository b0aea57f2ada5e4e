//! Calls between nodes in production: one ractor_cluster session with each other node, over a QUIC stream of the mesh.
//! Role actors are found through process groups, and only over a session with the node that they claim to run on, so no
//! peer can offer an actor in another node's name.
//!
//! A session reveals the names of all role actors, and therefore of all sources, to both sides. Members that only serve
//! sources must not see them. They have no session and are called over one stream per call.
//!
//! All calls to a node share its session. A question about a wide table, or its answer, may be too large for that, and
//! then gets a stream too.
//!
//! Calls over a relayed link get streams as well. A session would keep depending on the relay after the direct link is
//! back, so it is replaced then, and no call may be lost with it. A relayed link has a session only because nodes of
//! earlier releases make their calls on it.
//!
//! Several such nodes can run in one process, as in tests. ractor's registries are global, so each session then offers
//! the actors of all these nodes; only those of the session's peer are called.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_cluster::Mesh;
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, NodeId, Result,
    frame::StreamTag,
    messages::control::{ControlReply, ControlRequest},
    state::Role,
};
use ractor::{ActorId, ActorRef, ActorStatus, pg};
use tokio::{
    sync::{Mutex, Semaphore},
    time::Instant,
};

use super::{
    CALLS_MAX, Call, Peers, RoleDirectory,
    dial::{Exchange, have_session},
    message::{RoleMessage, Unanswered, absent, ask, late},
    sessions::Sessions,
    stream::StreamPeers,
    switchboard::Switchboard,
};
use crate::supervision::{ActorHome, Budget, ChildSpec, Strategy, Supervisor};

/// Process group scope of role actors.
const SCOPE: &str = "greylag";

pub struct ClusterPeers {
    node: NodeId,
    mesh: Mesh,
    directory: RoleDirectory,
    sessions: Arc<Sessions>,
    calls: Semaphore,
    /// Makes the calls that have no session.
    streams: Arc<StreamPeers>,
}

impl ClusterPeers {
    /// Returns the caller's interface and the specification of its services. Takes the mesh's actor and control
    /// streams, so it can be called only once per node. Other nodes' calls may take `call_max`.
    pub fn new(
        home: &ActorHome,
        mesh: &Mesh,
        directory: &RoleDirectory,
        call_max: Duration,
    ) -> Result<(Arc<Self>, ChildSpec)> {
        let sessions = Arc::new(Sessions::new());
        let node = home.node;
        let exchange = Exchange {
            node,
            mesh: mesh.clone(),
            sessions: sessions.clone(),
            switchboard: home.name("peers/switchboard"),
            seed: home.seed,
        };
        let incoming = Arc::new(Mutex::new(mesh.serve(StreamTag::Actor)?));
        directory.announce_to(Box::new(move |role, actor| {
            pg::join_scoped(SCOPE.to_owned(), group(role, node), vec![actor.get_cell()]);
        }));
        let (mesh_id, table) = (mesh.id(), sessions.clone());
        let (streams, answering) = StreamPeers::new("peers/calls", home, mesh, directory, call_max)?;
        let children = {
            let home = home.clone();
            move || {
                let table = table.clone();
                let switchboard = ChildSpec::of("peers/switchboard", home.name("peers/switchboard"), move || {
                    (Switchboard { node, mesh: mesh_id, sessions: table.clone() }, ())
                });
                let (accepts, dials, incoming) = (exchange.clone(), exchange.clone(), incoming.clone());
                let accept = ChildSpec::task(&home, "peers/accept", move || accepts.clone().accept(incoming.clone()));
                let dial = ChildSpec::task(&home, "peers/dial", move || dials.clone().dial());
                vec![switchboard, accept, dial, answering.clone()]
            }
        };
        let spec = Supervisor::child_spec(home, "peers", Strategy::RestForOne, Budget::endless(), children);
        let (mesh, directory) = (mesh.clone(), directory.clone());
        let peers = Self { node, mesh, directory, sessions, calls: Semaphore::new(CALLS_MAX), streams };
        Ok((Arc::new(peers), spec))
    }

    /// Returns whether each call to another node gets a stream of its own.
    fn uses_streams(&self, node: NodeId) -> bool {
        !have_session(&self.mesh.state(), self.node, node) || self.sessions.is_relayed(node)
    }

    /// Returns the newest actor of a role on a node, if there is a ready session with that node.
    fn find(&self, node: NodeId, role: &Role) -> Option<ActorRef<RoleMessage>> {
        if node == self.node {
            return self.directory.actor(role);
        }
        let members = pg::get_scoped_members(&SCOPE.to_owned(), &group(role, node));
        let offered = members.into_iter().filter(|cell| match cell.get_id() {
            ActorId::Remote { node_id, .. } => {
                self.sessions.peer_of_ready(node_id) == Some(node) && cell.get_status() <= ActorStatus::Running
            }
            ActorId::Local(_) => false,
        });
        offered.max_by_key(|cell| cell.get_id()).map(ActorRef::from)
    }

    /// Calls an actor of this node, or one that a session offers.
    async fn call_found(&self, to: NodeId, role: &Role, call: Call, timeout: Duration) -> Result<ControlReply> {
        let began = Instant::now();
        let Ok(turn) = tokio::time::timeout(timeout, self.calls.acquire()).await else { return Err(late(timeout)) };
        let _turn = turn;
        let mut tried = None;
        loop {
            let actor = self.find(to, role).filter(|actor| tried != Some(actor.get_id()));
            let actor = actor.ok_or_else(|| absent(role).at_node(to))?;
            tried = Some(actor.get_id());
            match ask(&actor, call.clone(), timeout.saturating_sub(began.elapsed())).await {
                Ok(reply) => return Ok(reply),
                Err(Unanswered::Unsent) => {}
                Err(Unanswered::Failed(error)) => return Err(error.at_node(to)),
            }
        }
    }
}

fn group(role: &Role, node: NodeId) -> String {
    format!("{role}/{node}")
}

#[async_trait]
#[outline_futures]
impl Peers for ClusterPeers {
    fn members(&self, role: &Role) -> Vec<NodeId> {
        let is_there = |node: &NodeId| self.uses_streams(*node) || self.find(*node, role).is_some();
        self.streams.members(role).into_iter().filter(is_there).collect()
    }

    async fn call(&self, to: NodeId, role: &Role, request: ControlRequest, timeout: Duration) -> Result<ControlReply> {
        if to == self.node {
            return self.call_found(to, role, Call::here(request), timeout).await;
        }
        if self.uses_streams(to) {
            return self.streams.call(to, role, request, timeout).await;
        }
        let began = Instant::now();
        let question = request.is_about_policy().then(|| request.clone());
        let reply = match Call::signed(&self.mesh, to, request) {
            Ok(call) => self.call_found(to, role, call, timeout).await,
            Err(error) => Err(error),
        };
        match (reply, question) {
            (Err(error), Some(question)) if error.code == ErrorCode::FrameTooLarge => {
                self.streams.call(to, role, question, timeout.saturating_sub(began.elapsed())).await
            }
            (reply, _) => reply,
        }
    }
}
