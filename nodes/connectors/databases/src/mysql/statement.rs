//! Runs one sub-query: prepares it, checks the types it returns, decodes its rows as they arrive, and stops the server
//! if the sub-query is abandoned.
//!
//! INVARIANT: the stream ends without an error only after the server has ended the result. A connection whose statement
//! was stopped is never used again, except one that holds a snapshot: there only the statement is stopped, and its
//! remaining output is read first.

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use greylag_connectors_base::pool::{Lease, Pool};
use greylag_ports::edge::ConnectorQuery;
use greylag_protocol::{ErrorCode, MeshError, Result};
use mysql_async::{BinaryProtocol, Column, QueryResult, Row, consts::ColumnType, prelude::Queryable};
use tokio::runtime::Handle;

use super::{
    abandon, decode::RowDecoder, definition, errors, session::Session, settings::Purpose, shared::Turn, target::Target,
};
use crate::server::{Expiry, Producer, Reloading, label_comment};

/// Where a session is returned after use.
pub(super) enum Home {
    Pool(Lease<Session>),
    /// The session holds a snapshot that other sub-queries read too. The pool lends a connection for `KILL`.
    Snapshot(Turn, Arc<Pool<Session>>),
}

pub(super) struct Run {
    target: Arc<Reloading<Target>>,
    home: Option<Home>,
    session: Option<Session>,
    decoder: Option<RowDecoder>,
    /// Whether the server may be running the statement.
    at_work: bool,
    runtime: Handle,
}

impl Run {
    pub(super) fn new(target: Arc<Reloading<Target>>, home: Home, session: Session) -> Self {
        Self {
            target,
            home: Some(home),
            session: Some(session),
            decoder: None,
            at_work: false,
            runtime: Handle::current(),
        }
    }

    /// Whether a failure may only mean that an idle connection was lost, so that another one would work.
    pub(super) fn is_reused(&self) -> bool {
        matches!(self.home, Some(Home::Pool(_))) && self.session.as_ref().is_some_and(|session| session.is_reused)
    }

    /// Replaces a lost connection.
    pub(super) async fn reconnect(&mut self) -> Result<()> {
        if let Some(lost) = self.session.take() {
            lost.close();
        }
        self.session = Some(Session::connect(&self.target).await?);
        Ok(())
    }

    /// Sends the query and waits until the server has described its result. `definitions` are those that the plan was
    /// made with.
    pub(super) async fn begin(&mut self, query: &ConnectorQuery, definitions: &[String], left: Duration) -> Result<()> {
        self.at_work = true;
        let columns = self.send_query(query, definitions, left).await.inspect_err(|_| self.at_work = false)?;
        self.decoder = Some(RowDecoder::new(query.schema.clone(), &columns, query.batch_rows)?);
        Ok(())
    }

    async fn send_query(
        &mut self,
        query: &ConnectorQuery,
        definitions: &[String],
        left: Duration,
    ) -> Result<Arc<[Column]>> {
        let session = self.session.as_mut().ok_or_else(|| MeshError::internal("a statement has no session"))?;
        definition::compare(session, definitions, left).await?;
        let sql = format!("{}{}", label_comment(&query.label), query.sql);
        let mut statement = session.prepare(&sql).await?;
        // The engine asks for Unix times instead, but that of an older node does not.
        if statement.columns().iter().any(|column| column.column_type() == ColumnType::MYSQL_TYPE_TIMESTAMP) {
            session.enter_transaction(Purpose::QueryInUtc, left).await?;
            statement = session.prepare(&sql).await?;
        }
        if statement.num_params() != 0 {
            return Err(MeshError::source_refused("the sub-query contains placeholders"));
        }
        if statement.num_columns() == 0 {
            return Err(MeshError::new(ErrorCode::ReadOnly, "the sub-query returns no result set"));
        }
        let result = session.conn.exec_iter(&statement, ()).await.map_err(|error| errors::to_mesh(&error))?;
        Ok(result.columns().unwrap_or_else(|| statement.columns()))
    }

    /// Gives the connection back, after the whole result has been read.
    fn finish(&mut self) {
        match (self.session.take(), self.home.take()) {
            // In the background, so that the reader does not wait for it.
            (Some(session), Some(Home::Pool(lease))) => drop(self.runtime.spawn(session.release(lease))),
            (session, Some(Home::Snapshot(mut turn, _))) => turn.session = session,
            _ => {}
        }
    }
}

impl Producer for Run {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let Some(session) = self.session.as_mut() else { return Ok(None) };
        let Some(decoder) = self.decoder.as_mut() else { return Ok(None) };
        let mut result: QueryResult<'_, '_, BinaryProtocol> = QueryResult::new(&mut session.conn);
        loop {
            let row = result.next().await.inspect_err(|_| self.at_work = false);
            let row: Option<Row> = row.map_err(|error| errors::to_mesh(&error))?;
            let Some(row) = row else { break };
            decoder.row(&row)?;
            if decoder.is_full() {
                return decoder.finish().map(Some);
            }
        }
        let last = if decoder.is_empty() { None } else { Some(decoder.finish()?) };
        self.finish();
        Ok(last)
    }

    /// The server reports the same error for a statement that was killed as for one that ran too long.
    fn explain(&mut self, error: MeshError, expiry: &Expiry) -> MeshError {
        if error.code == ErrorCode::SourceUnreachable
            && let Some(Home::Pool(lease)) = &self.home
        {
            lease.pool().forget_idle();
        }
        let own_limit = self.session.as_ref().and_then(|session| session.settings.get_time_limit());
        match (error.code, expiry.check(), own_limit) {
            (ErrorCode::Cancelled, Some(reason), _) => reason,
            (ErrorCode::Cancelled, None, Some(limit)) if expiry.elapsed() >= limit => {
                let message = format!("the account's time limit of {} ms has passed", limit.as_millis());
                MeshError::new(ErrorCode::Deadline, message)
            }
            _ => error,
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let session = self.session.take();
        let Some(home) = self.home.take() else { return };
        let Some(mut session) = session else { return };
        let target = self.target.clone();
        let at_work = self.at_work;
        let sends_rows = self.decoder.is_some();
        self.runtime.spawn(async move {
            let lease = match home {
                Home::Pool(lease) => Some(lease),
                Home::Snapshot(mut turn, pool) => {
                    // Before rows are sent, a reply may be outstanding, which the next statement would take for its own.
                    if at_work && sends_rows && abandon::interrupt_statement(&mut session, &pool, &target).await {
                        turn.session = Some(session);
                        return;
                    }
                    turn.lease.take()
                }
            };
            match lease {
                Some(lease) if at_work => abandon::kill_connection(session, lease, &target).await,
                _ => session.discard().await,
            }
        });
    }
}
