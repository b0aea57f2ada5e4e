//! Estimates how much passes from one stage to the next. These figures choose between equivalent ways to run a plan, and
//! never affect its result.

use std::sync::Arc;

use datafusion::{
    common::{JoinType, Result},
    physical_expr::{PhysicalExpr, expressions::Column},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        aggregates::{AggregateExec, AggregateMode},
        execution_plan::CardinalityEffect,
        filter::FilterExec,
        joins::HashJoinExec,
        statistics::{StatisticsArgs, StatisticsContext},
    },
};

use crate::{
    execution::dynamic_filter::{JoinKey, is_integer, list_join_keys, origins, selects},
    numbers::count_range,
    pushdown::{estimate_row_bytes, groups, scan::EdgeScan},
    thresholds::STAGE_KEYS_MAX,
};

/// Returns the estimated rows of an operator.
pub(super) fn estimate_rows(node: &Arc<dyn ExecutionPlan>) -> Result<Option<usize>> {
    let rows = StatisticsContext::new().compute(node.as_ref(), &StatisticsArgs::new())?.num_rows.get_value().copied();
    let Some(join) = find_composite_join(node) else { return Ok(rows) };
    // DataFusion estimates by one column of the key. All of them together mostly identify the rows of one side.
    let sides = estimate_rows(join.left())?.zip(estimate_rows(join.right())?);
    let larger_side = sides.map_or(usize::MAX, |(left, right)| left.max(right));
    Ok(rows.map(|rows| rows.min(larger_side)))
}

/// Returns the inner join on several columns whose rows an operator returns.
fn find_composite_join(node: &Arc<dyn ExecutionPlan>) -> Option<&HashJoinExec> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return (*join.join_type() == JoinType::Inner && join.on().len() > 1).then_some(join);
    }
    match node.children()[..] {
        [input] if matches!(node.cardinality_effect(), CardinalityEffect::Equal) => find_composite_join(input),
        _ => None,
    }
}

/// Returns the estimated bytes of so many rows of an operator.
pub(super) fn estimate_bytes(node: &Arc<dyn ExecutionPlan>, rows: usize) -> usize {
    rows.saturating_mul(estimate_row_bytes(node.schema().fields()))
}

/// Returns the estimated bytes that an operator reads from all its inputs.
pub(super) fn estimate_input_bytes(node: &Arc<dyn ExecutionPlan>) -> Result<Option<usize>> {
    let mut bytes = 0_usize;
    for (position, input) in node.children().into_iter().enumerate() {
        let rows = match node.downcast_ref::<HashJoinExec>() {
            Some(join) if position == 1 => estimate_probe_rows(node, join, narrows_probe_side(join)?)?,
            _ if node.is::<AggregateExec>() => estimate_partial_groups(input)?,
            _ => estimate_rows(input)?,
        };
        let Some(rows) = rows else { return Ok(None) };
        bytes = bytes.saturating_add(estimate_bytes(input, rows));
    }
    Ok(Some(bytes))
}

/// Returns the estimated rows of a join's probe side. If the join's keys have narrowed the sub-queries there, these
/// return only the rows that match.
pub(super) fn estimate_probe_rows(
    node: &Arc<dyn ExecutionPlan>,
    join: &HashJoinExec,
    is_narrowed: bool,
) -> Result<Option<usize>> {
    let rows = estimate_rows(join.right())?;
    if !is_narrowed {
        return Ok(rows);
    }
    let matches = estimate_rows(node)?.unwrap_or(usize::MAX);
    Ok(rows.map(|rows| rows.min(matches)))
}

/// Returns whether edges that read the files of a join's probe side get its keys as a set.
pub(super) fn narrows_probe_side(join: &HashJoinExec) -> Result<bool> {
    let has_set = selects(join.left()) && has_set_readers(join);
    Ok(has_set && estimate_rows(join.left())?.is_some_and(|rows| rows <= STAGE_KEYS_MAX))
}

/// Returns whether a join has an integer key that an edge of its probe side accepts as a set.
pub(super) fn has_set_readers(join: &HashJoinExec) -> bool {
    let schema = join.left().schema();
    let is_set = |key: &JoinKey<'_>| {
        is_integer(schema.field(key.column).data_type())
            && key.readers.iter().any(|(scan, _)| scan.query.accepts_sets())
    };
    list_join_keys(join).iter().any(is_set)
}

/// Returns whether an operator's rows are the groups that a `HAVING` keeps. Statistics say nothing about their number.
pub(super) fn filters_groups(node: &Arc<dyn ExecutionPlan>) -> bool {
    let mut is_filtered = false;
    let mut below = node;
    while let [input] = below.children()[..] {
        if below.is::<AggregateExec>() {
            return is_filtered;
        }
        is_filtered |= below.is::<FilterExec>();
        below = input;
    }
    false
}

/// Returns the estimated rows of the input of a final grouping. DataFusion mostly expects a group for each row, although
/// each partition of a partial grouping returns a key only once.
fn estimate_partial_groups(input: &Arc<dyn ExecutionPlan>) -> Result<Option<usize>> {
    let rows = estimate_rows(input)?;
    let Some(partial) = find_partial_grouping(input) else { return Ok(rows) };
    let keys = partial.group_expr().input_exprs();
    let values: Vec<Option<u64>> = keys.iter().map(|key| count_values(partial.input(), key)).collect();
    let Some(groups) = groups(rows.map(|rows| rows as f64), &values) else { return Ok(None) };
    let partitions = partial.input().output_partitioning().partition_count();
    let copies = partitions * partial.group_expr().groups().len();
    Ok(Some((groups as usize).saturating_mul(copies).min(rows.unwrap_or(usize::MAX))))
}

/// Looks through a shuffle for the partial grouping that it divides.
fn find_partial_grouping(node: &Arc<dyn ExecutionPlan>) -> Option<&AggregateExec> {
    if let Some(grouping) = node.downcast_ref::<AggregateExec>() {
        return (*grouping.mode() == AggregateMode::Partial).then_some(grouping);
    }
    let [input] = node.children()[..] else { return None };
    find_partial_grouping(input)
}

/// Returns how many different values a key has at most, if it is a column of a table.
fn count_values(input: &Arc<dyn ExecutionPlan>, key: &Arc<dyn PhysicalExpr>) -> Option<u64> {
    let count = |(scan, position): (&EdgeScan, usize)| {
        let column = scan.query.columns().get(position)?;
        let parts = scan.part.map_or(1, |part| u64::from(part.count));
        let rows = scan.rows.map(|rows| (rows as u64).saturating_mul(parts));
        [column.distinct, column.range.map(count_range), rows].into_iter().flatten().min()
    };
    origins(input, key.downcast_ref::<Column>()?.index()).into_iter().filter_map(count).max()
}
