//! Chooses how the tables of a statement are divided, and whether it runs on the workers. It uses only estimates and the
//! number of workers, so the choice is part of a cached plan; which workers, each run decides.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    logical_expr::{EmptyRelation, LogicalPlan, Union},
};
use greylag_ports::planner::PlanRequest;
use greylag_protocol::statement::Distribution;

use crate::{
    catalog::SourceTable,
    execution::{largest_source::returns_little, resumable},
    pushdown::{
        self, Cut, Division, EdgeWork,
        infinity::protect_cut,
        scan::{EdgeScan, find_scan},
    },
    thresholds::{DISTRIBUTED_BYTES_MIN, LARGE_ROWS_MIN},
};

pub(crate) struct Choice {
    pub(crate) cut: Cut,
    pub(crate) is_distributed: bool,
    /// See `ExecutablePlan::is_repeatable`.
    pub(crate) is_repeatable: bool,
}

/// Cuts an optimised plan for nodes with so many cores.
pub(crate) fn choose_cut(plan: LogicalPlan, request: &PlanRequest, cores: usize) -> Result<Choice> {
    let cut = |plan, division: &Division| pushdown::cut(plan, EdgeWork::of(request), division).and_then(protect_cut);
    let near = Division { cores, has_parts: !request.fallback.whole_tables, ..Division::default() };
    let is_forced = request.options.distribution == Distribution::Always;
    let is_allowed = request.options.distribution != Distribution::Never && !request.fallback.one_node;
    let may_distribute = is_allowed && has_enough_workers(request.workers.count, is_forced);
    if !may_distribute && !request.options.resumable {
        return Ok(Choice { cut: cut(plan, &near)?, is_distributed: false, is_repeatable: true });
    }
    let mut usual = cut(plan.clone(), &near)?;
    if may_distribute {
        let wide = Division { workers: Some(request.workers.clone()), is_forced, ..near.clone() };
        if (is_forced || reads_much(&usual.plan, &near)? || has_large_spread_table(&plan, &wide)?)
            && let Some(choice) = accept_wide_cut(cut(plan.clone(), &wide)?, request, &wide)?
        {
            return Ok(choice);
        }
    }
    if request.options.resumable && !resumable::covers_scans(&usual.plan, |scan| scan.part.is_some())? {
        usual = cut(plan, &Division::default())?;
    }
    Ok(Choice { cut: usual, is_distributed: false, is_repeatable: true })
}

pub(super) fn has_enough_workers(count: usize, is_forced: bool) -> bool {
    count >= if is_forced { 1 } else { 2 }
}

fn accept_wide_cut(mut cut: Cut, request: &PlanRequest, division: &Division) -> Result<Option<Choice>> {
    let is_forced = division.is_forced;
    if cut.scans.is_empty() || !(is_forced || reads_much(&cut.plan, division)?) {
        return Ok(None);
    }
    let is_large =
        |scan: &EdgeScan| is_forced || scan.part.is_some() || scan.count_bytes() >= DISTRIBUTED_BYTES_MIN / 2;
    let is_repeatable = !request.options.resumable || resumable::covers_scans(&cut.plan, is_large)?;
    if !is_repeatable && (request.fallback.repeats_rows || !(is_forced || returns_little(&cut.plan)?)) {
        return Ok(None);
    }
    if is_forced {
        cut.plan = add_empty_parts(cut.plan)?;
    }
    Ok(Some(Choice { cut, is_distributed: true, is_repeatable }))
}

/// Whether joins, groups and windows get enough rows to repay their stages. Other rows all pass the coordinator anyway.
fn reads_much(plan: &LogicalPlan, division: &Division) -> Result<bool> {
    let mut bytes = 0_usize;
    visit_computed_leaves(plan, |leaf| {
        bytes = bytes.saturating_add(find_scan(leaf).map_or(0, |scan| match scan.part {
            // Finding the rows is the work, however few they are.
            Some(part) if division.is_spread(&scan.source, scan.dialect) => {
                scan.count_bytes().max(DISTRIBUTED_BYTES_MIN.div_ceil(part.count as usize))
            }
            _ => scan.count_bytes(),
        }));
    })?;
    Ok(bytes >= DISTRIBUTED_BYTES_MIN)
}

/// Whether the plan computes with a large table that the edges of several workers can read. Usually one of them would do
/// all that work, and return little.
fn has_large_spread_table(plan: &LogicalPlan, division: &Division) -> Result<bool> {
    let mut found = false;
    visit_computed_leaves(plan, |leaf| {
        if let LogicalPlan::TableScan(scan) = leaf
            && let Some(table) = SourceTable::of(scan.source.as_ref())
        {
            let is_large = table.table().rows.is_some_and(|rows| rows >= LARGE_ROWS_MIN as u64);
            found |= is_large && division.is_spread(&table.source().source, table.source().dialect);
        }
    })?;
    Ok(found)
}

fn visit_computed_leaves(plan: &LogicalPlan, mut visit: impl FnMut(&LogicalPlan)) -> Result<()> {
    plan.apply_with_subqueries(|node| match node {
        LogicalPlan::RecursiveQuery(_) => Ok(TreeNodeRecursion::Jump),
        LogicalPlan::Aggregate(_) | LogicalPlan::Join(_) | LogicalPlan::Window(_) => {
            node.apply_with_subqueries(|below| {
                if below.inputs().is_empty() {
                    visit(below);
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
            Ok(TreeNodeRecursion::Jump)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(())
}

/// Gives each whole table a second part without rows, so that it is planned like a large one.
fn add_empty_parts(plan: LogicalPlan) -> Result<LogicalPlan> {
    let pad = |node: LogicalPlan| {
        if matches!(node, LogicalPlan::RecursiveQuery(_)) {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        if find_scan(&node).is_none_or(|scan| scan.part.is_some()) {
            return Ok(Transformed::no(node));
        }
        let schema = Arc::clone(node.schema());
        let empty = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: Arc::clone(&schema) });
        let union = LogicalPlan::Union(Union { inputs: vec![Arc::new(empty), Arc::new(node)], schema });
        Ok(Transformed::new(union, true, TreeNodeRecursion::Jump))
    };
    plan.transform_down_with_subqueries(pad).data()
}
