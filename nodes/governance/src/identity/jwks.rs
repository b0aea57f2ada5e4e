//! An issuer's signing keys, as a state machine without clock and network: which key a token needs, whether to fetch
//! the key set again, who fetches and who waits.
//!
//! A set is fetched when it is older than `fresh_ms` or a token names a key that is not in it. There is only one fetch
//! at a time, and at least `pause_ms` between two starts, so that a flood of invented key names does not reach the
//! issuer; names missing from a fresh set are remembered as unknown for `unknown_ms`. While the issuer is unreachable,
//! known keys stay valid until `stale_ms`.
//!
//! INVARIANT: every key returned was in the set that the issuer served last, at most `stale_ms` ago.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use greylag_protocol::{ErrorCode, MeshError, Result, duration::DAY_MS, issuer::SigningAlgorithm};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey,
    jwk::{AlgorithmParameters, Jwk, KeyOperations, PublicKeyUse},
};
use serde_json::Value;
use sha2::{Digest, Sha256};

/// Largest key set accepted, bytes.
pub const SET_BYTES_MAX: usize = 1 << 20;
/// Most keys in a set.
pub const SET_KEYS_MAX: usize = 256;
/// Most names of unknown keys remembered. Beyond that, the oldest is dropped.
pub const UNKNOWN_MAX: usize = 1024;
/// Longest key name looked up, bytes.
pub const KEY_ID_BYTES_MAX: usize = 256;

/// An issuer's key for verifying signatures.
#[derive(Clone)]
pub struct IssuerKey {
    pub(super) key: DecodingKey,
    /// The only algorithm that the set allows for it, if it names one.
    pub(super) algorithm: Option<Algorithm>,
    /// SHA-256 of its entry in the set. The name alone does not identify a key: an issuer can reuse it.
    pub(super) hash: [u8; 32],
}

impl std::fmt::Debug for IssuerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IssuerKey").field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}

/// The keys of one issuer, by their names.
#[derive(Debug, Clone, Default)]
pub struct KeySet {
    keys: BTreeMap<String, Arc<IssuerKey>>,
}

impl KeySet {
    /// Parses a JSON Web Key Set. Ignores keys without a name, for encryption, symmetric or of unknown kinds; a set
    /// without any other key is GL2008.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let wrong = |why: &str| MeshError::new(ErrorCode::IssuerKeysMissing, format!("the key set {why}"));
        if bytes.len() > SET_BYTES_MAX {
            return Err(wrong("is too long"));
        }
        let set: Value = serde_json::from_slice(bytes).map_err(|_| wrong("is not JSON"))?;
        let keys = set.get("keys").and_then(Value::as_array).ok_or_else(|| wrong("has no `keys`"))?;
        if keys.len() > SET_KEYS_MAX {
            return Err(wrong("has too many keys"));
        }
        let keys: BTreeMap<_, _> = keys.iter().filter_map(usable).collect();
        if keys.is_empty() {
            return Err(wrong("has no key for verifying signatures"));
        }
        Ok(Self { keys })
    }
}

/// Some issuers pad the Base64 of a number, or put a zero byte before it, although RFC 7518 allows neither.
fn normalize_number(text: &str) -> Option<String> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    let first = bytes.iter().position(|byte| *byte != 0)?;
    Some(URL_SAFE_NO_PAD.encode(&bytes[first..]))
}

fn usable(value: &Value) -> Option<(String, Arc<IssuerKey>)> {
    let mut jwk: Jwk = serde_json::from_value(value.clone()).ok()?;
    if let AlgorithmParameters::RSA(numbers) = &mut jwk.algorithm {
        numbers.n = normalize_number(&numbers.n)?;
        numbers.e = normalize_number(&numbers.e)?;
    }
    let key_id = jwk.common.key_id.clone().filter(|key_id| !key_id.is_empty() && key_id.len() <= KEY_ID_BYTES_MAX)?;
    if jwk.common.public_key_use.as_ref().is_some_and(|u| *u != PublicKeyUse::Signature) {
        return None;
    }
    if jwk.common.key_operations.as_ref().is_some_and(|ops| !ops.contains(&KeyOperations::Verify)) {
        return None;
    }
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    let algorithm = match jwk.common.key_algorithm {
        // An unknown algorithm makes the key unusable, rather than usable for all algorithms.
        Some(named) => {
            let algorithm: Algorithm = named.to_string().parse().ok()?;
            find_signing_algorithm(algorithm)?;
            (algorithm.family() == key.family()).then_some(Some(algorithm))?
        }
        None => None,
    };
    let hash = Sha256::digest(value.to_string()).into();
    (key.family() != AlgorithmFamily::Hmac).then(|| (key_id, Arc::new(IssuerKey { key, algorithm, hash })))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyCacheLimits {
    /// A set older than this is fetched again, and stays in use meanwhile.
    pub fresh_ms: u64,
    /// A set older than this is no longer used.
    pub stale_ms: u64,
    /// Least time between two fetches.
    pub pause_ms: u64,
    /// How long a key name is remembered as unknown.
    pub unknown_ms: u64,
}

impl Default for KeyCacheLimits {
    fn default() -> Self {
        Self { fresh_ms: 10 * 60_000, stale_ms: DAY_MS, pause_ms: 5_000, unknown_ms: 60_000 }
    }
}

/// Identifies one fetch, so that its result is not taken for that of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchId(u64);

/// What to do about a token's key.
#[derive(Debug, Clone)]
pub enum Lookup {
    /// Use it.
    Key(Arc<IssuerKey>),
    /// Use it, and fetch the set again meanwhile.
    KeyAndFetch(Arc<IssuerKey>, FetchId),
    /// Fetch the set, pass it to [`KeyCache::fetched`], look up again.
    Fetch(FetchId),
    /// Another caller is fetching the set: wait for it, then look up again.
    Wait(FetchId),
    /// The issuer has no such key: the token is rejected.
    Unknown,
    /// The issuer's keys are not known and it is too early to fetch them again: GL2008.
    Unavailable,
}

/// The keys of one issuer, and the state of their fetches.
#[derive(Debug, Default)]
pub struct KeyCache {
    limits: KeyCacheLimits,
    set: Option<(KeySet, u64)>,
    /// Names that were not found, and when.
    unknown: BTreeMap<String, u64>,
    under_way: Option<FetchId>,
    started_unix_ms: Option<u64>,
    fetches: u64,
}

impl KeyCache {
    pub fn new(limits: KeyCacheLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    pub fn lookup(&mut self, key_id: &str, now_unix_ms: u64) -> Lookup {
        let age = self.set.as_ref().map(|(_, at)| now_unix_ms.saturating_sub(*at));
        if age.is_some_and(|age| age > self.limits.stale_ms) {
            self.set = None;
        }
        let Some((set, _)) = &self.set else { return self.ask(now_unix_ms).unwrap_or(Lookup::Unavailable) };
        let is_old = age.is_some_and(|age| age > self.limits.fresh_ms);
        if let Some(key) = set.keys.get(key_id).cloned() {
            let fetch = if is_old { self.ask(now_unix_ms) } else { None };
            return match fetch {
                Some(Lookup::Fetch(fetch_id)) => Lookup::KeyAndFetch(key, fetch_id),
                _ => Lookup::Key(key),
            };
        }
        let known_unknown =
            self.unknown.get(key_id).is_some_and(|at| now_unix_ms.saturating_sub(*at) < self.limits.unknown_ms);
        if known_unknown || key_id.len() > KEY_ID_BYTES_MAX {
            return Lookup::Unknown;
        }
        // If no fetch is allowed now, the name is rejected but not remembered, so the next token with it triggers a
        // fetch.
        self.ask(now_unix_ms).unwrap_or(Lookup::Unknown)
    }

    /// `Fetch` for the first caller, `Wait` while a fetch is running, `None` during the pause.
    fn ask(&mut self, now_unix_ms: u64) -> Option<Lookup> {
        if let Some(fetch_id) = self.under_way {
            return Some(Lookup::Wait(fetch_id));
        }
        if self.started_unix_ms.is_some_and(|at| now_unix_ms.saturating_sub(at) < self.limits.pause_ms) {
            return None;
        }
        self.fetches += 1;
        let fetch_id = FetchId(self.fetches);
        self.under_way = Some(fetch_id);
        self.started_unix_ms = Some(now_unix_ms);
        Some(Lookup::Fetch(fetch_id))
    }

    /// The result of a fetch for this key. A failed fetch leaves the known keys unchanged.
    pub fn fetched(&mut self, fetch_id: FetchId, result: Result<KeySet>, key_id: &str, now_unix_ms: u64) {
        if self.under_way != Some(fetch_id) {
            return;
        }
        self.under_way = None;
        let Ok(set) = result else { return };
        self.unknown.retain(|key_id, at| {
            now_unix_ms.saturating_sub(*at) < self.limits.unknown_ms && !set.keys.contains_key(key_id)
        });
        if !set.keys.contains_key(key_id) && key_id.len() <= KEY_ID_BYTES_MAX {
            self.unknown.insert(key_id.to_owned(), now_unix_ms);
        }
        while self.unknown.len() > UNKNOWN_MAX {
            let Some(oldest) = self.unknown.iter().min_by_key(|(_, at)| **at).map(|(key_id, _)| key_id.clone()) else {
                break;
            };
            self.unknown.remove(&oldest);
        }
        self.set = Some((set, now_unix_ms));
    }
}

/// `None` for HMAC, and for algorithms that the library may add.
pub(super) fn find_signing_algorithm(algorithm: Algorithm) -> Option<SigningAlgorithm> {
    Some(match algorithm {
        Algorithm::RS256 => SigningAlgorithm::RS256,
        Algorithm::RS384 => SigningAlgorithm::RS384,
        Algorithm::RS512 => SigningAlgorithm::RS512,
        Algorithm::PS256 => SigningAlgorithm::PS256,
        Algorithm::PS384 => SigningAlgorithm::PS384,
        Algorithm::PS512 => SigningAlgorithm::PS512,
        Algorithm::ES256 => SigningAlgorithm::ES256,
        Algorithm::ES384 => SigningAlgorithm::ES384,
        Algorithm::EdDSA => SigningAlgorithm::EdDsa,
        _ => return None,
    })
}

#[cfg(test)]
#[path = "jwks_test.rs"]
mod tests;
