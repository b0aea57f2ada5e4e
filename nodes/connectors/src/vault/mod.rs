//! Credentials from HashiCorp Vault.
//!
//! | file | job |
//! |---|---|
//! | `client` | sends requests, and words their failures |
//! | `credentials` | reads the values of one source, renews their leases, and revokes them |
//! | `renewing` | keeps a source open while its credentials are replaced |

mod client;
mod credentials;
mod renewing;

pub(crate) use client::VaultAccess;
pub(crate) use credentials::read_once;
pub(crate) use renewing::Renewing;
