//! The interfaces to what other crates implement, one file for the role that calls it, and the handles that these roles
//! offer to others on their node. They know neither the node nor its actors.

pub mod coordinator;
pub mod edge;
mod grant;
pub mod history;
pub mod planner;
pub mod worker;
