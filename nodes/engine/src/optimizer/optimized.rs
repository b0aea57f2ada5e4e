//! Optimised plans before the push-down, and what is known of them.

use datafusion::{execution::SessionState, logical_expr::LogicalPlan, sql::sqlparser::ast::Statement};
use greylag_ports::planner::{ColumnsRead, Fallback};
use greylag_protocol::Result;

use super::{
    common_tables::optimize_shared, finest_groups::group_finest_first, reads, shifted_sums::share_shifted_sums,
    truncated_bounds::add_implied_bounds,
};
use crate::{
    analyzer::{governed, limits::plan::check_optimized, memory},
    catalog::MESH_CATALOG,
    error::{external, mesh_error},
    sql::clock,
};

pub(crate) struct Optimized {
    pub(crate) plan: LogicalPlan,
    pub(crate) reads: Vec<ColumnsRead>,
    /// See `ExecutablePlan::is_reusable`.
    pub(crate) reusable: bool,
}

impl Optimized {
    pub(crate) fn of(
        state: &SessionState,
        logical: &LogicalPlan,
        query: &Statement,
        fallback: Fallback,
    ) -> Result<Self> {
        let analyzed = state.analyzer().execute_and_check(logical.clone(), state.config_options(), |_, _| {});
        let optimize = |plan| {
            let optimized = memory::plain(state.optimizer().optimize(plan, state, |_, _| {})?)?;
            check_optimized(&optimized).map_err(external)?;
            governed::lower(group_finest_first(share_shifted_sums(add_implied_bounds(optimized)?)?)?)
        };
        let plan = match fallback.copies_common_tables {
            true => analyzed.and_then(optimize),
            false => analyzed.and_then(|plan| optimize_shared(plan, &optimize)),
        };
        let plan = plan.map_err(mesh_error)?;
        let reads = reads::of(&plan).map_err(mesh_error)?;
        // Tables of the mesh are read as one principal sees them.
        let reusable = !reads.iter().any(|read| read.table.source == MESH_CATALOG) && !clock::is_read(query, state);
        Ok(Self { plan, reads, reusable })
    }
}
