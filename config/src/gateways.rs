//! One section for each gateway: `[flight]`, `[postgres]`, `[http]`, `[grpc_web]`. What they share is in `[gateway]`.

use std::net::SocketAddr;

use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};

/// The Flight SQL server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FlightServer {
    /// Disabled if absent.
    pub listen: Option<SocketAddr>,
    /// `host:port` under which clients reach it; `listen` if absent.
    pub advertise: Option<String>,
}

/// The PostgreSQL server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PostgresServer {
    /// Disabled if absent.
    pub listen: Option<SocketAddr>,
}

/// The HTTP server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HttpServer {
    /// Disabled if absent.
    pub listen: Option<SocketAddr>,
    /// Names under which browsers reach a server that listens on loopback, behind a proxy for example.
    pub hosts: Vec<String>,
    /// Other sites whose pages may make calls with a credential of their own, such as `https://app.example`.
    pub origins: Vec<String>,
}

/// Flight SQL as gRPC-Web.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct GrpcWebServer {
    /// Disabled if absent.
    pub listen: Option<SocketAddr>,
    /// Sites whose pages may make calls with a credential of their own, such as `https://app.example`.
    pub origins: Vec<String>,
}

impl From<SocketAddr> for FlightServer {
    fn from(listen: SocketAddr) -> Self {
        Self { listen: Some(listen), advertise: None }
    }
}

impl From<SocketAddr> for PostgresServer {
    fn from(listen: SocketAddr) -> Self {
        Self { listen: Some(listen) }
    }
}

impl From<SocketAddr> for HttpServer {
    fn from(listen: SocketAddr) -> Self {
        Self { listen: Some(listen), ..Self::default() }
    }
}

impl From<SocketAddr> for GrpcWebServer {
    fn from(listen: SocketAddr) -> Self {
        Self { listen: Some(listen), ..Self::default() }
    }
}

impl HttpServer {
    pub(crate) fn validate(&self) -> Result<()> {
        validate_origins("http", &self.origins)
    }
}

impl GrpcWebServer {
    pub(crate) fn validate(&self) -> Result<()> {
        validate_origins("grpc_web", &self.origins)
    }
}

/// An origin in another spelling than that of browsers would never match.
pub(crate) fn validate_origins(section: &str, origins: &[String]) -> Result<()> {
    let is_origin = |text: &str| {
        let host = text.strip_prefix("https://").or(text.strip_prefix("http://")).unwrap_or_default();
        !host.is_empty() && host.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '.' | '-' | ':' | '[' | ']'))
    };
    let Some(wrong) = origins.iter().find(|origin| !is_origin(origin)) else { return Ok(()) };
    let message =
        format!("`{section}.origins`: `{wrong}` must be `https://host` or `https://host:port`, in lower case");
    Err(MeshError::invalid_config(message))
}

impl FlightServer {
    pub(crate) fn validate(&self) -> Result<()> {
        match self.advertise.as_deref().map(|at| at.rsplit_once(':').map(|(host, port)| (host, port.parse::<u16>()))) {
            None => Ok(()),
            Some(Some((host, Ok(1..)))) if !host.is_empty() && !host.contains('/') => Ok(()),
            Some(_) => Err(MeshError::invalid_config("`flight.advertise` must be `host:port`")),
        }
    }

    /// `host:port` under which clients reach the server. `None` if there is no server, or no address to publish: it
    /// listens on all addresses or on a port that is assigned at start.
    pub fn advertised(&self) -> Option<String> {
        let listen = self.listen?;
        let own = (listen.port() != 0 && !listen.ip().is_unspecified()).then(|| listen.to_string());
        self.advertise.clone().or(own)
    }
}
