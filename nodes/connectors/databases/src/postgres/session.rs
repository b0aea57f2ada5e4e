//! One authenticated connection to a PostgreSQL server or a pooler: start-up, small internal queries, cancelling.

use bytes::BytesMut;
use greylag_ports::bounds::Taken;
use greylag_protocol::{MeshError, Result};
use postgres_protocol::message::frontend;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::Instant,
};

use super::{
    errors::{self, ServerError},
    route::Route,
    target::Target,
    wire::{READY, Wire},
};

/// Maximum rows of one catalog query; more are refused, to bound memory.
const CATALOG_ROWS_MAX: usize = 1_000_000;

/// Fields of a row as text, `None` for NULL.
pub(super) type TextRow = Vec<Option<String>>;

pub(super) struct Session {
    pub wire: Wire,
    pub key: CancelKey,
    pub opened: Instant,
    /// The server's major version, if it has announced one.
    pub version: Option<u32>,
    pub profile: Profile,
    /// The time limit that was set for the session, milliseconds, if it is known.
    pub timeout_ms: Option<u64>,
    /// Whether a transaction is open.
    pub in_transaction: bool,
    /// Names of the statements that are known to be prepared.
    pub prepared: Vec<&'static str>,
    /// Counts this session among those of its source.
    pub counted: Option<Taken>,
    /// Set while a pooler has assigned a server process to this session's transaction.
    pub assigned: Option<Taken>,
}

pub(super) struct CancelKey {
    route: Route,
    pub process_id: i32,
    secret: i32,
}

impl Session {
    /// Connects and authenticates.
    pub(super) async fn open(target: &Target, route: Route) -> Result<Self> {
        let (stream, certificate) = route.dial(target).await?;
        let mut wire = Wire::new(stream);
        // Not `application_name`: PgBouncer would leave it to the next client that has none of its own.
        let parameters = [
            ("user", target.account.user.as_str()),
            ("database", target.account.database.as_str()),
            ("client_encoding", "UTF8"),
        ];
        frontend::startup_message(parameters, wire.outbox()).map_err(|error| errors::lost(&error))?;
        wire.flush().await?;
        target.account.authenticate(&mut wire, &route.host, certificate.as_deref()).await?;
        let mut session = Self {
            wire,
            key: CancelKey { route, process_id: 0, secret: 0 },
            opened: Instant::now(),
            version: None,
            profile: Profile::default(),
            timeout_ms: None,
            in_transaction: false,
            prepared: Vec::new(),
            counted: None,
            assigned: None,
        };
        session.read_greeting().await?;
        Ok(session)
    }

    async fn read_greeting(&mut self) -> Result<()> {
        loop {
            let frame = self.wire.next().await?;
            let body = self.wire.body(frame);
            match frame.tag {
                b'K' => {
                    let Ok([process_id, secret]) = <[[u8; 4]; 2]>::try_from(body.as_chunks().0) else {
                        return Err(errors::malformed("invalid BackendKeyData"));
                    };
                    self.key.process_id = i32::from_be_bytes(process_id);
                    self.key.secret = i32::from_be_bytes(secret);
                }
                b'S' => {
                    if let Some(version) = body.strip_prefix(b"server_version\0") {
                        let major = version.split(|byte| !byte.is_ascii_digit()).next().unwrap_or_default();
                        self.version = String::from_utf8_lossy(major).parse().ok();
                    }
                }
                READY => return Ok(()),
                b'E' => return Err(ServerError::parse(body).to_start_up_error()),
                b'N' | b'v' => {}
                _ => return Err(errors::malformed("unexpected message during start-up")),
            }
        }
    }

    /// Runs internal statements, and returns the rows of the last one that has any.
    pub(super) async fn text_rows(&mut self, sql: &str) -> Result<Vec<TextRow>> {
        self.run_simple(sql, ServerError::to_mesh).await
    }

    /// Like [`Self::text_rows`], within a transaction that stays usable if the server refuses; then `None`.
    pub(super) async fn try_text_rows(&mut self, sql: &str) -> Result<Option<Vec<TextRow>>> {
        match self.text_rows(&format!("SAVEPOINT attempt; {sql}; RELEASE attempt")).await {
            Ok(rows) => Ok(Some(rows)),
            Err(error) if self.wire.is_owed() => Err(error),
            Err(error) => {
                tracing::debug!(%error, "the server refuses an optional statement");
                self.text_rows("ROLLBACK TO attempt; RELEASE attempt").await.map(|_| None).map_err(|_| error)
            }
        }
    }

    /// Like [`Self::text_rows`]; `convert` words the server's errors.
    pub(super) async fn run_simple(
        &mut self,
        sql: &str,
        convert: fn(&ServerError) -> MeshError,
    ) -> Result<Vec<TextRow>> {
        if let Err(error) = self.wire.put_query(sql) {
            self.wire.discard();
            return Err(errors::lost(&error));
        }
        self.wire.flush().await?;
        let mut rows = Vec::new();
        let mut failure = None;
        loop {
            let frame = self.wire.next().await?;
            let body = self.wire.body(frame);
            match frame.tag {
                b'T' => rows.clear(),
                b'D' if rows.len() >= CATALOG_ROWS_MAX => {
                    let message = format!("the catalog has more than {CATALOG_ROWS_MAX} entries; see option `schemas`");
                    failure.get_or_insert(MeshError::source_refused(message));
                }
                b'D' => rows.push(text_row(body)?),
                b'E' => {
                    let error = ServerError::parse(body);
                    if error.fatal {
                        return Err(convert(&error));
                    }
                    failure.get_or_insert(convert(&error));
                }
                READY => return failure.map_or(Ok(rows), Err),
                b'C' | b'I' | b'N' | b'S' | b'A' => {}
                _ => return Err(errors::malformed("unexpected message in reply to a query")),
            }
        }
    }

    /// Ends the transaction, if there is one. A rollback also undoes settings that a view's function has made.
    pub(super) async fn end_transaction(&mut self) -> Result<()> {
        if self.in_transaction {
            self.assigned = None;
            self.text_rows("ROLLBACK").await?;
            self.in_transaction = false;
        }
        Ok(())
    }
}

/// Requests, over a separate connection, that the server stop the statement of the session with this key. Returns when
/// the server has forwarded the request; the session's remaining output then ends soon.
pub(super) async fn cancel(target: &Target, key: &CancelKey) -> Result<()> {
    let (mut stream, _) = key.route.dial(target).await?;
    let mut request = BytesMut::new();
    frontend::cancel_request(key.process_id, key.secret, &mut request);
    let sent = async {
        stream.write_all(&request).await?;
        stream.flush().await?;
        // The server closes this connection after it has sent the signal.
        stream.read(&mut [0]).await
    };
    match sent.await {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(()),
        Err(error) => Err(errors::lost(&error)),
    }
}

pub(super) fn first_field(rows: Vec<TextRow>) -> Option<String> {
    rows.into_iter().next()?.into_iter().next()?
}

/// A `DataRow` in text format. Bytes that are not UTF-8, which a `SQL_ASCII` catalog may hold, become U+FFFD.
pub(super) fn text_row(body: &[u8]) -> Result<TextRow> {
    let malformed = || errors::malformed("invalid row");
    let (count, mut rest) = body.split_first_chunk::<2>().ok_or_else(malformed)?;
    let mut row = Vec::new();
    for _ in 0..u16::from_be_bytes(*count) {
        let (length, after) = rest.split_first_chunk::<4>().ok_or_else(malformed)?;
        rest = after;
        row.push(match i32::from_be_bytes(*length) {
            -1 => None,
            length => {
                let length = usize::try_from(length).map_err(|_| malformed())?;
                let (field, after) = rest.split_at_checked(length).ok_or_else(malformed)?;
                rest = after;
                Some(String::from_utf8_lossy(field).into_owned())
            }
        });
    }
    Ok(row)
}

/// A field of a row; empty if it is NULL or missing.
pub(super) fn text(row: &TextRow, index: usize) -> &str {
    row.get(index).and_then(|field| field.as_deref()).unwrap_or_default()
}

/// What is known of a session's server and account.
#[derive(Default)]
pub(super) struct Profile {
    /// Whether other clients may use the server process between two transactions.
    pub is_pooled: bool,
    /// Statements that begin each transaction behind a pooler.
    pub local_settings: String,
    /// The account's own time limit, milliseconds; 0 if it has none.
    pub own_timeout_ms: u64,
    pub connection_limit: Option<u64>,
    /// Whether the search path may hide built-in operators, functions or types.
    pub hides_built_ins: bool,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn text_rows_are_read_within_their_bounds() {
        assert_eq!(text_row(&[0, 2, 0, 0, 0, 1, b'x', 255, 255, 255, 255]).unwrap(), [Some("x".into()), None]);
        for hostile in [&[0][..], &[0, 1, 0, 0, 0, 9, b'x'], &[0, 1, 0, 0, 0], &[255, 255], &[0, 1, 128, 0, 0, 0]] {
            assert!(text_row(hostile).is_err());
        }
    }
}
