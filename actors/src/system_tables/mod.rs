//! Makes the rows of the system tables when a plan scans them. They come from this node's replicated state, from the
//! catalog, and from the reports of live nodes. A node that does not reply in time is left out.
//!
//! `system_catalog` declares the tables and describes their columns. `scan.rs` leads from each table to the function
//! that makes its rows, in the file of its subject.

mod access;
mod audit;
mod catalog;
mod contracts;
mod dashboards;
mod events;
mod files;
mod governance;
mod history;
mod known;
mod lists;
mod mesh;
mod pools;
pub mod postgres;
mod problems;
mod references;
mod relations;
mod scan;
mod scheduled;
mod sources;
mod statements;
mod usage;
mod view_lineage;
mod written;

pub use self::scan::Tables;
pub use crate::system_catalog::{TABLES, schema_of, schemas, system_table};
