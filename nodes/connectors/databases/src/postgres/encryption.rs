//! TLS to a PostgreSQL server: combines the source's options `tls*` with the URL's parameters `ssl*`, and performs the
//! handshake. Files are read for each connection, so renewed certificates need no restart.
//!
//! INVARIANT: if a CA is given, no TCP connection is made without checking the server against it.

use std::{io, path::PathBuf, sync::Arc};

use greylag_connectors_base::tls::{self, TlsMode};
use greylag_protocol::{MeshError, Result};
use postgres_protocol::message::frontend;
use rustls::{
    CertificateError, ClientConfig, SupportedProtocolVersion,
    pki_types::ServerName,
    version::{TLS12, TLS13},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{
    errors,
    host::Host,
    url::{Parameters, refuse_parameter},
};
use crate::server::ServerOptions;

/// The modes to try, in order, for each value of `sslmode`.
const SSL_MODES: [(&str, &[TlsMode]); 6] = [
    ("disable", &[TlsMode::Disable]),
    ("allow", &[TlsMode::Disable, TlsMode::Require]),
    ("prefer", &[TlsMode::Require, TlsMode::Disable]),
    ("require", &[TlsMode::Require]),
    ("verify-ca", &[TlsMode::VerifyCa]),
    ("verify-full", &[TlsMode::Verify]),
];
const MINOR_VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

pub(super) struct Encryption {
    /// The source's options, completed by the URL.
    server: ServerOptions,
    /// The modes to try if TLS is optional.
    optional: Option<&'static [TlsMode]>,
    versions: Vec<&'static SupportedProtocolVersion>,
    sends_name: bool,
    /// Whether the handshake begins without a request.
    is_direct: bool,
}

impl Encryption {
    pub(super) fn take(parameters: &mut Parameters, server: &ServerOptions) -> Result<Self> {
        let mut server = server.clone();
        take_files(parameters, &mut server)?;
        let is_direct =
            parameters.take_choice("sslnegotiation", &[("postgres", false), ("direct", true)])? == Some(true);
        let mut optional = None;
        match (parameters.take_choice("sslmode", &SSL_MODES)?, server.tls) {
            (Some([mode]), Some(option)) if option.adjust_to_ca(server.tls_ca.is_some()) < *mode => {
                return Err(refuse_parameter("sslmode", "asks for more than option `tls`; remove one of them"));
            }
            (None, _) | (_, Some(_)) => {}
            (Some([mode]), None) => server.tls = Some(*mode),
            (Some(_), None) if server.tls_ca.is_some() => server.tls = Some(TlsMode::VerifyCa),
            (Some(modes), None) => optional = Some(modes),
        }
        if server.tls == Some(TlsMode::Disable) && server.tls_ca.is_some() {
            let message = "a CA (`tls_ca`, `sslrootcert`) is given, but `sslmode` or `tls` is `disable`; remove one";
            return Err(MeshError::invalid_resource(message));
        }
        if server.tls_ca.take_if(|path| path.as_os_str() == "system").is_some() {
            server.tls = Some(TlsMode::Verify);
        }
        if is_direct && server.tls < Some(TlsMode::Require) {
            return Err(refuse_parameter("sslnegotiation", "needs `sslmode=require` or stronger"));
        }
        let sends_name = parameters.take_choice("sslsni", &[("0", false), ("1", true)])?.unwrap_or(true);
        Ok(Self { server, optional, versions: take_versions(parameters)?, sends_name, is_direct })
    }

    /// GL6002 if a certificate or key cannot be used.
    pub(super) fn check_files(&self) -> Result<()> {
        self.build_client(TlsMode::Verify).map(drop)
    }

    /// The modes to try, in order. `is_needed` turns TLS on where it is off by default.
    pub(super) fn list_modes(&self, host: &Host, is_needed: bool) -> Vec<TlsMode> {
        match (self.optional, self.server.tls_for(host.is_loopback())) {
            _ if host.is_unix() => vec![TlsMode::Disable],
            (Some(modes), _) => modes.to_vec(),
            (None, TlsMode::Disable) if is_needed && self.server.tls.is_none() => vec![TlsMode::Require],
            (None, mode) => vec![mode],
        }
    }

    pub(super) async fn encrypt(
        &self,
        mut stream: TcpStream,
        host: &str,
        mode: TlsMode,
    ) -> Result<TlsStream<TcpStream>> {
        let connector = TlsConnector::from(Arc::new(self.build_client(mode)?));
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| MeshError::invalid_resource("the host is not a name that TLS can verify"))?;
        if !self.is_direct {
            let mut request = bytes::BytesMut::new();
            frontend::ssl_request(&mut request);
            stream.write_all(&request).await.map_err(|error| errors::lost(&error))?;
            if stream.read_u8().await.map_err(|error| errors::lost(&error))? != b'S' {
                let message = "the server does not offer TLS; see option `tls` or parameter `sslmode`";
                return Err(MeshError::source_refused(message));
            }
        }
        connector.connect(name, stream).await.map_err(|error| self.explain_handshake(&error))
    }

    fn build_client(&self, mode: TlsMode) -> Result<ClientConfig> {
        let ServerOptions { tls_ca, tls_cert, tls_key, .. } = &self.server;
        let identity = tls_cert.as_deref().zip(tls_key.as_deref());
        let mut config = tls::build_client(mode, tls_ca.as_deref(), identity, &self.versions)?;
        config.enable_sni = self.sends_name;
        if self.is_direct {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(config)
    }

    fn explain_handshake(&self, error: &io::Error) -> MeshError {
        use CertificateError::{BadSignature, NotValidForName, NotValidForNameContext, Other, UnknownIssuer};
        let advice = match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                "; use a host that the certificate names, or the mode `verify-ca` with its CA"
            }
            Some(rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature | Other(_))) => {
                "; name the CA that signed it in option `tls_ca` or parameter `sslrootcert`"
            }
            Some(_) => "",
            None if self.is_direct => "; `sslnegotiation=direct` needs PostgreSQL 17 or later",
            None => return errors::lost(error),
        };
        MeshError::source_refused(format!("TLS: {error}{advice}"))
    }
}

fn take_files(parameters: &mut Parameters, server: &mut ServerOptions) -> Result<()> {
    for (name, option, file) in [
        ("sslrootcert", "tls_ca", &mut server.tls_ca),
        ("sslcert", "tls_cert", &mut server.tls_cert),
        ("sslkey", "tls_key", &mut server.tls_key),
    ] {
        if let Some(path) = parameters.take(name).map(PathBuf::from)
            && *file.get_or_insert(path.clone()) != path
        {
            return Err(refuse_parameter(name, &format!("and option `{option}` name different files; remove one")));
        }
    }
    if parameters.take_choice("sslcertmode", &[("disable", false), ("allow", true)])? == Some(false) {
        server.tls_cert = None;
        server.tls_key = None;
    }
    if server.tls_cert.is_some() != server.tls_key.is_some() {
        return Err(refuse_parameter("sslcert", "and `sslkey` need each other"));
    }
    Ok(())
}

fn take_versions(parameters: &mut Parameters) -> Result<Vec<&'static SupportedProtocolVersion>> {
    let min = parameters.take_choice("ssl_min_protocol_version", &MINOR_VERSIONS)?.unwrap_or(2);
    let max = parameters.take_choice("ssl_max_protocol_version", &MINOR_VERSIONS[2..])?.unwrap_or(3);
    if min > max {
        return Err(refuse_parameter("ssl_min_protocol_version", "is above `ssl_max_protocol_version`"));
    }
    let versions = [(3, &TLS13), (2, &TLS12)].into_iter().filter(|(minor, _)| (min..=max).contains(minor));
    Ok(versions.map(|(_, version)| version).collect())
}
