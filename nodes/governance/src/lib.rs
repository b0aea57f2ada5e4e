//! Access control: identity, policy decisions, quotas and the audit chain, as pure data and pure functions.
//!
//! It has no actors, opens no sockets and knows no query engine: state and time are arguments, decisions and
//! obligations are data of `greylag-protocol`.
//!
//! INVARIANT: what cannot be decided is denied.

pub mod identity;
pub mod policy;
pub mod quota;

pub use greylag_audit as audit;
