//! Finds plans that one source may be able to run, from the types of their nodes alone, before anything is converted.

use std::collections::BTreeSet;

use datafusion::{
    common::tree_node::{TreeNode, TreeNodeRecursion},
    logical_expr::LogicalPlan,
};
use greylag_protocol::SourceName;

use crate::{analyzer::governed::passable, catalog::SourceTable};

/// Statistics of a plan that consists only of nodes which one source may be able to run.
#[derive(Debug, Default)]
pub(super) struct SubPlan {
    sources: BTreeSet<SourceName>,
    pub(super) joins: usize,
    pub(super) aggregates: usize,
}

impl SubPlan {
    pub(super) fn of(plan: &LogicalPlan) -> Option<Self> {
        let mut sub_plan = Self::default();
        let visited = plan.apply(|node| {
            match node {
                LogicalPlan::TableScan(scan) => match SourceTable::of(scan.source.as_ref()) {
                    Some(table) => drop(sub_plan.sources.insert(table.source().source.clone())),
                    None => return Ok(TreeNodeRecursion::Stop),
                },
                LogicalPlan::Join(_) => sub_plan.joins += 1,
                LogicalPlan::Aggregate(_) => sub_plan.aggregates += 1,
                LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {}
                guard if passable(guard).is_some() => {}
                _ => return Ok(TreeNodeRecursion::Stop),
            }
            Ok(TreeNodeRecursion::Continue)
        });
        let whole = visited.is_ok_and(|recursion| recursion != TreeNodeRecursion::Stop);
        (whole && sub_plan.sources.len() == 1).then_some(sub_plan)
    }
}
