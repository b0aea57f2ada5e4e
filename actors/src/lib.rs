//! The actors of a node: supervision, the roles with their pure decision logic, and the features that are built
//! on the coordinator. They reach the engine and the connectors through the traits of `greylag-ports`, so this crate
//! does not depend on DataFusion.

mod admin;
pub mod audit;
mod chaos;
#[cfg(test)]
mod cluster_test;
pub mod context;
pub mod coordinator;
mod deprecated;
pub mod disclosure;
pub mod edge;
pub mod events;
mod exchange;
mod faults;
#[cfg(test)]
mod fixture;
pub mod history;
mod kept;
pub mod limits;
pub mod lineage;
mod management;
mod memories;
pub mod metrics;
pub mod node;
#[cfg(test)]
mod node_test;
pub mod observation;
pub mod planner;
pub mod policy;
mod pools;
pub mod ports;
mod probe;
pub mod problems;
pub mod quota;
mod rebatch;
mod recorder;
pub mod result_cache;
pub mod roles;
pub mod rpc;
mod scheduler;
mod sealed;
pub mod service;
pub mod spill;
mod stage_store;
pub mod supervision;
mod system_catalog;
pub mod system_tables;
pub mod task;
pub mod trace;
pub mod vitals;
pub mod worker;
mod writes;

pub use context::NodeCtx;
pub use greylag_ports::stop;
pub use node::{Node, NodeParts, PeersKind};
#[doc(hidden)]
pub use result_cache as results;
pub use rpc::{Peers, RoleDirectory, RoleMessage, Wire};
pub use supervision::{ActorHome, Budget, ChildSpec, Restart, Strategy, Supervisor, SupervisorRef, tree::ActorTree};
