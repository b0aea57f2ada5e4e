//! The statements that write, and the end of their transactions. Outside of `BEGIN`, the statements of one message, or
//! those up to a `Sync`, are committed together, as in PostgreSQL.

use std::sync::Arc;

use arrow::array::RecordBatch;
use greylag_protocol::{ErrorCode, MeshError};
use pgwire::messages::response::CommandComplete;

use super::{
    backend::Backend,
    command::Ending,
    fault::Fault,
    rows::Stop,
    settings::{DEFAULT_READ_ONLY, READ_ONLY},
};
use crate::{identity::Need, writes::run_write};

impl Backend {
    /// Runs a statement that writes, and sends its tag.
    pub(super) async fn write(&mut self, sql: &str, parameters: Option<RecordBatch>, stop: &Stop) -> Result<(), Fault> {
        if self.state.lock().current.is_read_only() {
            return Err(MeshError::new(ErrorCode::ReadOnly, "the transaction is read-only").into());
        }
        let session = self.session(Need::QUERY, None).await?;
        let service = self.front.service.clone();
        let writing = run_write(service.as_ref(), &session, sql, parameters);
        let tag = stop.or(&mut self.wire, writing).await?;
        self.wire.put(&CommandComplete::new(tag))
    }

    /// Commits what the transaction has written. A cancel request does not stop that, because its outcome would be open.
    pub(super) async fn commit_writes(&mut self) -> Result<(), Fault> {
        if !self.state.lock().workspace.has_news() {
            return Ok(());
        }
        let session = self.session(Need::QUERY, None).await?;
        Ok(self.front.service.commit_writes(&session).await?)
    }

    /// Has the files deleted that no table needs now. A transaction must not be open.
    pub(super) fn release_writes(&self) {
        let workspace = self.state.lock().workspace.clone();
        self.front.service.release_writes(&workspace);
    }

    /// Like any other change, this is undone if the transaction is rolled back.
    pub(super) fn drop_temporary_tables(&self) {
        let workspace = self.state.lock().workspace.clone();
        let mut changes = Arc::unwrap_or_clone(workspace.get_changes());
        if !changes.take_temporary().is_empty() {
            workspace.set_changes(Arc::new(changes));
        }
    }

    /// Notes `READ ONLY` or `READ WRITE`, if a command has either.
    pub(super) fn set_access_mode(&mut self, ending: &Ending) -> Result<(), Fault> {
        let Some(is_read_only) = ending.is_read_only else { return Ok(()) };
        let name = if ending.is_default { DEFAULT_READ_ONLY } else { READ_ONLY };
        Ok(self.state.lock().set(name, Some(if is_read_only { "on" } else { "off" }), false)?)
    }
}
