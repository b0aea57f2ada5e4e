//! Quota: sets credits aside in the quotas that the statement is charged to, and charges them for what it has used.

use std::sync::Arc;

use greylag_governance::quota::Usage;
use greylag_protocol::Result;
use tokio::sync::Mutex;

use super::{cost::CostEstimate, state::Query};
use crate::{history::QueryEntry, quota::Charge};

/// Where one statement pays, over all its runs. What was set aside is given back with the last clone.
#[derive(Clone)]
pub struct ChargeAccount {
    charge: Arc<Mutex<Charge>>,
    history: Arc<QueryEntry>,
}

impl ChargeAccount {
    /// Charges what has been used since the last time. An error stops the statement.
    pub async fn pay(&self, usage_so_far: &Usage) -> Result<()> {
        let mut charge = self.charge.lock().await;
        let paid = charge.charge(usage_so_far).await;
        self.history.charged(charge.microcredits());
        paid
    }
}

/// Sets credits aside for the estimate. This fails if a quota is used up.
pub async fn reserve(query: &Query, estimate: &CostEstimate) -> Result<ChargeAccount> {
    let usage = Usage { statements: 1, rows_scanned: estimate.rows, bytes_scanned: estimate.bytes, ..Usage::default() };
    let charge = query.ctx().quota.reserve(&query.session.principal, &usage, query.deadline).await?;
    Ok(ChargeAccount { charge: Arc::new(Mutex::new(charge)), history: query.history.clone() })
}
