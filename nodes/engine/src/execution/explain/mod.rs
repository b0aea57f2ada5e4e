//! `EXPLAIN`: the plan, the operators, and for each sub-query the source, the nodes that would serve it, the exact SQL
//! and what happens if an edge is lost in the middle of it. With `ANALYZE` the statement is run, its rows are dropped,
//! and the operators carry what they measured.

pub(crate) mod analyze;
mod stages;
mod tree;

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::physical_plan::{ExecutionPlan, displayable};
use greylag_ports::{
    VisibleMetrics,
    planner::{EdgeDirectory, Estimate, ExecutablePlan, Grant, PlanRequest, SubqueryPlan},
};
use greylag_protocol::{
    MeshError, Result, SourceName,
    explain::{MARK, WIDTH_MAX, wrap_sql, wrap_text, write_lines},
    messages::control::TableName,
    obligation::NoticeMode,
    schema::TableSchema,
    statement::Delivery,
    step::Step,
};

use super::{
    edge_scan::EdgeScanExec,
    operators::list_inputs,
    plan::{Executable, FixedPlan, QueryPlan},
    shared_scans, snapshots,
};
use crate::{error::mesh_error, sql::statement::Layout, thresholds::LARGE_ROWS_MIN};

/// What happens to a sub-query whose rows are all held back until they have come.
const RULE_HELD: &str = "R0, R1, R4";
/// What happens to one whose rows are used as they come, once they are more than the gate's window.
const RULE_USED: &str = "R0, R3, R4, R5";

/// The same, in the order of a key that the source can go on after.
const RULE_KEYED: &str = "R0, R2, R3, R4, R5";

/// One row of the answer.
#[derive(Clone)]
struct Line {
    plan_type: String,
    plan: String,
    source: Option<String>,
    node: Option<String>,
    restart_rule: Option<&'static str>,
}

impl Line {
    fn of_plan(plan_type: &str, plan: String) -> Self {
        Self { plan_type: plan_type.into(), plan, source: None, node: None, restart_rule: None }
    }
}

/// The answer's columns.
pub(crate) fn choose_schema(layout: Layout) -> SchemaRef {
    if layout.is_one_column {
        Arc::new(Schema::new(vec![Field::new("QUERY PLAN", DataType::Utf8, false)]))
    } else {
        schema()
    }
}

fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        Field::new("plan_type", DataType::Utf8, false),
        Field::new("plan", DataType::Utf8, false).with_metadata([(MARK.0.to_owned(), MARK.1.to_owned())].into()),
        Field::new("source", DataType::Utf8, true),
        Field::new("node", DataType::Utf8, true),
        Field::new("restart_rule", DataType::Utf8, true),
    ]))
}

/// Everything about a plan that has not been run.
pub(crate) async fn explain(
    plan: &Arc<QueryPlan>,
    parameters: SchemaRef,
    request: &PlanRequest,
    layout: Layout,
) -> Result<FixedPlan> {
    let (edges, delivery) = (request.edges.as_ref(), request.options.delivery);
    let operators = plan.operators().await.map_err(mesh_error)?;
    let stages = stages::describe_stages(&operators.root, &request.edges, &plan.make_context(&operators)).await;
    let physical = operators.root;
    let (logical, operators) = if layout.is_verbose {
        (plan.logical().display_indent_schema().to_string(), displayable(physical.as_ref()).indent(true).to_string())
    } else {
        (tree::draw_logical(plan.logical()), tree::draw_operators(physical.as_ref(), |_| None))
    };
    let mut lines = vec![Line::of_plan("logical_plan", logical), Line::of_plan("physical_plan", operators)];
    lines.extend(stages.map_err(mesh_error)?);
    let subqueries = Executable(Arc::clone(plan)).subqueries();
    lines.extend(subquery_lines(&plan.file_sources, &subqueries, edges, delivery));
    lines.extend(list_stored_views(plan));
    lines.extend(shared_scans::reported(plan.same_rows()).into_iter().map(|text| Line::of_plan("same rows", text)));
    lines.extend(advice(&physical));
    lines.extend(plan.largest_source().map(|source| {
        let text = format!("runs at a coordinator that has an edge of `{source}`, its largest source, if one has room");
        Line { source: Some(source.to_string()), ..Line::of_plan("coordinator", text) }
    }));
    lines.extend(step_lines(request, &subqueries));
    Ok(FixedPlan { answer: lay_out(lines, layout)?, parameters, cost: plan.get_cost() })
}

fn list_stored_views(plan: &QueryPlan) -> impl Iterator<Item = Line> {
    plan.stored_views.iter().map(|text| Line::of_plan("stored view", text.clone()))
}

/// Says which large tables are read whole for a join, and what would help.
fn advice(plan: &Arc<dyn ExecutionPlan>) -> Vec<Line> {
    let (mut lines, mut open) = (Vec::new(), vec![(plan, false)]);
    while let Some((node, is_joined)) = open.pop() {
        if let Some(scan) = node.downcast_ref::<EdgeScanExec>() {
            let scan = scan.scan();
            // The first part stands for the whole table.
            let parts = scan.part.map_or(1, |part| if part.index == 0 { part.count as usize } else { 0 });
            let rows = scan.rows.map(|rows| rows.saturating_mul(parts));
            let rows = rows.filter(|rows| *rows >= LARGE_ROWS_MIN && is_joined && !scan.query.selects());
            if let Some(rows) = rows {
                let text = format!(
                    "about {rows} rows of the table of sub-query {} are read for a join, because the statement has no \
                     condition on its columns. Fewer are read if the other side of the join has few keys, or with a \
                     condition here",
                    scan.ordinal
                );
                lines.push(Line { source: Some(scan.source.to_string()), ..Line::of_plan("advice", text) });
            }
        }
        let is_joined = is_joined || node.name().contains("Join");
        open.extend(list_inputs(node).into_iter().map(|child| (child, is_joined)));
    }
    lines
}

/// The request over tables of unknown size, for those of which its principal may not see all. A plan tells how large
/// its tables are: which side of a join is built depends on it.
pub(crate) fn without_sizes(request: &PlanRequest) -> PlanRequest {
    let mut catalog = (*request.catalog).clone();
    let restricted = request.grant.obligations().iter().map(|obligation| &obligation.table);
    let behind_views = request.catalog.views.values().flat_map(|view| &view.query.tables);
    let with_roles = request.grant.table_roles().iter().map(|(table, _)| table);
    for TableName { source, schema, table } in restricted.chain(behind_views).chain(with_roles) {
        let source = SourceName::new(source.clone()).ok().and_then(|source| catalog.sources.get_mut(&source));
        let Some(source) = source.map(Arc::make_mut) else { continue };
        source.tables.iter_mut().filter(|found| found.schema == *schema && found.name == *table).for_each(forget_sizes);
    }
    for stored in &mut catalog.stored.offered {
        Arc::make_mut(&mut Arc::make_mut(stored).storage).tables.iter_mut().for_each(forget_sizes);
    }
    PlanRequest { catalog: Arc::new(catalog), ..request.clone() }
}

fn forget_sizes(table: &mut TableSchema) {
    (table.rows, table.bytes) = (None, None);
    for native in &mut table.native {
        (native.distinct, native.range, native.nulls) = (None, None, None);
    }
}

fn subquery_lines(
    file_sources: &[SourceName],
    subqueries: &[SubqueryPlan],
    edges: &dyn EdgeDirectory,
    delivery: Delivery,
) -> Vec<Line> {
    let lines = subqueries.iter().map(|subquery| {
        let nodes: Vec<String> = edges.edges(&subquery.source).iter().map(ToString::to_string).collect();
        let held = subquery.blocks_consumer || delivery == Delivery::Spooled;
        Line {
            plan_type: format!("subquery {}", subquery.ordinal),
            plan: subquery.text(),
            source: Some(subquery.source.to_string()),
            node: (!nodes.is_empty()).then(|| nodes.join(", ")),
            restart_rule: Some(match (held, &subquery.keyset) {
                (true, _) => RULE_HELD,
                (false, Some(_)) => RULE_KEYED,
                (false, None) => RULE_USED,
            }),
        }
    });
    let snapshots = snapshots::reported(subqueries, file_sources)
        .into_iter()
        .map(|(source, text)| Line { source: Some(source.to_string()), ..Line::of_plan("snapshot", text) });
    lines.chain(snapshots).collect()
}

/// A line for each step of the statement's life, in the order of their numbers: what the coordinator says of its own,
/// and here what the decision asks of the plan. None where no coordinator stands behind it.
fn step_lines(request: &PlanRequest, subqueries: &[SubqueryPlan]) -> Vec<Line> {
    if request.steps.is_empty() {
        return Vec::new();
    }
    let mut reported: Vec<(Step, String)> = request.steps.clone();
    reported.push((Step::Decision, decision(&request.grant)));
    let obligations = request.grant.obligations();
    let filters = obligations.iter().filter_map(|o| Some(format!("{}: {}", o.table, o.filter.as_ref()?)));
    reported.push((Step::RowFilters, listed(filters)));
    let masks = obligations.iter().flat_map(|o| o.masks.iter().map(move |mask| (&o.table, mask)));
    let masks = masks.map(|(table, mask)| format!("{}: {mask}", table.column(&mask.column)));
    reported.push((Step::Masks, listed(masks)));
    reported.push((Step::Cost, cost(&request.grant, subqueries)));
    reported.sort_by_key(|(step, _)| step.number());
    let line = |(step, text): (Step, String)| {
        let number = step.number().map(|n| format!("{n} ")).unwrap_or_default();
        Line::of_plan(&format!("step {number}{}", step.name()), text)
    };
    reported.into_iter().map(line).collect()
}

fn listed(all: impl Iterator<Item = String>) -> String {
    let all: Vec<String> = all.collect();
    if all.is_empty() { "none".to_owned() } else { all.join("; ") }
}

fn decision(grant: &Grant) -> String {
    let reasons = grant.reasons();
    let by: Vec<String> = reasons.decided_by.iter().map(ToString::to_string).collect();
    let policies = if reasons.policies.is_empty() { "none".to_owned() } else { reasons.policies.join(", ") };
    let mut text = format!("permit at epoch {} by {}; policies: {policies}", grant.epoch(), by.join(", "));
    for notice in reasons.notices.iter().filter(|notice| notice.mode == NoticeMode::Warn) {
        text.push_str(&format!("; warning of {}: {}", notice.policies.join(", "), notice.change));
    }
    text
}

/// How much is in a table is for those to know who may see all of it.
fn cost(grant: &Grant, subqueries: &[SubqueryPlan]) -> String {
    if grant.visible_metrics() < VisibleMetrics::All {
        return "not told: policies keep rows or values back".to_owned();
    }
    let known: Vec<Estimate> = subqueries.iter().filter_map(|s| s.estimate).collect();
    let (rows, bytes) = known
        .iter()
        .fold((0u64, 0u64), |(rows, bytes), e| (rows.saturating_add(e.rows), bytes.saturating_add(e.bytes)));
    let unknown = subqueries.len() - known.len();
    let rest =
        if unknown > 0 { format!(", and {unknown} sub-queries of which nothing is known") } else { String::new() };
    format!("about {rows} rows, {bytes} bytes in {} sub-queries{rest}", known.len())
}

fn lay_out(mut lines: Vec<Line>, layout: Layout) -> Result<RecordBatch> {
    for line in lines.iter_mut().filter(|_| !layout.is_verbose) {
        line.plan = match line.restart_rule {
            Some(_) => wrap_sql(&line.plan, WIDTH_MAX).join("\n"),
            None => wrap_text(&line.plan, WIDTH_MAX).join("\n"),
        };
    }
    let answer = table(&lines)?;
    if !layout.is_one_column {
        return Ok(answer);
    }
    RecordBatch::try_new(choose_schema(layout), vec![Arc::new(StringArray::from(write_lines(&answer)))])
        .map_err(|error| MeshError::internal(format!("an explanation cannot be put together: {error}")))
}

fn table(lines: &[Line]) -> Result<RecordBatch> {
    let needed = |text: fn(&Line) -> &str| -> ArrayRef {
        Arc::new(lines.iter().map(|l| Some(text(l))).collect::<StringArray>())
    };
    let optional =
        |text: fn(&Line) -> Option<&str>| -> ArrayRef { Arc::new(lines.iter().map(text).collect::<StringArray>()) };
    let columns = vec![
        needed(|line| &line.plan_type),
        needed(|line| &line.plan),
        optional(|line| line.source.as_deref()),
        optional(|line| line.node.as_deref()),
        optional(|line| line.restart_rule),
    ];
    RecordBatch::try_new(schema(), columns)
        .map_err(|error| MeshError::internal(format!("an explanation cannot be put together: {error}")))
}
