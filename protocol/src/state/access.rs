//! API keys and bearer tokens as stored in the log, the networks from which they may be used, and the heads of the
//! nodes' audit chains. Keys are verified in `governance::identity`, audit chains in `governance::audit`.
//!
//! INVARIANT: nothing here contains a secret, only its SHA-256.

use std::{collections::BTreeSet, fmt, net::IpAddr, str::FromStr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    error::MeshError,
    ids::NodeId,
    principal::{Principal, attribute},
};

/// What a key may be used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// Run statements that return rows.
    Query,
    /// See catalogs, schemas and plans.
    Describe,
    /// Change resources, keys and membership, as far as the principal's roles go.
    Manage,
    /// Read metrics and health in detail.
    Metrics,
}

impl Scope {
    pub const ALL: [Scope; 4] = [Scope::Query, Scope::Describe, Scope::Manage, Scope::Metrics];

    pub const fn as_str(self) -> &'static str {
        match self {
            Scope::Query => "query",
            Scope::Describe => "describe",
            Scope::Manage => "manage",
            Scope::Metrics => "metrics",
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Scope {
    type Err = MeshError;
    fn from_str(word: &str) -> Result<Self, MeshError> {
        Self::ALL.into_iter().find(|s| s.as_str() == word).ok_or_else(|| {
            MeshError::invalid_resource(format!("`{word}` is not a scope: expected query, describe, manage or metrics"))
        })
    }
}

/// An API key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    /// The middle of `glk_<id>_<secret>`.
    pub id: String,
    /// SHA-256 of the secret.
    pub secret_hash: [u8; 32],
    /// The principal that the key authenticates.
    pub principal: Principal,
    pub scopes: BTreeSet<Scope>,
    /// Empty: any address.
    pub networks: Vec<Network>,
    pub created_unix_ms: u64,
    /// `None`: does not expire.
    pub expires_unix_ms: Option<u64>,
    pub revoked_unix_ms: Option<u64>,
    /// Accurate to about an hour, because nodes report it rarely.
    pub last_used_unix_ms: Option<u64>,
}

/// An entry for a bearer token signed by the mesh, without the token itself. Tokens that are not in the log are
/// invalid, so that a revocation cannot be lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BearerToken {
    /// Its `jti`.
    pub id: String,
    /// The principal it names. Unless the entry `is_complete`, only the token itself has all its attributes.
    pub principal: Principal,
    /// Who requested it.
    pub created_by: String,
    pub created_unix_ms: u64,
    pub expires_unix_ms: u64,
    pub revoked_unix_ms: Option<u64>,
    /// Accurate to about an hour.
    pub last_used_unix_ms: Option<u64>,
    /// Whether `principal` has all that policies can see.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_complete: bool,
}

impl BearerToken {
    /// The creator of the tokens that people get for signing in.
    pub const SIGN_IN: &str = "sign-in";

    pub fn is_valid(&self, now_unix_ms: u64) -> bool {
        self.revoked_unix_ms.is_none() && now_unix_ms < self.expires_unix_ms
    }

    /// Creates the entry for a new token of this principal.
    pub fn new(id: &str, principal: &Principal, created_by: &str, now_unix_ms: u64, ttl_secs: u64) -> Self {
        let organisation = principal.organisation().map(|name| (attribute::ORGANISATION.to_owned(), name.to_owned()));
        Self {
            id: id.to_owned(),
            principal: Principal {
                id: principal.id.clone(),
                kind: principal.kind,
                roles: principal.roles.clone(),
                attributes: organisation.into_iter().collect(),
            },
            created_by: created_by.to_owned(),
            created_unix_ms: now_unix_ms,
            expires_unix_ms: now_unix_ms.saturating_add(ttl_secs.saturating_mul(1_000)),
            revoked_unix_ms: None,
            last_used_unix_ms: None,
            is_complete: false,
        }
    }
}

/// Status in the log of a credential issued by the mesh.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CredentialStatus {
    Good,
    /// Revoked; or a key that has expired or is unknown.
    Over,
    /// A bearer token that is not in this node's log yet. Another node may already know it.
    Unknown,
}

/// A range of addresses, `10.0.0.0/8` or `2001:db8::/32`. A single address is a range of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "String", into = "String")]
#[schema(value_type = String, examples("10.0.0.0/8"))]
pub struct Network(IpNet);

/// Prefix length added to IPv4 networks written as IPv6.
const MAPPED_BITS: u8 = 96;

/// Prefix length shared by one IPv6 subscriber: a /64 is the smallest assignment (RFC 6177).
const SUBSCRIBER_BITS: u8 = 64;

// On a dual-stack socket, a client's IPv4 address appears as a mapped IPv6 address. `to_canonical` undoes that.
impl Network {
    /// The addresses that count as one client: an IPv4 address, or the /64 of an IPv6 address.
    pub fn of_client(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            v4 @ IpAddr::V4(_) => v4.into(),
            v6 @ IpAddr::V6(_) => IpNet::new_assert(v6, SUBSCRIBER_BITS).trunc(),
        })
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Whether this range contains all of the other.
    pub fn covers(&self, other: &Network) -> bool {
        self.0.contains(&other.0)
    }
}

impl FromStr for Network {
    type Err = MeshError;
    fn from_str(text: &str) -> Result<Self, MeshError> {
        let wrong = |why: &str| MeshError::invalid_resource(format!("network `{text}` {why}"));
        let (address, length) = text.split_once('/').map_or((text, None), |(a, l)| (a, Some(l)));
        // ipnet's own parser accepts `010.0.0.0`, which other programs read as octal, and refuses a single address.
        let address: IpAddr = address.parse().map_err(|_| wrong("has no valid address"))?;
        let written = match length {
            None => Some(address.into()),
            // Rejects `+8` and `08`, which `parse` would accept.
            Some(l) if l.bytes().all(|b| b.is_ascii_digit()) && (l == "0" || !l.starts_with('0')) => {
                l.parse().ok().and_then(|length| IpNet::new(address, length).ok())
            }
            Some(_) => None,
        };
        let mut network = written.ok_or_else(|| wrong("has no valid prefix length"))?;
        if address.to_canonical() != address {
            let length = network.prefix_len().checked_sub(MAPPED_BITS);
            let unmapped = length.and_then(|length| IpNet::new(address.to_canonical(), length).ok());
            network = unmapped.ok_or_else(|| wrong("mixes IPv4 and IPv6"))?;
        }
        if network.trunc() != network {
            return Err(wrong("has bits set after its prefix"));
        }
        Ok(Self(network))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<String> for Network {
    type Error = MeshError;
    fn try_from(text: String) -> Result<Self, MeshError> {
        text.parse()
    }
}

impl From<Network> for String {
    fn from(network: Network) -> String {
        network.to_string()
    }
}

/// The last record of a node's audit chain at some moment. Once it is committed, changing or removing earlier records
/// can be detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AuditHead {
    pub node: NodeId,
    /// Starts at 1.
    pub sequence: u64,
    /// SHA-256.
    pub hash: [u8; 32],
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_network_holds_what_its_prefix_says() {
        let cases = [
            ("10.0.0.0/8", "10.255.1.2", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.0.0.0/8", "::ffff:10.1.2.3", true),
            ("192.168.1.7", "192.168.1.7", true),
            ("192.168.1.7", "192.168.1.6", false),
            ("0.0.0.0/0", "255.255.255.255", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "10.0.0.1", false),
            ("::/0", "fe80::1", true),
            ("2001:db8::/33", "2001:db8:7fff::1", true),
            ("2001:db8::/33", "2001:db8:8000::1", false),
            ("::ffff:10.0.0.0/104", "10.9.9.9", true),
        ];
        for (network, address, inside) in cases {
            let parsed: Network = network.parse().unwrap();
            assert_eq!(parsed.contains(address.parse().unwrap()), inside, "{address} in {network}");
            assert_eq!(parsed.to_string().parse::<Network>().unwrap(), parsed, "{network}");
        }
    }

    #[test]
    fn a_network_has_one_stored_text() {
        for (written, stored) in [
            ("192.168.1.7", "192.168.1.7/32"),
            ("::ffff:192.168.1.7", "192.168.1.7/32"),
            ("::ffff:10.0.0.0/104", "10.0.0.0/8"),
            ("::ffff:0:0/96", "0.0.0.0/0"),
            ("2001:DB8:0::/32", "2001:db8::/32"),
            ("::1", "::1/128"),
        ] {
            assert_eq!(serde_json::to_value(written.parse::<Network>().unwrap()).unwrap(), stored, "{written}");
        }
        for (client, network) in [("::ffff:10.1.2.3", "10.1.2.3/32"), ("2001:db8:0:1:2::3", "2001:db8:0:1::/64")] {
            assert_eq!(Network::of_client(client.parse().unwrap()), network.parse().unwrap(), "{client}");
        }
    }

    #[test]
    fn a_network_covers_what_lies_in_it() {
        for (outer, inner, covers) in [
            ("10.0.0.0/8", "10.1.0.0/16", true),
            ("10.0.0.0/8", "10.0.0.0/8", true),
            ("10.1.0.0/16", "10.0.0.0/8", false),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("0.0.0.0/0", "::/0", false),
            ("::/0", "10.0.0.1", false),
            ("2001:db8::/32", "2001:db8:1::/48", true),
        ] {
            let (of, other) = (outer.parse::<Network>().unwrap(), inner.parse::<Network>().unwrap());
            assert_eq!(of.covers(&other), covers, "{outer} covers {inner}");
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        for text in [
            "",
            "10.0.0.1/8",
            "10.0.0.0/33",
            "::/129",
            "10.0.0.0/",
            "10.0.0.0/+8",
            "10.0.0.0/08",
            "ten/8",
            "010.0.0.0/8",
            "::ffff:10.0.0.1/104",
            "::ffff:0:0/95",
        ] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }
}
