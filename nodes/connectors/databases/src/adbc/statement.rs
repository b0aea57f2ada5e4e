//! Runs one statement on a thread of its own, and cancels it in the driver when its rows are dropped.

use std::{sync::Arc, time::Duration};

use adbc_core::{CancelHandle, Statement};
use arrow::array::RecordBatch;
use futures::{StreamExt, stream};
use greylag_connectors_base::{pool::Lease, threads::get_io_runtime};
use greylag_protocol::{ErrorCode, MeshError, Result, statement::BatchStream};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{
    driver::{Driver, Session},
    duckdb, duckdb_catalog,
};

/// A driver ignores a cancellation that comes just before the statement begins, so it is repeated.
const CANCEL_EVERY: Duration = Duration::from_millis(100);

/// `None` follows the last batch.
type Sender = mpsc::Sender<Result<Option<RecordBatch>>>;
/// Set only while the statement has its connection.
type Canceller = Arc<Mutex<Option<Box<dyn CancelHandle>>>>;

pub(super) fn start(
    driver: Arc<Driver>,
    lease: Lease<Session>,
    sql: String,
    definitions: Vec<String>,
) -> Result<BatchStream> {
    let (sender, receiver) = mpsc::channel(1);
    let canceller = Canceller::default();
    let runtime = get_io_runtime()?;
    let batches = sender.clone();
    let own = canceller.clone();
    let reading = runtime.spawn_blocking(move || {
        driver.use_session(lease, |session| {
            duckdb_catalog::check_definitions(session, &definitions)?;
            let outcome = send_rows(session, &sql, &own, &batches);
            own.lock().take();
            outcome
        })
    });
    runtime.spawn(async move {
        let outcome = tokio::select! {
            outcome = reading => outcome.unwrap_or_else(|_| Err(report_lost_thread())),
            () = cancel_when_dropped(&sender, canceller) => return,
        };
        // The reader may have gone.
        let _ = sender.send(outcome.map(|()| None)).await;
    });
    let receive = async |mut receiver: mpsc::Receiver<Result<Option<RecordBatch>>>| {
        Ok(receiver.recv().await.ok_or_else(report_lost_thread)??.map(|batch| (batch, receiver)))
    };
    Ok(stream::try_unfold(receiver, receive).boxed())
}

fn send_rows(session: &mut Session, sql: &str, canceller: &Canceller, to: &Sender) -> Result<()> {
    let mut statement = session.prepare(sql)?;
    let driver = &session.driver;
    *canceller.lock() = Some(statement.get_cancel_handle());
    for batch in statement.execute().map_err(|error| driver.translate(error))? {
        let batch =
            if driver.file.is_some() { batch.and_then(|batch| duckdb::convert_infinity(&batch)) } else { batch };
        let sent = to.blocking_send(Ok(Some(batch.map_err(|error| driver.translate(error))?)));
        sent.map_err(|_| MeshError::new(ErrorCode::Cancelled, "the sub-query was cancelled"))?;
    }
    Ok(())
}

async fn cancel_when_dropped(sender: &Sender, canceller: Canceller) {
    sender.closed().await;
    loop {
        let canceller = canceller.clone();
        // A driver that cannot cancel stops at its next batch.
        let _ = tokio::task::spawn_blocking(move || canceller.lock().as_ref().map(|handle| handle.try_cancel())).await;
        tokio::time::sleep(CANCEL_EVERY).await;
    }
}

fn report_lost_thread() -> MeshError {
    MeshError::internal("a thread of an ADBC source failed unexpectedly")
}
