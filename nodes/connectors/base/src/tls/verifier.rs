//! Checks the certificate of a database server.
//!
//! The databases' own clients accept three kinds of certificates that rustls refuses, and plain `openssl` commands
//! make them: a self-signed one that is its own authority, one of X.509 version 1, and one that has the host only in
//! its common name. They are accepted here if the authorities were given, never by the public ones.
//!
//! INVARIANT: in every mode, the server must hold the key of its certificate.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{certificate::X509Certificate, x509::X509Version};

use super::TlsMode;

#[derive(Debug)]
pub(super) struct Verifier {
    pub mode: TlsMode,
    pub roots: RootCertStore,
    /// The certificates of `roots`; empty if those are the public authorities.
    pub given: Vec<CertificateDer<'static>>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn check_chain(&self, der: &CertificateDer<'_>, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let certificate = parse_certificate(der)?;
        if self.given.iter().any(|given| given.as_ref() == der.as_ref()) {
            return check_validity(&certificate, now);
        }
        if certificate.version() != X509Version::V1 {
            let parsed = ParsedCertificate::try_from(der)?;
            return verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all);
        }
        let signed = certificate.tbs_certificate.as_ref();
        let signature = &certificate.signature_value.data;
        let is_issued = self.given.iter().filter_map(|given| parse_certificate(given).ok()).any(|authority| {
            authority.subject().as_raw() == certificate.issuer().as_raw()
                && (authority.is_ca() || authority.version() == X509Version::V1)
                && has_signed(&authority, self.algorithms.all, signed, signature)
        });
        if is_issued { check_validity(&certificate, now) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    fn check_name(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let certificate = parse_certificate(der)?;
        if self.given.is_empty() || !matches!(certificate.subject_alternative_name(), Ok(None)) {
            return verify_server_name(&ParsedCertificate::try_from(der)?, host);
        }
        // Name constraints have not been applied to the common name.
        let is_unconstrained = |der: &CertificateDer<'_>| {
            parse_certificate(der).is_ok_and(|authority| matches!(authority.name_constraints(), Ok(None)))
        };
        let name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        let is_named = name.is_some_and(|name| matches_host(name, host));
        if is_named && self.given.iter().all(is_unconstrained) && chain.iter().all(is_unconstrained) {
            return Ok(());
        }
        Err(CertificateError::NotValidForName.into())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.mode >= TlsMode::VerifyCa {
            self.check_chain(end_entity, intermediates, now)?;
        }
        if self.mode == TlsMode::Verify {
            self.check_name(end_entity, intermediates, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse_certificate(der)?;
        if certificate.version() != X509Version::V1 {
            return verify_tls12_signature(message, der, signature, &self.algorithms);
        }
        let is_valid = self.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signature.scheme && has_signed(&certificate, algorithms, message, signature.signature())
        });
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse_certificate(der)?;
        verify_tls13_signature_with_raw_key(message, &certificate.public_key().raw.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse_certificate(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    match now.as_secs().cast_signed() {
        now if now < certificate.validity().not_before.timestamp() => Err(CertificateError::NotValidYet.into()),
        now if now > certificate.validity().not_after.timestamp() => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
}

fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// A leading `*.` stands for one label of a DNS name.
fn matches_host(name: &str, host: &ServerName<'_>) -> bool {
    match (name.strip_prefix("*."), host) {
        (Some(domain), ServerName::DnsName(host)) => {
            host.as_ref().split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => name.eq_ignore_ascii_case(&host.to_str()),
    }
}
