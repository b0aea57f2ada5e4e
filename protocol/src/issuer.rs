//! What the configuration of an outside issuer of tokens and the verification of its tokens agree on.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    principal::{Principal, attribute},
};

/// Default for how much the clocks of issuer and node may differ, seconds.
pub const LEEWAY_SECS: u64 = 30;
/// Maximum leeway, seconds. With more, expiry would mean little.
pub const LEEWAY_SECS_MAX: u64 = 300;

/// Asymmetric signature algorithms. Others do not exist here, so none can be configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SigningAlgorithm {
    RS256,
    RS384,
    RS512,
    PS256,
    PS384,
    PS512,
    ES256,
    ES384,
    #[serde(rename = "EdDSA")]
    EdDsa,
}

/// Names of the claims to read; dots separate nested objects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClaimsConfig {
    pub subject: String,
    pub roles: String,
    pub groups: String,
    pub organisation: String,
    pub agent_id: String,
    pub framework: String,
    /// The highest priority that the token's holder may request.
    pub priority: String,
    /// Lists of the persons, agents and frameworks among which the holder may choose per call.
    pub may_act_for: String,
    pub may_be_agent: String,
    pub may_use_framework: String,
    pub kind: String,
    pub scope: String,
    /// Further claims to copy into attributes of the same name.
    pub attributes: Vec<String>,
}

impl Default for ClaimsConfig {
    fn default() -> Self {
        Self {
            subject: "sub".into(),
            roles: "roles".into(),
            groups: "groups".into(),
            organisation: attribute::ORGANISATION.into(),
            agent_id: attribute::AGENT_ID.into(),
            framework: attribute::FRAMEWORK.into(),
            priority: attribute::PRIORITY.into(),
            may_act_for: "may_act_for".into(),
            may_be_agent: "may_be_agent".into(),
            may_use_framework: "may_use_framework".into(),
            kind: "kind".into(),
            scope: "scope".into(),
            attributes: Vec::new(),
        }
    }
}

/// What a claim must be: one value, or any of several. `"*"` stands for every value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a text, a whole number, a boolean or a list of texts")]
#[non_exhaustive]
pub enum RequiredClaim {
    Bool(bool),
    Integer(i64),
    Text(String),
    AnyOf(Vec<String>),
}

impl RequiredClaim {
    /// Whether a claim with these values, written as strings, meets the requirement.
    pub fn is_met_by(&self, values: &[String]) -> bool {
        match self {
            Self::Bool(required) => values.contains(&required.to_string()),
            Self::Integer(required) => values.contains(&required.to_string()),
            Self::Text(required) if required == "*" => !values.is_empty(),
            Self::Text(required) => values.contains(required),
            Self::AnyOf(allowed) => allowed.iter().any(|required| values.contains(required)),
        }
    }
}

/// What a node's coordinator needs to know of the issuers and the directory in the node's configuration.
#[async_trait]
pub trait IdentityProviders: Send + Sync + 'static {
    /// The issuer of tokens, if there is exactly one and no client certificate names a principal.
    fn find_only_issuer(&self) -> Option<&str>;

    /// The name of the directory, which its people have as their issuer.
    fn name_directory(&self) -> Option<&str>;

    /// Finds an issuer or the directory by its name or an alias. Returns its name, and the prefix of its ids.
    fn find_name_and_prefix<'a>(&'a self, stated: &'a str) -> Option<(&'a str, &'a str)> {
        Some((stated, ""))
    }

    /// Looks up an active account in the directory. GL2013 if the directory cannot be asked.
    async fn find_person(&self, name: &str) -> Result<Option<Principal>>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_requires_some_value() {
        let any = RequiredClaim::Text("*".into());
        assert!(any.is_met_by(&["staff".into()]));
        assert!(!any.is_met_by(&[]));
    }
}
