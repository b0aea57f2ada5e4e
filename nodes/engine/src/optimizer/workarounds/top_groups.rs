//! For `SELECT DISTINCT x .. ORDER BY x LIMIT 3`, DataFusion keeps only the best groups, in a hash table of their own.
//!
//! - That table never finds a NaN again, and so returns it twice or panics.
//! - The rule follows the sort key by its name. In `SELECT x % 3 AS x .. GROUP BY t.x ORDER BY 1`, it ranks by `t.x`.

use std::sync::Arc;

use datafusion::{
    common::{Result, tree_node::TreeNode},
    physical_expr::{PhysicalExpr, expressions::Column},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        aggregates::{AggregateExec, AggregateInputMode},
        coalesce_partitions::CoalescePartitionsExec,
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::sort::SortExec,
    },
};

/// Name of the affected rule.
pub(super) const RULE: &str = "LimitAggregation";

/// Whether the rule could keep the wrong groups below one of the sorts of a plan.
pub(super) fn may_lose_groups(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    plan.exists(|node| match (node.downcast_ref::<SortExec>(), node.output_ordering()) {
        (Some(sort), Some(order)) if sort.fetch().is_some() => Ok(!is_traced(&order.first().expr, sort.input())?),
        _ => Ok(false),
    })
}

/// Whether the name of a sort key leads to its own column, in the only groups below the sort.
fn is_traced(key: &Arc<dyn PhysicalExpr>, node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let Some(column) = key.downcast_ref::<Column>() else { return Ok(false) };
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        let source = &projection.expr()[column.index()].expr;
        let source_name = source.downcast_ref().map(Column::name);
        let names = projection.expr().iter().map(|output| output.alias.as_str());
        let namesakes = names.filter(|name| *name == column.name() || Some(*name) == source_name);
        return Ok(namesakes.count() == 1 && is_traced(source, projection.input())?);
    }
    let [input] = node.children()[..] else { return Ok(false) };
    match node.downcast_ref::<AggregateExec>() {
        Some(_) if node.schema().field(0).data_type().is_floating() => Ok(false),
        Some(groups) if groups.mode().input_mode() == AggregateInputMode::Raw => {
            Ok(!input.exists(|below| Ok(below.is::<AggregateExec>()))?)
        }
        Some(_) => is_traced(key, input),
        None if node.is::<RepartitionExec>() || node.is::<CoalescePartitionsExec>() => is_traced(key, input),
        None => Ok(false),
    }
}
