//! What `EXPLAIN` says about stages, and `EXPLAIN ANALYZE` about their tasks and workers.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use datafusion::{
    common::{Result, human_readable_duration, human_readable_size},
    execution::TaskContext,
    physical_plan::ExecutionPlan,
};
use greylag_ports::{planner::EdgeDirectory, worker::TaskFigures};
use greylag_protocol::NodeId;

use super::{Line, tree};
use crate::execution::{
    distributed::staged::{StageOutline, StagedExec},
    operators::list_operators,
};

/// A line for each stage that a run would have now, with the node of each task.
pub(super) async fn describe_stages(
    root: &Arc<dyn ExecutionPlan>,
    edges: &Arc<dyn EdgeDirectory>,
    context: &TaskContext,
) -> Result<Vec<Line>> {
    let (mut stages, numbered) = (Vec::new(), AtomicUsize::new(0));
    let all: Vec<_> = list_operators(root).filter_map(|node| node.downcast_ref::<StagedExec>()).collect();
    for staged in all {
        stages.extend(staged.outline(Arc::clone(edges), context, &numbered).await?);
    }
    stages.sort_by_key(|stage| stage.number);
    let describe = |StageOutline { number, operators, nodes }| {
        let text = format!("tasks={}\n{}", nodes.len(), tree::draw_operators(operators.as_ref(), |_| None));
        Line { node: Some(write_nodes(nodes)), ..Line::of_plan(&format!("stage {number}"), text) }
    };
    Ok(stages.into_iter().map(describe).collect())
}

/// For each stage its totals with the operators of its busiest task, and a line for each task; then the totals of each
/// worker.
pub(super) fn describe_tasks(mut tasks: Vec<TaskFigures>) -> Vec<Line> {
    tasks.sort_by_key(|task| task.id);
    let line = |name: &str, text, nodes| Line { node: Some(write_nodes(nodes)), ..Line::of_plan(name, text) };
    let mut lines = Vec::new();
    for stage in tasks.chunk_by(|one, other| one.id.stage == other.id.stage) {
        let Some(busiest) = stage.iter().max_by_key(|task| task.compute) else { continue };
        let operators = busiest.operators.as_deref().unwrap_or_default();
        let text = format!("tasks={}, {}\ntask {}:\n{operators}", stage.len(), write_totals(stage), busiest.id.task);
        lines.push(line(&format!("stage {}", busiest.id.stage), text, stage.iter().map(|task| task.node).collect()));
        lines.extend(stage.iter().map(|task| line(&task.id.to_string(), write_totals([task]), vec![task.node])));
    }
    let mut workers: BTreeMap<NodeId, Vec<&TaskFigures>> = BTreeMap::new();
    tasks.iter().for_each(|task| workers.entry(task.node).or_default().push(task));
    let describe = |(node, own): (NodeId, Vec<_>)| {
        line("worker", format!("tasks={}, {}", own.len(), write_totals(own)), vec![node])
    };
    lines.extend(workers.into_iter().map(describe));
    lines
}

fn write_nodes(nodes: Vec<NodeId>) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn write_totals<'a>(tasks: impl IntoIterator<Item = &'a TaskFigures>) -> String {
    let (mut rows, mut bytes, mut compute, mut spilled) = (0, 0, Duration::ZERO, 0);
    for task in tasks {
        (rows, bytes, compute, spilled) =
            (rows + task.rows, bytes + task.bytes, compute + task.compute, spilled + task.spilled_bytes);
    }
    let (bytes, compute) = (human_readable_size(bytes as usize), human_readable_duration(compute.as_nanos() as u64));
    let text = format!("output_rows={rows}, output_bytes={bytes}, elapsed_compute={compute}");
    if spilled == 0 { text } else { format!("{text}, spilled_bytes={}", human_readable_size(spilled as usize)) }
}
