//! Calls between nodes with one stream per call, for members without a direct session, and for simulations: what
//! ractor_cluster does depends on random numbers and on the order of hash maps. The actors receive the same messages.
//!
//! INVARIANT: nothing here depends on the wall clock, on randomness or on the order of a hash map.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_cluster::{Incoming, LinkState, Mesh, transport};
use greylag_macros::outline_futures;
use greylag_protocol::{
    NodeId, Result,
    frame::StreamTag,
    messages::control::{CONTROL_BYTES_MAX, ControlCall, ControlReply, ControlRequest},
    state::Role,
    wire,
};
use tokio::{
    sync::{Mutex, Semaphore, mpsc},
    task::JoinSet,
};

use super::{
    CALLS_MAX, Call, Peers, RoleDirectory,
    message::{absent, call_actor, late},
};
use crate::supervision::{ActorHome, ChildSpec};

/// Most calls from other nodes handled at once; further ones wait in the mesh.
const SERVED_MAX: usize = 256;

pub struct StreamPeers {
    node: NodeId,
    mesh: Mesh,
    directory: RoleDirectory,
    calls: Semaphore,
}

impl StreamPeers {
    /// Returns the caller's interface and the specification of its service, which runs under `name`. Takes the mesh's
    /// control streams, so it can be called only once per node. Other nodes' calls may take `call_max`.
    pub fn new(
        name: &str,
        home: &ActorHome,
        mesh: &Mesh,
        directory: &RoleDirectory,
        call_max: Duration,
    ) -> Result<(Arc<Self>, ChildSpec)> {
        let incoming = Arc::new(Mutex::new(mesh.serve(StreamTag::Control)?));
        let (mesh, directory) = (mesh.clone(), directory.clone());
        let peers = Self { node: home.node, mesh, directory: directory.clone(), calls: Semaphore::new(CALLS_MAX) };
        let spec = ChildSpec::task(home, name, move || serve(directory.clone(), incoming.clone(), call_max));
        Ok((Arc::new(peers), spec))
    }

    async fn call_remote(&self, to: NodeId, call: ControlCall, timeout: Duration) -> Result<ControlReply> {
        if !call.request.is_about_policy() {
            // A stream would take more than a session, but a call must not depend on how it travels.
            wire::encode(&call.request, CONTROL_BYTES_MAX)?;
        }
        let _turn = self.calls.acquire().await;
        match self.mesh.call(to, StreamTag::Control, &call, timeout).await?? {
            ControlReply::Error(error) => Err(error),
            reply => Ok(reply),
        }
    }
}

#[async_trait]
#[outline_futures]
impl Peers for StreamPeers {
    fn members(&self, role: &Role) -> Vec<NodeId> {
        let holders = self.mesh.state().held.get(role).cloned().unwrap_or_default();
        let links = self.mesh.links();
        let links = links.borrow();
        let reachable = |node: &NodeId| match *node == self.node {
            true => self.directory.actor(role).is_some(),
            false => links.get(node) == Some(&LinkState::Connected),
        };
        holders.into_iter().filter(reachable).collect()
    }

    async fn call(&self, to: NodeId, role: &Role, request: ControlRequest, timeout: Duration) -> Result<ControlReply> {
        let answer = if to == self.node {
            let actor = self.directory.actor(role).ok_or_else(|| absent(role).at_node(to))?;
            call_actor(&actor, Call::here(request), timeout).await
        } else {
            let deadline_ms = timeout.as_millis() as u64;
            let call = ControlCall { deadline_ms, role: role.clone(), request };
            // Waiting for a turn counts too.
            let calling = self.call_remote(to, call, timeout);
            tokio::time::timeout(timeout, calling).await.unwrap_or_else(|_| Err(late(timeout)))
        };
        answer.map_err(|error| error.at_node(to))
    }
}

/// Handles calls from other nodes until the mesh accepts no more streams.
async fn serve(
    directory: RoleDirectory,
    incoming: Arc<Mutex<mpsc::Receiver<Incoming>>>,
    call_max: Duration,
) -> Result<()> {
    let mut incoming = incoming.lock().await;
    let mut served = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(_) = served.join_next() => {}
            stream = incoming.recv(), if served.len() < SERVED_MAX => match stream {
                // The timeout drops callers that send no request or do not read the reply.
                Some(stream) => drop(served.spawn(tokio::time::timeout(2 * call_max, answer(directory.clone(), stream, call_max)))),
                None => break,
            },
        }
    }
    drop(incoming);
    std::future::pending().await
}

async fn answer(directory: RoleDirectory, stream: Incoming, call_max: Duration) {
    let peer = stream.peer;
    let ask = |call| ask_here(&directory, peer, call, call_max);
    if let Err(error) = transport::answer(stream, call_max, ask).await {
        tracing::debug!(%peer, %error, "a control call failed");
    }
}

async fn ask_here(
    directory: &RoleDirectory,
    peer: NodeId,
    call: ControlCall,
    call_max: Duration,
) -> Result<ControlReply> {
    let actor = directory.actor(&call.role).ok_or_else(|| absent(&call.role))?;
    let request = Call::of_member(peer, call.request);
    call_actor(&actor, request, Duration::from_millis(call.deadline_ms).min(call_max)).await
}
