//! How a node becomes a member without manual steps: it resumes its old membership, joins the mesh of its seeds with a
//! token, or founds a mesh together with other fresh nodes.
//!
//! | file | what |
//! |---|---|
//! | `core` | decides what to do, from the seeds' replies and the known peers; pure |
//! | `known_peers` | the other fresh nodes |
//! | `discovery`, `ask` | sending requests to the seeds |
//! | `service` | handling such requests |
//! | `discovered_peers` | further addresses to ask, from mDNS announcements |
//! | `founding` | what the founder does |
//! | `admission` | what a member does for a joining node |
//! | `restore` | restoring a lost mesh from a snapshot |
//! | `recovery` | the same from the disk of one voter |
//! | `rediscovery` | how a member finds others that have moved |
//! | `rejoin` | how a former member becomes a fresh node |
//!
//! INVARIANT: one set of nodes never forms two meshes. An identity gets one enrolment and never a second one, a founder
//! initializes the log only once every founding member has stored its enrolment, and a node that has stored one never
//! founds a mesh.

mod admission;
mod ask;
mod core;
#[cfg(test)]
mod core_test;
pub(crate) mod discovered_peers;
mod discovery;
mod founding;
mod known_peers;
mod recovery;
mod rediscovery;
mod rejoin;
mod restore;
mod service;

pub(crate) use admission::Admissions;
pub(crate) use discovered_peers::DiscoveredPeers;
pub(crate) use discovery::{DiscoveryOutcome, PeerDiscovery};
pub(crate) use founding::{FoundingService, found, mint};
pub(crate) use known_peers::FOUNDERS_MAX;
pub use recovery::Recovery;
pub(crate) use rediscovery::Rediscovery;
pub(crate) use rejoin::prepare_rejoin;
pub use restore::{Restored, restore};
pub(crate) use service::JoinService;
