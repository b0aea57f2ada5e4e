//! What the configuration of an outside issuer of tokens and the verification of its tokens agree on.

use serde::{Deserialize, Serialize};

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
