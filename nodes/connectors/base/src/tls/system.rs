//! Checks the certificate of an object store against the public authorities, and then against the operating system's.
//!
//! The system's are hundreds of files, which take longer to read than a small statement takes to run. So they are read
//! only when the public ones have refused a certificate.

use std::sync::LazyLock;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

type ReadRoots = Box<dyn FnOnce() -> RootCertStore + Send>;

#[derive(Debug)]
pub(super) struct SystemVerifier {
    public: RootCertStore,
    system: LazyLock<RootCertStore, ReadRoots>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Default for SystemVerifier {
    fn default() -> Self {
        let public = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
        Self::new(public, Box::new(read_system_roots))
    }
}

impl SystemVerifier {
    fn new(public: RootCertStore, read_system: ReadRoots) -> Self {
        let algorithms = ring::default_provider().signature_verification_algorithms;
        Self { public, system: LazyLock::new(read_system), algorithms }
    }
}

fn read_system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

impl ServerCertVerifier for SystemVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let check_chain = |roots: &RootCertStore| {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)
        };
        if let Err(of_public) = check_chain(&self.public) {
            // The authorities that know the issuer have the more useful reason.
            let is_unknown = of_public == CertificateError::UnknownIssuer.into();
            check_chain(&self.system).map_err(|of_system| if is_unknown { of_system } else { of_public })?;
        }
        verify_server_name(&parsed, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]

    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;

    const HOST: &str = "store.example";

    /// Returns a new authority, and a certificate that it has signed for `HOST`.
    fn issue(name: &str) -> (RootCertStore, CertificateDer<'static>) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(authority.der().clone()).unwrap();
        let server = CertificateParams::new([HOST.to_owned()]).unwrap();
        let certificate = server.signed_by(&KeyPair::generate().unwrap(), &authority).unwrap();
        (roots, certificate.der().clone())
    }

    fn verify(verifier: &SystemVerifier, certificate: &CertificateDer<'_>, host: &str, at: UnixTime) -> String {
        let host = ServerName::try_from(host).unwrap();
        format!("{:?}", verifier.verify_server_cert(certificate, &[], &host, &[], at).map(drop))
    }

    #[test]
    fn a_public_certificate_needs_no_authority_of_the_system() {
        let (public, certificate) = issue("public");
        let verifier = SystemVerifier::new(public, Box::new(|| panic!("the system's authorities were read")));
        assert_eq!(verify(&verifier, &certificate, HOST, UnixTime::now()), "Ok(())");
    }

    #[test]
    fn both_kinds_of_authority_vouch_only_for_the_host_and_the_time_that_they_signed() {
        let (public, of_public) = issue("public");
        let (system, of_system) = issue("system");
        let (_, of_stranger) = issue("stranger");
        let verifier = SystemVerifier::new(public, Box::new(|| system));
        let now = UnixTime::now();
        let too_early = UnixTime::since_unix_epoch(Duration::ZERO);
        for certificate in [&of_public, &of_system] {
            assert_eq!(verify(&verifier, certificate, HOST, now), "Ok(())");
            assert!(verify(&verifier, certificate, "other.example", now).contains("NotValidForName"));
            assert!(verify(&verifier, certificate, HOST, too_early).contains("NotValidYet"));
        }
        assert!(verify(&verifier, &of_stranger, HOST, now).contains("UnknownIssuer"));
    }
}
