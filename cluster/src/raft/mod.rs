//! The replicated log: openraft on redb, behind one handle. No code outside this folder names an openraft type, so
//! upgrading openraft changes only this folder.
//!
//! It does not send bytes between nodes itself: each Raft call is one request and one reply over a [`RaftLink`], which
//! the transport implements. Nor does it decide about the state: that is `state::apply`.

mod ballot;
mod cluster_view;
mod contacts;
pub(crate) mod database;
mod disk_watch;
mod leader;
mod leader_tasks;
mod link;
mod log;
mod machine;
mod membership;
mod network;
mod node;
mod offline;
mod part;
mod settings;
pub(crate) mod types;
mod voters;
mod writer;

pub(crate) use disk_watch::{DiskWatch, is_full};
pub use leader::lead;
pub use link::{LinkState, RAFT_CALL_BYTES_MAX, RaftLink};
pub(crate) use node::RESTORE_BYTES_MAX;
pub use node::{ProposeError, RaftNode};
pub(crate) use offline::{ReplayedLog, replay_log};

#[cfg(test)]
mod leader_tasks_test;
#[cfg(test)]
mod leader_test;
#[cfg(test)]
mod node_test;
#[cfg(test)]
mod part_test;
#[cfg(test)]
mod store_test;
#[cfg(test)]
mod voters_test;
#[cfg(test)]
mod world;
