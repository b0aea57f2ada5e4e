//! Declares the tables about statements and their sub-queries. `disclosure` decides who sees their details.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is a statement that is queued or running, or one of the last 200 of a live coordinator. Administrators
    /// see the metrics of all statements. The owner of a statement sees them unless policies filter or mask what it
    /// reads, and then sees only the metrics of the result. Metrics are hidden from everybody else.
    QUERIES = "queries";

    struct QueriesRow {
        /// The id of the statement.
        query: String,
        /// The id of the node that coordinates the statement.
        coordinator: String,
        /// The id of the principal that sent the statement.
        principal: String,
        /// The principal's organisation. It is NULL if the principal has none.
        organisation: Option<String>,
        /// The agent id in the principal's credential. It is NULL if there is none.
        agent: Option<String>,
        /// The priority of the principal: `low`, `normal`, `high` or `critical`.
        priority: &'static str,
        /// The way by which the statement arrived, such as `flight`, `postgres`, `http`, `graphql`, `mcp`, `local` or
        /// `scheduler`.
        gateway: String,
        /// The state of the statement: `queued`, `deciding`, `planning`, `running`, `done`, `failed` or `cancelled`.
        state: String,
        /// The text of the statement, cut to 1,000 characters, or to 16,000 in the history. Only its owner sees the
        /// literals.
        sql: String,
        /// The time at which the coordinator received the statement.
        started: UnixMs,
        /// The number of statements ahead of this one in the admission queue. It is NULL if the statement is not
        /// queued, or is far back in a long queue.
        queue_position: Option<u32>,
        /// The epoch of the mesh's state at which policies decided about the statement. It is NULL before the decision.
        epoch: Option<u64>,
        /// The time spent waiting in the admission queue, in microseconds. It is NULL if metrics are hidden from the
        /// reader.
        admission_us: Option<u64>,
        /// The time spent finding the tables that the statement references, in microseconds. It is NULL if metrics are
        /// hidden from the reader.
        tables_us: Option<u64>,
        /// The time spent getting the policy decision, in microseconds. It is NULL if metrics are hidden from the
        /// reader.
        decision_us: Option<u64>,
        /// The time spent comparing the estimated input with the principal's budget, in microseconds. It is NULL if
        /// metrics are hidden from the reader.
        cost_us: Option<u64>,
        /// The time spent reserving credits in quotas, in microseconds. It is NULL if metrics are hidden from the
        /// reader.
        quota_us: Option<u64>,
        /// The time spent adding row filters, in microseconds. It is NULL if metrics are hidden from the reader.
        row_filters_us: Option<u64>,
        /// The time spent translating from another SQL dialect, in microseconds. It is NULL if metrics are hidden from
        /// the reader.
        dialect_us: Option<u64>,
        /// The time spent choosing the snapshots of the sources, in microseconds. It is NULL if metrics are hidden from
        /// the reader.
        snapshot_us: Option<u64>,
        /// The time spent executing the plan and its sub-queries, in microseconds. It is NULL if metrics are hidden
        /// from the reader.
        execution_us: Option<u64>,
        /// The time spent rewriting a statement that could not be planned, in microseconds. It is NULL if metrics are
        /// hidden from the reader.
        repair_us: Option<u64>,
        /// The time spent adding masks, in microseconds. It is NULL if metrics are hidden from the reader.
        masks_us: Option<u64>,
        /// This column is always 0, because charging usage counts as execution. It is NULL if metrics are hidden from
        /// the reader.
        metering_us: Option<u64>,
        /// The time spent recording the statement in the audit log, in microseconds. It is NULL if metrics are hidden
        /// from the reader.
        audit_us: Option<u64>,
        /// The time spent planning the statement, in microseconds. It is NULL if metrics are hidden from the reader.
        planning_us: Option<u64>,
        /// The number of rows in the result so far. It is NULL unless the reader is the owner or an administrator.
        rows: Option<u64>,
        /// The size of the result so far, in bytes. It is NULL unless the reader is the owner or an administrator.
        bytes: Option<u64>,
        /// The amount charged so far, in micro-credits. It is NULL if metrics are hidden from the reader.
        cost: Option<u64>,
        /// The number of times that the whole statement was run again.
        restarts: u32,
        /// The error of the statement, or NULL if there is none. The owner sees the message, and administrators see it
        /// unless it may quote the statement. Others see the code and its summary.
        error: Option<String>,
        /// True if the reader is the owner of the statement.
        own: bool,
        @deprecated door: String,
        @deprecated healing_us: Option<u64>,
        /// The time at which the statement ended. It is NULL until then, if its node was lost, and if metrics are
        /// hidden from the reader.
        ended: Option<UnixMs>,
        /// The operators of the plan without their expressions, each indented below the one that reads it. It is NULL
        /// if there is no plan, or if metrics are hidden from the reader.
        plan: Option<String>,
        /// A JSON array with the `node`, `tasks` and `cpu_ms` of each worker. It is NULL if the statement does not run
        /// in stages, or if metrics are hidden from the reader.
        workers: Option<String>,
        /// The sources that a partial result leaves out, separated by commas. It is NULL if there are none, or if the
        /// reader is neither the owner nor an administrator.
        missing_sources: Option<String>,
        /// The outcome at the result cache: `memory`, `disk`, `store`, `joined` (it waited for an equal statement) or
        /// `miss`. It is NULL if the cache was not asked, or if the reader is neither the owner nor an
        /// administrator.
        cache: Option<String>,
        /// The age of the cached result in milliseconds. It is NULL if no cached result was used, or if the reader is
        /// neither the owner nor an administrator.
        cache_age_ms: Option<u64>,
        /// A JSON array with the `stage`, `task`, `former_node`, new `node` and `cause` of the first 100 tasks that were
        /// started again. It is NULL if there are none, or if metrics are hidden from the reader.
        repeated_tasks: Option<String>,
        /// The [pool](pools.md) in which the statement waits or runs. It is NULL if it is in none, or if metrics are
        /// hidden from the reader.
        pool: Option<String>,
    }
}

declare_table! {
    /// This table has the [history](history.md) of `system.queries`, with the same columns.
    QUERY_HISTORY = "query_history", history of QUERIES: QueriesRow;
}

declare_table! {
    /// Each row is an attempt of a sub-query that is running, or one of the last 1,000 of a live coordinator.
    /// Administrators see the metrics of all attempts. The owner of a statement sees them unless policies filter or
    /// mask what it reads. Metrics are hidden from everybody else.
    SUBQUERIES = "subqueries";

    struct SubqueriesRow {
        /// The id of the statement to which the sub-query belongs.
        query: String,
        /// The position of the sub-query in the statement's plan, starting at 0.
        ordinal: u32,
        /// The number of the attempt, starting at 1.
        attempt: u32,
        /// The name of the source that the sub-query reads.
        source: String,
        /// The id of the node whose edge runs the attempt.
        edge: String,
        /// The retry rule that began the attempt: `first`, `R0` or `R1` (no rows were used yet), `R2` (resumes after a
        /// key), `R3` (reproduces the used rows), `R4` (reattaches to the edge) or `R5` (the statement runs again).
        rule: String,
        /// The state of the attempt: `running`, `done`, `failed` or `cancelled`.
        state: String,
        /// The SQL that was sent to the source, cut to 1,000 characters, or to 16,000 in the history. Only the
        /// statement's owner sees the literals.
        sql: String,
        /// The number of rows received so far. It is NULL if metrics are hidden from the reader.
        rows: Option<u64>,
        /// The number of bytes received so far. It is NULL if metrics are hidden from the reader.
        bytes: Option<u64>,
        /// The duration of the attempt so far, in microseconds. It is NULL if metrics are hidden from the reader.
        elapsed_us: Option<u64>,
        /// The error of the attempt, or NULL if there is none. The statement's owner sees the message, and
        /// administrators see it unless it may quote the statement. Others see the code and its summary.
        error: Option<String>,
        /// True if the reader is the owner of the statement.
        own: bool,
        /// The id of the coordinator or worker that receives the rows. It is NULL if metrics are hidden from the
        /// reader.
        node: Option<String>,
        /// The time at which the attempt began. It is NULL if metrics are hidden from the reader.
        started: Option<UnixMs>,
        /// The planner's estimate of the number of rows. It is NULL if there is none, or if metrics are hidden from the
        /// reader.
        rows_expected: Option<u64>,
    }
}

declare_table! {
    /// This table has the [history](history.md) of `system.subqueries`, with the same columns.
    SUBQUERY_HISTORY = "subquery_history", history of SUBQUERIES: SubqueriesRow;
}
