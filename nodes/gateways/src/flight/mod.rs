//! The Flight SQL server: gRPC over TLS, plaintext on loopback only.
//!
//! `authenticate` runs before the gRPC service and authenticates the caller; `sessions` adds the session; `gateway`
//! implements Flight SQL; `metadata` handles catalog requests through SQL, so that policies apply to them; `results`
//! streams rows. State that a client has to send back later (`ticket`) is sealed and complete in itself: the gateway
//! keeps no state between calls. `web` offers the same service as gRPC-Web.
//!
//! Not here: connections and their limits (`listener`), authentication (`identity`), TLS itself (`tls`), ingest,
//! transactions, Substrait.

mod actions;
mod authenticate;
mod deprecated;
mod direct;
mod gateway;
mod headers;
mod info;
mod jobs;
mod keys;
mod listing;
mod messages;
mod metadata;
mod needs;
mod parameters;
mod redeem;
mod results;
mod running;
mod sessions;
pub mod ticket;
mod updates;
pub mod web;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use arrow_flight::flight_service_server::FlightServiceServer;
use authenticate::Authenticate;
pub use deprecated::paths::*;
pub use gateway::Gateways;
use greylag_client::wire;
use greylag_macros::compile_once;
use greylag_protocol::{MeshError, Result};
pub use headers::COOKIE;
pub use jobs::POLL_WAIT_MAX;
pub use results::MESSAGE_BYTES_SPLIT;
use sessions::Sessions;
use ticket::Sealer;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;

use crate::{
    front::{CLOSING_GRACE, Front},
    listener::accept,
};

/// Maximum number of open calls per connection.
const CALLS_PER_CONNECTION_MAX: u32 = 128;
/// HTTP/2 flow-control windows: unread request bytes per connection and per call. The window per call is smaller, so
/// that a waiting call does not block the others.
const CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
const CALL_WINDOW_BYTES: u32 = 128 << 10;
/// Maximum size of a call's headers, bytes: a token, a session, and headers added by proxies.
const HEADER_BYTES_MAX: u32 = 48 << 10;
/// Calls that a client may start and reset before they are accepted. One more closes its connection.
const RESET_CALLS_MAX: usize = 20;
/// Clients are pinged at this interval. One that does not respond within the timeout is disconnected, which cancels its
/// statements.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// HTTP/2, required by gRPC.
const ALPN: &[&[u8]] = &[b"h2"];

/// What a gateway is built from.
#[derive(Clone)]
pub struct GatewayParts {
    pub front: Front,
    /// Gateways that share a sealer accept each other's tickets.
    pub sealer: Arc<dyn Sealer>,
    pub gateways: Gateways,
    /// This gateway's `host:port` in `gateways`; the listener's address if absent.
    pub advertised: Option<String>,
}

/// Runs the gateway on this listener until `closing`. GL6001 if the listener is not on loopback and the gateway has no
/// TLS.
#[compile_once]
pub async fn serve(listener: TcpListener, parts: GatewayParts, closing: CancellationToken) -> Result<()> {
    let address = parts.front.address(&listener, "flight.listen")?;
    let connections = accept(listener, parts.front.connections.clone(), parts.front.tls.clone(), ALPN);
    let server = Server::builder()
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .initial_stream_window_size(CALL_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .http2_max_pending_accept_reset_streams(Some(RESET_CALLS_MAX))
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .add_service(build_service(parts, address, closing.clone()))
        .serve_with_incoming_shutdown(connections, closing.clone().cancelled_owned());
    tokio::select! {
        served = server => served.map_err(|e| MeshError::internal(format!("the Flight SQL server failed: {e}"))),
        () = async { closing.cancelled().await; tokio::time::sleep(CLOSING_GRACE).await } => Ok(()),
    }
}

fn build_service(
    parts: GatewayParts,
    address: SocketAddr,
    closing: CancellationToken,
) -> Authenticate<FlightServiceServer<Sessions>> {
    let authenticator = parts.front.authenticator.clone();
    let own = parts.advertised.clone().unwrap_or_else(|| address.to_string());
    let service = FlightServiceServer::new(Sessions::new(parts, own, closing))
        .max_decoding_message_size(wire::REQUEST_BYTES_MAX)
        .max_encoding_message_size(wire::MESSAGE_BYTES_MAX + (64 << 10));
    Authenticate::new(service, authenticator)
}
