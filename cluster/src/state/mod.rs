//! The replicated state: how commands change it, and how it is written to a snapshot. The types are in
//! `greylag_protocol::state`.
//!
//! INVARIANT: the state stays small. Every collection in it has a maximum, here or in `resources`, so that a snapshot
//! always fits into one Raft call.

mod apply;
mod archive;
mod authority;
mod bearers;
mod change;
mod checks;
mod governance;
mod grants;
mod history;
mod levels;
mod members;
mod metadata;
mod organisations;
mod part;
mod pools;
mod registers;
mod resources;
mod schedules;
mod sealed;
mod snapshot;
mod sources;
mod triggers;
mod views;
mod written;

pub use apply::apply;
pub use archive::Archive;
pub use bearers::EXPIRED_KEPT_MS;
pub use governance::{REVOKED_KEPT_MS, is_founding_policy};
pub use part::part_for;
pub use sealed::{list_awaiting, list_recipients};
pub use snapshot::{SNAPSHOT_BYTES_MAX, decode_snapshot, encode_snapshot};

/// Members at a time.
pub const MEMBERS_MAX: usize = 1024;
/// A member's description: name, addresses, labels and key together, bytes.
pub const MEMBER_BYTES_MAX: usize = 8 << 10;
/// Sources at a time.
pub const SOURCES_MAX: usize = 1024;
/// A source's spec: kind, options and labels together, bytes.
pub const SOURCE_BYTES_MAX: usize = 16 << 10;
/// Labels of a desired role, bytes.
pub const WANTED_BYTES_MAX: usize = 4 << 10;
/// Grants at a time. Used-up ones are deleted to make room.
pub const GRANTS_MAX: usize = 1024;
/// Id, key and roles of a grant, bytes.
pub const GRANT_BYTES_MAX: usize = 1 << 10;
/// A CA certificate, bytes.
pub const CERTIFICATE_BYTES_MAX: usize = 4 << 10;
/// Registers at a time.
pub const REGISTERS_MAX: usize = 256;
/// Name of a register, bytes.
pub const REGISTER_NAME_BYTES_MAX: usize = 128;
/// Value of a register, bytes.
pub const REGISTER_VALUE_BYTES_MAX: usize = 4 << 10;
/// Recent register changes that are remembered, so that a repeated request is not applied twice.
pub const REGISTER_CHANGES_REMEMBERED: usize = 1024;
/// Names of policies, tags, attributes, organisations, and patterns for them, bytes.
pub const GOVERNANCE_NAME_BYTES_MAX: usize = 256;
/// API keys at a time.
pub const KEYS_MAX: usize = 4 << 10;
/// Bearer tokens at a time.
pub const BEARERS_MAX: usize = 8 << 10;
/// A key's or listed bearer token's data about its principal, bytes.
pub const KEY_BYTES_MAX: usize = 1 << 10;
/// Open leases per quota.
pub const LEASES_MAX: usize = 256;

#[cfg(test)]
mod apply_test;
#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod registers_test;
#[cfg(test)]
mod sequence_test;
#[cfg(test)]
mod written_test;
