//! Verifies a JWT of an outside issuer with keys that are already fetched.
//!
//! Only asymmetric algorithms are supported, so that no public key can be used as an HMAC secret and `none` does not
//! exist. Times are compared with the time that the caller passes, never with a clock.
//!
//! INVARIANT: the algorithm must be one that the issuer is pinned to *and* one of the key's kind; the token's header
//! only chooses among those.

use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
pub use greylag_protocol::issuer::{LEEWAY_SECS_MAX, SigningAlgorithm};
use greylag_protocol::{ErrorCode, MeshError, Result, issuer::LEEWAY_SECS, principal::Principal};
use jsonwebtoken::{Algorithm, Validation, errors::ErrorKind};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use super::{
    CREDENTIAL_BYTES_MAX,
    claims::{self, ClaimNames},
    jwks::{IssuerKey, find_signing_algorithm},
    refused,
    signatures::{SignatureHash, VerifiedSignatures},
};

/// An issuer whose tokens the mesh accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedIssuer {
    /// `iss`, compared exactly.
    pub issuer: String,
    /// One of them must be among the token's `aud`.
    pub audiences: BTreeSet<String>,
    pub algorithms: BTreeSet<SigningAlgorithm>,
    pub leeway_secs: u64,
    pub claims: ClaimNames,
    /// Other values of `iss` that mean this issuer.
    pub aliases: Vec<String>,
    /// The scopes that clients are told to request.
    pub request_scopes: Vec<String>,
}

impl TrustedIssuer {
    /// GL6001 for an issuer whose settings would accept too much.
    pub fn new(
        issuer: impl Into<String>,
        audiences: impl IntoIterator<Item = String>,
        algorithms: impl IntoIterator<Item = SigningAlgorithm>,
    ) -> Result<Self> {
        let trusted = Self {
            issuer: issuer.into(),
            audiences: audiences.into_iter().collect(),
            algorithms: algorithms.into_iter().collect(),
            leeway_secs: LEEWAY_SECS,
            claims: ClaimNames::default(),
            aliases: Vec::new(),
            request_scopes: Vec::new(),
        };
        trusted.validate()?;
        Ok(trusted)
    }

    /// Lists the values of `iss` that its tokens can have.
    pub fn list_names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.issuer).chain(&self.aliases)
    }

    /// Must be called again after fields were changed.
    pub fn validate(&self) -> Result<()> {
        let wrong = |why: &str| Err(MeshError::invalid_config(format!("issuer `{}` {why}", self.issuer)));
        if self.issuer.is_empty() || self.audiences.is_empty() || self.audiences.contains("") {
            return wrong("needs a name and at least one audience");
        }
        if self.algorithms.is_empty() {
            return wrong("must be pinned to at least one algorithm");
        }
        if self.leeway_secs > LEEWAY_SECS_MAX {
            return wrong("has a leeway of over 300 s");
        }
        self.claims.validate()
    }
}

/// A token whose header has been checked.
#[derive(Debug)]
pub struct TokenCheck<'a> {
    issuer: &'a TrustedIssuer,
    token: &'a str,
    algorithm: Algorithm,
    key_id: String,
}

impl<'a> TokenCheck<'a> {
    /// Parses the header. GL2001 for an algorithm that the issuer is not pinned to or a header without `kid`.
    pub fn new(issuer: &'a TrustedIssuer, token: &'a str) -> Result<Self> {
        if token.len() > CREDENTIAL_BYTES_MAX {
            return Err(refused("it is too long"));
        }
        let header = header(token)?;
        // Critical extensions must be understood, and none is supported (RFC 7515, 4.1.11).
        if header.contains_key("crit") {
            return Err(refused("its header has critical extensions"));
        }
        let named = header.get("alg").and_then(Value::as_str).unwrap_or_default();
        let algorithm = named.parse::<Algorithm>().ok();
        let pinned = algorithm.filter(|a| find_signing_algorithm(*a).is_some_and(|s| issuer.algorithms.contains(&s)));
        let algorithm = pinned.ok_or_else(|| refused("its issuer does not sign with that algorithm"))?;
        // AD FS may name its key only by the thumbprint, which is also the id in its key set.
        let key_id = header.get("kid").or_else(|| header.get("x5t"));
        let key_id = key_id.and_then(Value::as_str).filter(|key_id| !key_id.is_empty());
        let key_id = key_id.ok_or_else(|| refused("its header has no `kid`"))?.to_owned();
        Ok(Self { issuer, token, algorithm, key_id })
    }

    /// The key to look up.
    pub fn key_id(&self) -> &str {
        &self.key_id
    }

    /// The principal, if `key` signed the token and it is valid now. GL2002 if it has expired, GL2001 for all else. The
    /// signature is not verified again if it is among `verified`.
    pub fn verify(&self, key: &IssuerKey, verified: &VerifiedSignatures, now_unix_secs: u64) -> Result<Principal> {
        if key.algorithm.is_some_and(|only| only != self.algorithm) {
            return Err(refused("its key is for another algorithm"));
        }
        let signature = SignatureHash::new(&[&key.hash, self.token.as_bytes()]);
        let claims = if verified.contains(&signature) { part(self.token, 1)? } else { self.signed_claims(key)? };
        self.check_claims(&claims, now_unix_secs)?;
        let principal = claims::principal(&claims, &self.issuer.claims, &self.issuer.issuer)?;
        verified.insert(signature);
        Ok(principal)
    }

    /// The claims, if `key` signed them.
    fn signed_claims(&self, key: &IssuerKey) -> Result<Map<String, Value>> {
        let mut validation = Validation::new(self.algorithm);
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;
        let decoded = jsonwebtoken::decode(self.token, &key.key, &validation).map_err(|error| match error.kind() {
            ErrorKind::InvalidSignature => refused("its issuer has not signed it"),
            ErrorKind::InvalidAlgorithm => refused("its key is for another algorithm"),
            _ => refused("it cannot be read"),
        })?;
        Ok(decoded.claims)
    }

    fn check_claims(&self, claims: &Map<String, Value>, now: u64) -> Result<()> {
        let stated = claims.get("iss").and_then(Value::as_str);
        if !self.issuer.list_names().any(|name| stated == Some(name)) {
            return Err(refused("it is from another issuer"));
        }
        let ours = |audience: &Value| audience.as_str().is_some_and(|a| self.issuer.audiences.contains(a));
        let for_us = match claims.get("aud") {
            Some(Value::Array(all)) => all.iter().any(ours),
            Some(one) => ours(one),
            // Cognito's access tokens name only the client that they were issued to.
            None => claims.get("client_id").is_some_and(ours),
        };
        if !for_us {
            return Err(refused("it is for another audience"));
        }
        // A logout token has the issuer, audience and subject of an ID token, but none of its groups.
        if claims
            .get("events")
            .and_then(Value::as_object)
            .is_some_and(|events| events.keys().any(|name| name.contains(':')))
        {
            return Err(refused("it reports an event (RFC 8417), such as a logout"));
        }
        let leeway = self.issuer.leeway_secs;
        let expires = moment(claims, "exp")?.ok_or_else(|| refused("it has no `exp`"))?;
        if now >= expires.saturating_add(leeway) {
            return Err(MeshError::new(ErrorCode::TokenExpired, "the bearer token has expired"));
        }
        for (claim, why) in [("nbf", "it is not valid yet"), ("iat", "it is from the future")] {
            if moment(claims, claim)?.is_some_and(|at| at > now.saturating_add(leeway)) {
                return Err(refused(why));
            }
        }
        Ok(())
    }
}

/// A NumericDate: seconds, with an optional fraction, which is dropped.
fn moment(claims: &Map<String, Value>, name: &str) -> Result<Option<u64>> {
    let Some(value) = claims.get(name) else { return Ok(None) };
    let whole = value.as_u64().or_else(|| value.as_f64().filter(|s| (0.0..1e15).contains(s)).map(|s| s as u64));
    whole.map(Some).ok_or_else(|| refused(format!("its `{name}` is not a time")))
}

fn header(token: &str) -> Result<Map<String, Value>> {
    part(token, 0)
}

/// The issuer that an unverified token claims.
pub(super) fn claimed_issuer(token: &str) -> Result<String> {
    #[derive(Deserialize)]
    struct Claims {
        iss: Option<Value>,
    }
    match part::<Claims>(token, 1)?.iss {
        Some(Value::String(issuer)) => Ok(issuer),
        _ => Err(refused("it does not name its issuer")),
    }
}

fn part<T: DeserializeOwned>(token: &str, index: usize) -> Result<T> {
    let unreadable = || refused("it is neither a token nor an API key");
    let parts: Vec<&str> = token.split('.').collect();
    let [_, _, _] = parts[..] else { return Err(unreadable()) };
    let bytes = URL_SAFE_NO_PAD.decode(parts[index]).map_err(|_| unreadable())?;
    serde_json::from_slice(&bytes).map_err(|_| unreadable())
}

#[cfg(test)]
#[path = "jwt_test.rs"]
mod tests;
