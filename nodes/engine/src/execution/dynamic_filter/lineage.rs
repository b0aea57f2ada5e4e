//! Follows a column of an operator down to the leaves that it comes from, by position. It does not decide which leaves
//! get keys.
//!
//! INVARIANT: if an operator's rows with some value in the column are unwanted, so are the rows with that value in the
//! columns that are found.

use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::{
    common::{JoinSide, JoinType, NullEquality},
    physical_expr::{
        PhysicalExpr,
        expressions::{CastExpr, Column},
    },
    physical_plan::{
        ExecutionPlan,
        aggregates::AggregateExec,
        filter::FilterExec,
        joins::{
            HashJoinExec,
            utils::{ColumnIndex, build_join_schema},
        },
        projection::ProjectionExec,
    },
};
use datafusion_distributed::NetworkBoundaryExt;

use crate::{analyzer::governed::GuardExec, pushdown::keeps_value};

/// Operators that return rows of their only input unchanged.
const PASSING: [&str; 9] = [
    "BroadcastExec",
    "CoalesceBatchesExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "RepartitionExec",
    "SortPreservingMergeExec",
    "ForgetPropertiesExec",
    "BuildKeysExec",
    "SortExec",
];
/// Operators that return the rows of several inputs.
const UNITING: [&str; 3] = ["ChildrenIsolatorUnionExec", "InterleaveExec", "UnionExec"];

/// A column of an operator's input.
#[derive(Debug, Clone, Copy)]
pub(super) struct InputColumn {
    /// This is the position of the input among the operator's children.
    pub(super) input: usize,
    pub(super) column: usize,
}

/// Lists the leaves that a column comes from, with its position in each.
pub(super) fn list_leaves(node: &Arc<dyn ExecutionPlan>, column: usize) -> Vec<(&Arc<dyn ExecutionPlan>, usize)> {
    let inputs = node.children();
    if inputs.is_empty() {
        return Vec::from_iter(node.fetch().is_none().then_some((node, column)));
    }
    trace_column(node, column).into_iter().flat_map(|found| list_leaves(inputs[found.input], found.column)).collect()
}

/// Lists the columns of an operator's inputs that one of its own columns equals.
pub(super) fn trace_column(node: &Arc<dyn ExecutionPlan>, column: usize) -> Vec<InputColumn> {
    if node.fetch().is_some() {
        // The first rows would be others.
        return Vec::new();
    }
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return trace_joined_column(join, column);
    }
    if UNITING.contains(&node.name()) || passes_rows(node) {
        return (0..node.children().len()).map(|input| InputColumn { input, column }).collect();
    }
    Vec::from_iter(find_copied_column(node, column).map(|column| InputColumn { input: 0, column }))
}

/// A task has no operators below its boundaries. So only the coordinator follows keys into other stages, and it has the
/// keys of all tasks sent there: those of one task would drop rows that others need.
fn passes_rows(node: &Arc<dyn ExecutionPlan>) -> bool {
    PASSING.contains(&node.name())
        || node.is_network_boundary()
        || node.downcast_ref::<GuardExec>().is_some_and(|guard| !guard.is_sealed)
}

/// Returns the column of its input that a projection, a filter or a grouping returns at this position.
fn find_copied_column(node: &Arc<dyn ExecutionPlan>, position: usize) -> Option<usize> {
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        return find_column(&projection.expr().get(position)?.expr, &projection.input().schema());
    }
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return filter.projection().as_ref().map_or(Some(position), |columns| columns.get(position).copied());
    }
    // Groups with other keys are left out as a whole.
    let aggregate = node.downcast_ref::<AggregateExec>().filter(|aggregate| aggregate.group_expr().is_single())?;
    let (key, _) = aggregate.group_expr().expr().get(position)?;
    find_column(key, &aggregate.input().schema())
}

/// Returns the side of a join that one of its columns comes from, with its position there.
pub(crate) fn find_joined_column(join: &HashJoinExec, position: usize) -> Option<ColumnIndex> {
    let (_, columns) = build_join_schema(&join.left().schema(), &join.right().schema(), join.join_type());
    let joined = join.projection.as_ref().map_or(Some(position), |projection| projection.get(position).copied())?;
    columns.get(joined).cloned()
}

/// A column of a join is traced to its own side, and to the other side if it is a key of this join too.
fn trace_joined_column(join: &HashJoinExec, position: usize) -> Vec<InputColumn> {
    use JoinType::{Inner, Left, LeftSemi, Right, RightSemi};
    let Some(origin) = find_joined_column(join, position) else { return Vec::new() };
    let (own, other) = match (origin.side, join.join_type()) {
        (JoinSide::Left, Inner | Left | LeftSemi) => (0, 1),
        (JoinSide::Right, Inner | Right | RightSemi) => (1, 0),
        _ => return Vec::new(),
    };
    let schemas = [join.left().schema(), join.right().schema()];
    let mut found = vec![InputColumn { input: own, column: origin.index }];
    for (left_key, right_key) in join.on() {
        let keys = [find_column(left_key, &schemas[0]), find_column(right_key, &schemas[1])];
        if keys[own] == Some(origin.index) {
            found.extend(keys[other].map(|column| InputColumn { input: other, column }));
        }
    }
    found
}

/// Returns the column that an expression returns, possibly in a wider type.
pub(super) fn find_column(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<usize> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return Some(column.index());
    }
    let cast = expr.downcast_ref::<CastExpr>()?;
    let from = cast.expr().data_type(schema).ok()?;
    if keeps_value(&from, cast.cast_type()) { find_column(cast.expr(), schema) } else { None }
}

/// Returns whether a join needs only those rows of its probe side whose keys are not NULL and are on its build side.
pub(super) fn needs_only_matches(join: &HashJoinExec) -> bool {
    let (_, only_matches) = join.join_type().on_lr_is_preserved();
    only_matches && !join.null_aware && join.null_equality() == NullEquality::NullEqualsNothing
}
