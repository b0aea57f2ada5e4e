//! The tables that one statement can name: those of the sources, as their edges describe them, and `system.*`.
//! `resolve` maps names to tables; `table` (sources) and `system` present tables to DataFusion; `conform` gives batches
//! their types; `logical_type` describes the types that Arrow lacks; `origins` tells which sources a plan reads.

mod conditions;
pub(crate) mod conform;
pub(crate) mod logical_type;
pub(crate) mod origins;
mod resolve;
mod system;
mod table;

pub(crate) use resolve::{
    MESH_CATALOG, Resolved, candidates, find_view_name, name_table, resolve, split_version, system,
};
pub(crate) use system::{SYSTEM_TABLES, SystemTable};
pub(crate) use table::SourceTable;
