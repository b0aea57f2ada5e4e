//! Collects the members' health on request: over the link to each member, or through another member if there is none.
//! Members that nobody can ask are probed from outside.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{
    ErrorCode, NodeId,
    frame::StreamTag,
    messages::health::{HealthReply, HealthReport, HealthRequest, PeerHealth},
    state::ControlState,
};
use tokio::time::{Instant, timeout};

use super::{
    Health, Stalls,
    core::{HealthProblem, Signs, judge},
};
use crate::{
    environment::{Probe, SocketFactory},
    raft::{DiskWatch, RaftNode},
    transport::{Incoming, Switchboard, answer},
};

/// Time limit for the reply of one member.
const ASK_TIMEOUT: Duration = Duration::from_millis(400);
/// Most members tried as relays to one that this node has no link to.
const RELAYS_MAX: usize = 3;
/// Time for a member that can be reached to be linked again, and the pause between two looks.
const RELINK_MAX: Duration = Duration::from_secs(3);
const RELINK_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Gatherer {
    pub board: Arc<Switchboard>,
    pub raft: RaftNode,
    pub stalls: Arc<Stalls>,
    pub disk: Arc<DiskWatch>,
    pub started: Instant,
    pub sockets: Arc<dyn SocketFactory>,
}

impl Gatherer {
    /// The health of every member, as far as it can be determined within about a second.
    pub(crate) async fn gather(&self) -> BTreeMap<NodeId, Health> {
        let state = self.raft.state();
        let too_old: Vec<_> =
            state.members.keys().filter_map(|node| Some((*node, self.judge_too_old(*node)?))).collect();
        let (me, mut reports) = (self.raft.id(), self.collect_reports().await);
        let missing: Vec<NodeId> = state.members.keys().copied().filter(|node| !reports.contains_key(node)).collect();
        let relays = |node| relays(&reports, &state, node, me);
        let relayed = missing.iter().map(|node| self.ask_through(relays(*node), *node));
        let probed = missing.iter().map(|node| self.probe(*node));
        let (relayed, probed) = futures::join!(futures::future::join_all(relayed), futures::future::join_all(probed));
        reports.extend(relayed.into_iter().flatten().map(|report| (report.node, report)));
        let probes = missing.into_iter().zip(probed).collect();
        let mut judged = judge(&Signs { state: &state, reports: &reports, probes: &probes });
        judged.extend(too_old);
        judged
    }

    /// Those of this node and of the members that answer it directly.
    pub(crate) async fn collect_reports(&self) -> BTreeMap<NodeId, HealthReport> {
        let (state, own) = (self.raft.state(), self.own_report());
        let direct = state.members.keys().filter(|node| **node != own.node).map(|node| self.ask(*node, *node));
        let others = futures::future::join_all(direct).await;
        others.into_iter().flatten().chain([own]).map(|report| (report.node, report)).collect()
    }

    /// See [`crate::Mesh::explains_loss`].
    pub(crate) async fn explains_loss(&self, node: NodeId, since: Instant) -> bool {
        let give_up = Instant::now() + RELINK_MAX;
        loop {
            let elapsed_ms = since.elapsed().as_millis() as u64;
            let explains = match self.ask(node, node).await {
                Some(report) => report.uptime_ms >= Some(elapsed_ms),
                None => match self.probe(node).await {
                    Probe::Answers | Probe::Unknown if Instant::now() < give_up && !self.has_stopped(node) => {
                        tokio::time::sleep(RELINK_PAUSE).await;
                        continue;
                    }
                    probe => probe == Probe::Nothing,
                },
            };
            return explains || self.has_stopped(node);
        }
    }

    fn has_stopped(&self, node: NodeId) -> bool {
        self.board.links().find_clean_stop(node).is_some()
    }

    fn judge_too_old(&self, node: NodeId) -> Option<Health> {
        let error = self.board.links().error(node).filter(|error| error.code == ErrorCode::ProtocolVersion)?;
        Some(Health { problem: HealthProblem::Unreachable, detail: Some(error.message) })
    }

    /// Handles health requests of other members until the streams end.
    pub(crate) async fn serve(self, mut streams: tokio::sync::mpsc::Receiver<Incoming>) {
        while let Some(incoming) = streams.recv().await {
            let gatherer = self.clone();
            // Not limited here: QUIC limits the streams of each peer.
            tokio::spawn(async move {
                let peer = incoming.peer;
                let answering = answer(incoming, ASK_TIMEOUT, |request| gatherer.report(request));
                if let Ok(Err(error)) = timeout(2 * ASK_TIMEOUT, answering).await {
                    tracing::debug!(%peer, %error, "could not report this node's health to a peer");
                }
            });
        }
    }

    async fn report(&self, HealthRequest { of }: HealthRequest) -> HealthReply {
        let report = if of == self.raft.id() { Some(self.own_report()) } else { self.ask(of, of).await };
        report.map_or(HealthReply::Unknown, HealthReply::Report)
    }

    fn own_report(&self) -> HealthReport {
        let now = Instant::now();
        let (peers, round_trips_us) = (self.board.links().sights(now), self.board.links().measure_round_trips());
        HealthReport {
            node: self.raft.id(),
            peers,
            stall: self.stalls.report(now),
            disk: self.disk.report(now),
            round_trips_us,
            uptime_ms: Some(now.duration_since(self.started).as_millis() as u64),
            relayed: self.board.links().list_relayed(),
        }
    }

    async fn ask_through(&self, relays: Vec<NodeId>, of: NodeId) -> Option<HealthReport> {
        for relay in relays {
            if let Some(report) = self.ask(relay, of).await {
                return Some(report);
            }
        }
        None
    }

    async fn ask(&self, whom: NodeId, of: NodeId) -> Option<HealthReport> {
        // A relay has to wait for the reply of the other member.
        let patience = if whom == of { ASK_TIMEOUT } else { 2 * ASK_TIMEOUT };
        match self.board.call(whom, StreamTag::Health, &HealthRequest { of }, patience).await {
            Ok(HealthReply::Report(report)) if report.node == of => Some(report),
            _ => None,
        }
    }

    pub(crate) async fn probe(&self, node: NodeId) -> Probe {
        let address = self.board.addresses().remove(&node).filter(|address| !address.is_empty());
        let Some(address) = address else { return Probe::Unknown };
        match timeout(ASK_TIMEOUT, self.sockets.resolve(&address)).await {
            Ok(Ok(addresses)) if !addresses.is_empty() => self.sockets.probe(addresses[0]).await,
            _ => Probe::Unknown,
        }
    }
}

/// Members that report a link to `node` and may send it requests.
fn relays(reports: &BTreeMap<NodeId, HealthReport>, state: &ControlState, node: NodeId, me: NodeId) -> Vec<NodeId> {
    let may_ask = |node| state.member(node).is_some_and(|member| !member.is_restricted());
    let linked = |report: &&HealthReport| report.peers.get(&node) == Some(&PeerHealth::Linked) && may_ask(report.node);
    let all: BTreeSet<NodeId> = reports.values().filter(linked).map(|r| r.node).filter(|n| *n != me).collect();
    all.into_iter().take(RELAYS_MAX).collect()
}
