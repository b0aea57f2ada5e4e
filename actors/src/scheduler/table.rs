//! Sends write requests for the table of a materialized view to the edges of its source.

use std::time::Duration;

use futures::{StreamExt, stream};
use greylag_protocol::{
    MeshError, Result, SourceName,
    level::Level,
    messages::{
        control::TableName,
        write::{Staging, WriteReply, WriteRequest, WriteStep},
    },
    schema::WireSchema,
    state::StoredVersion,
    statement::BatchStream,
};

use crate::{
    NodeCtx,
    coordinator::{
        edges::{can_write_at, write_table},
        statements::TIMEOUT_MAX,
    },
};

/// Time limit of a write request that carries no rows.
const STEP_MAX: Duration = Duration::from_secs(120);

/// The Delta table that stores the rows of a materialized view.
pub(super) struct StoredTable<'a> {
    pub ctx: &'a NodeCtx,
    pub name: &'a TableName,
}

impl StoredTable<'_> {
    /// Returns the latest version. If there is no table yet, an empty one is created with these columns.
    pub(super) async fn open(&self, columns: WireSchema) -> Result<StoredVersion> {
        self.request_version(WriteStep::Open(columns)).await
    }

    /// Returns whether an edge can merge rows by a key, and tell that nothing has changed.
    pub(super) async fn can_merge(&self) -> Result<bool> {
        Ok(can_write_at(self.ctx, &SourceName::new(&self.name.source)?, Level::WRITES).await)
    }

    /// Writes rows without committing them, and returns the name under which they are staged. `None` means that the
    /// table has exactly these rows already.
    pub(super) async fn stage_rows(&self, staging: Staging, rows: BatchStream) -> Result<Option<String>> {
        match self.send(WriteStep::Stage(staging), rows, TIMEOUT_MAX).await? {
            WriteReply::Staged(name) => Ok(Some(name)),
            WriteReply::Unchanged => Ok(None),
            _ => Err(MeshError::internal("an edge has not named the staged rows")),
        }
    }

    /// Makes staged rows the next version, and returns that version.
    pub(super) async fn commit(&self, staged: String) -> Result<StoredVersion> {
        self.request_version(WriteStep::Commit(staged)).await
    }

    /// Deletes staged rows for which no commit was ever sent.
    pub(super) async fn discard(&self, staged: String) {
        self.delete_files(WriteStep::Discard(staged)).await;
    }

    /// Deletes the versions that are past their retention and older than the published one.
    pub(super) async fn clean(&self, published: u64) {
        self.delete_files(WriteStep::Clean { published }).await;
    }

    /// Takes a step that deletes expired files, and returns after what time more files can be deleted, if any wait for that.
    pub(super) async fn expire(&self, step: WriteStep) -> Result<Option<Duration>> {
        match self.send(step, stream::empty().boxed(), STEP_MAX).await? {
            WriteReply::Expired { next_in_ms } => Ok(next_in_ms.map(Duration::from_millis)),
            _ => Err(MeshError::internal("an edge has not said when more files expire")),
        }
    }

    async fn request_version(&self, step: WriteStep) -> Result<StoredVersion> {
        match self.send(step, stream::empty().boxed(), STEP_MAX).await? {
            WriteReply::Version(version) => Ok(version),
            _ => Err(MeshError::internal("an edge has not named a table's version")),
        }
    }

    /// Sends a step that only deletes. A failure is just logged, because leftover files harm no reader.
    async fn delete_files(&self, step: WriteStep) {
        if let Err(error) = self.send(step, stream::empty().boxed(), STEP_MAX).await {
            tracing::warn!(table = %self.name, %error, "files of a materialized view could not be deleted");
        }
    }

    async fn send(&self, step: WriteStep, rows: BatchStream, time_limit: Duration) -> Result<WriteReply> {
        let source = SourceName::new(&self.name.source)?;
        let request = WriteRequest { writer: self.ctx.mesh.id(), table: self.name.table.clone(), step };
        write_table(self.ctx, &source, request, rows, time_limit).await
    }
}

/// Deletes the table of a materialized view, unless a run after `last_run` has committed to it.
pub async fn erase_table(ctx: &NodeCtx, name: &TableName, last_run: u64) {
    StoredTable { ctx, name }.delete_files(WriteStep::Erase { last_run }).await;
}
