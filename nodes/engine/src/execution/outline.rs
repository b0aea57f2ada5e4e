//! The outline of a plan, which the history keeps: its operators without their expressions, so that it has no value of
//! the statement and can be shown to administrators. Every statement gets one, so it must be cheap.

use std::{fmt::Write, sync::Arc};

use datafusion::physical_plan::{ExecutionPlan, aggregates::AggregateExec, joins::HashJoinExec};

use super::{edge_scan::EdgeScanExec, operators::list_inputs};

/// Size after which the rest is left out, bytes.
const BYTES_MAX: usize = 8 << 10;
/// Operators that only move rows between threads, or compute columns.
const LEFT_OUT: [&str; 8] = [
    "BuildSideExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "ProjectionExec",
    "RepartitionExec",
    "SortPreservingMergeExec",
    "ViewTextsExec",
    "WriteTextsExec",
];

/// One line for each operator, indented by two blanks for each level.
pub(super) fn write_outline(root: &Arc<dyn ExecutionPlan>) -> Arc<str> {
    let (mut text, mut open) = (String::with_capacity(64), vec![(root, 0)]);
    while let Some((node, level)) = open.pop() {
        if text.len() > BYTES_MAX {
            text.push_str("(more)\n");
            break;
        }
        let inputs = list_inputs(node);
        let is_shown = inputs.len() != 1 || !LEFT_OUT.contains(&node.name());
        if is_shown {
            text.extend(std::iter::repeat_n("  ", level).chain([node.name()]));
            // Writing to a text cannot fail.
            let _ = write_detail(&mut text, node);
            text.push('\n');
        }
        open.extend(inputs.into_iter().rev().map(|input| (input, level + usize::from(is_shown))));
    }
    text.trim_end().into()
}

fn write_detail(text: &mut String, node: &Arc<dyn ExecutionPlan>) -> std::fmt::Result {
    if let Some(leaf) = node.downcast_ref::<EdgeScanExec>() {
        write!(text, ": subquery={} source={}", leaf.scan().ordinal, leaf.scan().source)
    } else if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        write!(text, ": join_type={}", join.join_type())
    } else if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        write!(text, ": mode={:?}", aggregate.mode())
    } else {
        Ok(())
    }
}
