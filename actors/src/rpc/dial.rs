//! The two loops that supply the switchboard with sessions: one accepts session streams opened by nodes with lower ids,
//! the other opens sessions to nodes with higher ids and reopens lost ones. [`DialPlan`] decides when.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_cluster::{Incoming, LinkState, Mesh};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, frame::StreamTag, state::ControlState};
use ractor::ActorRef;
use ractor_cluster::NodeServerMessage;
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::Instant,
};

use super::{
    session::SessionStream,
    sessions::{DialPlan, Sessions, View},
};

/// Interval at which the plan is checked even if nothing has changed.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// State shared by both loops.
#[derive(Clone)]
pub(super) struct Exchange {
    pub node: NodeId,
    pub mesh: Mesh,
    pub sessions: Arc<Sessions>,
    /// Full actor name of the switchboard.
    pub switchboard: String,
    pub seed: u64,
}

impl Exchange {
    fn connect(&self, stream: SessionStream, is_server: bool) -> Result<()> {
        let missing = || MeshError::new(ErrorCode::ShuttingDown, "the switchboard is not running");
        let switchboard: ActorRef<NodeServerMessage> = ActorRef::where_is(&self.switchboard).ok_or_else(missing)?;
        let opened = NodeServerMessage::ConnectionOpenedExternal { stream: Box::new(stream), is_server };
        switchboard.cast(opened).map_err(|_| missing())
    }

    /// Runs until the mesh accepts no more streams.
    pub(super) async fn accept(self, incoming: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
        let mut incoming = incoming.lock().await;
        while let Some(Incoming { peer, send, recv }) = incoming.recv().await {
            // Dropping the stream resets it.
            if peer < self.node {
                self.connect(SessionStream { peer, send, recv }, true)?;
            } else {
                tracing::warn!(%peer, "rejected an actor session: only the node with the lower id may open one");
            }
        }
        drop(incoming);
        std::future::pending().await
    }

    pub(super) async fn dial(self) -> Result<()> {
        let mut plan = DialPlan::new(self.node);
        let (mut state, mut links, mut changes) = (self.mesh.watch(), self.mesh.links(), self.sessions.watch());
        let mut direct_links = self.mesh.watch_direct_links();
        let mut dials: JoinSet<(NodeId, Result<()>)> = JoinSet::new();
        let mut dialling = BTreeSet::new();
        let began = Instant::now();
        let mut jitter = self.seed ^ self.node.0;
        loop {
            let members = {
                let state = state.borrow_and_update();
                state.members.keys().copied().filter(|peer| have_session(&state, self.node, *peer)).collect()
            };
            let linked = connected(&links.borrow_and_update());
            let directly_linked = connected(&direct_links.borrow_and_update());
            changes.borrow_and_update();
            self.sessions.follow_links(&linked, &self.mesh.list_relayed_links().into_keys().collect());
            let open = self.sessions.open();
            let sessions = open.iter().map(|(number, session)| (*number, session.describe())).collect();
            let view = View { members, linked, directly_linked, dialling: dialling.clone(), sessions };
            jitter = jitter.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
            let steps = plan.step(began.elapsed(), jitter >> 32, &view);
            for number in steps.close {
                if let Some(session) = open.get(&number) {
                    session.cell.kill();
                }
            }
            for peer in steps.dial {
                dialling.insert(peer);
                let exchange = self.clone();
                dials.spawn(async move { (peer, exchange.dial_once(peer).await) });
            }
            let wake = tokio::time::sleep(steps.wake_after.unwrap_or(LOOK_AGAIN));
            tokio::select! {
                biased;
                Some(dialled) = dials.join_next() => {
                    let (peer, outcome) = dialled.map_err(|_| MeshError::internal("a dial panicked"))?;
                    dialling.remove(&peer);
                    if let Err(error) = outcome {
                        tracing::debug!(%peer, %error, "no actor session");
                    }
                }
                changed = state.changed() => if changed.is_err() { std::future::pending::<()>().await },
                changed = links.changed() => if changed.is_err() { std::future::pending::<()>().await },
                changed = direct_links.changed() => if changed.is_err() { std::future::pending::<()>().await },
                _ = changes.changed() => {}
                () = wake => {}
            }
        }
    }

    async fn dial_once(self, peer: NodeId) -> Result<()> {
        let (send, recv) = self.mesh.open(peer, StreamTag::Actor).await?;
        self.connect(SessionStream { peer, send, recv }, false)
    }
}

/// Whether two members should have a session with each other. Restricted members have none.
pub(super) fn have_session(state: &ControlState, one: NodeId, other: NodeId) -> bool {
    [one, other].iter().all(|node| state.member(*node).is_some_and(|member| !member.is_restricted()))
}

fn connected(links: &BTreeMap<NodeId, LinkState>) -> BTreeSet<NodeId> {
    links.iter().filter(|(_, link)| **link == LinkState::Connected).map(|(peer, _)| *peer).collect()
}
