//! The node's only UDP endpoint, for both protocols and both directions.
//!
//! It knows nothing about members: the code that accepts and dials connections decides who may connect.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use greylag_config::{Limits, Timing};
use greylag_protocol::{MeshError, Result, level::Level, messages::join::JOIN_BYTES_MAX};
use parking_lot::RwLock;
use quinn::{
    AsyncUdpSocket, ClientConfig, Connection, EndpointConfig, MtuDiscoveryConfig, ServerConfig, TransportConfig,
    VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};

use super::{alpn, refusal, tls};
use crate::{
    environment::Environment,
    identity::{NodeKey, certificate::COMMON_NAME},
};

/// Assumed round-trip time before one is measured. With quinn's default of 333 ms, a lost first packet would cost a
/// second.
const INITIAL_RTT: Duration = Duration::from_millis(50);
/// Bytes that a peer may send on one stream before we read them: a few batches.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// Bytes that an unidentified peer may send: two join requests.
const UNKNOWN_PEER_WINDOW_BYTES: u32 = 2 * JOIN_BYTES_MAX as u32;
/// Streams that an unidentified peer may open.
const UNKNOWN_PEER_STREAMS_MAX: u32 = 1;
/// Unacknowledged bytes that one connection buffers for sending.
const SEND_WINDOW_BYTES: u64 = 16 << 20;
/// Largest UDP payload that is tried; each path gets the largest that it carries. Larger packets take less time for each
/// byte, up to here: more than 16 of them no longer fit into one call to the operating system.
pub(super) const PACKET_BYTES_MAX: u16 = 4000;
/// Handshakes waiting to be accepted.
const INCOMING_MAX: usize = 256;
/// Bytes buffered for one waiting handshake, and for all together.
const INCOMING_BYTES_MAX: u64 = 64 << 10;
const ALL_INCOMING_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    quinn: quinn::Endpoint,
    config: EndpointConfig,
    /// What `quinn` accepts connections with.
    server: Arc<RwLock<Option<ServerConfig>>>,
    /// For members that have shown their certificate.
    member: Arc<TransportConfig>,
    /// For all other peers.
    unknown: Arc<TransportConfig>,
    peer_streams_max: u32,
    environment: Environment,
    /// Set once the node is a member.
    dialler: Arc<RwLock<Option<ClientConfig>>>,
    dial_timeout: Duration,
    pub(super) level_max: Level,
}

impl Endpoint {
    /// Binds the port. Connections are not accepted yet.
    pub(crate) async fn bind(
        listen: SocketAddr,
        key: &NodeKey,
        environment: &Environment,
        limits: &Limits,
        timing: &Timing,
    ) -> Result<Self> {
        let socket = environment
            .sockets
            .bind(listen)
            .await
            .map_err(|error| MeshError::invalid_config(format!("`listen`: cannot bind UDP {listen}: {error}")))?;
        let mut config = EndpointConfig::new(Arc::new(key.reset_key()));
        config
            .max_udp_payload_size(PACKET_BYTES_MAX)
            .map_err(|error| MeshError::internal(format!("cannot set up QUIC: {error}")))?;
        let quinn = start_quinn(&config, None, socket, environment)?;
        let peer_streams_max = limits.peer_streams_max;
        let mut member = transport(timing)?;
        member.max_concurrent_bidi_streams(peer_streams_max.into()).receive_window(connection_window(peer_streams_max));
        let mut unknown = transport(timing)?;
        unknown
            .max_concurrent_bidi_streams(UNKNOWN_PEER_STREAMS_MAX.into())
            .receive_window(UNKNOWN_PEER_WINDOW_BYTES.into());
        Ok(Self {
            quinn,
            config,
            server: Arc::default(),
            member: Arc::new(member),
            unknown: Arc::new(unknown),
            peer_streams_max,
            environment: environment.clone(),
            dialler: Arc::default(),
            dial_timeout: Duration::from_millis(timing.idle_timeout_ms.max(1000)),
            level_max: Level::NEWEST,
        })
    }

    /// Returns another endpoint with the same certificates and limits, on this socket.
    pub(super) fn copy_onto(&self, socket: Arc<dyn AsyncUdpSocket>) -> Result<Self> {
        let quinn = start_quinn(&self.config, self.server.read().clone(), socket, &self.environment)?;
        Ok(Self { quinn, ..self.clone() })
    }

    /// Accepts no further connections.
    pub(super) fn stop_serving(&self) {
        self.quinn.set_server_config(None);
    }

    /// Offers no higher protocol level than this.
    pub(crate) fn limit_level(self, level_max: Level) -> Self {
        Self { level_max, ..self }
    }

    /// Accepts only joining nodes, as a node without a mesh.
    pub(crate) fn serve_fresh(&self) -> Result<()> {
        self.serve(tls::fresh_server(self.environment.clock.clone(), self.level_max)?)
    }

    /// Accepts members and joining nodes, and enables dialling members.
    pub(crate) fn serve_member(&self, credentials: &tls::Credentials) -> Result<()> {
        let client = tls::member_client(credentials, self.environment.clock.clone(), self.level_max)?;
        *self.dialler.write() = Some(client_of(client, &self.member)?);
        self.serve(tls::member_server(credentials, self.environment.clock.clone(), self.level_max)?)
    }

    /// Client configuration for dialling seeds, with a token that pins this CA or none.
    pub(crate) fn join_dialler(&self, pin: Option<[u8; 32]>) -> Result<ClientConfig> {
        client_of(tls::join_client(pin, self.environment.clock.clone(), self.level_max)?, &self.unknown)
    }

    /// Dials a member. The caller must check which member replied, and that it replies at all: with TLS 1.3, a client
    /// may consider a connection established although the server has refused it.
    pub(crate) async fn dial(&self, address: SocketAddr) -> Result<Connection> {
        let config = self.dialler.read().clone();
        let config = config.ok_or_else(|| MeshError::internal("a node without a certificate cannot dial members"))?;
        self.dial_with(config, address).await
    }

    pub(crate) async fn dial_with(&self, config: ClientConfig, address: SocketAddr) -> Result<Connection> {
        let dialling = self.quinn.connect_with(config, address, COMMON_NAME);
        let dialling = dialling.map_err(|error| refusal::of_connect(&error))?;
        match tokio::time::timeout(self.dial_timeout, dialling).await {
            Ok(Ok(connection)) => alpn::read_agreement(&connection).map(|_| connection),
            Ok(Err(error)) => Err(refusal::of_connection(&error)),
            Err(_) => Err(MeshError::peer_unreachable("the peer did not reply in time")),
        }
    }

    /// Raises the limits of an incoming connection to those of members. Until then it has those of an unidentified
    /// peer.
    pub(super) fn trust(&self, connection: &Connection) {
        connection.set_max_concurrent_bi_streams(self.peer_streams_max.into());
        connection.set_receive_window(connection_window(self.peer_streams_max));
    }

    /// Resolves `host:port`. GL4013 if there is no address.
    pub(crate) async fn resolve(&self, host_port: &str) -> Result<Vec<SocketAddr>> {
        let found = tokio::time::timeout(self.dial_timeout, self.environment.sockets.resolve(host_port)).await;
        match found {
            Ok(Ok(addresses)) => Ok(addresses),
            Ok(Err(error)) => Err(MeshError::peer_unreachable(format!("cannot resolve `{host_port}`: {error}"))),
            Err(_) => Err(MeshError::peer_unreachable(format!("cannot resolve `{host_port}` in time"))),
        }
    }

    /// The addresses of those names that can be resolved.
    pub(crate) async fn resolve_all(&self, names: &[String]) -> BTreeSet<SocketAddr> {
        let resolving: Vec<_> = names.iter().map(|name| self.resolve(name)).collect();
        futures::future::join_all(resolving).await.into_iter().flatten().flatten().collect()
    }

    /// The next incoming connection; `None` once the endpoint is closed.
    pub(crate) async fn accept(&self) -> Option<quinn::Incoming> {
        self.quinn.accept().await
    }

    pub(crate) fn local_address(&self) -> Result<SocketAddr> {
        self.quinn.local_addr().map_err(|error| MeshError::internal(format!("the endpoint has no address: {error}")))
    }

    /// The address at which this node can dial itself.
    pub(crate) fn own_address(&self) -> Result<SocketAddr> {
        let mut address = self.local_address()?;
        if address.ip().is_unspecified() {
            let loopback: IpAddr =
                if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
            address.set_ip(loopback);
        }
        Ok(address)
    }

    pub(super) fn dial_timeout(&self) -> Duration {
        self.dial_timeout
    }

    /// Closes all connections without waiting.
    pub(crate) fn close_now(&self) {
        self.quinn.close(VarInt::from_u32(refusal::CODE_BYE), b"the node is shutting down");
    }

    /// Closes all connections, and waits at most `limit` for the peers to be notified.
    pub(crate) async fn close(&self, limit: Duration) {
        self.quinn.close(VarInt::from_u32(refusal::CODE_BYE), super::STOPPED);
        // After the time limit the peers notice by themselves.
        let _ = tokio::time::timeout(limit, self.quinn.wait_idle()).await;
    }

    fn serve(&self, tls: rustls::ServerConfig) -> Result<()> {
        let crypto = QuicServerConfig::try_from(tls)
            .map_err(|error| MeshError::internal(format!("cannot set up QUIC: {error}")))?;
        let mut config = ServerConfig::with_crypto(Arc::new(crypto));
        config.transport_config(self.unknown.clone());
        config
            .max_incoming(INCOMING_MAX)
            .incoming_buffer_size(INCOMING_BYTES_MAX)
            .incoming_buffer_size_total(ALL_INCOMING_BYTES_MAX);
        *self.server.write() = Some(config.clone());
        self.quinn.set_server_config(Some(config));
        Ok(())
    }
}

fn start_quinn(
    config: &EndpointConfig,
    server: Option<ServerConfig>,
    socket: Arc<dyn AsyncUdpSocket>,
    environment: &Environment,
) -> Result<quinn::Endpoint> {
    quinn::Endpoint::new_with_abstract_socket(config.clone(), server, socket, environment.sockets.runtime())
        .map_err(|error| MeshError::internal(format!("cannot start the QUIC endpoint: {error}")))
}

fn client_of(tls: rustls::ClientConfig, transport: &Arc<TransportConfig>) -> Result<ClientConfig> {
    let crypto =
        QuicClientConfig::try_from(tls).map_err(|error| MeshError::internal(format!("cannot set up QUIC: {error}")))?;
    let mut config = ClientConfig::new(Arc::new(crypto));
    config.transport_config(transport.clone());
    Ok(config)
}

/// Large enough for the windows of all streams. Otherwise a few streams that nobody reads would block Raft's streams
/// too.
fn connection_window(streams: u32) -> VarInt {
    VarInt::from_u64(u64::from(STREAM_WINDOW_BYTES) * (u64::from(streams) + 1)).unwrap_or(VarInt::MAX)
}

/// Settings common to both kinds of connections.
fn transport(timing: &Timing) -> Result<TransportConfig> {
    let idle = Duration::from_millis(timing.idle_timeout_ms)
        .try_into()
        .map_err(|_| MeshError::invalid_config("`timing.idle_timeout_ms` is too large for QUIC"))?;
    let mut packets = MtuDiscoveryConfig::default();
    packets.upper_bound(PACKET_BYTES_MAX);
    let mut transport = TransportConfig::default();
    transport
        .max_idle_timeout(Some(idle))
        .keep_alive_interval(Some(Duration::from_millis(timing.keep_alive_ms)))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
        .send_window(SEND_WINDOW_BYTES)
        .initial_rtt(INITIAL_RTT)
        .mtu_discovery_config(Some(packets));
    Ok(transport)
}
