//! Declares the tables of the schema `system`: their names, their row types and the description of every column.
//! `system_tables` makes the rows. This module knows nothing of a running node, so the coordinator can import it.
//!
//! To add a table, declare it in the file of its subject, and list it in `registry.rs` and in
//! [`greylag_ports::system_tables::NAMES`]. The compiler then asks for its rows.
//!
//! Policies treat a history table as a partition of the table that it continues. So a policy from before the history
//! table existed cannot be bypassed through it.
//!
//! INVARIANT: a column keeps its name, type and position, because clients may read it by position. New columns go last.

pub mod audit;
mod batch;
pub mod catalog;
mod column;
mod declaration;
#[cfg(test)]
mod declaration_test;
pub mod governance;
pub mod mesh;
pub mod pools;
pub mod problems;
#[cfg(test)]
mod reference_test;
mod registry;
pub mod scheduled;
pub mod sources;
pub mod statements;
pub mod usage;

pub use greylag_ports::system_tables::system_table;

pub use self::{
    column::UnixMs,
    declaration::Table,
    registry::{SystemTable, TABLES, schema_of, schemas},
};
