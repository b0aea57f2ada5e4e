//! The part of a connection that its statements see and change too, through `set_config` and the like.

use greylag_protocol::{MeshError, Result, connection::ClientConnection, principal::Principal};
use parking_lot::{Mutex, MutexGuard};

use super::{
    cancel::CancelKey,
    settings::{OWN, Settings, USER_SETTINGS},
};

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
    /// The time zone before this transaction first changed it, to which a rollback returns.
    former_zone: Option<Option<String>>,
    /// The user at that moment.
    former_user: Option<String>,
    /// What the client has been told. `None`: nothing has changed since.
    told: Option<Vec<(String, String)>>,
}

impl ConnectionState {
    pub(super) fn new(key: CancelKey, settings: Settings) -> Self {
        Self {
            key,
            scopes: Mutex::new(Scopes {
                current: settings,
                lasting: None,
                former_zone: None,
                former_user: None,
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
        if self.former_zone.is_none() {
            self.former_zone = Some(self.current.options.time_zone.clone());
            self.former_user.clone_from(&self.current.user);
        }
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
        self.lasting = None;
        self.current.reset();
    }

    /// Also after statements that were in no transaction.
    pub(super) fn end_transaction(&mut self, is_committed: bool) {
        let Some(former_zone) = self.former_zone.take() else { return };
        self.told.get_or_insert_with(|| self.current.reported().collect());
        if let Some(lasting) = self.lasting.take() {
            self.current = lasting;
        }
        if !is_committed {
            self.current.options.time_zone = former_zone;
            self.current.user = self.former_user.take();
        }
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
