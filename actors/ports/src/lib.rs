//! The interfaces between the roles of a node and the crates that do their work: the engine and the connectors.
//!
//! Each of `edge`, `planner` and `worker` has the traits that the role of this name calls. The other modules have the
//! few values that both sides of a trait must share. Nothing here knows a node, its actors or its network, so a change
//! to a role compiles neither the engine nor the connectors.

pub mod bounds;
mod byte_lru;
pub mod cipher;
mod cores;
pub mod digest;
pub mod edge;
mod edge_directory;
mod grant;
pub mod history;
pub mod logical_type;
pub mod planner;
pub mod postgres_catalog;
pub mod stop;
mod stored_views;
pub mod system_tables;
pub mod worker;

pub use byte_lru::ByteLru;
pub use cores::Cores;
pub use grant::{Grant, Reasons, VisibleMetrics};
