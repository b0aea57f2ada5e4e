//! Connectors: one module for each kind of source, behind the port `greylag_ports::edge::Connector`.
//!
//! A connector opens its source read-only, reports its schema, runs one `SELECT` at a time in the source's own dialect
//! and streams Arrow batches with bounded memory. It makes no access decisions, and only `files::writing` stores rows.
//! Every connector must pass the suite in `conformance`.
//!
//! INVARIANT: a stored value that does not fit its column's type is an error that names the column, never a NULL, a
//! zero or another value.

#![allow(unexpected_cfgs, reason = "the macro of `typetag` names a system that this compiler does not know")]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod adbc;
mod declared;
mod definition;
mod egress;
mod exact;
mod factory;
mod files;
mod flight_sql;
mod metered;
mod mysql;
mod options;
mod postgres;
mod rest;
mod secrets;
mod server;
mod sqlite;
mod standard;
mod webhook;

#[cfg(test)]
mod conformance;

pub use factory::{Connectors, KINDS};
pub use files::{open_history_store, open_node_store};
pub use secrets::NodeSecrets;
