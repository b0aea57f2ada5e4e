//! Keeps the keys of a join from sub-queries where they could cause an error that the statement does not have.
//!
//! Each sub-query decides for itself whether it uses keys. A group that no join needs may therefore lack the rows of
//! one branch of a union, and a row of an outer join may lose its match. The join drops these, but an expression
//! before it would see them: `1 / sum(x)` of half a group. An edge's own joins have `remnants` instead.
//!
//! INVARIANT: an expression that may fail sees only rows that it would also see without the keys.

use std::sync::Arc;

use datafusion::{
    common::{
        JoinType,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr,
        expressions::{
            BinaryExpr, CaseExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr, Literal,
            NotExpr,
        },
    },
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
        joins::HashJoinExec,
    },
};

use super::lineage::{find_column, trace_column};
use crate::execution::operators::find_only_scan;

/// What lies between a join and an operator of its probe side.
#[derive(Debug, Clone, Copy)]
struct Exposure {
    /// Whether an expression that may fail gets the operator's rows, or what is made of them.
    may_fail: bool,
    /// Whether such an expression gets groups of these rows.
    is_grouped: bool,
}

/// Lists the leaves that may get the keys for a column of a join's probe side, with the column's position in each.
pub(super) fn list_safe_leaves(join: &HashJoinExec, column: usize) -> Vec<(&Arc<dyn ExecutionPlan>, usize)> {
    let schema = join.right().schema();
    let may_fail = join.on().iter().any(|(_, key)| find_column(key, &schema).is_none() && may_fail(key));
    follow_column(join.right(), column, Exposure { may_fail, is_grouped: false })
}

fn follow_column(
    node: &Arc<dyn ExecutionPlan>,
    column: usize,
    above: Exposure,
) -> Vec<(&Arc<dyn ExecutionPlan>, usize)> {
    let inputs = node.children();
    if inputs.is_empty() {
        return Vec::from_iter(node.fetch().is_none().then_some((node, column)));
    }
    let mut traced = trace_column(node, column);
    traced.retain(|found| may_narrow(node, found.input, above));
    let below = Exposure {
        may_fail: above.may_fail || evaluates_risks(node),
        is_grouped: above.is_grouped || (above.may_fail && node.is::<AggregateExec>()),
    };
    traced.into_iter().flat_map(|found| follow_column(inputs[found.input], found.column, below)).collect()
}

/// Returns whether one input of an operator may lose rows that its other inputs keep.
fn may_narrow(node: &Arc<dyn ExecutionPlan>, input: usize, above: Exposure) -> bool {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        let supplies_nulls = matches!((join.join_type(), input), (JoinType::Left, 1) | (JoinType::Right, 0));
        return !(supplies_nulls && above.may_fail);
    }
    let inputs = node.children();
    inputs.len() == 1 || !above.is_grouped || are_parts_of_one_table(&inputs)
}

/// The parts of a table all decide alike whether they use keys.
fn are_parts_of_one_table(inputs: &[&Arc<dyn ExecutionPlan>]) -> bool {
    let count_parts = |input: &Arc<dyn ExecutionPlan>| Some(find_only_scan(input)?.part?.count as usize);
    inputs.iter().all(|input| count_parts(input) == Some(inputs.len()))
}

/// Returns whether an operator evaluates an expression that may fail on the rows of its inputs.
fn evaluates_risks(node: &Arc<dyn ExecutionPlan>) -> bool {
    let mode = node.downcast_ref::<AggregateExec>().map(AggregateExec::mode);
    if matches!(mode, Some(AggregateMode::Final | AggregateMode::FinalPartitioned)) {
        // The partial grouping below has evaluated the arguments.
        return false;
    }
    let mut stop_at_risk = |expr: &Arc<dyn PhysicalExpr>| match may_fail(expr) {
        true => Ok(TreeNodeRecursion::Stop),
        false => Ok(TreeNodeRecursion::Continue),
    };
    !matches!(node.apply_expressions(&mut stop_at_risk), Ok(TreeNodeRecursion::Continue))
}

/// Anything but columns, constants, comparisons and choices among them counts as an expression that may fail.
fn may_fail(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.exists(|part| Ok(!is_harmless(part.as_ref()))).unwrap_or(true)
}

fn is_harmless(part: &dyn PhysicalExpr) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    if let Some(binary) = part.downcast_ref::<BinaryExpr>() {
        return matches!(
            binary.op(),
            And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom
        );
    }
    let is_value = part.is::<Column>() || part.is::<Literal>() || part.is::<CaseExpr>();
    let is_test = part.is::<IsNullExpr>() || part.is::<IsNotNullExpr>() || part.is::<InListExpr>();
    is_value || is_test || part.is::<NotExpr>() || part.is::<DynamicFilterPhysicalExpr>()
}
