//! Runs a statement that writes, for the gateways that send its tag in place of rows.

use arrow::array::{AsArray, RecordBatch};
use futures::TryStreamExt;
use greylag_protocol::{
    Result,
    statement::{Session, StatementService},
};

/// Runs the statement to its end, and returns its tag, such as `INSERT 0 3`.
pub(crate) async fn run_write(
    service: &dyn StatementService,
    session: &Session,
    sql: &str,
    parameters: Option<RecordBatch>,
) -> Result<String> {
    let batches: Vec<RecordBatch> = service.execute(session, sql, parameters).await?.batches.try_collect().await?;
    let tags = batches.first().and_then(|batch| batch.columns().first()?.as_string_opt::<i32>());
    Ok(tags.and_then(|tags| tags.iter().flatten().next()).unwrap_or_default().to_owned())
}
