//! Optimised plans before the push-down, and what is known of them.

use datafusion::{execution::SessionState, logical_expr::LogicalPlan, sql::sqlparser::ast::Statement};
use greylag_actors::ports::planner::ColumnsRead;
use greylag_protocol::Result;

use super::reads;
use crate::{
    analyzer::{governed, limits::plan::check_optimized, memory},
    catalog::MESH_CATALOG,
    error::mesh_error,
    sql::clock,
};

pub(crate) struct Optimized {
    pub(crate) plan: LogicalPlan,
    pub(crate) reads: Vec<ColumnsRead>,
    /// See `ExecutablePlan::is_reusable`.
    pub(crate) reusable: bool,
}

impl Optimized {
    pub(crate) fn of(state: &SessionState, logical: &LogicalPlan, query: &Statement) -> Result<Self> {
        let optimized = state.optimize(logical).and_then(memory::plain).map_err(mesh_error)?;
        check_optimized(&optimized)?;
        let plan = governed::lower(optimized).map_err(mesh_error)?;
        let reads = reads::of(&plan).map_err(mesh_error)?;
        // Tables of the mesh are read as one principal sees them.
        let reusable = !reads.iter().any(|read| read.table.source == MESH_CATALOG) && !clock::is_read(query, state);
        Ok(Self { plan, reads, reusable })
    }
}
