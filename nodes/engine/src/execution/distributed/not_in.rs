//! Lets several tasks share a `NOT IN`. A NULL among the listed values decides about every row, so DataFusion's join for
//! it gathers all tested rows in one task. Here a sub-query looks for that NULL first, and a plain anti-join does the rest.
//!
//! ```text
//! SELECT a FROM t WHERE k NOT IN (SELECT v FROM u)
//!
//! SELECT a FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE v = k)
//!   AND ((SELECT max(CASE WHEN v IS NULL THEN 2 ELSE 1 END) FROM u) > CASE WHEN k IS NULL THEN 0 ELSE 1 END) IS NOT TRUE
//! ```
//!
//! The maximum is NULL for an empty list, which keeps all rows. It is 2 for a list with a NULL, which keeps none.
//!
//! INVARIANT: the list is computed twice, so a join is changed only if both times give the same values.

use std::sync::Arc;

use datafusion::{
    common::{
        JoinType, Result,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    functions_aggregate::expr_fn::max,
    logical_expr::{Aggregate, Expr, Filter, Join, LogicalPlan, lit, scalar_subquery, when},
};
use greylag_protocol::schema::Dialect;

use crate::{catalog::SourceTable, execution::resumable::is_deterministic_node};

pub(super) fn divide_not_in(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewrite = |node: LogicalPlan| {
        let join = match &node {
            LogicalPlan::Join(join) => join,
            // A recursion runs on the coordinator anyway.
            LogicalPlan::RecursiveQuery(_) => return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump)),
            _ => return Ok(Transformed::no(node)),
        };
        let is_not_in = join.null_aware && join.join_type == JoinType::LeftAnti && join.filter.is_none();
        let ([(needle, value)], true) = (&join.on[..], is_not_in) else { return Ok(Transformed::no(node)) };
        if !is_deterministic_node(&node)? || !can_compute_twice(&join.right)? {
            return Ok(Transformed::no(node));
        }
        let is_kept = check_nulls(needle, value, &join.right)?;
        let unmatched = LogicalPlan::Join(Join { null_aware: false, ..join.clone() });
        Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(is_kept, Arc::new(unmatched))?)))
    };
    plan.transform_down_with_subqueries(rewrite).data()
}

/// Returns the condition that a row has to meet if its `needle` equals no `value` of the list.
fn check_nulls(needle: &Expr, value: &Expr, list: &Arc<LogicalPlan>) -> Result<Expr> {
    let listed = when(value.clone().is_null(), lit(2)).otherwise(lit(1))?;
    let highest = Aggregate::try_new(Arc::clone(list), Vec::new(), vec![max(listed).alias("listed_nulls")])?;
    let highest = scalar_subquery(Arc::new(LogicalPlan::Aggregate(highest)));
    let allowed = when(needle.clone().is_null(), lit(0)).otherwise(lit(1))?;
    Ok(highest.gt(allowed).is_not_true())
}

/// Returns whether a list has the same values each time. Lists that contain sub-queries are left alone, because nested
/// ones would double at each level.
fn can_compute_twice(list: &LogicalPlan) -> Result<bool> {
    let walk = list.apply_with_subqueries(|node| {
        let is_same = match node {
            LogicalPlan::Subquery(_) | LogicalPlan::Join(Join { null_aware: true, .. }) => false,
            LogicalPlan::TableScan(scan) => {
                scan.fetch.is_none() && SourceTable::of(scan.source.as_ref()).is_some_and(has_one_version)
            }
            _ => is_deterministic_node(node)?,
        };
        Ok(if is_same { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(walk != TreeNodeRecursion::Stop)
}

/// Returns whether all sub-queries of a statement read the same rows of a table. A database's snapshot does not promise
/// that: the table may be a view that calls `random()`, or belong to a storage engine without transactions.
fn has_one_version(table: &SourceTable) -> bool {
    // A view of PostgreSQL claims a single row group, so that it is not read in parts.
    table.source().dialect == Dialect::DataFusion && table.table().row_groups.is_some()
}
