//! Chooses how the tables of a statement are divided, and whether it runs on the workers. It uses only estimates and the
//! number of workers, so the choice is part of a cached plan; which workers, each run decides.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{EmptyRelation, LogicalPlan, Union},
};
use greylag_ports::planner::PlanRequest;
use greylag_protocol::statement::{Distribution, StageOutput};

use super::{Staging, not_in::divide_not_in};
use crate::{
    catalog::SourceTable,
    execution::{largest_source::returns_little, resumable},
    pushdown::{
        self, Cut, Division, EdgeWork, estimate_row_bytes,
        infinity::protect_cut,
        scan::{EdgeScan, find_scan},
    },
    thresholds::{DISTRIBUTED_BYTES_MIN, KEPT_BYTES_MIN, LARGE_ROWS_MIN, SEARCHED_BYTES_MIN},
};

pub(crate) struct Choice {
    pub(crate) cut: Cut,
    /// Set if the statement is distributed.
    pub(crate) staging: Option<Staging>,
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
        return Ok(Choice { cut: cut(plan, &near)?, staging: None, is_repeatable: true });
    }
    let mut usual = cut(plan.clone(), &near)?;
    if may_distribute {
        let mut wide = Division { workers: Some(request.workers.clone()), is_forced, ..near.clone() };
        if is_forced || reads_much(&usual.plan, &near)? || searches_much(&plan, &wide)? {
            let divided = divide_not_in(plan.clone())?;
            let mut staged = cut(divided.clone(), &wide)?;
            if should_keep_output(&staged.plan, request, cores)? {
                wide.keeps_output = true;
                staged = cut(divided, &wide)?;
            }
            if let Some(choice) = accept_wide_cut(staged, request, &wide)? {
                return Ok(choice);
            }
        }
    }
    if request.options.resumable && !resumable::covers_scans(&usual.plan, |scan| scan.part.is_some())? {
        usual = cut(plan, &Division::default())?;
    }
    Ok(Choice { cut: usual, staging: None, is_repeatable: true })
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
    let staging = Staging { is_forced, keeps_output: division.keeps_output, cores: division.cores };
    Ok(Some(Choice { cut, staging: Some(staging), is_repeatable }))
}

/// Returns whether the stages of a distributed plan should keep their output.
fn should_keep_output(plan: &LogicalPlan, request: &PlanRequest, cores: usize) -> Result<bool> {
    let fallback = request.fallback.stage_output;
    let wanted = if fallback.is_auto() { request.options.stage_output } else { fallback };
    if !wanted.is_auto() {
        return Ok(wanted == StageOutput::Kept);
    }
    let mut bytes = 0_usize;
    visit_computed_leaves(plan, |leaf| {
        bytes = bytes.saturating_add(find_scan(leaf).map_or(0, |scan| scan.count_bytes()));
    })?;
    let is_long = bytes / (cores * request.workers.count).max(1) >= KEPT_BYTES_MIN;
    Ok(is_long && !plan.exists(|node| Ok(may_end_early(node)))?)
}

/// Returns whether a node is a limit that may have its rows before its input is read. Kept stages would read it all.
fn may_end_early(node: &LogicalPlan) -> bool {
    let LogicalPlan::Limit(limit) = node else { return false };
    let mut input = limit.input.as_ref();
    while !matches!(input, LogicalPlan::Sort(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)) {
        let [only] = input.inputs()[..] else { return limit.fetch.is_some() };
        input = only;
    }
    false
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

/// Returns whether the plan computes with much of large tables that the edges of several workers can read. Usually one of
/// them would do all that work, and return little.
fn searches_much(plan: &LogicalPlan, division: &Division) -> Result<bool> {
    let mut bytes = 0_usize;
    visit_computed_leaves(plan, |leaf| {
        if let LogicalPlan::TableScan(scan) = leaf
            && let Some(table) = SourceTable::of(scan.source.as_ref())
            && let Some(rows) = table.table().rows.filter(|rows| *rows >= LARGE_ROWS_MIN as u64)
            && division.is_spread(&table.source().source, table.source().dialect)
        {
            let row_bytes = estimate_row_bytes(scan.projected_schema.fields());
            bytes = bytes.saturating_add((rows as usize).saturating_mul(row_bytes));
        }
    })?;
    Ok(bytes >= SEARCHED_BYTES_MIN)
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
