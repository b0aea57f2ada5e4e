//! Makes the rows of `system.usage`, its history, and `system.quotas`.
//!
//! INVARIANT: in `system.usage`, only administrators see what statements have read and cost, even if policies let
//! others see the table.

use arrow::array::RecordBatch;
use greylag_protocol::{Result, messages::control, principal::Principal, state::Period};

use crate::{
    NodeCtx,
    quota::leased,
    system_catalog::{
        Table, UnixMs,
        usage::{QUOTAS, QuotasRow, UsageRow},
    },
};

pub fn list_usage(table: &Table<UsageRow>, reports: Vec<control::UsageRow>, reader: &Principal) -> Result<RecordBatch> {
    let is_admin = reader.is_admin();
    table.build_batch(reports.into_iter().map(|usage| UsageRow {
        coordinator: usage.coordinator.to_string(),
        since: UnixMs(usage.since_unix_ms),
        organisation: usage.organisation,
        agent: usage.agent,
        statements: usage.statements,
        refused: usage.refused,
        rows_returned: usage.rows_returned,
        bytes_returned: usage.bytes_returned,
        rows_scanned: is_admin.then_some(usage.rows_scanned),
        bytes_scanned: is_admin.then_some(usage.bytes_scanned),
        source_ms: is_admin.then_some(usage.source_ms),
        cpu_ms: is_admin.then_some(usage.cpu_ms),
        microcredits: is_admin.then_some(usage.microcredits),
    }))
}

/// Lists the quotas of the replicated state, each with its current period and the earlier ones that are still stored.
pub fn list_quotas(ctx: &NodeCtx) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let mut rows = Vec::new();
    for (key, quota) in &state.governance.quotas.quotas {
        let is_rate = key.period == Period::Second;
        if is_rate && quota.limit.is_none() {
            continue;
        }
        let credit_limit = if is_rate { None } else { quota.limit };
        let rate_limit = if is_rate { quota.limit } else { None };
        for period in std::iter::once(&quota.current).chain(&quota.past) {
            let spent = ctx.quota.spent(key, period);
            rows.push(QuotasRow {
                organisation: key.organisation.clone(),
                agent: key.agent.clone(),
                period: key.period.to_string(),
                period_start: UnixMs(period.start_unix_ms),
                period_end: UnixMs(period.end_unix_ms),
                limit_microcredits: credit_limit,
                settled_microcredits: period.settled,
                leased_microcredits: leased(period),
                spent_microcredits: spent,
                leases: period.open.len() as u32,
                left_microcredits: credit_limit.map(|limit| limit.saturating_sub(spent)),
                statements_per_second: rate_limit,
            });
        }
    }
    QUOTAS.build_batch(rows)
}
