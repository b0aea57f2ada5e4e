//! Connectors for databases, which run sub-queries themselves. This crate does not depend on DataFusion.
//!
//! Each public module is one kind of source. `server` has what PostgreSQL and MySQL share, and `standard` has what ADBC
//! and Flight SQL share.

pub mod adbc;
mod definition;
pub mod flight_sql;
pub mod mysql;
pub mod postgres;
mod server;
pub mod sqlite;
mod standard;
