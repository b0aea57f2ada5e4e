//! What a statement can learn about its client's connection, and do to it. Only the PostgreSQL gateway keeps any.
//!
//! `set_config` and `pg_cancel_backend` are functions like others, so their statements are authorized and audited. They
//! reach their connection through a handle that never leaves the process.

use std::{
    fmt,
    sync::{Arc, Weak},
};

use crate::{Result, principal::Principal};

/// The connection over which a statement came.
pub trait ClientConnection: fmt::Debug + Send + Sync {
    /// The number by which its client knows it.
    fn get_process_id(&self) -> i32;
    /// Names and values of the settings that differ from their defaults.
    fn list_settings(&self) -> Vec<(String, String)>;
    /// Changes a setting for later statements, and returns its value. `None` resets it.
    fn change_setting(&self, name: &str, value: Option<&str>, is_local: bool) -> Result<String>;
    /// Cancels what another connection of this gateway is running. `false` if there is none that `caller` may cancel.
    fn cancel_statement(&self, caller: &Principal, process_id: i32) -> bool;
}

/// The connection of a session, if it has one. Weak, because copies of a session outlive their connection.
#[derive(Debug, Clone, Default)]
pub struct WeakConnection(pub Option<Weak<dyn ClientConnection>>);

impl WeakConnection {
    pub fn upgrade(&self) -> Option<Arc<dyn ClientConnection>> {
        self.0.as_ref()?.upgrade()
    }
}

impl PartialEq for WeakConnection {
    fn eq(&self, other: &Self) -> bool {
        let address = |connection: &Self| connection.0.as_ref().map(|weak| weak.as_ptr().cast::<()>());
        address(self) == address(other)
    }
}

impl Eq for WeakConnection {}
