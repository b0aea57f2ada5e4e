//! Sends the requests about a written table to an edge of its source.

use std::time::Duration;

use futures::{StreamExt, stream};
use greylag_protocol::{
    MeshError, Result, SourceName,
    messages::{
        table_step::{TableFacts, TableStep},
        write::{WriteReply, WriteRequest, WriteStep},
    },
    statement::BatchStream,
};

use crate::{
    NodeCtx,
    coordinator::{edges::write_table, statements::TIMEOUT_MAX},
};

/// Time limit of a request that carries no rows.
const STEP_MAX: Duration = Duration::from_secs(120);

pub(super) async fn take_step(ctx: &NodeCtx, source: &str, folder: &str, step: TableStep) -> Result<TableFacts> {
    send(ctx, source, folder, step, stream::empty().boxed(), STEP_MAX).await
}

/// The statement of the rows has its own time limit.
pub(super) async fn send_rows(
    ctx: &NodeCtx,
    source: &str,
    folder: &str,
    step: TableStep,
    rows: BatchStream,
) -> Result<TableFacts> {
    send(ctx, source, folder, step, rows, TIMEOUT_MAX).await
}

async fn send(
    ctx: &NodeCtx,
    source: &str,
    folder: &str,
    step: TableStep,
    rows: BatchStream,
    limit: Duration,
) -> Result<TableFacts> {
    let request = WriteRequest { writer: ctx.mesh.id(), table: folder.to_owned(), step: WriteStep::Table(step) };
    match write_table(ctx, &SourceName::new(source)?, request, rows, limit).await? {
        WriteReply::Table(facts) => Ok(*facts),
        _ => Err(MeshError::internal("an edge has not reported on a table")),
    }
}
