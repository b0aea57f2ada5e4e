//! A nested loop join whose first input does not fit into memory runs that input again and spills it. Operators that
//! have run once then panic or lose rows, and with several partitions each one returns the rows that it has not matched
//! itself. The second run therefore gets new operators, or is refused where it could return other rows.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use datafusion::{
    common::{
        JoinType, Result, resources_err,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, ReplaceChildrenOptions,
        execution_plan::reset_plan_states, joins::NestedLoopJoinExec,
    },
};

use crate::{display_as_name, operator::take_only_input, operator_methods};

/// Operators that tighten a dynamic filter of a file scan while they run. A reset does not loosen it.
const FILTERING: [&str; 2] = ["AggregateExec", "SortExec(TopK)"];

pub(crate) fn guard_build_sides(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() else { return Ok(Transformed::no(node)) };
        let build_side = BuildSideExec::wrap_input(Arc::clone(join.left()), can_spill(join)?);
        let children = vec![build_side, Arc::clone(join.right())];
        let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        Arc::clone(&node).replace_children(children, options).map(Transformed::yes)
    })
    .data()
}

fn can_spill(join: &NestedLoopJoinExec) -> Result<bool> {
    use JoinType::{Full, Left, LeftAnti, LeftMark, LeftSemi};
    let tracks_matches = matches!(join.join_type(), Left | LeftSemi | LeftAnti | LeftMark | Full);
    let is_partitioned = join.right().output_partitioning().partition_count() > 1;
    let has_operator = |names: &[&str]| join.left().exists(|node| Ok(names.contains(&node.name())));
    let has_stale_filter = has_operator(&FILTERING)? && has_operator(&["DataSourceExec", "KeyedScanExec"])?;
    Ok(!(tracks_matches && is_partitioned || has_stale_filter))
}

/// Tasks on workers run once.
fn is_from_tasks(operator: &str) -> bool {
    operator.starts_with("Network") || operator == "StagedExec"
}

#[derive(Debug)]
struct BuildSideExec {
    input: Arc<dyn ExecutionPlan>,
    can_spill: bool,
    has_run: AtomicBool,
}

impl BuildSideExec {
    fn wrap_input(input: Arc<dyn ExecutionPlan>, can_spill: bool) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { input, can_spill, has_run: AtomicBool::new(false) })
    }
}

display_as_name!(BuildSideExec);

impl ExecutionPlan for BuildSideExec {
    operator_methods!(name("BuildSideExec"), properties_from(input), input(input), no_expressions);

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = take_only_input(self.name(), children)?;
        Ok(Self::wrap_input(input, self.can_spill))
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Self::wrap_input(Arc::clone(&self.input), self.can_spill))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        match (self.has_run.swap(true, Ordering::Relaxed), self.can_spill) {
            (false, _) => self.input.execute(partition, context),
            (true, true) if !self.input.exists(|node| Ok(is_from_tasks(node.name())))? => {
                reset_plan_states(Arc::clone(&self.input))?.execute(partition, context)
            }
            (true, _) => resources_err!("one side of a join without an equality does not fit into memory"),
        }
    }
}
