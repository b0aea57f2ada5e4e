//! Runs one sub-query on its own thread, and sends its batches through a short channel.
//!
//! The thread ends, and returns its connection, after the last row, after an error, or when the rows are no longer
//! needed (stream dropped, cancelled, out of time), whether it is computing or waiting to send.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Instant,
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use greylag_ports::edge::ConnectorQuery;
use greylag_protocol::{ErrorCode, MeshError, Result, statement::BatchStream};
use rusqlite::Statement;
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Source,
    fault::fault,
    schema::{definition, infers_other_types},
    session::{Read, Session},
    stop::{Reason, Stop},
    value::Column,
};

use crate::definition::table_of;

/// Batches buffered between the thread and the reader.
const CHANNEL_BATCHES: usize = 2;
/// A batch is completed early once its values take this many bytes, to bound the memory for wide rows.
const BATCH_BYTES: usize = 4 << 20;

/// Starts a sub-query; returns once SQLite has accepted the statement. `definitions` are those that the plan was made
/// with.
pub(super) async fn run(source: Arc<Source>, query: ConnectorQuery, definitions: Vec<String>) -> Result<BatchStream> {
    let stop = Arc::new(Stop::new(Instant::now() + query.timeout));
    let desired = query.cancel.child_token();
    let guard = desired.clone().drop_guard();
    let ended = CancellationToken::new();
    tokio::spawn(watch(stop.clone(), desired, ended.clone(), query.timeout));
    let thread_over = ended.drop_guard();

    let permit = tokio::select! {
        permit = source.pool.thread() => permit?,
        () = stop.halted() => return Err(halted(&stop)),
    };
    let (started, start) = oneshot::channel();
    let (batches, mut receiver) = mpsc::channel(CHANNEL_BATCHES);
    let outcome = Arc::new(OnceLock::new());
    let sql = query.sql;
    let schema = query.schema;
    let rows = query.batch_rows.max(1);
    let work = Work { source, sql, definitions, schema, rows, stop, batches };
    let result = outcome.clone();
    tokio::task::spawn_blocking(move || {
        let ended = work.run(started);
        // Set before the channel closes, so that the reader finds it then.
        let _ = result.set(ended);
        drop(work);
        drop(thread_over);
        drop(permit);
    });
    match start.await {
        Ok(()) => Ok(delivered(receiver, outcome, guard)),
        // The statement never started. The channel closes once the reason is in the outcome, or the thread has
        // panicked.
        Err(_) => {
            let _ = receiver.recv().await;
            Err(failure(&outcome).unwrap_or_else(lost))
        }
    }
}

/// Requests a stop on a cancel or a timeout, until the thread has ended.
async fn watch(stop: Arc<Stop>, desired: CancellationToken, ended: CancellationToken, timeout: std::time::Duration) {
    tokio::select! {
        () = ended.cancelled() => {}
        () = desired.cancelled() => stop.halt(Reason::Cancelled),
        () = tokio::time::sleep(timeout) => stop.halt(Reason::Deadline),
    }
}

/// How a thread ended.
type Outcome = Arc<OnceLock<Result<()>>>;

/// Streams the batches. The end of the stream is an error unless the thread reports success.
fn delivered(receiver: mpsc::Receiver<RecordBatch>, outcome: Outcome, guard: DropGuard) -> BatchStream {
    Box::pin(futures::stream::unfold(Some((receiver, outcome, guard)), |state| async {
        let (mut receiver, outcome, guard) = state?;
        match receiver.recv().await {
            Some(batch) => Some((Ok(batch), Some((receiver, outcome, guard)))),
            None if outcome.get().is_some_and(Result::is_ok) => None,
            None => Some((Err(failure(&outcome).unwrap_or_else(lost)), None)),
        }
    }))
}

fn failure(outcome: &Outcome) -> Option<MeshError> {
    outcome.get().and_then(|ended| ended.clone().err())
}

fn lost() -> MeshError {
    MeshError::internal("the thread of an SQLite sub-query failed unexpectedly")
}

fn halted(stop: &Stop) -> MeshError {
    stop.wish().unwrap_or_else(|| MeshError::new(ErrorCode::Cancelled, "the sub-query was cancelled"))
}

/// The work of the thread.
struct Work {
    source: Arc<Source>,
    sql: String,
    definitions: Vec<String>,
    schema: SchemaRef,
    rows: usize,
    stop: Arc<Stop>,
    batches: mpsc::Sender<RecordBatch>,
}

impl Work {
    fn run(&self, started: oneshot::Sender<()>) -> Result<()> {
        let session = self.source.pool.checkout()?;
        session.arm(&self.stop);
        let ended = self.query(&session, started).map_err(|error| self.explain_misfit(&session, error));
        self.source.pool.checkin(session);
        // An interrupted statement can fail with many errors; the reason for the stop replaces them.
        match (ended, self.stop.wish()) {
            (Err(_), Some(wish)) => Err(wish),
            (ended, _) => ended,
        }
    }

    fn query(&self, session: &Session, started: oneshot::Sender<()>) -> Result<()> {
        if !self.source.settings.checks() {
            // Rolled back when dropped. The definitions are compared, and the rows read, in one snapshot.
            let _transaction = session.connection().unchecked_transaction().map_err(fault)?;
            self.compare(session)?;
            let (statement, reads) = session.prepare(&self.sql)?;
            let ended = self.deliver(statement, &reads, started);
            session.guard(false);
            return ended;
        }
        let path = self.source.pool.path();
        let settings = &self.source.settings;
        let before = self.source.verifier.version(path, settings)?;
        // Rolled back when dropped. The first read takes the snapshot.
        let transaction = session.connection().unchecked_transaction().map_err(fault)?;
        transaction.query_row("SELECT count(*) FROM main.sqlite_schema", [], |_| Ok(())).map_err(fault)?;
        self.compare(session)?;
        let (statement, reads) = session.prepare(&self.sql)?;
        session.guard(false);
        self.source.verifier.ensure(session, settings, path, before, &reads)?;
        session.guard(true);
        let ended = self.deliver(statement, &reads, started);
        session.guard(false);
        ended
    }

    /// Has the statement planned again if a value did not fit only because it is newer than its column's inferred type.
    fn explain_misfit(&self, session: &Session, error: MeshError) -> MeshError {
        if error.code == ErrorCode::ValueOutOfRange
            && let [only] = self.definitions.as_slice()
            && let Some((_, table)) = table_of(only)
            && infers_other_types(session, &self.source.settings, table, &self.schema)
        {
            return MeshError::new(ErrorCode::TablesChanged, error.message);
        }
        error
    }

    /// GL3015 if a table has changed.
    fn compare(&self, session: &Session) -> Result<()> {
        for known in &self.definitions {
            let table = table_of(known).map(|(_, table)| table).unwrap_or_default();
            if definition(session.connection(), table).map_err(fault)? != *known {
                let message = format!("table `{table}` has changed since the statement was planned");
                return Err(MeshError::new(ErrorCode::TablesChanged, message));
            }
        }
        Ok(())
    }

    /// The table that a column of the result comes from, or a placeholder. `reads` also has the tables below a view.
    fn find_table<'a>(&'a self, column: &str, reads: &BTreeSet<Read>) -> &'a str {
        let tables = self.definitions.iter().filter_map(|known| Some(table_of(known)?.1));
        let mut tables = tables.filter(|table| reads.contains(&((*table).to_owned(), column.to_owned())));
        match tables.next() {
            Some(table) if tables.next().is_none() => table,
            _ => "<table>",
        }
    }

    fn deliver(
        &self,
        mut statement: Statement<'_>,
        reads: &BTreeSet<Read>,
        started: oneshot::Sender<()>,
    ) -> Result<()> {
        let width = self.schema.fields().len();
        if statement.column_count() != width {
            let message =
                format!("the sub-query gives {} columns where {width} are expected", statement.column_count());
            return Err(MeshError::source_refused(message));
        }
        let columns = self.schema.fields().iter().map(|field| Column::new(self.find_table(field.name(), reads), field));
        let mut columns = columns.collect::<Result<Vec<_>>>()?;
        let _ = started.send(());
        let mut rows = statement.raw_query();
        let mut count = 0;
        let mut bytes = 0;
        while let Some(row) = rows.next().map_err(fault)? {
            for (at, column) in columns.iter_mut().enumerate() {
                bytes += column.append(row.get_ref(at).map_err(fault)?)?;
            }
            count += 1;
            if count == self.rows || bytes >= BATCH_BYTES {
                self.hand_over(&mut columns)?;
                count = 0;
                bytes = 0;
            }
        }
        if count > 0 { self.hand_over(&mut columns) } else { Ok(()) }
    }

    /// Sends a batch. Waits until there is room, unless the statement must stop.
    fn hand_over(&self, columns: &mut [Column]) -> Result<()> {
        let arrays = columns.iter_mut().map(Column::finish).collect();
        let batch = RecordBatch::try_new(self.schema.clone(), arrays)
            .map_err(|error| MeshError::internal(format!("cannot build a batch of an SQLite sub-query: {error}")))?;
        Handle::current().block_on(async {
            tokio::select! {
                biased;
                () = self.stop.halted() => Err(halted(&self.stop)),
                sent = self.batches.send(batch) => sent.map_err(|_| halted(&self.stop)),
            }
        })
    }
}
