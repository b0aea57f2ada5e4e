//! `EXPLAIN ANALYZE`: runs a statement as it would run alone, drops its rows, and tells what was measured.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arrow::datatypes::SchemaRef;
use datafusion::{
    common::{human_readable_duration, human_readable_size},
    physical_plan::{ExecutionPlan, display::DisplayableExecutionPlan},
};
use futures::{TryStreamExt, future, stream};
use greylag_ports::planner::{
    AttemptFigures, ColumnsRead, Cores, EdgeDirectory, ExecutablePlan, SubqueryOpener, SubqueryPlan,
};
use greylag_protocol::{
    Result,
    state::StatementCost,
    statement::{BatchStream, Delivery},
};

use super::{Line, choose_schema, lay_out, list_stored_views, stages::describe_tasks, subquery_lines, tree};
use crate::{
    error::mesh_error,
    execution::{
        edge_scan::EdgeScanExec,
        plan::{Executable, QueryPlan, Started},
    },
    limits::Roomy,
    sql::statement::Layout,
};

pub(crate) struct AnalyzePlan {
    plan: Executable,
    /// The rows about sub-queries, made when the statement was planned.
    subqueries: Vec<Line>,
    layout: Layout,
}

impl AnalyzePlan {
    pub(crate) fn new(plan: Arc<QueryPlan>, edges: &dyn EdgeDirectory, delivery: Delivery, layout: Layout) -> Self {
        let plan = Executable(plan);
        let mut subqueries = subquery_lines(&plan.0.file_sources, &plan.subqueries(), edges, delivery);
        subqueries.extend(list_stored_views(&plan.0));
        Self { subqueries, plan, layout }
    }
}

impl ExecutablePlan for AnalyzePlan {
    fn schema(&self) -> SchemaRef {
        choose_schema(self.layout)
    }

    fn parameters(&self) -> SchemaRef {
        self.plan.parameters()
    }

    fn subqueries(&self) -> Vec<SubqueryPlan> {
        self.plan.subqueries()
    }

    fn bytes(&self) -> usize {
        self.plan.bytes()
    }

    fn reads(&self) -> Option<&[ColumnsRead]> {
        self.plan.reads()
    }

    fn cores(&self) -> Cores {
        // Drawing the answer is too much work for shared threads.
        if self.plan.cores() == Cores::All { Cores::All } else { Cores::One }
    }

    fn get_cost(&self) -> Option<StatementCost> {
        self.plan.get_cost()
    }

    fn can_save_memory(&self) -> bool {
        self.plan.can_save_memory()
    }

    fn keeps_common_tables(&self) -> bool {
        self.plan.keeps_common_tables()
    }

    fn is_distributed(&self) -> bool {
        self.plan.is_distributed()
    }

    fn keeps_stage_output(&self) -> bool {
        self.plan.keeps_stage_output()
    }

    fn execute(&self, opener: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        let (plan, subqueries, layout) = (Arc::clone(&self.plan.0), self.subqueries.clone(), self.layout);
        let measured = stream::once(async move {
            let operators = plan.operators().await.map_err(mesh_error)?;
            let Started { root, rows: batches, dispatch } =
                plan.start(&operators, Arc::clone(&opener), true).map_err(mesh_error)?;
            let rows =
                batches.try_fold(0, |rows, batch| future::ok(rows + batch.num_rows())).await.map_err(mesh_error)?;
            let tasks = match dispatch {
                Some(dispatch) => {
                    let figures = dispatch.dismiss_workers().await?;
                    describe_tasks(figures, dispatch.list_repeated_tasks(), dispatch.list_adapted_stages())
                }
                None => Vec::new(),
            };
            let attempts = opener.list_attempts();
            let operators = match layout.is_verbose {
                true => DisplayableExecutionPlan::with_metrics(root.as_ref()).indent(true).to_string(),
                false => draw_measured(root.as_ref(), &attempts),
            };
            let lines = [Line::of_plan("plan_with_metrics", operators), Line::of_plan("output_rows", rows.to_string())];
            lay_out(lines.into_iter().chain(tasks).chain(subqueries).chain(sum_sources(&attempts)).collect(), layout)
        });
        Ok(Box::pin(Roomy::new(measured)))
    }
}

pub(crate) fn draw_measured(root: &dyn ExecutionPlan, attempts: &[AttemptFigures]) -> String {
    tree::draw_operators(root, |node| write_figures(node, attempts))
}

/// What an operator has measured. For a sub-query, that is what has come from its edges.
fn write_figures(node: &dyn ExecutionPlan, attempts: &[AttemptFigures]) -> Option<String> {
    let metrics = node.metrics()?;
    let mut text = format!("output_rows={}", metrics.output_rows()?);
    if let Some(leaf) = node.downcast_ref::<EdgeScanExec>() {
        let own = attempts
            .iter()
            .filter(|attempt| attempt.ordinal == leaf.scan().ordinal && attempt.source == leaf.scan().source.as_str());
        return Some(format!("{text}, {}", write_totals(own)));
    }
    text.push_str(&format!(", elapsed_compute={}", human_readable_duration(metrics.elapsed_compute()? as u64)));
    if let Some((count, bytes)) = metrics.spill_count().zip(metrics.spilled_bytes()).filter(|(count, _)| *count > 0) {
        text.push_str(&format!(", spill_count={count}, spilled_bytes={}", human_readable_size(bytes)));
    }
    Some(text)
}

fn sum_sources(attempts: &[AttemptFigures]) -> Vec<Line> {
    let mut sources: BTreeMap<&str, Vec<&AttemptFigures>> = BTreeMap::new();
    attempts.iter().for_each(|attempt| sources.entry(&attempt.source).or_default().push(attempt));
    let lines = sources.into_iter().map(|(source, attempts)| {
        let rows: u64 = attempts.iter().map(|attempt| attempt.rows).sum();
        let text = format!("rows={rows}, {}", write_totals(attempts.into_iter()));
        Line { source: Some(source.to_owned()), ..Line::of_plan("source", text) }
    });
    lines.collect()
}

/// Attempts that ran at the same time count each with its own time.
fn write_totals<'a>(attempts: impl Iterator<Item = &'a AttemptFigures>) -> String {
    let (count, bytes, time) = attempts.fold((0, 0, Duration::ZERO), |(count, bytes, time), attempt| {
        (count + 1, bytes + attempt.bytes, time + attempt.elapsed)
    });
    let (time, bytes) = (human_readable_duration(time.as_nanos() as u64), human_readable_size(bytes as usize));
    format!("time={time}, bytes={bytes}, attempts={count}")
}
