//! One connection to a MySQL or MariaDB server: its transactions and internal statements.
//!
//! INVARIANT: tables are read only in a read-only transaction. A session returns to the pool without a transaction,
//! lock or prepared statement, and with the account's own settings.

use std::time::Duration;

use futures::FutureExt;
use greylag_connectors_base::pool::Lease;
use greylag_protocol::{ErrorCode, MeshError, Result};
use mysql_async::{Conn, Row, Statement, prelude::Queryable};

use super::{
    errors,
    row::text,
    settings::{Purpose, Settings},
    target::Target,
};
use crate::server::Reloading;

/// Maximum time to end a transaction.
const RELEASE_MAX: Duration = Duration::from_secs(10);
/// Locked tables that one pass over the catalog waits for. After that it does without the rest.
const LOCK_WAITS_MAX: usize = 2;
/// The first versions that can limit the time of a statement.
const MYSQL_OLDEST: (u16, u16, u16) = (5, 7, 8);
const MARIADB_OLDEST: (u16, u16, u16) = (10, 1, 2);
/// Maximum rows of one catalog query; more are refused, to bound memory.
const CATALOG_ROWS_MAX: usize = 1_000_000;
/// Statements sent in one round trip.
const STATEMENTS_AT_ONCE: usize = 64;

pub(super) struct Session {
    pub conn: Conn,
    /// Product and version.
    pub version: String,
    /// Tells servers behind one address apart.
    pub server: String,
    pub settings: Settings,
    /// Whether it was idle in the pool, where a lost connection goes unnoticed.
    pub is_reused: bool,
    in_transaction: bool,
    prepared: Option<Statement>,
}

impl Session {
    pub(super) async fn connect(target: &Reloading<Target>) -> Result<Self> {
        let mut conn = target.reload_target()?.open_connection().await?;
        let about =
            read_row(&mut conn, "SELECT VERSION(), CONCAT_WS(':', @@hostname, @@port, @@server_id) LIMIT 1").await?;
        let is_mariadb = text(&about, 0).contains("MariaDB");
        let (product, oldest) = if is_mariadb { ("MariaDB", MARIADB_OLDEST) } else { ("MySQL", MYSQL_OLDEST) };
        let version = format!("{product} {}", text(&about, 0));
        let server = text(&about, 1).into_owned();
        let mut settings = Settings::new(is_mariadb);
        match read_row(&mut conn, &settings.select_own()).await {
            Ok(own) => settings.record_own(&own),
            // Not checked before, because proxies announce old versions.
            Err(error) if error.code == ErrorCode::SourceRefused && conn.server_version() < oldest => {
                let (major, minor, patch) = oldest;
                let message = format!("{version} is too old; the oldest supported version is {major}.{minor}.{patch}");
                return Err(MeshError::source_refused(message));
            }
            Err(error) => return Err(error),
        }
        Ok(Self { conn, version, server, settings, is_reused: false, in_transaction: false, prepared: None })
    }

    /// A session that has just answered, idle or new.
    pub(super) async fn check_out(lease: &Lease<Self>, target: &Reloading<Target>) -> Result<Self> {
        while let Some(mut session) = lease.take_idle() {
            match session.ping().await {
                Ok(()) => return Ok(session),
                Err(_) => session.close(),
            }
        }
        Self::connect(target).await
    }

    /// The statements that begin a transaction, unless one is open, and adapt its settings. The caller must run them.
    pub(super) fn write_preamble(&mut self, purpose: Purpose, left: Duration) -> Vec<String> {
        let was_open = std::mem::replace(&mut self.in_transaction, true);
        let start = (!was_open).then(|| "START TRANSACTION READ ONLY".to_owned());
        start.into_iter().chain(self.settings.adapt(purpose, left)).collect()
    }

    pub(super) async fn enter_transaction(&mut self, purpose: Purpose, left: Duration) -> Result<()> {
        let preamble = self.write_preamble(purpose, left);
        if preamble.is_empty() { Ok(()) } else { self.run(&preamble.join("; ")).await }
    }

    /// The statement stays prepared until the next one, or the end of the transaction.
    pub(super) async fn prepare(&mut self, sql: &str) -> Result<Statement> {
        self.close_statement().await?;
        let statement = self.conn.prep(sql).await.map_err(|error| errors::to_mesh(&error))?;
        Ok(self.prepared.insert(statement).clone())
    }

    async fn close_statement(&mut self) -> Result<()> {
        let Some(statement) = self.prepared.take() else { return Ok(()) };
        self.conn.close(statement).await.map_err(|error| errors::to_mesh(&error))
    }

    pub(super) async fn run(&mut self, sql: &str) -> Result<()> {
        self.texts(sql).await.1.map_or(Ok(()), |error| Err(errors::to_mesh(&error)))
    }

    /// Returns the rows of an internal statement.
    pub(super) async fn rows(&mut self, sql: &str) -> Result<Vec<Row>> {
        let mut result = self.conn.query_iter(sql).await.map_err(|error| errors::to_mesh(&error))?;
        let mut rows: Vec<Row> = Vec::new();
        while let Some(row) = result.next().await.map_err(|error| errors::to_mesh(&error))? {
            if rows.len() >= CATALOG_ROWS_MAX {
                let message = format!("the catalog has more than {CATALOG_ROWS_MAX} entries; see option `schemas`");
                return Err(MeshError::source_refused(message));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// A statement, because a proxy answers the protocol's own ping itself.
    pub(super) async fn ping(&mut self) -> Result<()> {
        self.run("SELECT 1").await
    }

    /// Ends the transaction, and returns the session to the pool. All results must have been read.
    pub(super) async fn release(mut self, lease: Lease<Self>) {
        self.is_reused = true;
        match tokio::time::timeout(RELEASE_MAX, self.end_transaction()).await {
            Ok(Ok(())) => lease.put_back(self),
            _ => self.close(),
        }
    }

    /// Ends the transaction of a statement that has failed, and closes the connection.
    pub(super) async fn discard(mut self) {
        let _ = tokio::time::timeout(RELEASE_MAX, self.end_transaction()).await;
        self.close();
    }

    /// Runs internal statements in one round trip. Returns the second column of every row, and the error that ended
    /// them early, if any.
    pub(super) async fn texts(&mut self, sql: &str) -> (Vec<String>, Option<mysql_async::Error>) {
        let mut texts = Vec::new();
        let read: Result<(), mysql_async::Error> = async {
            let mut result = self.conn.query_iter(sql).await?;
            loop {
                while let Some(row) = result.next().await? {
                    texts.push(text(&row, 1).into_owned());
                }
                if result.is_empty() {
                    // The driver keeps the error of any statement but the first until the next read.
                    return result.next().await.map(drop);
                }
            }
        }
        .await;
        (texts, read.err())
    }

    /// Runs internal statements that return one row each, many in one round trip. Returns the second column of each, or
    /// `None` if the server refuses it or its table is locked. The statements of a table must be adjacent.
    pub(super) async fn text_of_each(&mut self, statements: &[(&Table, String)]) -> Result<Vec<Option<String>>> {
        let mut found: Vec<Option<String>> = Vec::with_capacity(statements.len());
        let mut lock_waits = 0;
        while found.len() < statements.len() && lock_waits < LOCK_WAITS_MAX {
            let next = &statements[found.len()..statements.len().min(found.len() + STATEMENTS_AT_ONCE)];
            let sql = next.iter().map(|(_, sql)| sql.as_str()).collect::<Vec<_>>().join("; ");
            let (texts, failure) = self.texts(&sql).await;
            found.extend(texts.into_iter().map(Some));
            // The server stops at the first statement that fails.
            let Some(failure) = failure else { continue };
            let error = errors::to_mesh(&failure);
            if error.code == ErrorCode::SourceUnreachable {
                return Err(error);
            }
            lock_waits += usize::from(errors::is_lock_timeout(&failure) || error.code == ErrorCode::Cancelled);
            let rest = statements.get(found.len()..).unwrap_or_default();
            found.extend(rest.iter().take_while(|(table, _)| *table == rest[0].0).map(|_| None));
        }
        found.resize(statements.len(), None);
        Ok(found)
    }

    async fn end_transaction(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.in_transaction) {
            return Ok(());
        }
        self.close_statement().await?;
        let restore = self.settings.restore().map(|sql| sql + "; ").unwrap_or_default();
        // With `completion_type`, a plain `ROLLBACK` begins the next transaction or closes the connection.
        self.run(&format!("{restore}ROLLBACK AND NO CHAIN NO RELEASE")).await
    }

    /// Begins a transaction that sees the current state until it ends. Returns a unique name for it.
    pub(super) async fn begin_snapshot(&mut self) -> Result<String> {
        self.in_transaction = true;
        // In one packet, so that a pooler sends both to the same connection.
        self.run(
            "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY",
        )
        .await?;
        Ok(text(&read_row(&mut self.conn, "SELECT UUID() LIMIT 1").await?, 0).into_owned())
    }

    /// Closes the connection at once. Awaited or dropped, the driver would first read all that the server still sends.
    pub(super) fn close(self) {
        let _ = self.conn.disconnect().now_or_never();
    }
}

/// The query needs a `LIMIT`, which overrides `sql_select_limit`.
async fn read_row(conn: &mut Conn, sql: &str) -> Result<Row> {
    let row = conn.query_first(sql).await.map_err(|error| errors::to_mesh(&error))?;
    row.ok_or_else(|| MeshError::source_refused(format!("`{sql}` returned no row")))
}

/// The schema and the name of a table.
pub(super) type Table = (String, String);
