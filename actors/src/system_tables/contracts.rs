//! Makes the rows of `system.contracts`.
//!
//! INVARIANT: a reader who does not manage a contract sees it only if it may know of its table, and sees no counts or
//! errors. The outcome of a check or a metric needs the right to all values of each table that its statement reads.

use std::{collections::BTreeSet, sync::Arc};

use arrow::array::RecordBatch;
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    Result,
    name::TableName,
    state::{ResourceId, Views},
};

use super::{known::Known, scheduled::is_known};
use crate::{
    coordinator::Coordinator,
    scheduler::write_promise,
    system_catalog::{
        UnixMs,
        scheduled::{CONTRACTS, ContractsRow},
    },
    task::computed,
};

/// A row, with the statement of which it tells if the reader's rights to that are still to be checked.
type Candidate = (ContractsRow, Option<String>);

pub async fn list_promises(
    coordinator: &Arc<Coordinator>,
    known: &Known,
    manages: impl Fn(ResourceId) -> bool,
) -> Result<RecordBatch> {
    let ctx = &coordinator.ctx;
    let state = ctx.mesh.state();
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let mut candidates: Vec<Candidate> = Vec::new();
    for (name, contract) in &state.contracts {
        let is_managed = manages(ResourceId::Contract(name.clone()));
        if !is_managed && !is_known(known, name) {
            continue;
        }
        let schedule = state.schedules.get(name);
        let last_run = schedule.and_then(|schedule| schedule.last.as_ref());
        for finding in contract.value.list_findings(schedule, now_unix_ms) {
            let statement = if is_managed { None } else { write_promise(&contract.value, &finding) };
            let row = ContractsRow {
                value: finding.get_value(),
                name: name.clone(),
                owner: contract.value.owner.clone(),
                kind: finding.kind.as_str(),
                check_name: finding.name,
                status: finding.status.as_str(),
                detail: if is_managed { finding.detail } else { None },
                checked: last_run.map(|run| UnixMs(run.ended_unix_ms)),
            };
            candidates.push((row, statement));
        }
    }
    CONTRACTS.build_batch(select_permitted(coordinator, known, candidates).await?)
}

/// Keeps the rows whose statements read only stored tables of which the reader may see every value. A statement that
/// reads a view or a system table is not followed further, and its row is left out.
async fn select_permitted(
    coordinator: &Arc<Coordinator>,
    known: &Known,
    candidates: Vec<Candidate>,
) -> Result<Vec<ContractsRow>> {
    let plain = known.tables.iter().filter(|table| table.visibility.plain && table.is_stored());
    let plain: BTreeSet<TableName> = plain.map(|table| table.name.clone()).collect();
    let engine = coordinator.ctx.engine.clone();
    let catalog = coordinator.catalog.view().catalog.clone();
    let selecting = async move {
        let reads_only_plain = |sql: &str| {
            let query = engine.view(sql, &catalog, &Views::new());
            query.is_ok_and(|query| query.tables.iter().all(|table| plain.contains(table)))
        };
        let permitted = candidates.into_iter().filter(|(_, sql)| sql.as_deref().is_none_or(reads_only_plain));
        Ok(permitted.map(|(row, _)| row).collect())
    };
    computed(&coordinator.ctx.computing, Cores::One, "parsing", (), selecting).await
}
