//! Bearer tokens: JWTs signed with the mesh's own Ed25519 key, and their verification at a gateway. There is one issuer
//! (the mesh), one audience and one algorithm.
//!
//! The principal's claims (organisation, `acts_for`, scopes, groups) are taken from the token as they are: it was
//! issued by an administrator, who could as well have changed the policies. The credential's name is derived from the
//! `jti`, so that a revocation finds the token. Whether the token is registered or revoked is checked by the
//! authenticator, not here.
//!
//! INVARIANT: the algorithm is never taken from the token, and a token without an expiry, from another mesh or for
//! another audience is rejected.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_governance::identity::{SignatureHash, VerifiedSignatures};
use greylag_protocol::{
    ErrorCode, MeshError, MeshId, Result,
    duration::DAY,
    principal::{Principal, PrincipalKind, attribute},
};
use jsonwebtoken::{
    Algorithm, DecodingKey, EncodingKey, Header, Validation, dangerous::insecure_decode_claims, errors::ErrorKind,
    get_current_timestamp,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The `aud` of every token.
pub const AUDIENCE: &str = "greylag";
/// Allowed difference between the clocks of mesh and client, seconds.
pub const LEEWAY_SECS: u64 = 5;
/// Maximum length of a token, bytes.
pub const TOKEN_BYTES_MAX: usize = greylag_governance::identity::CREDENTIAL_BYTES_MAX;
/// Maximum lifetime of a token.
pub const TTL_MAX: Duration = DAY.saturating_mul(366);
/// Length of the mesh's raw public key, bytes.
const PUBLIC_KEY_BYTES: usize = 32;
/// Claims with a fixed meaning, which cannot be attributes.
const RESERVED: [&str; 10] = ["sub", "iss", "aud", "exp", "iat", "nbf", "jti", "roles", "kind", attribute::CREDENTIAL];
/// Maximum length of a token's id, bytes.
const ID_BYTES_MAX: usize = 64;

#[derive(Serialize, Deserialize)]
struct Claims {
    sub: String,
    iss: String,
    aud: String,
    /// Unix seconds.
    exp: u64,
    iat: u64,
    /// The id by which the token is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jti: Option<String>,
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    kind: Kind,
    /// String claims become the principal's attributes; others are ignored.
    #[serde(flatten)]
    attributes: BTreeMap<String, serde_json::Value>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Person,
    Agent,
    Service,
}

/// Signs tokens with the mesh's key.
pub struct Issuer {
    key: EncodingKey,
    mesh: MeshId,
}

impl Issuer {
    /// `bearer_key` is the mesh's private key for bearer tokens, PKCS#8 DER.
    pub fn new(bearer_key: &[u8], mesh: MeshId) -> Result<Self> {
        ring::signature::Ed25519KeyPair::from_pkcs8_maybe_unchecked(bearer_key)
            .map_err(|_| MeshError::internal("the mesh's bearer key is not an Ed25519 key in PKCS#8"))?;
        Ok(Self { key: EncodingKey::from_ed_der(bearer_key), mesh })
    }

    /// Issues a token with a random id for this principal, valid for `ttl` from `now_unix_secs`. GL6002 if the token
    /// cannot represent the principal.
    pub fn issue(&self, principal: &Principal, ttl: Duration, now_unix_secs: u64) -> Result<String> {
        self.issue_as(&Uuid::new_v4().simple().to_string(), principal, ttl, now_unix_secs)
    }

    /// Issues a token with this id, by which it can be revoked.
    pub fn issue_as(&self, id: &str, principal: &Principal, ttl: Duration, now_unix_secs: u64) -> Result<String> {
        if principal.id.is_empty() || id.is_empty() || id.len() > ID_BYTES_MAX {
            return Err(MeshError::invalid_resource("a token needs a subject and an id"));
        }
        if ttl < Duration::from_secs(1) || ttl > TTL_MAX {
            return Err(MeshError::invalid_resource(format!(
                "the lifetime of a token must be from 1 to {} seconds",
                TTL_MAX.as_secs()
            )));
        }
        if let Some(name) = principal.attributes.keys().find(|name| RESERVED.contains(&name.as_str())) {
            return Err(MeshError::invalid_resource(format!("`{name}` cannot be an attribute: the name is reserved")));
        }
        let attributes = principal.attributes.iter().map(|(name, value)| (name.clone(), value.as_str().into()));
        let claims = Claims {
            sub: principal.id.clone(),
            iss: self.mesh.to_string(),
            aud: AUDIENCE.into(),
            exp: now_unix_secs.saturating_add(ttl.as_secs()),
            iat: now_unix_secs,
            jti: Some(id.to_owned()),
            roles: principal.roles.clone(),
            kind: match principal.kind {
                PrincipalKind::Person => Kind::Person,
                PrincipalKind::Agent => Kind::Agent,
                PrincipalKind::Service => Kind::Service,
            },
            attributes: attributes.collect(),
        };
        let token = jsonwebtoken::encode(&Header::new(Algorithm::EdDSA), &claims, &self.key)
            .map_err(|e| MeshError::internal(format!("a bearer token could not be signed: {e}")))?;
        if token.len() > TOKEN_BYTES_MAX {
            return Err(MeshError::invalid_resource(format!(
                "a token of {} bytes is over the limit of {TOKEN_BYTES_MAX}",
                token.len()
            )));
        }
        Ok(token)
    }
}

/// The id in a token's text, by which it is listed and revoked. Nothing else is verified.
pub fn stated_id(token: &str) -> Option<String> {
    let claims: serde_json::Value = insecure_decode_claims(token).ok()?;
    claims.get("jti")?.as_str().map(str::to_owned)
}

/// Returns the mesh's id and raw Ed25519 public key; called for every token. `None` before the mesh has formed.
type MeshKeys = dyn Fn() -> Option<(MeshId, Vec<u8>)> + Send + Sync;

/// Verifies tokens with the mesh's current key.
#[derive(Clone)]
pub struct Verifier {
    keys: Arc<MeshKeys>,
    verified: Arc<VerifiedSignatures>,
}

impl Verifier {
    pub fn new(keys: impl Fn() -> Option<(MeshId, Vec<u8>)> + Send + Sync + 'static) -> Self {
        Self { keys: Arc::new(keys), verified: Arc::default() }
    }

    pub(crate) fn find_mesh(&self) -> Option<MeshId> {
        (self.keys)().map(|(mesh, _)| mesh)
    }

    /// The principal named by this token. GL2002 if the token has expired, GL2001 if it is invalid, GL4007 before the
    /// mesh has formed.
    pub fn verify(&self, token: &str) -> Result<Principal> {
        self.verify_until(token).map(|(principal, _)| principal)
    }

    /// The principal, and the Unix time in seconds at which the token expires.
    pub fn verify_until(&self, token: &str) -> Result<(Principal, u64)> {
        let Some((mesh, public_key)) = (self.keys)() else {
            return Err(MeshError::new(
                ErrorCode::NoLeader,
                "the mesh has not formed yet, so tokens cannot be verified",
            ));
        };
        if public_key.len() != PUBLIC_KEY_BYTES {
            return Err(MeshError::internal("the mesh's bearer key is not 32 bytes long"));
        }
        if token.len() > TOKEN_BYTES_MAX {
            return Err(refused("it is too long"));
        }
        let signature = SignatureHash::new(&[mesh.0.as_bytes(), &public_key, token.as_bytes()]);
        let known = self.verified.contains(&signature);
        let claims = if known { known_claims(token)? } else { signed_claims(token, mesh, &public_key)? };
        let expires = claims.exp;
        let principal = principal(claims, token)?;
        self.verified.insert(signature);
        Ok((principal, expires))
    }
}

/// The claims of a token that is signed with this key and valid now.
fn signed_claims(token: &str, mesh: MeshId, public_key: &[u8]) -> Result<Claims> {
    let mut validation = Validation::new(Algorithm::EdDSA);
    validation.set_audience(&[AUDIENCE]);
    validation.set_issuer(&[mesh]);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    validation.validate_nbf = true;
    validation.leeway = LEEWAY_SECS;
    let decoded = jsonwebtoken::decode(token, &DecodingKey::from_ed_der(public_key), &validation);
    decoded.map(|decoded| decoded.claims).map_err(|error| match error.kind() {
        ErrorKind::ExpiredSignature => expired(),
        ErrorKind::InvalidSignature => refused("it was not signed by this mesh"),
        ErrorKind::InvalidAlgorithm => refused("it is not signed with EdDSA"),
        ErrorKind::InvalidIssuer => refused("it is from another mesh"),
        ErrorKind::InvalidAudience => refused("it is for another audience"),
        ErrorKind::ImmatureSignature => refused("it is not valid yet"),
        ErrorKind::MissingRequiredClaim(claim) => refused(&format!("claim `{claim}` is missing")),
        _ => refused("it is not a token of this mesh"),
    })
}

/// The claims of a token that `signed_claims` accepted before, for the same mesh and key. Since then it can only have
/// expired.
fn known_claims(token: &str) -> Result<Claims> {
    let claims: Claims = insecure_decode_claims(token).map_err(|_| refused("it is not a token of this mesh"))?;
    if claims.exp.saturating_add(LEEWAY_SECS) < get_current_timestamp() {
        return Err(expired());
    }
    Ok(claims)
}

fn expired() -> MeshError {
    MeshError::new(ErrorCode::TokenExpired, "the bearer token has expired")
}

fn principal(claims: Claims, token: &str) -> Result<Principal> {
    if claims.sub.is_empty() {
        return Err(refused("its subject is empty"));
    }
    let id = claims.jti.filter(|id| !id.is_empty() && id.len() <= ID_BYTES_MAX).unwrap_or_else(|| fingerprint(token));
    let strings = claims.attributes.into_iter().filter(|(name, _)| !RESERVED.contains(&name.as_str()));
    let strings = strings.filter_map(|(name, value)| Some((name, value.as_str()?.to_owned())));
    let credential = (attribute::CREDENTIAL.to_owned(), format!("bearer:{id}"));
    Ok(Principal {
        id: claims.sub,
        kind: match claims.kind {
            Kind::Person => PrincipalKind::Person,
            Kind::Agent => PrincipalKind::Agent,
            Kind::Service => PrincipalKind::Service,
        },
        roles: claims.roles,
        attributes: strings.chain([credential]).collect(),
    })
}

/// The id of a token without `jti`: a hash of its signed part.
fn fingerprint(token: &str) -> String {
    let signed = token.rsplit_once('.').map_or(token, |(signed, _)| signed);
    let digest = ring::digest::digest(&ring::digest::SHA256, signed.as_bytes());
    hex::encode(&digest.as_ref()[..16])
}

fn refused(why: &str) -> MeshError {
    MeshError::unauthenticated(format!("invalid bearer token: {why}"))
}

#[cfg(test)]
#[path = "bearer_test.rs"]
mod tests;
