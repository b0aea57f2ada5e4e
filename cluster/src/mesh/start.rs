//! Starts a node: from opening its data directory to being a member of the mesh.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use greylag_config::NodeConfig;
use greylag_protocol::{
    MeshError, NodeId, NodeUuid, Result,
    frame::StreamTag,
    messages::join::{Candidate, JoinToken},
};
use tokio_util::sync::CancellationToken;

use super::{Alive, Inner, Mesh, MeshStart, join, levels};
use crate::{
    bootstrap::{
        Admissions, DiscoveredPeers, DiscoveryOutcome, FOUNDERS_MAX, FoundingService, JoinService, PeerDiscovery,
        Rediscovery, discovered_peers, found, mint, prepare_rejoin,
    },
    ca::{CaRotation, CaService, KeyTransfer, MaskSalts, Renewal, credentials},
    environment::Environment,
    health::{self, Gatherer, Stalls},
    identity::{
        Keyring, NodeKey,
        key::PUBLIC_KEY_BYTES,
        store::{Founding, IdentityStore, Membership},
        token,
    },
    migration::migrate_directory,
    raft::{self, RaftNode},
    state::MEMBER_BYTES_MAX,
    transport::{Endpoint, Links, Proposer, Switchboard, Wiring, accept_all, attend_relays},
};

/// A node that has its key and its port, but no membership yet.
struct Startup {
    config: NodeConfig,
    environment: Environment,
    store: IdentityStore,
    uuid: NodeUuid,
    key: Arc<NodeKey>,
    token: Option<JoinToken>,
    endpoint: Endpoint,
    address: String,
    service: Arc<JoinService>,
    /// Source of further addresses besides the seeds, if `discovery.mdns` is set.
    discovered_peers: Option<DiscoveredPeers>,
    members: Arc<OnceLock<Arc<Switchboard>>>,
    alive: Alive,
}

/// The membership that the node resumed or obtained.
struct Admitted {
    membership: Membership,
    /// Set if this node founds the mesh, or was founding it when it was stopped.
    founding: Option<Founding>,
    /// Whether it was a member before this start.
    returns: bool,
}

pub(super) async fn start(start: MeshStart) -> Result<Mesh> {
    let startup = Startup::open(start).await?;
    let admitted = startup.find_membership().await?;
    startup.join(admitted).await
}

impl Startup {
    async fn open(MeshStart { config, environment }: MeshStart) -> Result<Self> {
        config.validate()?;
        let level_max = config.release().level_max;
        migrate_directory(&environment, level_max).await?;
        let store = IdentityStore::new(&environment);
        let token = match config.join_token.as_deref().map(read_token).transpose() {
            Err(error) if store.membership().await?.is_some() || store.founding().await?.is_some() => {
                tracing::info!(reason = error.message, "starting without a join token, which a member does not need");
                None
            }
            token => token?,
        };
        if let Some(token) = &token {
            Box::pin(prepare_rejoin(&config, &environment, token)).await?;
        }
        let (uuid, key) = store.node().await?;
        let endpoint = Endpoint::bind(config.listen, &key, &environment, &config.limits, &config.timing).await?;
        let endpoint = endpoint.limit_level(level_max);
        let alive = Alive { stop: CancellationToken::new(), endpoint: endpoint.clone() };
        let address = advertised(&config, &endpoint)?;
        check_size(&config, &address)?;
        let service = Arc::new(JoinService::new());
        let members = Arc::new(OnceLock::new());
        let accepting = accept_all(endpoint.clone(), service.clone(), members.clone());
        tokio::spawn(alive.stop.clone().run_until_cancelled_owned(accepting));
        let key = Arc::new(key);
        let mut discovered_peers = None;
        if config.discovery.mdns {
            discovered_peers = Some(look_around(&config, &environment, &endpoint, &address, uuid, &alive.stop).await);
        }
        Ok(Self {
            config,
            environment,
            store,
            uuid,
            key,
            token,
            endpoint,
            address,
            service,
            discovered_peers,
            members,
            alive,
        })
    }

    async fn find_membership(&self) -> Result<Admitted> {
        let (membership, founding) = (self.store.membership().await?, self.store.founding().await?);
        match (membership, founding) {
            (Some(membership), founding) => {
                let founding = founding.filter(|founding| founding.mesh == membership.mesh);
                Ok(Admitted { membership, founding, returns: true })
            }
            // It was stopped after it had stored the founding plan and before its own enrolment.
            (None, Some(founding)) => self.found(founding).await,
            (None, None) => self.seek().await,
        }
    }

    async fn seek(&self) -> Result<Admitted> {
        let (members, token) = if self.config.is_alone() {
            (vec![self.candidate()], None)
        } else {
            let token = self.token.clone().ok_or_else(|| {
                let message = "`join_token` is needed to form a mesh with others, or to join one";
                MeshError::invalid_config(message)
            })?;
            let discovery = PeerDiscovery {
                seeds: self.config.seeds.clone(),
                discovered_peers: self.discovered_peers.clone(),
                me: self.candidate(),
                token: token.clone(),
                endpoint: self.endpoint.clone(),
                key: self.key.clone(),
                store: self.store.clone(),
                clock: self.environment.clock.clone(),
                service: self.service.clone(),
                seed: self.environment.seed,
            };
            match discovery.seek().await? {
                DiscoveryOutcome::Enrolled(membership) => {
                    return Ok(Admitted { membership, founding: None, returns: false });
                }
                DiscoveryOutcome::Founder(members) => (members, Some(token)),
            }
        };
        self.found(mint(&self.config.mesh, members, token.as_ref(), self.environment.clock.unix_ms())?).await
    }

    async fn found(&self, founding: Founding) -> Result<Admitted> {
        let now = self.environment.clock.unix_ms();
        let (founding, membership) = found(founding, self.uuid, &self.key, &self.store, now, self.life()).await?;
        tracing::info!(mesh = %founding.mesh, members = founding.members.len(), "founding a mesh");
        Ok(Admitted { membership, founding: Some(founding), returns: false })
    }

    fn candidate(&self) -> Candidate {
        Candidate {
            mesh_name: self.config.mesh.clone(),
            expect: self.config.expect,
            uuid: self.uuid,
            name: self.config.name.clone(),
            address: self.address.clone(),
            labels: self.config.labels.clone(),
            gateway: self.config.flight.advertised(),
            outbound_only: self.config.outbound_only,
            knows: vec![self.uuid],
        }
    }

    /// Opens the log, connects to the other members, and returns once this node is an active member.
    async fn join(self, admitted: Admitted) -> Result<Mesh> {
        let Admitted { membership, founding, returns } = admitted;
        let me = membership.node;
        let call_timeout = Duration::from_millis(self.config.timing.call_timeout_ms);
        let links = Links::new();
        let raft =
            RaftNode::open(me, &self.environment, &self.config.timing, &self.config.mesh, Arc::new(links.clone()))
                .await?;
        let keyring = self.keyring(&membership).await?;
        let renewal = self.renewal(me, &keyring);
        let membership = renewal.at_home(membership).await?;
        self.endpoint.serve_member(&credentials(&membership, &keyring.trust(), &self.key))?;
        let board = self.switchboard(&membership, &links, &raft);
        self.keep(attend_relays(board.clone(), board.serve(StreamTag::Relay)?));
        let _ = self.members.set(board.clone());
        let proposer =
            Proposer { me, raft: raft.clone(), board: board.clone(), limit: call_timeout, seed: self.environment.seed };

        self.keep(raft::lead(raft.clone(), links.watch(), self.environment.clock.clone(), self.config.timing.clone()));
        self.keep(renewal.keep(membership.clone(), proposer.clone()));
        let key_transfer =
            KeyTransfer { keyring: keyring.clone(), store: self.store.clone(), proposer: proposer.clone() };
        self.keep(key_transfer.run());
        self.keep(self.rediscovery(&keyring, &proposer).run());

        let gatherer = self.attend_health(&board, &raft)?;
        let (authority, rotation) = (Arc::new(self.authority(&keyring, &proposer)), self.rotation(&keyring, &proposer));
        self.keep(authority.clone().serve(board.serve(StreamTag::Authority)?));
        let admissions = Arc::new(self.admissions(&membership, authority, &proposer));
        let founded = founding.is_some() && raft.state().mesh.is_none();
        if let Some(founding) = founding.filter(|_| founded) {
            let founding =
                FoundingService::new(founding, self.store.clone(), self.environment.clock.clone(), self.life())?;
            let founding = Arc::new(founding);
            self.service.found(founding.clone());
            join::begin(&founding, &raft, &links, &proposer).await?;
        }
        self.service.admit(admissions);
        if self.take_part(&proposer, &links, returns).await? {
            tracing::info!(node = %me, mesh = %membership.mesh, "joined the mesh");
        }
        Ok(Mesh {
            inner: Arc::new(Inner {
                me,
                id: membership.mesh,
                founded,
                level_max: self.config.release().level_max,
                allows_chaos: self.config.chaos.allow,
                environment: self.environment,
                key: self.key,
                raft,
                board,
                mask_salts: MaskSalts::new(keyring.clone(), proposer.clone()),
                proposer,
                keyring,
                gatherer,
                rotation,
                alive: self.alive,
            }),
        })
    }

    /// Waits until this node is an active member, and tells the mesh about it. Returns whether its state is current.
    async fn take_part(&self, proposer: &Proposer, links: &Links, returns: bool) -> Result<bool> {
        let (raft, release) = (&proposer.raft, self.config.release());
        self.keep(levels::keep_level_noted(raft.clone(), self.environment.clone(), release.level_max));
        let is_current = tokio::select! {
            biased;
            error = levels::await_left_behind(raft, release.level_max) => return Err(error),
            error = raft.stopped() => return Err(error),
            part = join::take_part(proposer, links, &self.config.mesh, returns) => part?,
        };
        self.keep(join::describe(proposer.clone(), self.candidate()));
        if is_current {
            // So that the level can be raised as soon as the node is up. The task below repeats a failed report.
            let _ = levels::report_release(proposer, &release).await;
        }
        self.keep(levels::keep_release_reported(proposer.clone(), release));
        Ok(is_current)
    }

    /// Starts keeping links to the other members.
    fn switchboard(&self, membership: &Membership, links: &Links, raft: &RaftNode) -> Arc<Switchboard> {
        let me = membership.node;
        let wiring = Wiring {
            me,
            public_key: self.key.public_key().to_vec(),
            outbound_only: self.config.outbound_only,
            relays: self.config.relay,
            endpoint: self.endpoint.clone(),
            links: links.clone(),
            membership: crate::transport::Membership::new(me, &membership.members, raft.watch()),
            raft: raft.clone(),
            call_timeout: Duration::from_millis(self.config.timing.call_timeout_ms),
            seed: self.environment.seed,
        };
        Switchboard::start(wiring, &self.alive.stop)
    }

    /// Runs a task until the node stops.
    fn keep(&self, work: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.alive.stop.clone().run_until_cancelled_owned(work));
    }

    /// Monitors this node's health and serves health requests of other members.
    fn attend_health(&self, board: &Arc<Switchboard>, raft: &RaftNode) -> Result<Gatherer> {
        let gatherer = Gatherer {
            board: board.clone(),
            raft: raft.clone(),
            stalls: Stalls::new(Duration::from_millis(self.config.timing.idle_timeout_ms)),
            disk: raft.disk().clone(),
            started: tokio::time::Instant::now(),
            sockets: self.environment.sockets.clone(),
        };
        let (disk, blocking) = (self.environment.disk.clone(), self.environment.blocking.clone());
        let free_min = self.config.limits.disk_free_bytes_min;
        self.keep(health::watch(gatherer.stalls.clone(), gatherer.disk.clone(), disk, blocking, free_min));
        self.keep(gatherer.clone().serve(board.serve(StreamTag::Health)?));
        self.keep(health::hand_over_when_cut_off(gatherer.clone()));
        Ok(gatherer)
    }

    /// Validity of the certificates that this node issues.
    fn life(&self) -> Duration {
        Duration::from_millis(self.config.timing.certificate_life_ms)
    }

    async fn keyring(&self, membership: &Membership) -> Result<Arc<Keyring>> {
        let keyring = Keyring::new(self.store.trust(membership).await?);
        for (keys, ca) in self.store.authorities(&membership.ca_certificate).await? {
            keyring.put(keys, &ca)?;
        }
        Ok(Arc::new(keyring))
    }

    fn rediscovery(&self, keyring: &Arc<Keyring>, proposer: &Proposer) -> Rediscovery {
        Rediscovery {
            seeds: self.config.seeds.clone(),
            discovered_peers: self.discovered_peers.clone(),
            endpoint: self.endpoint.clone(),
            key: self.key.clone(),
            keyring: keyring.clone(),
            proposer: proposer.clone(),
        }
    }

    fn rotation(&self, keyring: &Arc<Keyring>, proposer: &Proposer) -> CaRotation {
        CaRotation {
            keyring: keyring.clone(),
            store: self.store.clone(),
            proposer: proposer.clone(),
            clock: self.environment.clock.clone(),
        }
    }

    fn renewal(&self, me: NodeId, keyring: &Arc<Keyring>) -> Renewal {
        Renewal {
            me,
            key: self.key.clone(),
            keyring: keyring.clone(),
            store: self.store.clone(),
            endpoint: self.endpoint.clone(),
            clock: self.environment.clock.clone(),
            life: self.life(),
            seed: self.environment.seed,
        }
    }

    fn authority(&self, keyring: &Arc<Keyring>, proposer: &Proposer) -> CaService {
        CaService {
            keyring: keyring.clone(),
            rotation: self.rotation(keyring, proposer),
            proposer: proposer.clone(),
            clock: self.environment.clock.clone(),
            life: self.life(),
        }
    }

    fn admissions(&self, membership: &Membership, authority: Arc<CaService>, proposer: &Proposer) -> Admissions {
        Admissions {
            mesh: membership.mesh,
            me: membership.node,
            mesh_name: self.config.mesh.clone(),
            own_token: self.token.clone(),
            enrolled_with: membership.members.clone(),
            authority,
            proposer: proposer.clone(),
            clock: self.environment.clock.clone(),
        }
    }
}

/// Announces this node on the local network and listens for other nodes until the node stops.
async fn look_around(
    config: &NodeConfig,
    environment: &Environment,
    endpoint: &Endpoint,
    address: &str,
    uuid: NodeUuid,
    stop: &CancellationToken,
) -> DiscoveredPeers {
    // Announcements contain addresses, not host names.
    let own = endpoint.resolve(address).await.unwrap_or_default().first().copied();
    let discovered_peers = DiscoveredPeers::new(&config.mesh, own);
    let dialled = own.filter(|_| !config.outbound_only);
    let announcement = dialled.and_then(|own| discovered_peers::announcement(&config.mesh, uuid, &config.name, own));
    if announcement.is_none() {
        tracing::info!(address, "this node is not announced on the local network because others could not dial it");
    }
    tokio::spawn(
        stop.clone().run_until_cancelled_owned(
            discovered_peers.clone().gather(environment.local_discovery.clone(), announcement),
        ),
    );
    discovered_peers
}

fn advertised(config: &NodeConfig, endpoint: &Endpoint) -> Result<String> {
    if let Some(address) = &config.advertise {
        return Ok(address.clone());
    }
    let address = endpoint.local_address()?;
    if address.ip().is_unspecified() && !config.is_alone() && !config.outbound_only {
        let message = format!("other nodes cannot dial `listen` = `{}`: set `advertise`", config.listen);
        return Err(MeshError::invalid_config(message));
    }
    Ok(address.to_string())
}

/// Checks the limits on a member's description and on the number of founders. GL6001 if exceeded.
fn check_size(config: &NodeConfig, address: &str) -> Result<()> {
    let labels: usize = config.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    let gateway = config.flight.advertised().map_or(0, |gateway| gateway.len());
    if config.name.len() + address.len() + gateway + labels + PUBLIC_KEY_BYTES > MEMBER_BYTES_MAX {
        return Err(MeshError::invalid_config(format!(
            "`name`, `advertise` and `labels` together are over {MEMBER_BYTES_MAX} bytes"
        )));
    }
    if config.expect as usize > FOUNDERS_MAX {
        return Err(MeshError::invalid_config(format!(
            "`expect` is over {FOUNDERS_MAX}: found the mesh with fewer nodes and let the others join"
        )));
    }
    Ok(())
}

/// Reads the configured join token: the token itself, or a variable or file that contains it.
fn read_token(configured: &str) -> Result<JoinToken> {
    let unread = |why: String| MeshError::invalid_config(format!("`join_token`: {why}"));
    if let Some(name) = configured.strip_prefix("env:") {
        let value = std::env::var(name).map_err(|_| unread(format!("the environment variable `{name}` is not set")))?;
        token::parse(&value)
    } else if let Some(path) = configured.strip_prefix("file:") {
        let value = std::fs::read_to_string(path).map_err(|error| unread(format!("`{path}`: {error}")))?;
        token::parse(&value)
    } else {
        token::parse(configured)
    }
}
