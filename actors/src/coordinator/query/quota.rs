//! Quota: sets credits aside in the quotas that the statement is charged to, and charges them for what it has used.
//!
//! INVARIANT: a statement pays before rows leave, at intervals while it runs, and when it is ended from outside. So it
//! cannot compute for free by returning nothing.

use std::time::Duration;

use greylag_governance::quota::Usage;
use greylag_protocol::{ErrorCode, MeshError, Result};
use tokio::time::{sleep, timeout};

use super::{
    account::ChargeAccount,
    cost::CostEstimate,
    state::{Ending, Query},
};

/// A statement may compute for this long after its quota is used up.
const PAYMENT_INTERVAL: Duration = Duration::from_millis(250);
/// Longest time for which the last payment delays the end of a statement.
const LAST_PAYMENT_MAX: Duration = Duration::from_millis(250);

/// Sets credits aside for the estimate. This fails if a quota is used up.
pub async fn reserve(query: &Query, estimate: &CostEstimate) -> Result<ChargeAccount> {
    let usage = Usage { statements: 1, rows_scanned: estimate.rows, bytes_scanned: estimate.bytes, ..Usage::default() };
    let charge = query.ctx().quota.reserve(&query.session.principal, &usage, query.deadline).await?;
    let account = ChargeAccount::new(charge, query.history.clone());
    query.hold_account(account.clone());
    Ok(account)
}

/// Pays at intervals. Returns only if a payment fails, which has to end the statement.
pub(super) async fn pay_while_running(query: &Query) -> MeshError {
    loop {
        sleep(PAYMENT_INTERVAL).await;
        if let Err(error) = pay_so_far(query).await {
            return error;
        }
    }
}

/// Pays for what a statement has used since its last payment, if its pipeline was dropped before it could.
pub(super) async fn pay_after_interruption(query: &Query, ending: &Ending) {
    let is_interrupted = match ending {
        Ending::Cancelled(_) => true,
        Ending::Failed(error) => matches!(error.code, ErrorCode::Deadline | ErrorCode::ResultIdle),
        Ending::Done => false,
    };
    if is_interrupted {
        // The statement has its error already.
        let _ = timeout(LAST_PAYMENT_MAX, pay_so_far(query)).await;
    }
}

async fn pay_so_far(query: &Query) -> Result<()> {
    let Some(account) = query.find_account() else { return Ok(()) };
    query.runs.meter.count_lane();
    account.pay(&query.runs.meter.usage()).await
}
