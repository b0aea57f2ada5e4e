//! Declares the table about pools.

use super::declaration::declare_table;

declare_table! {
    /// Each row is a [pool](pools.md). Its figures are sums over the live nodes, and include the pools within it. They
    /// are NULL unless the reader is an administrator. A limit is NULL if the pool has none of its own.
    POOLS = "pools";

    struct PoolsRow {
        /// The name of the pool, which begins with that of the pool around it.
        name: String,
        /// The labels that its workers must have, with those of the pools around it, as `key=value`.
        labels: String,
        /// The number of workers that have these labels, and are neither down nor draining.
        workers: u32,
        /// A JSON array of the rules that send statements to the pool.
        rules: String,
        /// The number of statements that run.
        running: Option<u64>,
        /// The most statements that may run at a time.
        running_statements_max: Option<u32>,
        /// The number of statements that wait.
        queued: Option<u64>,
        /// The most statements that may wait.
        queue_statements_max: Option<u32>,
        /// The memory that its statements hold on the node where they hold most, in bytes.
        memory_bytes: Option<u64>,
        /// The most memory that its statements may hold on each node, in bytes.
        memory_bytes_max: Option<u64>,
        /// The most memory that one statement may hold on each node, in bytes, by this pool and those around it.
        query_memory_bytes_max: Option<u64>,
        /// The processor time that counts against `cpu_ms_max` now. Statements wait while it is not below that.
        recent_cpu_ms: Option<u64>,
        /// The processor time that its statements may use in each period, in milliseconds.
        cpu_ms_max: Option<u64>,
        /// The length of that period, in milliseconds.
        cpu_period_ms: Option<u64>,
        /// The processor time that its statements have used since the nodes started, in milliseconds.
        cpu_ms: Option<u64>,
        /// The number of statements that have been admitted since the nodes started.
        admitted: Option<u64>,
        /// The number of statements that have found the queue full since the nodes started.
        rejected: Option<u64>,
    }
}
