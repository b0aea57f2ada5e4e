//! Opens byte streams to a PostgreSQL server, ready for a start-up or cancel message.

use std::{io, net::SocketAddr, path::Path};

use greylag_connectors_base::tls::TlsMode;
use greylag_protocol::{MeshError, Result};
use rustls::pki_types::CertificateDer;
use tokio::net::{TcpStream, UnixStream, lookup_host};

use super::{host::Host, target::Target, url::refuse_url, wire::ByteStream};

/// One way to one server. A cancel request takes the same as its session.
#[derive(Debug, Clone)]
pub(super) struct Route {
    pub host: Host,
    /// `None` for a Unix socket.
    pub address: Option<SocketAddr>,
    pub tls: TlsMode,
}

impl Route {
    /// Returns the stream, and the server's certificate if it is encrypted.
    pub(super) async fn dial(&self, target: &Target) -> Result<(Box<dyn ByteStream>, Option<CertificateDer<'static>>)> {
        let Some(address) = self.address else {
            let path = Path::new(&self.host.name).join(format!(".s.PGSQL.{}", self.host.port));
            return Ok((Box::new(UnixStream::connect(path).await.map_err(|error| unreachable(&error))?), None));
        };
        let stream = TcpStream::connect(address).await.map_err(|error| unreachable(&error))?;
        target.socket.apply(&stream).map_err(|error| {
            refuse_url(&format!("has `keepalives_*` or `tcp_user_timeout` that this system refuses: {error}"))
        })?;
        if self.tls == TlsMode::Disable {
            return Ok((Box::new(stream), None));
        }
        let stream = target.encryption.encrypt(stream, &self.host.name, self.tls).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
        Ok((Box::new(stream), certificate))
    }
}

/// The values of [`Route::address`] for a host.
pub(super) async fn resolve_host(host: &Host) -> Result<Vec<Option<SocketAddr>>> {
    if host.is_unix() || host.address.is_some() {
        return Ok(vec![host.address.map(|address| SocketAddr::new(address, host.port))]);
    }
    Ok(lookup_host((host.name.as_str(), host.port)).await.map_err(|error| unreachable(&error))?.map(Some).collect())
}

fn unreachable(error: &io::Error) -> MeshError {
    MeshError::source_unreachable(format!("no connection: {error}"))
}
