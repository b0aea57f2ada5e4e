//! A node's Ed25519 key: it signs the node's certificate request, its TLS handshakes and its sub-queries, and it never
//! leaves the node.

use std::ops::Range;

use greylag_protocol::{ErrorCode, MeshError, Result};
use ring::{
    digest, hmac,
    rand::SystemRandom,
    signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey},
};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

/// Bytes of a raw Ed25519 public key.
pub const PUBLIC_KEY_BYTES: usize = 32;
/// The place of the seed in the PKCS#8 document that ring writes.
const SEED_IN_PKCS8: Range<usize> = 16..48;

pub struct NodeKey {
    pair: Ed25519KeyPair,
    pkcs8: Vec<u8>,
}

impl std::fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeKey(..)")
    }
}

impl NodeKey {
    pub fn generate() -> Result<Self> {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new())
            .map_err(|_| MeshError::internal("cannot generate a node key"))?;
        Self::from_pkcs8(document.as_ref().to_vec())
    }

    /// Parses a PKCS#8 key, DER, as `pkcs8` returns it.
    pub fn from_pkcs8(pkcs8: Vec<u8>) -> Result<Self> {
        let pair = Ed25519KeyPair::from_pkcs8(&pkcs8)
            .map_err(|error| MeshError::internal(format!("cannot read a key: {error}")))?;
        Ok(Self { pair, pkcs8 })
    }

    pub fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    /// Raw, 32 bytes.
    pub fn public_key(&self) -> &[u8] {
        self.pair.public_key().as_ref()
    }

    /// Ed25519 signature, 64 bytes.
    pub fn sign(&self, bytes: &[u8]) -> Vec<u8> {
        self.pair.sign(bytes).as_ref().to_vec()
    }

    /// The key in the form that rustls needs.
    pub fn tls_key(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pkcs8.clone()).into()
    }

    /// PKCS#10 certificate request, DER. Its signature proves that this node has the key. It contains no name, since
    /// the mesh assigns it.
    pub fn certificate_request(&self) -> Result<Vec<u8>> {
        let key = self.rcgen_key()?;
        let params = rcgen::CertificateParams::new(Vec::new()).map_err(made)?;
        Ok(params.serialize_request(&key).map_err(made)?.der().to_vec())
    }

    /// Key for QUIC's stateless resets. It stays the same across restarts, so that a peer still connected to the
    /// previous process gets a reset at once instead of waiting for a time-out.
    pub fn reset_key(&self) -> hmac::Key {
        let root = hmac::Key::new(hmac::HMAC_SHA256, &self.pkcs8);
        hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&root, b"greylag stateless reset").as_ref())
    }

    /// The secret scalar before clamping (RFC 8032, 5.1.5), which is also the node's X25519 key.
    pub(crate) fn derive_scalar(&self) -> Option<[u8; 32]> {
        let seed = self.pkcs8.get(SEED_IN_PKCS8)?;
        Ed25519KeyPair::from_seed_and_public_key(seed, self.public_key()).ok()?;
        digest::digest(&digest::SHA512, seed).as_ref().first_chunk().copied()
    }

    pub(crate) fn rcgen_key(&self) -> Result<rcgen::KeyPair> {
        rcgen::KeyPair::from_pkcs8_der_and_sign_algo(
            &PrivatePkcs8KeyDer::from(self.pkcs8.as_slice()),
            &rcgen::PKCS_ED25519,
        )
        .map_err(made)
    }
}

/// Verifies an Ed25519 signature with a raw public key. GL3005 if it does not match.
pub fn verify(public_key: &[u8], bytes: &[u8], signature: &[u8]) -> Result<()> {
    UnparsedPublicKey::new(&ED25519, public_key)
        .verify(bytes, signature)
        .map_err(|_| MeshError::new(ErrorCode::BadSignature, "the signature does not match the signer's key"))
}

/// Creating a certificate fails only for reasons within this process.
pub(super) fn made(error: rcgen::Error) -> MeshError {
    MeshError::internal(format!("cannot create a certificate: {error}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_signature_fits_its_bytes_and_key_alone() {
        let (one, two) = (NodeKey::generate().unwrap(), NodeKey::generate().unwrap());
        let signature = one.sign(b"rows");
        assert_eq!(signature.len(), 64);
        assert_eq!(verify(one.public_key(), b"rows", &signature), Ok(()));
        for (key, bytes) in [(one.public_key(), b"Rows"), (two.public_key(), b"rows")] {
            assert_eq!(verify(key, bytes, &signature).unwrap_err().code, ErrorCode::BadSignature);
        }
        assert_eq!(verify(&[], b"rows", &[]).unwrap_err().code, ErrorCode::BadSignature);
    }

    #[test]
    fn a_key_read_back_is_the_same_key() {
        let key = NodeKey::generate().unwrap();
        let again = NodeKey::from_pkcs8(key.pkcs8().to_vec()).unwrap();
        assert_eq!(again.public_key(), key.public_key());
        assert_eq!(hmac::sign(&again.reset_key(), b"x").as_ref(), hmac::sign(&key.reset_key(), b"x").as_ref());
        assert!(NodeKey::from_pkcs8(b"not a key".to_vec()).is_err());
    }
}
