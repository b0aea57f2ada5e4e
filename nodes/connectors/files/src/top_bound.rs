//! Finds the last sort key of `ORDER BY .. LIMIT` before the other columns of a wide Parquet table are read. With that key
//! as a condition, the scan decodes only the pages that have rows of the result. A sort alone tells the scan its last key
//! so far, which rows of nearly all pages pass.

use std::sync::Arc;

use datafusion::{
    catalog::Session,
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr, TableScan, lit},
    physical_plan::collect,
};
use greylag_engine::{session::files::SubquerySession, stop::stoppable};
use greylag_ports::stop::Stop;

use crate::{parquet_files::find_top_sort, session::TableSession};

/// The search pays if it reads at most `1 / SEARCHED_PART_MAX` of the bytes that the sub-query would.
const SEARCHED_PART_MAX: u64 = 3;
/// It also needs this many rows of the table for each of the result, so that pages without any remain.
const ROWS_FOR_EACH_MIN: u64 = 10_000;

/// Returns the plan with a condition that only rows up to its last one meet, if that is worth a search.
pub(crate) async fn add_top_bound(
    plan: &LogicalPlan,
    tables: &TableSession,
    session: &SubquerySession,
    stop: &Stop,
) -> Result<Option<LogicalPlan>> {
    let Some((sort, scan)) = find_top_sort(plan) else { return Ok(None) };
    let Some(key) = sort.expr.first().filter(|key| pays_to_search(sort, key, scan, tables)) else { return Ok(None) };
    let optimize = |plan| tables.state.optimizer().optimize(plan, tables.state.as_ref(), |_, _| {});
    let search = LogicalPlanBuilder::new_from_arc(Arc::clone(&sort.input))
        .project([key.expr.clone()])?
        .sort_with_limit([key.clone()], sort.fetch)?
        .build()?;
    let search = stoppable(session.operators(&optimize(search)?).await?, stop)?;
    let found = collect(search, session.task_ctx()).await?;
    let Some(batch) = found.iter().rfind(|batch| batch.num_rows() > 0) else { return Ok(None) };
    let last = ScalarValue::try_from_array(batch.column(0), batch.num_rows() - 1)?;
    if last.is_null() {
        return Ok(None);
    }
    let bounded = plan.clone().transform_down(|node| {
        let LogicalPlan::Sort(sort) = node else { return Ok(Transformed::no(node)) };
        let filter = Filter::try_new(write_condition(key, last.clone()), sort.input)?;
        Ok(Transformed::yes(LogicalPlan::Sort(Sort { input: Arc::new(LogicalPlan::Filter(filter)), ..sort })))
    })?;
    optimize(bounded.data).map(Some)
}

fn pays_to_search(sort: &Sort, key: &SortExpr, scan: &TableScan, tables: &TableSession) -> bool {
    let Some(table) = tables.find_table(&scan.table_name) else { return false };
    let Some(footprint) = &table.footprint else { return false };
    let Some(column) = key.expr.try_as_col() else { return false };
    let Ok((_, field)) = scan.projected_schema.qualified_field_from_column(column) else { return false };
    let checked = scan.filters.iter().flat_map(Expr::column_refs).chain([column]);
    let searched = footprint.of(checked.map(|column| column.name.as_str())).stored;
    let all = footprint.of(scan.projected_schema.fields().iter().map(|field| field.name().as_str())).stored;
    let has_many_rows =
        table.rows.zip(sort.fetch).is_some_and(|(rows, fetch)| rows / ROWS_FOR_EACH_MIN >= fetch as u64);
    // The scan checks no condition on floating-point numbers.
    let can_check = !field.data_type().is_floating() && !field.data_type().is_nested();
    can_check && has_many_rows && searched <= all / SEARCHED_PART_MAX
}

fn write_condition(key: &SortExpr, last: ScalarValue) -> Expr {
    let value = key.expr.clone();
    let is_within = if key.asc { value.lt_eq(lit(last)) } else { value.gt_eq(lit(last)) };
    if key.nulls_first { is_within.or(key.expr.clone().is_null()) } else { is_within }
}
