//! Removes wrong plan properties, with which DataFusion drops a needed sort or takes the first rows from the wrong
//! ones:
//!
//! - that a column is constant above a join, a union or grouping sets. In `a LEFT JOIN (SELECT id, true AS found FROM b) x`
//!   the column `found` is true or NULL, and in `SELECT false UNION ALL SELECT true` it has two values;
//! - that two columns are still equal above grouping sets, which make only one of them NULL;
//! - that `max(x) OVER (ORDER BY day)` is sorted by its own value. It begins with NULLs if `x` does, and NULLs sort
//!   last;
//! - that a column can be replaced with an expression of itself, after `WHERE k % 2 = k`. No sort by `k` then counts as
//!   one;
//! - that a column in the keys of a window equals another. DataFusion then sorts by one, and looks for the other;
//! - that one of the keys of a partition is unique. DataFusion then sorts by it alone, and looks for all of them.

use std::{collections::HashSet, sync::Arc};

use datafusion::{
    common::{
        JoinType, Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::SetMonotonicity,
    physical_expr::{
        AcrossPartitions, EquivalenceProperties, PhysicalExpr, PhysicalSortExpr,
        expressions::Column,
        utils::collect_columns,
        window::{PlainAggregateWindowExpr, SlidingAggregateWindowExpr, WindowExpr},
    },
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, PlanProperties, ReplaceChildrenOptions,
        aggregates::AggregateExec,
        filter::FilterExec,
        joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec},
        union::{InterleaveExec, UnionExec},
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};

use crate::{display_as_name, operator::take_only_input, operator_methods};

/// Adds operators that drop the wrong properties.
pub(super) fn true_ones(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| hide_dependent_keys(node)?.transform_data(hide_wrong_claims)).data()
}

fn hide_wrong_claims(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    if let Some(known) = order_below(&node) {
        return Ok(Transformed::yes(Forget::but(node, known)));
    }
    if node.is::<FilterExec>() && has_circular_equation(&node) {
        return Ok(Transformed::yes(Forget::all(node)));
    }
    let inputs = node.children();
    let varying = varying(&node, inputs.len());
    let mut any = false;
    let inputs = inputs.into_iter().zip(varying).map(|(input, varies)| {
        let known = input.equivalence_properties();
        let loses_equations = node.is::<AggregateExec>() && !known.eq_group().is_empty();
        let hides = varies && (loses_equations || !known.constants().is_empty());
        any |= hides;
        if hides { Forget::all(Arc::clone(input)) } else { Arc::clone(input) }
    });
    let inputs: Vec<_> = inputs.collect();
    if !any {
        return Ok(Transformed::no(node));
    }
    let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    node.replace_children(inputs, options).map(Transformed::yes)
}

fn hide_dependent_keys(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some([call, ..]) = find_window_calls(node.as_ref()) else { return Ok(Transformed::no(node)) };
    let keys = call.partition_by().iter().chain(call.order_by().iter().map(|key| &key.expr));
    let columns: HashSet<Column> = keys.flat_map(collect_columns).collect();
    let is_key =
        |expr: &&Arc<dyn PhysicalExpr>| expr.downcast_ref().is_some_and(|column: &Column| columns.contains(column));
    let input = Arc::clone(node.children()[0]);
    // DataFusion does recognize a single plain key by an equal column.
    let has_plain_keys = call.partition_by().iter().all(|key| key.is::<Column>());
    let harmless_count = usize::from(has_plain_keys);
    let known = input.equivalence_properties();
    let has_equal_keys = known.eq_group().iter().any(|equal| equal.iter().filter(is_key).count() > harmless_count);
    let may_have_unique_key = call.partition_by().len() > 1 && !known.constraints().is_empty();
    if !has_equal_keys && !may_have_unique_key {
        return Ok(Transformed::no(node));
    }
    let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    node.replace_children(vec![Forget::all(input)], options).map(Transformed::yes)
}

/// Whether a node takes an expression for equal to one of its own parts.
fn has_circular_equation(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.equivalence_properties().eq_group().iter().any(|equal| {
        let mut operands = equal.iter().flat_map(|expr| expr.children());
        operands.any(|operand| operand.exists(|part| Ok(equal.contains(part))).unwrap_or_default())
    })
}

/// For each input, whether its constant columns vary in the output.
fn varying(node: &Arc<dyn ExecutionPlan>, inputs: usize) -> Vec<bool> {
    if node.is::<UnionExec>() || node.is::<InterleaveExec>() {
        let constants = node.equivalence_properties().constants();
        return vec![constants.iter().any(|found| found.across_partitions == AcrossPartitions::Heterogeneous); inputs];
    }
    if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        return vec![!groups.group_expr().is_single()];
    }
    match join_type(node) {
        Some(JoinType::Left) => vec![false, true],
        Some(JoinType::Right) => vec![true, false],
        Some(JoinType::Full) => vec![true, true],
        _ => vec![false; inputs],
    }
}

/// The ordering of a window's input, if the window claims that its own results are sorted and they can be NULL.
fn order_below(node: &Arc<dyn ExecutionPlan>) -> Option<EquivalenceProperties> {
    let calls = find_window_calls(node.as_ref())?;
    let [input] = node.children().try_into().ok()?;
    let (schema, own) = (node.schema(), input.schema().fields().len());
    let may_begin_with_null = |sort: &PhysicalSortExpr| {
        let column = sort.expr.downcast_ref::<Column>();
        column.is_some_and(|column| column.index() >= own && schema.field(column.index()).is_nullable())
    };
    // Within partitions, the claim appears only after the sort for them has been added.
    let claims = calls.iter().any(is_taken_for_monotonic)
        || node.equivalence_properties().oeq_class().iter().flatten().any(may_begin_with_null);
    claims.then(|| {
        let orderings = input.equivalence_properties().oeq_class().iter().cloned();
        EquivalenceProperties::new_with_orderings(Arc::clone(&schema), orderings)
    })
}

fn is_taken_for_monotonic(call: &Arc<dyn WindowExpr>) -> bool {
    let growing = call.as_any().downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
    let sliding = call.as_any().downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr);
    let is_whole_partition = growing.is_some() && call.get_window_frame().end_bound.is_unbounded();
    !is_whole_partition
        && growing.or(sliding).is_some_and(|call| call.set_monotonicity() != SetMonotonicity::NotMonotonic)
}

/// The functions of a window operator. `None` for any other operator.
pub(crate) fn find_window_calls(node: &dyn ExecutionPlan) -> Option<&[Arc<dyn WindowExpr>]> {
    let whole = node.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr);
    whole.or_else(|| node.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr))
}

fn join_type(node: &Arc<dyn ExecutionPlan>) -> Option<JoinType> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return Some(*join.join_type());
    }
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        return Some(*join.join_type());
    }
    node.downcast_ref::<SortMergeJoinExec>().map(SortMergeJoinExec::join_type)
}

/// Passes its rows on with fewer known properties.
#[derive(Debug)]
pub(crate) struct Forget(Arc<dyn ExecutionPlan>, Arc<PlanProperties>);

impl Forget {
    pub(crate) fn over(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        match order_below(&input) {
            Some(known) => Self::but(input, known),
            None => Self::all(input),
        }
    }

    fn all(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        let nothing = EquivalenceProperties::new(input.schema());
        Self::but(input, nothing)
    }

    fn but(input: Arc<dyn ExecutionPlan>, known: EquivalenceProperties) -> Arc<dyn ExecutionPlan> {
        let properties = PlanProperties::clone(input.properties()).with_eq_properties(known);
        Arc::new(Self(input, Arc::new(properties)))
    }
}

display_as_name!(Forget);

impl ExecutionPlan for Forget {
    operator_methods!(name("ForgetPropertiesExec"), properties(1), input(0), no_expressions);

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = take_only_input(self.name(), children)?;
        Ok(Self::over(input))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.0.execute(partition, context)
    }
}
