//! Plans resumable statements. After a failover another node runs the statement again and skips the rows that the
//! client already has, so every run must return the same rows in the same order. Rows of several partitions arrive in
//! the order in which threads finish, so such a statement runs in one partition, except for its parallel parts:
//! aggregates, and sorted results that are small. A part is planned with all partitions if its rows do not depend on
//! the order of its input (`deterministic`), and ends with a sort that tells all different rows apart.
//!
//! Most statements that are worth a second core end with such a part. Whole extracts have none: to sort them would cost
//! more than it saves.
//!
//! INVARIANT: the parts follow from the statement alone, not from estimates or the number of cores, so that every node
//! finds the same ones.

mod deterministic;
mod part;

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{Aggregate, Expr, Filter, LogicalPlan, Projection, Sort, SubqueryAlias},
    physical_plan::ExecutionPlan,
};

pub(super) use self::deterministic::{EXACT_AGGREGATES, is_deterministic_node, is_exact};
use self::{deterministic::is_deterministic, part::Part};
use super::{
    hidden::reveal,
    plan,
    session::{Sessions, StatementState},
};
use crate::{
    limits::memory::QueryMemory,
    pushdown::scan::{EdgeScan, find_scan},
};

/// Most rows of a sorted result without aggregates that is still small.
const SORTED_ROWS_MAX: usize = 4096;

/// Creates the operators of a resumable statement.
pub(crate) async fn operators(
    sessions: &Arc<Sessions>,
    state: &StatementState,
    memory: &QueryMemory,
    plan: &LogicalPlan,
) -> Result<Arc<dyn ExecutionPlan>> {
    let (mut parallel, mut parts) = (None, 0);
    let above = plan.clone().transform_down_with_subqueries(|node| {
        if must_stay_whole(&node) {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        let Some(plan) = part(&node)? else { return Ok(Transformed::no(node)) };
        let state = Arc::clone(parallel.get_or_insert_with(|| Arc::new(sessions.parallel(state))));
        parts += 1;
        Ok(Transformed::yes(Part::new(plan, state, memory.clone()).scan(parts)))
    })?;
    reveal(plan::operators(state, memory, &above.data).await?)
}

/// Whether all these sub-queries lie within parallel parts. Only there may their rows arrive in any order.
pub(crate) fn covers_scans(plan: &LogicalPlan, is_meant: impl Fn(&EdgeScan) -> bool) -> Result<bool> {
    let has_scan = |plan: &LogicalPlan| {
        let stop_at = |node: &LogicalPlan| match find_scan(node) {
            Some(scan) if is_meant(scan) => Ok(TreeNodeRecursion::Stop),
            _ => Ok(TreeNodeRecursion::Continue),
        };
        plan.apply_with_subqueries(stop_at).map(|walk| walk == TreeNodeRecursion::Stop)
    };
    if !has_scan(plan)? {
        return Ok(true);
    }
    let walk = plan.apply_with_subqueries(|node| {
        Ok(if must_stay_whole(node) || find_scan(node).is_some() {
            if has_scan(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Jump }
        } else if part(node)?.is_some() {
            TreeNodeRecursion::Jump
        } else {
            TreeNodeRecursion::Continue
        })
    })?;
    Ok(walk != TreeNodeRecursion::Stop)
}

/// Whether a node needs everything below it in one plan: DISTINCT with a LIMIT ends once it has found enough rows, and
/// a recursive query looks for its working table.
fn must_stay_whole(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Limit(limit) => aggregate(&limit.input).is_some_and(|aggregate| aggregate.aggr_expr.is_empty()),
        LogicalPlan::RecursiveQuery(_) => true,
        _ => false,
    }
}

/// The parallel part that begins at this node, if one does: the node, sorted by its own keys and then by all columns in
/// which its rows can differ. With a limit, these columns also decide which of several equal rows are within it.
fn part(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let (input, mut expr, fetch, different) = match node {
        LogicalPlan::Sort(sort) if is_small(sort) => {
            (Arc::clone(&sort.input), sort.expr.clone(), sort.fetch, sort.input.schema().fields().len())
        }
        LogicalPlan::Aggregate(aggregate) => {
            // The columns before the aggregates: no two rows are equal in them.
            let keys = aggregate.schema.fields().len().saturating_sub(aggregate.aggr_expr.len());
            (Arc::new(node.clone()), Vec::new(), None, keys)
        }
        _ => return Ok(None),
    };
    for (relation, field) in input.schema().iter().take(different) {
        if !is_sortable(field.data_type()) {
            return Ok(None);
        }
        expr.push(Expr::Column(Column::new(relation.cloned(), field.name())).sort(true, false));
    }
    let is_sorted = !expr.is_empty();
    let all = LogicalPlan::Sort(Sort { expr, input, fetch: None });
    if !is_deterministic(&all)? {
        return Ok(None);
    }
    Ok(match all {
        LogicalPlan::Sort(sort) if is_sorted => Some(LogicalPlan::Sort(Sort { fetch, ..sort })),
        // One row.
        _ => Some(node.clone()),
    })
}

fn is_small(sort: &Sort) -> bool {
    sort.fetch.is_some_and(|rows| rows <= SORTED_ROWS_MAX) || aggregate(&sort.input).is_some()
}

/// The aggregate whose rows a plan returns, if it does no more than filter and convert them.
fn aggregate(plan: &LogicalPlan) -> Option<&Aggregate> {
    match plan {
        LogicalPlan::Aggregate(aggregate) => Some(aggregate),
        LogicalPlan::Projection(Projection { input, .. })
        | LogicalPlan::Filter(Filter { input, .. })
        | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. }) => aggregate(input),
        _ => None,
    }
}

/// Whether a sort tells all different values of a type apart. It does for floats, also 0.0 and -0.0.
fn is_sortable(data_type: &DataType) -> bool {
    is_exact(data_type) || data_type.is_floating()
}
