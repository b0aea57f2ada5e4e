//! Draws plans as trees whose lines fit a terminal.

use std::fmt;

use datafusion::{
    logical_expr::LogicalPlan,
    physical_plan::{DisplayFormatType, ExecutionPlan, empty::EmptyExec},
};
use greylag_protocol::{
    explain::{WIDTH_MAX, wrap_text},
    messages::edge::TablePart,
};

use crate::{
    execution::{distributed::ISOLATING, operators::find_only_scan},
    pushdown::scan::find_scan,
};

/// Levels that are indented. Deeper ones start at the left again, with their level as a number.
const LEVELS_MAX: usize = 24;
const PARTS_SHOWN_MAX: usize = 4;

pub(super) fn draw_logical(plan: &LogicalPlan) -> String {
    draw(plan, |node| {
        let first_leaf = std::iter::successors(Some(node), |node| node.inputs().first().copied()).last();
        let parts =
            first_leaf.filter(|_| matches!(node, LogicalPlan::Union(_))).and_then(find_scan).and_then(|scan| scan.part);
        fold_parts(node.display().to_string(), node.inputs(), parts)
    })
}

/// `measure` gives a line to show below an operator.
pub(super) fn draw_operators(
    plan: &dyn ExecutionPlan,
    measure: impl Fn(&dyn ExecutionPlan) -> Option<String>,
) -> String {
    draw(skip_plumbing(plan), |node| {
        let label = fmt::from_fn(|f| node.fmt_as(DisplayFormatType::Default, f)).to_string();
        let label = measure(node).map_or(label.clone(), |figures| format!("{label}\n{figures}"));
        let mut inputs: Vec<_> = node.children().into_iter().map(|child| skip_plumbing(child.as_ref())).collect();
        // They stand for the inputs of other tasks.
        inputs.retain(|input| node.name() != ISOLATING || !input.is::<EmptyExec>());
        let parts = node
            .children()
            .first()
            .filter(|_| node.name().ends_with("UnionExec"))
            .and_then(|input| find_only_scan(input)?.part);
        fold_parts(label, inputs, parts)
    })
}

/// Leaves out most inputs of a union that has nothing but many parts of one table.
fn fold_parts<Node>(label: String, mut inputs: Vec<Node>, first: Option<TablePart>) -> (String, Vec<Node>) {
    if inputs.len() <= PARTS_SHOWN_MAX || first.is_none_or(|part| part.count as usize != inputs.len()) {
        return (label, inputs);
    }
    let label = format!("{label} (the first of {} parts is shown)", inputs.len());
    inputs.truncate(1);
    (label, inputs)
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
