//! Node identity: its key and certificate, the CA keys, join tokens, and the files that store them.
//!
//! INVARIANT: a node's identity is on disk before any other node learns of it.

pub mod authority;
pub mod certificate;
pub mod key;
pub(crate) mod keyring;
pub(crate) mod proof;
pub(crate) mod store;
pub mod token;
pub(crate) mod trust;

pub use authority::CertificateAuthority;
pub use key::NodeKey;
pub(crate) use keyring::Keyring;
pub use store::DirectoryStage;
pub(crate) use trust::Trust;
