//! Optimised plans before the push-down, and what is known of them.

use std::cell::RefCell;

use datafusion::{execution::SessionState, logical_expr::LogicalPlan, sql::sqlparser::ast::Statement};
use greylag_ports::planner::{ColumnsRead, Fallback};
use greylag_protocol::Result;

use super::{
    common_tables::optimize_shared, finest_groups::group_finest_first, reads, rewriting::Rewriter,
    shifted_sums::share_shifted_sums, truncated_bounds::add_implied_bounds,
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
    /// What `EXPLAIN` says about each materialized view that might have been used.
    pub(crate) stored_views: Vec<String>,
}

/// Returns the plan of a view's query as [`Rewriter`] compares it.
pub(crate) fn optimize_view(state: &SessionState, logical: LogicalPlan) -> Result<LogicalPlan> {
    let analyzed = state.analyzer().execute_and_check(logical, state.config_options(), |_, _| {});
    analyzed.and_then(|plan| apply_rules(state, plan)).and_then(group_finest_first).map_err(mesh_error)
}

fn apply_rules(state: &SessionState, analyzed: LogicalPlan) -> datafusion::common::Result<LogicalPlan> {
    let optimized = memory::plain(state.optimizer().optimize(analyzed, state, |_, _| {})?)?;
    check_optimized(&optimized).map_err(external)?;
    Ok(optimized)
}

impl Optimized {
    pub(crate) fn of(
        state: &SessionState,
        logical: &LogicalPlan,
        query: &Statement,
        fallback: Fallback,
        rewriter: Rewriter,
    ) -> Result<Self> {
        let analyzed = state.analyzer().execute_and_check(logical.clone(), state.config_options(), |_, _| {});
        let rewriter = RefCell::new(rewriter);
        let optimize = |plan| {
            let mut optimized = apply_rules(state, plan)?;
            if rewriter.borrow().has_candidates() {
                // A view may have the finest groups of a `ROLLUP`.
                optimized = rewriter.borrow_mut().rewrite(group_finest_first(optimized)?)?;
            }
            governed::lower(group_finest_first(share_shifted_sums(add_implied_bounds(optimized)?)?)?)
        };
        let plan = match fallback.copies_common_tables {
            true => analyzed.and_then(optimize),
            false => analyzed.and_then(|plan| optimize_shared(plan, &optimize)),
        };
        let plan = plan.map_err(mesh_error)?;
        let rewriter = rewriter.into_inner();
        let mut reads = reads::of(&plan).map_err(mesh_error)?;
        rewriter.add_replaced_reads(&mut reads);
        // Tables of the mesh are read as one principal sees them.
        let reusable = !reads.iter().any(|read| read.table.source == MESH_CATALOG) && !clock::is_read(query, state);
        Ok(Self { plan, reads, reusable, stored_views: rewriter.explain() })
    }
}
