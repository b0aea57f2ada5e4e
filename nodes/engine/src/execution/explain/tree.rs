//! Draws plans as trees whose lines fit a terminal.

use std::fmt;

use datafusion::{
    logical_expr::LogicalPlan,
    physical_plan::{DisplayFormatType, ExecutionPlan},
};
use greylag_protocol::explain::{WIDTH_MAX, wrap_text};

/// Levels that are indented. Deeper ones start at the left again, with their level as a number.
const LEVELS_MAX: usize = 24;

pub(super) fn draw_logical(plan: &LogicalPlan) -> String {
    draw(plan, |node| (node.display().to_string(), node.inputs()))
}

/// `measure` gives a line to show below an operator.
pub(super) fn draw_operators(
    plan: &dyn ExecutionPlan,
    measure: impl Fn(&dyn ExecutionPlan) -> Option<String>,
) -> String {
    draw(skip_plumbing(plan), |node| {
        let label = fmt::from_fn(|f| node.fmt_as(DisplayFormatType::Default, f)).to_string();
        let label = measure(node).map_or(label.clone(), |figures| format!("{label}\n{figures}"));
        (label, node.children().into_iter().map(|child| skip_plumbing(child.as_ref())).collect())
    })
}

/// Skips operators that only yield to the scheduler.
fn skip_plumbing(mut node: &dyn ExecutionPlan) -> &dyn ExecutionPlan {
    while let (&[child], "CooperativeExec" | "BuildSideExec") = (&node.children()[..], node.name()) {
        node = child.as_ref();
    }
    node
}

/// `describe` returns the text and the children of a node.
fn draw<Node>(root: Node, describe: impl Fn(Node) -> (String, Vec<Node>)) -> String {
    let mut lines = Vec::new();
    // Each with its level, what stands before its first line, and what stands before the others.
    let mut open = vec![(root, 0, String::new(), String::new())];
    while let Some((node, level, mut first, mut rest)) = open.pop() {
        let (mut label, children) = describe(node);
        if level > 0 && level % LEVELS_MAX == 0 {
            (label, first, rest) = (format!("(level {level}) {label}"), String::new(), String::new());
        }
        let below = format!("{rest}{}   ", if children.is_empty() { ' ' } else { '│' });
        for (at, line) in wrap_text(&label, WIDTH_MAX - below.chars().count()).iter().enumerate() {
            lines.push(format!("{}{line}", if at == 0 { &first } else { &below }));
        }
        for (from_last, child) in children.into_iter().rev().enumerate() {
            let (branch, trunk) = if from_last == 0 { ("└ ", "  ") } else { ("├ ", "│ ") };
            open.push((child, level + 1, format!("{rest}{branch}"), format!("{rest}{trunk}")));
        }
    }
    lines.join("\n")
}
