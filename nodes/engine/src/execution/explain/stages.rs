//! What `EXPLAIN` says about stages, and `EXPLAIN ANALYZE` about their tasks and workers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use datafusion::{
    common::{Result, human_readable_duration, human_readable_size},
    execution::TaskContext,
    physical_plan::ExecutionPlan,
};
use greylag_ports::{planner::EdgeDirectory, worker::TaskFigures};
use greylag_protocol::{NodeId, messages::observed::RepeatedTask};

use super::{Line, tree};
use crate::execution::{
    distributed::staged::{StageOutline, StagedExec},
    operators::list_operators,
};

/// A line for each stage that a run would have now, with the nodes of its tasks.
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
    let describe = |StageOutline { number, operators, nodes, keeps_output }| {
        let output = if keeps_output { ", output=kept" } else { "" };
        let text = format!("tasks={}{output}\n{}", nodes.len(), tree::draw_operators(operators.as_ref(), |_| None));
        Line { node: Some(write_nodes(nodes)), ..Line::of_plan(&format!("stage {number}"), text) }
    };
    Ok(stages.into_iter().map(describe).collect())
}

/// For each stage its totals with the operators of its busiest task, and a line for each task; then the stages that
/// were adapted, the tasks that ran again, and the totals of each worker.
pub(super) fn describe_tasks(
    mut tasks: Vec<TaskFigures>,
    repeated: Vec<RepeatedTask>,
    adapted: Vec<(u32, String)>,
) -> Vec<Line> {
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
    for (stage, how) in adapted {
        lines.push(Line::of_plan("adapted stage", format!("stage={stage}: {how}")));
    }
    for RepeatedTask { stage, task, node, cause, former_node, .. } in repeated {
        let former = former_node.map(|node| format!(", former_node={node}")).unwrap_or_default();
        lines.push(line("repeated task", format!("stage={stage}, task={task}, cause={cause}{former}"), vec![node]));
    }
    let mut workers: BTreeMap<NodeId, Vec<&TaskFigures>> = BTreeMap::new();
    tasks.iter().for_each(|task| workers.entry(task.node).or_default().push(task));
    let describe = |(node, own): (NodeId, Vec<_>)| {
        line("worker", format!("tasks={}, {}", own.len(), write_totals(own)), vec![node])
    };
    lines.extend(workers.into_iter().map(describe));
    lines
}

/// Names each node once, in the order of their first tasks.
fn write_nodes(mut nodes: Vec<NodeId>) -> String {
    let mut seen = BTreeSet::new();
    nodes.retain(|node| seen.insert(*node));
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
