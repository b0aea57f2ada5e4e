//! The tables that one statement can name: those of the sources, as their edges describe them, and `system.*`.
//! `resolve` maps names to tables; `table` (sources) and `system` present tables to DataFusion; `context` combines both
//! for the planner and rejects every table without a grant; `spelling` finds columns whatever their case.

mod context;
mod resolve;
mod spelling;
mod system;
mod table;

pub(crate) use context::StatementContext;
pub(crate) use resolve::{MESH_CATALOG, Resolved, candidates, name_table, resolve, split_version, system};
pub(crate) use spelling::respell_columns;
pub(crate) use system::SYSTEM_TABLES;
pub(crate) use table::SourceTable;
