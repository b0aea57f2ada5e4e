//! Declares the table about pools.

use super::declaration::declare_table;

declare_table! {
    /// Each row is a [pool](pools.md). Its figures are sums over the live nodes, and include the pools within it.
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
        /// The number of statements that run. It is NULL unless the reader is an administrator.
        running: Option<u64>,
        /// The most statements that may run at a time. It is NULL if the pool has no such limit.
        running_statements_max: Option<u32>,
        /// The number of statements that wait. It is NULL unless the reader is an administrator.
        queued: Option<u64>,
        /// The most statements that may wait. It is NULL if the pool has no such limit.
        queue_statements_max: Option<u32>,
        /// The memory that its statements hold on the node where they hold most, in bytes. It is NULL unless the reader
        /// is an administrator.
        memory_bytes: Option<u64>,
        /// The most memory that its statements may hold on each node, in bytes. It is NULL if the pool has no such
        /// limit.
        memory_bytes_max: Option<u64>,
        /// The most memory that one statement may hold on each node, in bytes, by this pool and those around it. It is
        /// NULL if none of them limits memory.
        query_memory_bytes_max: Option<u64>,
        /// The processor time that counts against `cpu_ms_max` now. Statements wait while it is not below that. It is
        /// NULL unless the reader is an administrator.
        recent_cpu_ms: Option<u64>,
        /// The processor time that its statements may use in each period, in milliseconds. It is NULL if the pool has
        /// no such limit.
        cpu_ms_max: Option<u64>,
        /// The length of that period, in milliseconds. It is NULL if the pool has no such limit.
        cpu_period_ms: Option<u64>,
        /// The processor time that its statements have used since the nodes started, in milliseconds. It is NULL unless
        /// the reader is an administrator.
        cpu_ms: Option<u64>,
        /// The number of statements that have been admitted since the nodes started. It is NULL unless the reader is an
        /// administrator.
        admitted: Option<u64>,
        /// The number of statements that have found the queue full since the nodes started. It is NULL unless the
        /// reader is an administrator.
        rejected: Option<u64>,
    }
}
