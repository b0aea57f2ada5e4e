//! Credentials that are encrypted for the nodes that can serve their source. `cluster::sealing` has the cryptography.
//!
//! INVARIANT: the state has no key that opens one. Only the private key of such a node does.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, SourceName};

/// The value of an option whose credential is sealed.
pub const SEALED: &str = "sealed";
/// Largest credential that can be sealed, bytes.
pub const SEALED_BYTES_MAX: usize = 8 << 10;

/// The sealed credentials, by source and option.
pub type SealedSecrets = BTreeMap<SourceName, BTreeMap<String, SealedSecret>>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SealedSecret {
    /// A random number that tells this secret from the one that it replaces.
    pub id: u64,
    /// The credential, encrypted with a data key of its own.
    pub ciphertext: Vec<u8>,
    /// The data key, encrypted for each of these nodes.
    pub wrapped_keys: BTreeMap<NodeId, Vec<u8>>,
    /// The public keys of the nodes that still lack the data key. Only a restricted edge's part of the state has them,
    /// because that edge knows too little of other members to find them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub awaited_by: BTreeMap<NodeId, Vec<u8>>,
}

/// A credential on its way to being sealed. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretText(String);

impl SecretText {
    pub fn new(text: String) -> Self {
        Self(text)
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(***)")
    }
}
