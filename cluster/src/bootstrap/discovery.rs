//! How a fresh node finds its mesh: it asks its seeds, and the nodes they name, repeatedly until it is enrolled or has
//! to found a mesh itself. Dropping the future ends the search.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use greylag_protocol::{
    MeshError, MeshId, Result,
    backoff::shortened,
    messages::join::{Candidate, Enrolment, JoinBody, JoinReplyBody, JoinToken},
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use rustls::pki_types::CertificateDer;
use tokio::{sync::watch, time::Instant};

use super::{
    DiscoveredPeers, JoinService,
    ask::{Asker, Reply},
    core::{self, Answer, Step, Verdict},
    known_peers::KnownPeers,
};
use crate::{
    environment::Clock,
    identity::{
        CertificateAuthority, NodeKey,
        certificate::{fingerprint, node_of, public_key_of, verify_chain, verify_chain_through},
        store::{IdentityStore, Membership},
    },
    transport::Endpoint,
};

/// Pause between two requests to one seed while nothing changes.
const ASK_PAUSE: Duration = Duration::from_millis(250);
/// The pause after a change: long enough to collect several changes.
const NEWS_PAUSE: Duration = Duration::from_millis(15);
/// Interval of progress log lines; also how long resolved names are cached.
const PROGRESS: Duration = Duration::from_secs(3);
/// With local discovery, a node searches at least this long before it founds a mesh: a multicast query may be lost, and
/// is repeated after one second and again after two more.
const LOOK_AROUND: Duration = Duration::from_secs(4);
/// Most discovered addresses tried in one search.
const HINTED_MAX: usize = 256;
/// Most nodes asked during one enrolment.
const ENROL_TRIES_MAX: usize = 32;

pub(crate) struct PeerDiscovery {
    pub seeds: Vec<String>,
    pub discovered_peers: Option<DiscoveredPeers>,
    pub me: Candidate,
    pub token: JoinToken,
    pub endpoint: Endpoint,
    pub key: Arc<NodeKey>,
    pub store: IdentityStore,
    pub clock: Arc<dyn Clock>,
    pub service: Arc<JoinService>,
    pub seed: u64,
}

pub(crate) enum DiscoveryOutcome {
    /// The membership is already stored.
    Enrolled(Membership),
    /// This node has to found a mesh with these members, in order of id.
    Founder(Vec<Candidate>),
}

struct Search {
    discovery: PeerDiscovery,
    asker: Arc<Asker>,
    known_peers: Arc<KnownPeers>,
    /// Resolved names, cached until the next progress line.
    resolved: BTreeMap<String, Vec<SocketAddr>>,
    /// Every address asked, with its latest reply.
    answers: BTreeMap<SocketAddr, Option<Answer>>,
    /// Addresses known only from announcements, which anybody can send.
    hinted: BTreeSet<SocketAddr>,
    since: Instant,
    jitter: StdRng,
}

type Question = BoxFuture<'static, (SocketAddr, Result<Reply>)>;

impl PeerDiscovery {
    pub(crate) async fn seek(self) -> Result<DiscoveryOutcome> {
        let known_peers = Arc::new(KnownPeers::new(self.me.clone()));
        self.service.look_for_others(Arc::new(self.token.clone()), known_peers.clone());
        self.endpoint.serve_fresh()?;
        let asker = Arc::new(Asker::new(self.endpoint.clone(), self.token.clone())?);
        let jitter = StdRng::seed_from_u64(self.seed);
        let (resolved, answers, hinted) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        let since = Instant::now();
        Search { discovery: self, asker, known_peers, resolved, answers, hinted, since, jitter }.run().await
    }
}

impl Search {
    async fn run(mut self) -> Result<DiscoveryOutcome> {
        let mut questions: FuturesUnordered<Question> = FuturesUnordered::new();
        let mut news = self.known_peers.watch();
        let mut discovered_peers = self.discovery.discovered_peers.as_ref().map(DiscoveredPeers::watch);
        let mut progress = tokio::time::interval_at(Instant::now() + PROGRESS, PROGRESS);
        loop {
            for target in self.new_targets().await {
                questions.push(self.question(target, None));
            }
            if let Some(outcome) = self.consider().await? {
                return Ok(outcome);
            }
            tokio::select! {
                Some((target, reply)) = questions.next() => {
                    self.hear(target, reply);
                    let pause = shortened(ASK_PAUSE, self.jitter.random());
                    questions.push(self.question(target, Some(pause)));
                }
                changed = news.changed() => {
                    changed.map_err(|_| MeshError::internal("the list of known peers was dropped"))?;
                }
                () = heard_of(&mut discovered_peers) => {}
                _ = progress.tick() => {
                    self.report();
                    self.resolved.clear();
                }
            }
        }
    }

    /// Addresses of seeds, candidates and discovered peers that have not been asked yet.
    async fn new_targets(&mut self) -> Vec<SocketAddr> {
        let candidates = self.known_peers.known().into_values().filter(|c| !c.outbound_only).map(|c| c.address);
        let names: Vec<String> = self.discovery.seeds.iter().cloned().chain(candidates).collect();
        let mut new = Vec::new();
        for name in names {
            if !self.resolved.contains_key(&name) {
                // Names that do not resolve are retried after the next progress line.
                let found = self.discovery.endpoint.resolve(&name).await.unwrap_or_else(|error| {
                    tracing::warn!(address = %name, %error, "cannot resolve an address");
                    Vec::new()
                });
                self.resolved.insert(name.clone(), found);
            }
            for target in self.resolved.get(&name).into_iter().flatten() {
                self.hinted.remove(target);
                if let std::collections::btree_map::Entry::Vacant(entry) = self.answers.entry(*target) {
                    entry.insert(None);
                    new.push(*target);
                }
            }
        }
        for target in self.discovery.discovered_peers.as_ref().map(DiscoveredPeers::addresses).unwrap_or_default() {
            if self.hinted.len() < HINTED_MAX && !self.answers.contains_key(&target) {
                self.answers.insert(target, None);
                self.hinted.insert(target);
                new.push(target);
            }
        }
        new
    }

    fn question(&self, target: SocketAddr, pause: Option<Duration>) -> Question {
        let (asker, known_peers) = (self.asker.clone(), self.known_peers.clone());
        let mut news = known_peers.watch();
        Box::pin(async move {
            if let Some(pause) = pause {
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    Ok(()) = news.changed() => tokio::time::sleep(NEWS_PAUSE).await,
                }
            }
            (target, asker.ask(target, JoinBody::Hello(known_peers.me())).await)
        })
    }

    fn hear(&mut self, target: SocketAddr, reply: Result<Reply>) {
        let answer = match reply {
            Ok(Reply { body: JoinReplyBody::Fresh { me, others }, .. }) => {
                let uuid = me.uuid;
                let alike = |candidate: &Candidate| core::check_alike(&self.discovery.me, candidate).is_ok();
                others.into_iter().filter(alike).for_each(|candidate| self.known_peers.hear_of(candidate));
                Some(me).filter(alike).into_iter().for_each(|candidate| self.known_peers.hear(candidate));
                Answer::Fresh(uuid)
            }
            Ok(Reply { body: JoinReplyBody::Formed { mesh, members }, .. }) => Answer::Formed { mesh, members },
            Ok(Reply { body: JoinReplyBody::Refused(error), proven }) => Answer::Refused { error, proven },
            Ok(_) => Answer::Silent(MeshError::malformed_frame("unexpected reply to a join greeting")),
            // With these errors the node is reachable, but this token cannot succeed there.
            Err(error) if core::is_final(&error) => Answer::Refused { error, proven: false },
            Err(error) => Answer::Silent(error),
        };
        // A discovered node that cannot prove that it knows the token does not count as a refusal.
        let answer = match answer {
            Answer::Refused { error, proven: false } if self.hinted.contains(&target) => Answer::Silent(error),
            answer => answer,
        };
        self.answers.insert(target, Some(answer));
    }

    async fn consider(&mut self) -> Result<Option<DiscoveryOutcome>> {
        let me = self.known_peers.me();
        let counts =
            |(target, answer): &(&SocketAddr, &Option<Answer>)| answer.is_some() || !self.hinted.contains(target);
        let answers = self.answers.iter().filter(counts).map(|(_, answer)| answer.as_ref());
        match core::judge(me.uuid, answers) {
            Verdict::Fail(error) => Err(error),
            Verdict::Join { mesh } => {
                let enrolled = self.enrol(mesh).await?;
                if enrolled.is_none() {
                    // No member could sign a certificate now: ask all of them again.
                    self.answers.values_mut().for_each(|answer| *answer = None);
                }
                Ok(enrolled.map(DiscoveryOutcome::Enrolled))
            }
            Verdict::None => match core::decide(&me, &self.known_peers.known(), self.is_alone(&me)) {
                Step::Found(_) if self.looks_around() => Ok(None),
                Step::Found(members) => Ok(Some(DiscoveryOutcome::Founder(members))),
                Step::Follow(_) | Step::WaitForPeers { .. } | Step::WaitForAgreement => Ok(None),
            },
        }
    }

    /// Whether the initial search for announcements is still running.
    fn looks_around(&self) -> bool {
        self.discovery.discovered_peers.is_some() && self.since.elapsed() < LOOK_AROUND
    }

    /// Whether there are seeds and all of them are this node itself.
    fn is_alone(&self, me: &Candidate) -> bool {
        if self.discovery.seeds.is_empty() {
            return false;
        }
        let mut seeds =
            self.discovery.seeds.iter().map(|seed| self.resolved.get(seed).filter(|found| !found.is_empty()));
        let is_me = |target: &SocketAddr| self.answers.get(target) == Some(&Some(Answer::Fresh(me.uuid)));
        seeds.all(|found| found.is_some_and(|targets| targets.iter().all(is_me)))
    }

    /// Asks members of the mesh for a certificate, one after the other. `None` if none can issue one now.
    async fn enrol(&mut self, mesh: MeshId) -> Result<Option<Membership>> {
        let mut queue: VecDeque<SocketAddr> = VecDeque::new();
        let mut named: Vec<String> = Vec::new();
        for (target, answer) in &self.answers {
            if let Some(Answer::Formed { members, .. }) = answer {
                queue.push_back(*target);
                named.extend(members.iter().cloned());
            }
        }
        let csr = self.discovery.key.certificate_request()?;
        let (mut requested, mut refusals) = (BTreeSet::new(), Vec::new());
        while requested.len() < ENROL_TRIES_MAX {
            let Some(target) = queue.pop_front() else {
                if named.is_empty() {
                    break;
                }
                for name in named.drain(..).take(ENROL_TRIES_MAX) {
                    queue.extend(self.discovery.endpoint.resolve(&name).await.unwrap_or_default());
                }
                continue;
            };
            if !requested.insert(target) {
                continue;
            }
            let body = JoinBody::Enrol { candidate: self.known_peers.me(), csr: csr.clone() };
            match self.asker.ask(target, body).await {
                Ok(Reply { body: JoinReplyBody::Enrolled(enrolment), .. }) => {
                    self.check(mesh, &enrolment)?;
                    return self.discovery.store.enrol(*enrolment).await.map(Some);
                }
                Ok(Reply { body: JoinReplyBody::AskOthers(others), .. }) => named.extend(others),
                Ok(Reply { body: JoinReplyBody::Refused(error), proven: true }) if core::is_final(&error) => {
                    return Err(error);
                }
                Ok(Reply { body: JoinReplyBody::Refused(error), .. }) => {
                    tracing::info!(%target, %error, "a member refused to enrol this node");
                    refusals.push(error);
                }
                Err(error) => tracing::info!(%target, %error, "a request to enrol this node failed"),
                Ok(_) => {}
            }
        }
        // One member may be compromised, so its refusal is final only if every other refusal is final too.
        match refusals.pop() {
            Some(error) if core::is_final(&error) && refusals.iter().all(core::is_final) => Err(error),
            _ => Ok(None),
        }
    }

    /// Checks that an enrolment is what this node requested. Once stored, it is trusted permanently.
    fn check(&self, mesh: MeshId, enrolment: &Enrolment) -> Result<()> {
        let certificate = CertificateDer::from(enrolment.certificate.as_slice());
        let ca = CertificateDer::from(enrolment.ca_certificate.as_slice());
        if enrolment.mesh != mesh {
            return Err(MeshError::foreign_certificate("the seed enrolled this node in another mesh"));
        }
        if self
            .discovery
            .token
            .ca_pin
            .is_some_and(|pin| pin != fingerprint(&ca) && !self.is_vouched_for(pin, enrolment))
        {
            return Err(MeshError::foreign_certificate("the seed's CA is not the one that the join token pins"));
        }
        if public_key_of(&certificate)? != self.discovery.key.public_key() || node_of(&certificate)? != enrolment.node {
            return Err(MeshError::foreign_certificate("the certificate was issued for another node or key"));
        }
        verify_chain(&certificate, &ca, self.discovery.clock.unix_ms())?;
        match &enrolment.authority {
            Some(authority) => CertificateAuthority::open(authority, &enrolment.ca_certificate).map(drop),
            None => Ok(()),
        }
    }

    /// Whether the CA that the token pins has signed the new CA (CA rotation).
    fn is_vouched_for(&self, pin: [u8; 32], enrolment: &Enrolment) -> bool {
        let Some(rotation) = enrolment.rotation.as_ref().filter(|r| fingerprint(&r.former_ca) == pin) else {
            return false;
        };
        let der = |bytes: &Vec<u8>| CertificateDer::from(bytes.clone());
        let (certificate, former) = (der(&enrolment.certificate), der(&rotation.former_ca));
        let between = [der(&rotation.new_by_former)];
        verify_chain_through(&certificate, &between, &former, self.discovery.clock.unix_ms()).is_ok()
    }

    fn report(&self) {
        let me = self.known_peers.me();
        tracing::info!(mesh = %me.mesh_name, expect = me.expect, known = me.knows.len(), "looking for a mesh");
        for (seed, answer) in &self.answers {
            if let Some(Answer::Silent(error) | Answer::Refused { error, .. }) = answer {
                tracing::warn!(%seed, %error, "a seed is unreachable or refuses this node");
            }
        }
    }
}

/// Resolves at the next change of the discovered peers; never resolves without local discovery.
async fn heard_of(discovered_peers: &mut Option<watch::Receiver<()>>) {
    let heard = match discovered_peers {
        Some(discovered_peers) => discovered_peers.changed().await.is_ok(),
        None => false,
    };
    if !heard {
        std::future::pending().await
    }
}
