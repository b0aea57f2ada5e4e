//! The account from which a statement pays for all its runs. `quota` opens it.

use std::sync::Arc;

use greylag_governance::quota::Usage;
use greylag_protocol::Result;
use tokio::sync::Mutex;

use crate::{history::QueryEntry, quota::Charge};

/// Where one statement pays, over all its runs. What was set aside is given back with the last clone.
#[derive(Clone)]
pub struct ChargeAccount {
    charge: Arc<Mutex<Charge>>,
    history: Arc<QueryEntry>,
}

impl ChargeAccount {
    pub(super) fn new(charge: Charge, history: Arc<QueryEntry>) -> Self {
        Self { charge: Arc::new(Mutex::new(charge)), history }
    }

    /// Charges what has been used since the last time. An error stops the statement.
    pub async fn pay(&self, usage_so_far: &Usage) -> Result<()> {
        let mut charge = self.charge.lock().await;
        let paid = charge.charge(usage_so_far).await;
        self.history.charged(charge.microcredits());
        paid
    }
}
