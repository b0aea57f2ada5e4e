//! The interfaces to what other crates implement, one module for the role that calls it. Those of the engine and the
//! connectors are defined in `greylag-ports`.

pub mod coordinator;

pub use greylag_ports::{edge, history, planner, worker};
