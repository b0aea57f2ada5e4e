//! The part of a connection that its statements see and change too, through `set_config` and the like.

use std::{collections::VecDeque, sync::Arc};

use greylag_protocol::{
    MeshError, Result, connection::ClientConnection, principal::Principal, sql::USER_SETTINGS, state::Changes,
    workspace::Workspace,
};
use parking_lot::{Mutex, MutexGuard};

use super::{
    cancel::CancelKey,
    settings::{OWN, Restorable, Settings},
};

/// Most savepoints that are remembered. Some drivers set one before each statement, and release none.
const SAVEPOINTS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct ConnectionState {
    pub(super) key: CancelKey,
    scopes: Mutex<Scopes>,
}

#[derive(Debug)]
pub(super) struct Scopes {
    pub(super) current: Settings,
    /// Without the changes of `SET LOCAL`, if there are any.
    lasting: Option<Settings>,
    /// The settings before this transaction first changed one.
    former: Option<Restorable>,
    /// The savepoints of this transaction, the newest last.
    savepoints: VecDeque<Savepoint>,
    /// What the transaction has written, and the connection's temporary tables.
    pub(super) workspace: Workspace,
    /// What the client has been told. `None`: nothing has changed since.
    told: Option<Vec<(String, String)>>,
}

#[derive(Debug, Clone)]
struct Savepoint {
    name: String,
    current: Restorable,
    lasting: Restorable,
    written: Arc<Changes>,
}

impl ConnectionState {
    pub(super) fn new(key: CancelKey, settings: Settings) -> Self {
        Self {
            key,
            scopes: Mutex::new(Scopes {
                current: settings,
                lasting: None,
                former: None,
                savepoints: VecDeque::new(),
                workspace: Workspace::open(Arc::default()),
                told: None,
            }),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Scopes> {
        self.scopes.lock()
    }
}

impl Scopes {
    fn prepare_change(&mut self) {
        self.told.get_or_insert_with(|| self.current.reported().collect());
        self.former.get_or_insert_with(|| self.current.save());
    }

    pub(super) fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        self.prepare_change();
        if is_local {
            self.lasting.get_or_insert_with(|| self.current.clone());
        }
        let lasting = self.lasting.as_mut().filter(|_| !is_local);
        let mut changed = std::iter::once(&mut self.current).chain(lasting);
        changed.try_for_each(|settings| settings.set(name, value.map(str::to_owned)))
    }

    pub(super) fn reset(&mut self) {
        self.prepare_change();
        self.current.reset();
        // A user of `SET LOCAL` still has to end with the transaction.
        if let Some(lasting) = &mut self.lasting {
            lasting.reset();
        }
    }

    /// Also after statements that were in no transaction.
    pub(super) fn end_transaction(&mut self, is_committed: bool) {
        self.savepoints.clear();
        // What was committed has left the workspace before.
        self.workspace.roll_back();
        let Some(former) = self.former.take() else { return };
        self.told.get_or_insert_with(|| self.current.reported().collect());
        if let Some(lasting) = self.lasting.take() {
            self.current = lasting;
        }
        self.current.end_mode();
        if !is_committed {
            self.current.restore(former);
        }
    }

    /// The statements of one message are rolled back together, as in PostgreSQL. A refusal of the user stays.
    pub(super) fn fail_outside_transaction(&mut self) {
        let is_user_refused = self.current.is_user_refused;
        self.end_transaction(false);
        self.current.is_user_refused |= is_user_refused;
    }

    pub(super) fn refuse_user(&mut self) {
        self.prepare_change();
        self.current.is_user_refused = !self.current.has_fixed_user();
    }

    pub(super) fn add_savepoint(&mut self, name: &str) {
        if self.savepoints.len() == SAVEPOINTS_MAX {
            self.savepoints.pop_front();
        }
        let lasting = self.lasting.as_ref().unwrap_or(&self.current).save();
        self.savepoints.push_back(Savepoint {
            name: name.to_owned(),
            current: self.current.save(),
            lasting,
            written: self.workspace.get_changes(),
        });
    }

    pub(super) fn release_savepoint(&mut self, name: &str) {
        if let Some(position) = self.find_savepoint(name) {
            self.savepoints.truncate(position);
        }
    }

    /// GL6002 for an unknown savepoint, unless the transaction has changed nothing.
    pub(super) fn return_to_savepoint(&mut self, name: &str) -> Result<()> {
        let Some(position) = self.find_savepoint(name) else {
            let unknown =
                MeshError::invalid_resource(format!("savepoint `{name}` is not among the last {SAVEPOINTS_MAX}"));
            return if self.former.is_some() || self.workspace.has_news() { Err(unknown) } else { Ok(()) };
        };
        self.prepare_change();
        self.savepoints.truncate(position + 1);
        let saved = self.savepoints[position].clone();
        self.current.restore(saved.current);
        self.workspace.set_changes(saved.written);
        if let Some(lasting) = &mut self.lasting {
            lasting.restore(saved.lasting);
        }
        Ok(())
    }

    fn find_savepoint(&self, name: &str) -> Option<usize> {
        self.savepoints.iter().rposition(|savepoint| savepoint.name == name)
    }

    /// The reported settings that the client does not know yet.
    pub(super) fn take_news(&mut self) -> Vec<(String, String)> {
        let Some(told) = self.told.take() else { return Vec::new() };
        self.current.reported().filter(|setting| !told.contains(setting)).collect()
    }
}

impl ClientConnection for ConnectionState {
    fn get_process_id(&self) -> i32 {
        self.key.id
    }

    fn list_settings(&self) -> Vec<(String, String)> {
        self.lock().current.list_changed()
    }

    fn change_setting(&self, name: &str, value: Option<&str>, is_local: bool) -> Result<String> {
        let name = name.to_lowercase();
        if USER_SETTINGS.contains(&name.as_str()) {
            self.lock().refuse_user();
        }
        // An application may set claims, and then let others write queries.
        if name.starts_with(OWN) || USER_SETTINGS.contains(&name.as_str()) {
            return Err(MeshError::unsupported(format!("`set_config` cannot change `{name}`: use SET")));
        }
        let mut scopes = self.lock();
        scopes.set(&name, value, is_local)?;
        Ok(value.map_or_else(|| scopes.current.get(&name).unwrap_or_default(), str::to_owned))
    }

    fn cancel_statement(&self, caller: &Principal, process_id: i32) -> bool {
        self.key.cancel_other(caller, process_id)
    }
}
