//! A transaction at `REPEATABLE READ`. The gateway owns it, and the coordinator of the same process keeps in it what
//! its statements have pinned. Dropping it gives all of that back.

use std::{
    any::Any,
    sync::{Arc, Mutex, OnceLock, PoisonError, Weak},
};

#[derive(Debug, Default)]
pub struct Transaction {
    /// The coordinator's.
    pub pinned: OnceLock<Arc<dyn Any + Send + Sync>>,
    notices: Mutex<Vec<String>>,
}

impl Transaction {
    /// Leaves a message for the client.
    pub fn add_notice(&self, notice: String) {
        self.notices.lock().unwrap_or_else(PoisonError::into_inner).push(notice);
    }

    pub fn take_notices(&self) -> Vec<String> {
        std::mem::take(&mut self.notices.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The transaction of a session, if it has one. Weak, because copies of a session outlive its transactions.
#[derive(Debug, Clone, Default)]
pub struct WeakTransaction(pub Weak<Transaction>);

impl PartialEq for WeakTransaction {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

impl Eq for WeakTransaction {}
