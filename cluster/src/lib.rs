//! Membership, consensus and transport: node identity and certificates, one QUIC endpoint, forming and joining a mesh,
//! the Raft log and its replicated state, and placement of roles. This crate knows no SQL and starts no role.

mod bootstrap;
mod ca;
pub mod cipher;
mod digest;
pub mod environment;
pub mod health;
pub mod identity;
mod level_file;
pub mod mesh;
mod migration;
pub mod placement;
pub mod raft;
pub mod sealing;
pub mod state;
pub mod transport;

pub use bootstrap::{Recovery, Restored, restore};
pub use environment::Environment;
pub use mesh::{Mesh, MeshStart};
pub use raft::LinkState;
pub use transport::Incoming;
