//! Keeps conditions that could fail away from hidden rows. An error reveals something about the row that caused it, and
//! DataFusion pushes a statement's conditions down to the scan, next to the row filter, where they are evaluated for
//! every row.
//!
//! Each row filter has a guard above it, which no condition passes while the plan is optimised. If then nothing in the
//! whole plan could fail where it may be moved, the guards become passable, and everything that the sources support is
//! pushed down. Otherwise the guards stay, also in the physical plan, and only conditions that cannot fail go below
//! them, among them the keys of joins.
//!
//! A condition that passes is sent to a source only together with the whole row filter (`pushdown::rule`). Otherwise a
//! source that cannot check the filter would send the hidden rows that match the statement's condition, and their
//! number would show in the statement's cost and duration.
//!
//! The guard above a shared view is sealed: nothing passes it, not even the keys of a join.
//!
//! INVARIANT: a condition that could fail is evaluated only for rows that have passed the row filter. Which rows a
//! source sends depends on a hidden row only if it sends all rows.

use std::{cmp::Ordering, fmt, hash::Hash, sync::Arc};

use arrow::datatypes::DataType;
use async_trait::async_trait;
use datafusion::{
    catalog::Session,
    common::{
        DFSchema, DFSchemaRef, Result, Statistics, internal_err,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{
        Expr, ExprSchemable, Extension, Filter, LogicalPlan, Operator, Projection, UserDefinedLogicalNode,
        UserDefinedLogicalNodeCore,
        physical_planning_context::PhysicalPlanningContext,
        utils::{conjunction, split_conjunction_owned},
    },
    physical_plan::{
        ExecutionPlan,
        statistics::{ChildStats, StatisticsArgs},
    },
    physical_planner::{ExtensionPlanner, PhysicalPlanner},
};

use super::mask::is_ours;
use crate::{analyzer::logical_types, display_as_name, operator_methods, trees::rewriter};

/// Placed above a row filter.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct GuardNode {
    input: LogicalPlan,
    /// Whether conditions may go below, to a source that checks the row filter as well. The push-down removes such a
    /// guard.
    passable: bool,
    is_sealed: bool,
}

impl PartialOrd for GuardNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input)
    }
}

impl GuardNode {
    pub(super) fn over(input: LogicalPlan) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(Self { input, passable: false, is_sealed: false }) })
    }

    fn passable_over(input: LogicalPlan) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(Self { input, passable: true, is_sealed: false }) })
    }

    /// The guard of a row filter.
    fn of(plan: &LogicalPlan) -> Option<&Self> {
        match plan {
            LogicalPlan::Extension(extension) => {
                extension.node.as_any().downcast_ref::<Self>().filter(|guard| !guard.is_sealed)
            }
            _ => None,
        }
    }
}

impl UserDefinedLogicalNodeCore for GuardNode {
    fn name(&self) -> &str {
        "Guard"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    // The default of `prevent_predicate_push_down_columns` is all columns, so no condition passes.

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Guard")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        match (inputs.pop(), inputs.is_empty()) {
            (Some(input), true) => Ok(Self { input, passable: self.passable, is_sealed: self.is_sealed }),
            _ => internal_err!("a guard has one input"),
        }
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }
}

/// Keeps all conditions out of a plan.
pub(crate) fn seal(input: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(GuardNode { input, passable: false, is_sealed: true }) })
}

/// Puts a guard above a row filter.
pub(crate) fn add_guard(input: LogicalPlan) -> LogicalPlan {
    GuardNode::over(input)
}

/// The input of a row filter's guard.
pub(crate) fn find_guarded(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    GuardNode::of(plan).map(|guard| &guard.input)
}

/// The input of a passable guard.
pub(crate) fn passable(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    GuardNode::of(plan).filter(|guard| guard.passable).map(|guard| &guard.input)
}

/// Makes the guards of an optimised plan passable, or moves only conditions below them that cannot fail.
pub(crate) fn lower(plan: LogicalPlan) -> Result<LogicalPlan> {
    let (mut guarded, mut fallible) = (false, false);
    plan.apply_with_subqueries(|node| {
        guarded |= GuardNode::of(node).is_some();
        fallible |= has_fallible_condition(node);
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !guarded {
        return Ok(plan);
    }
    let lowered = plan.transform_up_with_subqueries(|node| {
        if let Some(guard) = GuardNode::of(&node) {
            // Also below a guard that stays, the push-down must learn whether the source checks the row filter.
            let inner = GuardNode::passable_over(guard.input.clone());
            return Ok(Transformed::yes(if fallible { GuardNode::over(inner) } else { inner }));
        }
        match node {
            LogicalPlan::Filter(filter) if fallible => through(filter),
            other => Ok(Transformed::no(other)),
        }
    })?;
    Ok(lowered.data)
}

/// Moves the parts of a filter that cannot fail below the guard under it. The optimiser may have put a projection in
/// between, which drops columns or computes common expressions; a condition is then rewritten over the projection's
/// input.
fn through(filter: Filter) -> Result<Transformed<LogicalPlan>> {
    let projection = match filter.input.as_ref() {
        LogicalPlan::Projection(projection) => Some(projection),
        _ => None,
    };
    let under = projection.map_or(&filter.input, |projection| &projection.input);
    let Some(guard) = GuardNode::of(under) else { return Ok(Transformed::no(LogicalPlan::Filter(filter))) };
    let (mut below, mut above) = (Vec::new(), Vec::new());
    for part in split_conjunction_owned(filter.predicate.clone()) {
        let condition = match projection {
            Some(projection) => computed_from(part.clone(), projection)?,
            None => part.clone(),
        };
        if is_total(&condition, guard.input.schema()) { below.push(condition) } else { above.push(part) }
    }
    let Some(below) = conjunction(below) else { return Ok(Transformed::no(LogicalPlan::Filter(filter))) };
    let inner = LogicalPlan::Filter(Filter::try_new(below, Arc::new(guard.input.clone()))?);
    let guarded = GuardNode::over(inner);
    let rows = match projection {
        Some(Projection { expr, schema, .. }) => LogicalPlan::Projection(Projection::try_new_with_schema(
            expr.clone(),
            Arc::new(guarded),
            Arc::clone(schema),
        )?),
        None => guarded,
    };
    Ok(Transformed::yes(match conjunction(above) {
        Some(above) => LogicalPlan::Filter(Filter::try_new(above, Arc::new(rows))?),
        None => rows,
    }))
}

/// Replaces the columns in a condition with the projection's expressions for them.
fn computed_from(condition: Expr, projection: &Projection) -> Result<Expr> {
    let replaced = condition.transform_up(rewriter(&mut |expr| match &expr {
        Expr::Column(column) => {
            let at = projection.schema.index_of_column(column)?;
            Ok(Transformed::yes(projection.expr[at].clone().unalias()))
        }
        _ => Ok(Transformed::no(expr)),
    }))?;
    Ok(replaced.data)
}

/// Whether a node has a condition that could fail. Only conditions can be moved to rows that other conditions exclude:
/// projections and aggregates compute only the rows that reach them.
fn has_fallible_condition(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => !is_total(&filter.predicate, filter.input.schema()),
        LogicalPlan::Join(join) => {
            let (left, right) = (join.left.schema(), join.right.schema());
            let keys_total = join.on.iter().all(|(l, r)| is_total(l, left) && is_total(r, right));
            let joined = left.join(right);
            let filter_total = |filter| joined.as_ref().is_ok_and(|schema| is_total(filter, schema));
            !keys_total || !join.filter.as_ref().is_none_or(filter_total)
        }
        LogicalPlan::TableScan(scan) => !scan.filters.is_empty(),
        _ => false,
    }
}

/// Whether an expression returns a value for every row, here and in every source.
fn is_total(expr: &Expr, schema: &DFSchema) -> bool {
    let mut total = true;
    // The closure returns no errors.
    let walked = expr.apply(|expr| {
        total &= match expr {
            Expr::Column(_)
            | Expr::Literal(..)
            | Expr::Placeholder(_)
            | Expr::Alias(_)
            | Expr::Not(_)
            | Expr::InList(_)
            | Expr::Between(_) => true,
            Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_) | Expr::IsUnknown(_) => true,
            Expr::IsNotTrue(_) | Expr::IsNotFalse(_) | Expr::IsNotUnknown(_) | Expr::Case(_) => true,
            Expr::Like(like) => like.escape_char.is_none() && matches!(*like.pattern, Expr::Literal(..)),
            Expr::BinaryExpr(binary) => matches!(
                binary.op,
                Operator::Eq
                    | Operator::NotEq
                    | Operator::Lt
                    | Operator::LtEq
                    | Operator::Gt
                    | Operator::GtEq
                    | Operator::And
                    | Operator::Or
                    | Operator::IsDistinctFrom
                    | Operator::IsNotDistinctFrom
            ),
            Expr::Cast(cast) => cast.expr.get_type(schema).is_ok_and(|from| widens(&from, cast.field.data_type())),
            Expr::ScalarFunction(call) => is_ours(&call.func) || logical_types::is_total(expr),
            _ => false,
        };
        Ok(if total { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    total && walked.is_ok()
}

/// Whether every value of `from` is also a value of `to`.
fn widens(from: &DataType, to: &DataType) -> bool {
    use DataType::{
        Decimal128, Decimal256, Float32, Float64, Int8, Int16, Int32, Int64, LargeUtf8, UInt8, UInt16, UInt32, UInt64,
        Utf8, Utf8View,
    };
    let digits = |whole: u8, scale: i8| i16::from(whole) - i16::from(scale);
    match (from, to) {
        _ if from == to => true,
        (Int8, Int16 | Int32 | Int64) | (Int16, Int32 | Int64) | (Int32, Int64) => true,
        (UInt8, Int16 | Int32 | Int64 | UInt16 | UInt32 | UInt64) => true,
        (UInt16, Int32 | Int64 | UInt32 | UInt64) | (UInt32, Int64 | UInt64) => true,
        (Int8 | Int16 | Int32 | UInt8 | UInt16 | UInt32 | Float32, Float64) => true,
        (Utf8 | LargeUtf8 | Utf8View, Utf8 | LargeUtf8 | Utf8View) => true,
        (Decimal128(p, s) | Decimal256(p, s), Decimal128(to_p, to_s) | Decimal256(to_p, to_s)) => {
            to_s >= s && digits(*to_p, *to_s) >= digits(*p, *s)
        }
        _ => false,
    }
}

/// Creates the operators for guards that remain in the plan.
pub(crate) struct GuardPlanner;

#[async_trait]
impl ExtensionPlanner for GuardPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(guard) = node.as_any().downcast_ref::<GuardNode>() else { return Ok(None) };
        match inputs {
            [input] => Ok(Some(GuardExec::over(Arc::clone(input), guard.is_sealed))),
            _ => internal_err!("a guard has one input"),
        }
    }
}

/// Passes rows on unchanged. It keeps conditions from being pushed below it, which is the default for an operator.
#[derive(Debug)]
pub(crate) struct GuardExec {
    input: Arc<dyn ExecutionPlan>,
    pub(crate) is_sealed: bool,
}

impl GuardExec {
    pub(crate) fn over(input: Arc<dyn ExecutionPlan>, is_sealed: bool) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { input, is_sealed })
    }
}

display_as_name!(GuardExec);

impl ExecutionPlan for GuardExec {
    operator_methods!(name("GuardExec"), properties_from(input), input(input), no_expressions);

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        match <[_; 1]>::try_from(children) {
            Ok([input]) => Ok(Self::over(input, self.is_sealed)),
            Err(_) => internal_err!("a guard has one input"),
        }
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    /// They decide which side of a join is kept in memory.
    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        inputs.first().cloned().map_or_else(|| internal_err!("a guard has one input"), Ok)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
