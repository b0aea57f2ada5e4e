//! References into Vault, such as `vault:database/creds/reader#password`. The client is in `nodes/connectors`.
//!
//! INVARIANT: a path is sent as it is written, and has one spelling. So a grant of a path covers only what lies below
//! it.

use crate::{MeshError, Result};

pub const VAULT_PREFIX: &str = "vault:";
const PATH_BYTES_MAX: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct VaultReference<'a> {
    /// The path of Vault's HTTP API, without `/v1/`.
    pub path: &'a str,
    pub field: &'a str,
}

impl<'a> VaultReference<'a> {
    /// GL6002 for any other text. The message does not repeat it.
    pub fn parse(text: &'a str) -> Result<Self> {
        let (path, field) = text.strip_prefix(VAULT_PREFIX).and_then(|rest| rest.split_once('#')).unwrap_or_default();
        if field.is_empty() || !is_vault_path(path) {
            return Err(MeshError::invalid_resource(format!(
                "a reference into Vault is `vault:PATH#FIELD`, such as `vault:secret/data/shop#password`; \
                 a path has up to {PATH_BYTES_MAX} letters, digits and `-_.@/`"
            )));
        }
        // `lookup-self` returns the node's own token, also behind the name of a namespace.
        if path.starts_with("sys/") || path.starts_with("auth/") || path.contains("/token/lookup") {
            return Err(MeshError::invalid_resource("a reference cannot name Vault's `sys/` or `auth/`"));
        }
        Ok(Self { path, field })
    }
}

/// Whether the text can follow `/v1/` in a URL without being escaped or normalised.
pub fn is_vault_path(path: &str) -> bool {
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@/".contains(c));
    is_plain && path.len() <= PATH_BYTES_MAX && path.split('/').all(|step| !["", ".", ".."].contains(&step))
}
