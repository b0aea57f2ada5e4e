//! `[vault]`: the server from which this node reads `vault:` references, and how the node signs in there.

use std::path::PathBuf;

use greylag_protocol::{MeshError, Result, vault::is_vault_path};
use serde::{Deserialize, Serialize};

const REFRESH_SECS_MAX: u64 = 86_400;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Vault {
    /// What precedes `/v1/`. The node uses no Vault without it.
    pub url: Option<String>,
    /// CAs for that server; the public ones if absent.
    pub ca: Option<PathBuf>,
    /// Allows a URL without TLS beyond loopback.
    pub allow_http: bool,
    pub namespace: Option<String>,
    pub method: VaultMethod,
    /// The role's id for AppRole, and its name for the methods with a JWT.
    pub role: Option<String>,
    /// A reference to the token, the secret id or the JWT.
    pub credential: Option<String>,
    /// Where the method is mounted below `auth/`; at its own name if absent.
    pub mount: Option<String>,
    /// Longest time between two checks of a secret or a lease.
    pub refresh_secs: u64,
}

/// How a node gets its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum VaultMethod {
    Token,
    AppRole,
    Kubernetes,
    Jwt,
}

impl VaultMethod {
    /// Returns the method's usual mount, and the fields in which its login takes the role and the credential. A given
    /// token needs no login.
    pub fn describe_login(self) -> Option<[&'static str; 3]> {
        match self {
            Self::Token => None,
            Self::AppRole => Some(["approle", "role_id", "secret_id"]),
            Self::Kubernetes => Some(["kubernetes", "role", "jwt"]),
            Self::Jwt => Some(["jwt", "role", "jwt"]),
        }
    }
}

impl Default for Vault {
    fn default() -> Self {
        Self {
            url: None,
            ca: None,
            allow_http: false,
            namespace: None,
            method: VaultMethod::Token,
            role: None,
            credential: None,
            mount: None,
            refresh_secs: 60,
        }
    }
}

impl Vault {
    pub(crate) fn validate(&self) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        let refuse = |why: &str| Err(MeshError::invalid_config(why));
        if !self.url.as_ref().is_some_and(|url| url.starts_with("https://") || url.starts_with("http://")) {
            return refuse("`vault.url` must be like `https://vault.example.com:8200`");
        }
        if self.method == VaultMethod::Token && (self.role.is_some() || self.mount.is_some()) {
            return refuse("`vault.role` and `vault.mount` need the `method` `approle`, `kubernetes` or `jwt`");
        }
        if self.method != VaultMethod::Token && self.role.is_none() {
            return refuse("`vault.method` needs `vault.role`");
        }
        if !self.credential.as_ref().is_some_and(|value| value.starts_with("env:") || value.starts_with("file:/")) {
            return refuse("`vault.credential` must be a reference, `env:NAME` or `file:/path`");
        }
        for (key, value) in [("mount", &self.mount), ("namespace", &self.namespace)] {
            if value.as_ref().is_some_and(|path| !is_vault_path(path)) {
                return refuse(&format!("`vault.{key}` must be a path without a slash at either end"));
            }
        }
        if !(1..=REFRESH_SECS_MAX).contains(&self.refresh_secs) {
            return refuse(&format!("`vault.refresh_secs` must be from 1 to {REFRESH_SECS_MAX}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_keys_must_fit_the_method_and_the_credential_is_a_reference() {
        for (keys, is_valid) in [
            ("credential = 'env:T'", true),
            ("credential = 'file:/s'\nmethod = 'approle'\nrole = 'a'\nmount = 'team/approle'", true),
            ("", false),
            ("credential = 'hvs.plain'", false),
            ("credential = 'env:T'\nrole = 'a'", false),
            ("credential = 'env:T'\nmethod = 'jwt'", false),
            ("credential = 'env:T'\nmethod = 'jwt'\nrole = 'a'\nmount = '../sys'", false),
            ("credential = 'env:T'\nrefresh_secs = 0", false),
        ] {
            let outcome =
                toml::from_str::<Vault>(&format!("url = 'https://vault.example'\n{keys}")).unwrap().validate();
            assert_eq!(outcome.is_ok(), is_valid, "{keys}");
            assert!(!format!("{outcome:?}").contains("hvs"));
        }
    }
}
