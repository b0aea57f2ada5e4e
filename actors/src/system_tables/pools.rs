//! Makes the rows of `system.pools`.
//!
//! INVARIANT: only administrators see what statements use, even if policies let others see the table.

use arrow::array::RecordBatch;
use greylag_protocol::{
    Result,
    messages::control::PoolRow,
    principal::Principal,
    state::{ControlState, PoolRule, PoolTerms},
};
use serde_json::{Value, json};

use crate::{
    coordinator::edges::count_pool_workers,
    system_catalog::pools::{POOLS, PoolsRow},
};

/// `reports` are the rows of all nodes.
pub fn list_pools(state: &ControlState, reports: &[PoolRow], reader: &Principal) -> Result<RecordBatch> {
    let is_admin = reader.is_admin();
    POOLS.build_batch(state.pools.values().map(|pool| &pool.value).map(|pool| {
        let terms = PoolTerms::find(&state.pools, &pool.name).unwrap_or_default();
        let labels: Vec<String> = terms.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let own = reports.iter().filter(|report| report.pool == pool.name);
        let sum = |figure: fn(&PoolRow) -> u64| is_admin.then(|| own.clone().map(figure).fold(0, u64::saturating_add));
        let most = |figure: fn(&PoolRow) -> u64| is_admin.then(|| own.clone().map(figure).max().unwrap_or_default());
        PoolsRow {
            name: pool.name.clone(),
            labels: labels.join(", "),
            workers: count_pool_workers(state, &terms) as u32,
            rules: Value::from_iter(pool.rules.iter().map(write_rule)).to_string(),
            running: sum(|report| report.running),
            running_statements_max: pool.running_statements_max,
            queued: sum(|report| report.queued),
            queue_statements_max: pool.queue_statements_max,
            memory_bytes: most(|report| report.memory_bytes),
            memory_bytes_max: pool.memory_bytes_max,
            query_memory_bytes_max: terms.memory.query_bytes_max,
            recent_cpu_ms: most(|report| report.recent_cpu_ms),
            cpu_ms_max: pool.cpu.map(|limit| limit.ms_max),
            cpu_period_ms: pool.cpu.map(|limit| limit.period_ms),
            cpu_ms: sum(|report| report.cpu_ms),
            admitted: sum(|report| report.admitted),
            rejected: sum(|report| report.rejected),
        }
    }))
}

/// Writes a rule with the conditions that it has.
fn write_rule(rule: &PoolRule) -> Value {
    let fields = [
        ("organisation", json!(rule.organisation)),
        ("role", json!(rule.role)),
        ("agent", json!(rule.agent)),
        ("rows_min", json!(rule.rows_min)),
        ("bytes_min", json!(rule.bytes_min)),
        ("order", json!(rule.order)),
    ];
    fields.into_iter().filter(|(_, value)| !value.is_null()).collect()
}
