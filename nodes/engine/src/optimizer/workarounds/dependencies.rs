//! DataFusion notes in a node's schema which columns determine others, and drops the keys, DISTINCTs and joins that this
//! makes redundant. Its notes are wrong above an aggregate over a join with another aggregate: one key is then taken to
//! determine all, and groups are merged. The rules that read the notes therefore get plans without any.

use std::sync::Arc;

use datafusion::{
    common::{
        DFSchema, FunctionalDependencies, Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Distinct, LogicalPlan,
        planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning},
    },
    sql::sqlparser::ast::TableFactor,
};

/// The rules that get one node at a time, and read the notes of its input.
pub(super) const DROPS_DISTINCT: &str = "replace_distinct_aggregate";
pub(super) const DROPS_SORT_KEYS: &str = "eliminate_duplicated_expr";
/// This rule gets the whole plan, like the one that drops columns.
pub(super) const DROPS_JOINS: &str = "eliminate_join";

/// DataFusion's SQL planner, which edges use, adds the columns that it takes for determined to the keys of GROUP BY, and
/// so splits groups. This planner removes the notes from each sub-query in FROM.
#[derive(Debug)]
pub(crate) struct ForgetInSubqueries;

impl RelationPlanner for ForgetInSubqueries {
    fn plan_relation(
        &self,
        mut item: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let TableFactor::Derived { alias: alias @ Some(_), .. } = &mut item else {
            return Ok(RelationPlanning::Original(Box::new(item)));
        };
        // DataFusion offers the item here once more. Without its alias, it then passes.
        let alias = alias.take();
        let plan = forget_own(context.plan(item)?)?.data;
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias))))
    }
}

pub(super) fn forget_everywhere(plan: LogicalPlan) -> Result<LogicalPlan> {
    let found = plan.apply_with_subqueries(|node| {
        Ok(if has_dependencies(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if found != TreeNodeRecursion::Stop {
        return Ok(plan);
    }
    Ok(plan.transform_up_with_subqueries(forget_own)?.data)
}

pub(super) fn forget_in_input(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Distinct(_) | LogicalPlan::Sort(_) => Ok(plan.map_children(forget_own)?.data),
        _ => Ok(plan),
    }
}

fn has_dependencies(node: &LogicalPlan) -> bool {
    !node.schema().functional_dependencies().is_empty()
}

fn forget_own(mut node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !has_dependencies(&node) {
        return Ok(Transformed::no(node));
    }
    let schema = match &mut node {
        LogicalPlan::Aggregate(aggregate) => &mut aggregate.schema,
        LogicalPlan::Distinct(Distinct::On(distinct)) => &mut distinct.schema,
        LogicalPlan::EmptyRelation(empty) => &mut empty.schema,
        LogicalPlan::Join(join) => &mut join.schema,
        LogicalPlan::Projection(projection) => &mut projection.schema,
        LogicalPlan::RecursiveQuery(query) => &mut query.schema,
        LogicalPlan::SubqueryAlias(alias) => &mut alias.schema,
        LogicalPlan::Union(union) => &mut union.schema,
        LogicalPlan::Unnest(unnest) => &mut unnest.schema,
        LogicalPlan::Window(window) => &mut window.schema,
        // A filter, a sort or a limit has the schema of its input.
        _ => return node.map_children(forget_own),
    };
    *schema = Arc::new(DFSchema::clone(schema).with_functional_dependencies(FunctionalDependencies::empty())?);
    Ok(Transformed::yes(node))
}
