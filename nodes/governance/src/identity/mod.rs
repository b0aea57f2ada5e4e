//! Authentication: maps bearer tokens, API keys and client certificates to one [`Principal`].
//!
//! [`TokenCheck`] verifies a JWT with an issuer's keys, [`KeyCache`] decides which keys those are and when to fetch
//! them, [`IssuerKeys`] fetches them, [`key::check`] checks an API key, [`certificate::principal_of`] reads a
//! certificate. [`Credential::of`] tells them apart. The mesh's own bearer tokens are handled by the gateways: one
//! issuer, one key, no fetch. [`VerifiedSignatures`] remembers which signatures need not be verified again.
//!
//! It opens no connection and knows no gateway: time, bytes and addresses are arguments, and keys are fetched through
//! [`KeySource`].
//!
//! INVARIANT: a credential that is not entirely valid identifies nobody. An algorithm is never taken from the token.
//!
//! [`Principal`]: greylag_protocol::principal::Principal

pub mod certificate;
mod claim_values;
mod claims;
mod issuer_keys;
mod jwks;
mod jwt;
pub mod key;
mod signatures;
mod source;

pub use claims::ClaimNames;
use greylag_protocol::MeshError;
pub use issuer_keys::IssuerKeys;
pub use jwks::{FetchId, KeyCache, KeyCacheLimits, KeySet, Lookup, SET_BYTES_MAX};
pub use jwt::{SigningAlgorithm, TokenCheck, TrustedIssuer};
pub use signatures::{SignatureHash, VerifiedSignatures};
pub use source::{FileKeys, FixedKeys, KeySource};

/// Longest token or key accepted, bytes.
pub const CREDENTIAL_BYTES_MAX: usize = 32 << 10;

/// What a caller sends after `Bearer`, or as its password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Credential<'a> {
    /// `glk_<id>_<secret>`
    ApiKey(&'a str),
    /// A JWT, by the issuer it claims. The claim only selects the keys to verify it with.
    Token { issuer: &'a str, token: &'a str },
}

impl<'a> Credential<'a> {
    /// Determines the kind of credential. `issuer` receives the token's issuer. GL2001 if it is neither.
    pub fn of(text: &'a str, issuer: &'a mut String) -> Result<Self, MeshError> {
        if text.len() > CREDENTIAL_BYTES_MAX {
            return Err(refused("it is too long"));
        }
        if text.starts_with(key::PREFIX) {
            return Ok(Credential::ApiKey(text));
        }
        *issuer = jwt::claimed_issuer(text)?;
        Ok(Credential::Token { issuer, token: text })
    }
}

fn refused(why: impl std::fmt::Display) -> MeshError {
    MeshError::unauthenticated(format!("the credential is refused: {why}"))
}

#[cfg(test)]
mod fixture;
