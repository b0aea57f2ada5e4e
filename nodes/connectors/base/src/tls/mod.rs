//! TLS for connections to sources: rustls with ring, authorities from a PEM file or the public ones, and the
//! client's own certificate. `verifier` checks that of a database or an API, and `system` that of an object store.

mod system;
mod verifier;

use std::{
    path::Path,
    sync::{Arc, LazyLock},
};

use greylag_protocol::{MeshError, Result};
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::tls::{system::SystemVerifier, verifier::Verifier};

/// How a connection is protected, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsMode {
    /// Unencrypted. The default for a loopback address or a Unix socket.
    Disable,
    /// Encrypted, with any certificate.
    Require,
    /// Encrypted, and a given authority must have signed the certificate, for whichever host.
    VerifyCa,
    /// Encrypted, and the certificate must be valid for the host. The default for any other address.
    Verify,
}

impl TlsMode {
    /// A given authority is always checked. The public ones sign for anybody, so with them the host is checked too.
    pub fn adjust_to_ca(self, has_ca: bool) -> Self {
        match self {
            Self::Require if has_ca => Self::VerifyCa,
            Self::VerifyCa if !has_ca => Self::Verify,
            mode => mode,
        }
    }
}

/// Builds a client that checks the server as `mode` says, against `authorities` or the public ones. `identity` names
/// the files of the client's certificate and key. GL6002 if a file cannot be used.
pub fn build_client(
    mode: TlsMode,
    authorities: Option<&Path>,
    identity: Option<(&Path, &Path)>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig> {
    let provider = Arc::new(ring::default_provider());
    let mut roots = RootCertStore::empty();
    let mut given = Vec::new();
    match authorities {
        None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        Some(path) => {
            given = read_certificates("CA", path)?;
            for certificate in &given {
                let added = roots.add(certificate.clone());
                added.map_err(|error| refuse_file("CA", path, &format!("holds a bad certificate: {error}")))?;
            }
        }
    }
    let mode = mode.adjust_to_ca(authorities.is_some());
    let verifier = Verifier { mode, roots, given, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .map_err(|error| MeshError::internal(format!("TLS cannot be set up: {error}")))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match identity {
        None => builder.with_no_client_auth(),
        Some(files) => builder.with_client_cert_resolver(Arc::new(read_identity(files, &provider)?)),
    })
}

/// Builds a client that trusts the public authorities and those of the operating system, as the tools of object stores
/// do. The system's are read once, and `SSL_CERT_FILE` names others.
pub fn build_system_client() -> Result<ClientConfig> {
    static VERIFIER: LazyLock<Arc<SystemVerifier>> = LazyLock::new(Arc::default);
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| MeshError::internal(format!("TLS cannot be set up: {error}")))?;
    Ok(builder.dangerous().with_custom_certificate_verifier(VERIFIER.clone()).with_no_client_auth())
}

fn read_identity((certificate, key): (&Path, &Path), provider: &CryptoProvider) -> Result<SingleCertAndKey> {
    let chain = read_certificates("client certificate", certificate)?;
    let refuse = |what: &str| refuse_file("client key", key, what);
    let pem = std::fs::read(key).map_err(|error| refuse(&format!("cannot be read: {error}")))?;
    // The parser's own message may quote the key.
    let private = PrivateKeyDer::from_pem_slice(&pem).map_err(|_| refuse("holds no unencrypted PEM key"))?;
    let signer = provider.key_provider.load_private_key(private);
    let identity = CertifiedKey::new(chain, signer.map_err(|error| refuse(&format!("cannot be used: {error}")))?);
    // Other errors are left to the server: rustls cannot parse certificates of version 1.
    if identity.keys_match() == Err(rustls::InconsistentKeys::KeyMismatch.into()) {
        return Err(refuse("does not belong to the client certificate"));
    }
    Ok(identity.into())
}

fn read_certificates(kind: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let certificates: Vec<_> = CertificateDer::pem_file_iter(path)
        .map_err(|error| refuse_file(kind, path, &format!("cannot be read: {error}")))?
        .collect::<Result<_, _>>()
        .map_err(|_| refuse_file(kind, path, "is not PEM"))?;
    if certificates.is_empty() { Err(refuse_file(kind, path, "holds no certificate")) } else { Ok(certificates) }
}

fn refuse_file(kind: &str, path: &Path, what: &str) -> MeshError {
    MeshError::invalid_resource(format!("the {kind} file `{}` {what}", path.display()))
}
