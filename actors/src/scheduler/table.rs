//! The table of a materialized view, as its source's edges write it.

use std::time::Duration;

use futures::{StreamExt, stream};
use greylag_protocol::{
    MeshError, Result, SourceName,
    messages::{
        control::TableName,
        write::{Staging, WriteReply, WriteRequest, WriteStep},
    },
    state::StoredVersion,
    statement::BatchStream,
};

use crate::{
    NodeCtx,
    coordinator::{edges::write_table, statements::TIMEOUT_MAX},
};

/// Of a step without rows.
const STEP_MAX: Duration = Duration::from_secs(120);

pub(super) struct StoredTable<'a>(pub &'a NodeCtx, pub &'a TableName);

impl StoredTable<'_> {
    pub(super) async fn request_version(&self, step: WriteStep) -> Result<StoredVersion> {
        match self.send(step, stream::empty().boxed(), STEP_MAX).await? {
            WriteReply::Version(version) => Ok(version),
            _ => Err(MeshError::internal("an edge has not named a table's version")),
        }
    }

    /// Returns their name. It becomes a part of statements.
    pub(super) async fn stage_rows(&self, staging: Staging, rows: BatchStream) -> Result<String> {
        match self.send(WriteStep::Stage(staging), rows, TIMEOUT_MAX).await? {
            WriteReply::Staged(name) if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') => Ok(name),
            _ => Err(MeshError::internal("an edge has not named the staged rows")),
        }
    }

    /// For steps that only delete. What they leave behind harms no reader.
    pub(super) async fn delete_files(&self, step: WriteStep) {
        if let Err(error) = self.send(step, stream::empty().boxed(), STEP_MAX).await {
            tracing::warn!(table = %self.1, %error, "files of a materialized view could not be deleted");
        }
    }

    async fn send(&self, step: WriteStep, rows: BatchStream, within: Duration) -> Result<WriteReply> {
        let Self(ctx, TableName { source, table, .. }) = self;
        let request = WriteRequest { writer: ctx.mesh.id(), table: table.clone(), step };
        write_table(ctx, &SourceName::new(source)?, request, rows, within).await
    }
}

pub async fn erase_table(ctx: &NodeCtx, table: &TableName, last_run: u64) {
    StoredTable(ctx, table).delete_files(WriteStep::Erase { last_run }).await;
}
