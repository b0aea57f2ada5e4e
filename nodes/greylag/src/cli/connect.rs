//! How command-line clients find their server and their credentials.

use std::path::PathBuf;

use clap::Args;
use greylag_client::{Access, ClientTls, Connection};

use super::{local_node::LocalNode, terminal::print_message};

const DEFAULT_SERVER: &str = "127.0.0.1:50051";

/// Server and credentials.
#[derive(Debug, Clone, Args)]
pub struct Target {
    /// `host:port` of a Flight SQL server, or several separated by commas: the first that responds is used, and another
    /// one if the connection is lost. Remote servers and addresses that start with `grpc+tls://` use TLS
    /// [default: as in --config, or 127.0.0.1:50051]
    #[arg(long, env = "GREYLAG_SERVER")]
    pub server: Option<String>,
    /// Bearer token or API key. Without it and without --cert, the admin token in --data-dir is used
    #[arg(long, env = "GREYLAG_TOKEN", hide_env_values = true)]
    pub token: Option<String>,
    #[command(flatten)]
    local: LocalNode,
    /// Certificate authorities (PEM) to trust instead of the public ones. All servers must then use TLS
    #[arg(long, env = "GREYLAG_TLS_CA")]
    pub tls_ca: Option<PathBuf>,
    /// Client certificate (PEM). All servers must then use TLS. Without --token it identifies you
    #[arg(long = "cert", env = "GREYLAG_TLS_CERT", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long = "key", env = "GREYLAG_TLS_KEY", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
}

impl Target {
    pub async fn connect(&self) -> anyhow::Result<Connection> {
        let access = self.access()?;
        let server = match &self.server {
            Some(server) => Some(server.clone()),
            // Somebody with credentials of their own may not be allowed to read the node's configuration.
            None => self.local.find_server().unwrap_or_else(|error| {
                print_message!("using {DEFAULT_SERVER}: {error}");
                None
            }),
        };
        Ok(Connection::open_as(server.as_deref().unwrap_or(DEFAULT_SERVER), access).await?)
    }

    /// The node on this machine with its admin token, whatever the other options name.
    pub fn select_local_node(&self, server: Option<String>, tls_ca: Option<PathBuf>) -> Self {
        Self { server, token: None, local: self.local.clone(), tls_ca, tls_cert: None, tls_key: None }
    }

    fn access(&self) -> anyhow::Result<Access> {
        let identity = self.tls_cert.as_deref().zip(self.tls_key.as_deref());
        let tls = match (&self.tls_ca, identity) {
            (None, None) => None,
            (ca, identity) => Some(ClientTls::load(ca.as_deref(), identity)?),
        };
        let token = match &self.token {
            Some(token) => Some(token.trim().to_owned()),
            None if identity.is_some() => None,
            None => Some(self.local.read_admin_token()?),
        };
        Ok(Access { token, tls })
    }
}
