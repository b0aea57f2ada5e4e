//! Opens the connector for each kind of source, behind the port `greylag_ports::edge::Connector`.
//!
//! | folder | has |
//! |---|---|
//! | `base` | what all connectors share |
//! | `databases` | the connectors for PostgreSQL, MySQL, SQLite, ADBC and Flight SQL |
//! | `files` | the connectors for files, lake tables and REST APIs, which run on DataFusion |
//! | `conformance` | the test suite that every connector must pass |
//!
//! A connector opens its source read-only, reports its schema, runs one `SELECT` at a time in the source's own dialect
//! and streams Arrow batches with bounded memory. It makes no access decisions, and only the module `writing` of `files`
//! stores rows.
//!
//! INVARIANT: a stored value that does not fit its column's type is an error that names the column, never a NULL, a
//! zero or another value.

mod factory;
#[cfg(test)]
mod flight_sql_test;
mod metered;
mod vault;
mod webhook;

pub use factory::{Connectors, KINDS};
pub use greylag_connectors_base::secrets::NodeSecrets;
pub use greylag_connectors_files::{open_history_store, open_node_store, open_node_store_on};
