//! TLS of gateway clients: which CAs they trust and which certificate they present. The server's name is always
//! checked, unless the client knows its very certificate.

use std::{error::Error, path::Path, sync::Arc};

use greylag_protocol::Result;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::{pem, pinned::PinnedVerifier};

/// TLS settings of a client. The default trusts the public CAs and presents no certificate.
#[derive(Clone, Default)]
pub struct ClientTls {
    /// PEM.
    authorities: Option<Vec<u8>>,
    /// Certificate and key, PEM.
    identity: Option<(Vec<u8>, Vec<u8>)>,
    /// It takes the place of `authorities`.
    pinned: Option<Arc<PinnedVerifier>>,
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (public, shows) = (self.authorities.is_none(), self.identity.is_some());
        f.debug_struct("ClientTls").field("public_authorities", &public).field("shows_certificate", &shows).finish()
    }
}

impl ClientTls {
    /// Trusts only the CAs in `ca` if given; presents the certificate of `identity` (certificate, key) if given.
    /// GL6001, naming the file, if one cannot be used.
    pub fn load(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Self> {
        let authorities = match ca {
            Some(path) => {
                let pem = pem::read(path)?;
                pem::authorities(path, &pem)?;
                Some(pem)
            }
            None => None,
        };
        let identity = match identity {
            Some((certificate, key)) => {
                let (chain_pem, key_pem) = (pem::read(certificate)?, pem::read(key)?);
                pem::chain(certificate, &chain_pem)?;
                pem::key(key, &key_pem)?;
                Some((chain_pem, key_pem))
            }
            None => None,
        };
        Ok(Self { authorities, identity, pinned: None })
    }

    /// Trusts the public CAs, and a server with the first certificate in this file under any name and at any time.
    /// GL6001, naming the file, if it cannot be used.
    pub fn trust_certificate(self, path: &Path) -> Result<Self> {
        let certificate = pem::chain(path, &pem::read(path)?)?.swap_remove(0);
        let verifier = PinnedVerifier::new(certificate).map_err(|error| pem::unusable(path, error))?;
        Ok(Self { authorities: None, pinned: Some(Arc::new(verifier)), ..self })
    }

    pub(crate) fn secure(&self, endpoint: Endpoint) -> Result<Endpoint, tonic::transport::Error> {
        let mut config = ClientTlsConfig::new();
        if let Some((certificate, key)) = &self.identity {
            config = config.identity(Identity::from_pem(certificate, key));
        }
        match (&self.pinned, &self.authorities) {
            (Some(verifier), _) => endpoint.tls_config_with_verifier(config, verifier.clone()),
            (None, Some(pem)) => endpoint.tls_config(config.ca_certificate(Certificate::from_pem(pem))),
            (None, None) => endpoint.tls_config(config.with_webpki_roots()),
        }
    }
}

/// An error's message followed by its causes.
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_text = inner.to_string();
        if !text.contains(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        cause = inner.source();
    }
    text
}
