//! Runs the statements that clients send as updates, whose only result is a number of rows.

use arrow::array::{AsArray, RecordBatch};
use futures::TryStreamExt;
use greylag_protocol::{
    Result,
    statement::{Session, StatementService},
};

/// Returns the number at the end of the statement's tag, or 0 if that has none.
pub(super) async fn run(
    service: &dyn StatementService,
    session: &Session,
    sql: &str,
    parameters: Option<RecordBatch>,
) -> Result<i64> {
    let batches: Vec<RecordBatch> = service.execute(session, sql, parameters).await?.batches.try_collect().await?;
    let tags = batches.first().and_then(|batch| batch.columns().first()?.as_string_opt::<i32>());
    let tag = tags.and_then(|tags| tags.iter().flatten().next()).unwrap_or_default();
    Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
}
