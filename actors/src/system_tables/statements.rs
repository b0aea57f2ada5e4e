//! Makes the rows of `system.queries`, `system.subqueries` and their histories. What the reader may not see has
//! already been removed from the reports, by the rules of `disclosure`.

use arrow::array::RecordBatch;
use greylag_protocol::{
    Result,
    messages::{
        control::{QueryRow, SubqueryRow, WorkerProgress},
        observed::RepeatedTask,
    },
    step::Step,
};
use serde_json::{Value, json};

use super::lists::join_unless_empty;
use crate::system_catalog::{
    Table, UnixMs,
    statements::{QueriesRow, SubqueriesRow},
};

pub fn list_queries(table: &Table<QueriesRow>, queries: Vec<QueryRow>) -> Result<RecordBatch> {
    table.build_batch(queries.into_iter().map(describe_query))
}

fn describe_query(query: QueryRow) -> QueriesRow {
    let get_time = |step| query.times.map(|times| times.get(step));
    QueriesRow {
        query: query.query.to_string(),
        coordinator: query.coordinator.to_string(),
        principal: query.principal,
        organisation: query.organisation,
        agent: query.agent,
        priority: query.priority.as_str(),
        gateway: query.gateway,
        state: query.state,
        sql: query.sql,
        started: UnixMs(query.started_unix_ms),
        queue_position: query.queue_position,
        epoch: query.epoch.map(|epoch| epoch.0),
        admission_us: get_time(Step::Admission),
        tables_us: get_time(Step::Tables),
        decision_us: get_time(Step::Decision),
        cost_us: get_time(Step::Cost),
        quota_us: get_time(Step::Quota),
        row_filters_us: get_time(Step::RowFilters),
        dialect_us: get_time(Step::Dialect),
        snapshot_us: get_time(Step::Snapshot),
        execution_us: get_time(Step::Execution),
        repair_us: get_time(Step::Repair),
        masks_us: get_time(Step::Masks),
        metering_us: get_time(Step::Metering),
        audit_us: get_time(Step::Audit),
        planning_us: get_time(Step::Planning),
        rows: query.rows,
        bytes: query.bytes,
        cost: query.cost,
        restarts: query.restarts,
        error: query.error,
        own: query.own,
        ended: query.ended_unix_ms.map(UnixMs),
        plan: query.plan,
        workers: write_workers(&query.workers),
        missing_sources: join_unless_empty(&query.missing_sources, ", "),
        cache: query.cache,
        cache_age_ms: query.cache_age_ms,
        repeated_tasks: write_repeated_tasks(&query.repeated_tasks),
        pool: query.pool,
    }
}

fn write_workers(workers: &[WorkerProgress]) -> Option<String> {
    write_array(
        workers,
        |worker| json!({ "node": worker.node.to_string(), "tasks": worker.tasks, "cpu_ms": worker.cpu_ms }),
    )
}

fn write_repeated_tasks(tasks: &[RepeatedTask]) -> Option<String> {
    write_array(tasks, |repeated| {
        json!({
            "stage": repeated.stage,
            "task": repeated.task,
            "former_node": repeated.former_node.map(|node| node.to_string()),
            "node": repeated.node.to_string(),
            "cause": repeated.cause,
        })
    })
}

/// Writes items as a JSON array, or returns `None` if there are none.
fn write_array<T>(items: &[T], write_item: impl Fn(&T) -> Value) -> Option<String> {
    if items.is_empty() {
        return None;
    }
    Some(Value::Array(items.iter().map(write_item).collect()).to_string())
}

pub fn list_subqueries(table: &Table<SubqueriesRow>, attempts: Vec<SubqueryRow>) -> Result<RecordBatch> {
    table.build_batch(attempts.into_iter().map(|attempt| SubqueriesRow {
        query: attempt.query.to_string(),
        ordinal: attempt.ordinal,
        attempt: attempt.attempt,
        source: attempt.source,
        edge: attempt.edge.to_string(),
        rule: attempt.rule,
        state: attempt.state,
        sql: attempt.sql,
        rows: attempt.rows,
        bytes: attempt.bytes,
        elapsed_us: attempt.elapsed_us,
        error: attempt.error,
        own: attempt.own,
        node: attempt.node.map(|node| node.to_string()),
        started: attempt.started_unix_ms.map(UnixMs),
        rows_expected: attempt.rows_expected,
    }))
}
