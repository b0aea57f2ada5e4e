//! The names and columns of the system tables.

pub use crate::system_tables::{schema_of, schemas, system_table};
