//! Runs one sub-query: sends it, checks the types it returns, decodes its rows, and stops the server if the sub-query
//! is abandoned.
//!
//! Between parsing and execution the server compares the definitions of its tables with those that the plan was made
//! with (`definition`).
//!
//! A statement uses the extended protocol with binary results (text format for columns that are returned as text, so
//! that every type can be read), and sends all messages at once. This takes one round trip, the row description comes
//! from the very plan that produces the rows, and the protocol accepts one statement only. (`COPY (..) TO STDOUT
//! (FORMAT BINARY)` carries the same bytes for the same work of the server, but describes no types: requesting them
//! first doubles parsing and leaves a gap for DDL.)
//!
//! INVARIANT: the stream ends without an error only after `CommandComplete` with the number of rows that were decoded.
//! Anything else is an error.

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::BytesMut;
use greylag_ports::edge::ConnectorQuery;
use greylag_protocol::{ErrorCode, MeshError, Result};
use postgres_protocol::{IsNull, message::frontend};

use super::{
    decode::RowDecoder,
    definition::Definitions,
    errors::{self, ServerError},
    held::Held,
    session::{Session, text_row},
    types::{PgType, wire_format},
    wire::READY,
};
use crate::server::{Expiry, Producer, label_comment, server_timeout_ms};

/// Format code of text.
const TEXT: i16 = 0;
/// The portal of a sub-query behind a pooler. It ends with the transaction, which a named statement would not.
const PORTAL: &str = "greylag_rows";

/// Sends the query and waits until the server has described its result.
pub(super) async fn begin(
    held: Held,
    (query, definitions): (&ConnectorQuery, &Definitions),
    mut expiry: Expiry,
) -> Result<(Box<Run>, Expiry)> {
    let mut run = Box::new(Run { held, decoder: None, prelude: false, rows: 0, ready: None });
    let left = expiry.left();
    let described = expiry.bound(async {
        run.send(query, definitions, left).await?;
        run.description(&query.schema, definitions).await
    });
    let oids = match described.await {
        Ok(oids) => oids,
        Err(error) => return Err(run.explain(error, &expiry)),
    };
    run.held.connections.record_contact(true);
    run.decoder = Some(decoder(&query.schema, &oids, query.batch_rows)?);
    Ok((run, expiry))
}

fn decoder(schema: &SchemaRef, oids: &[u32], batch_rows: usize) -> Result<RowDecoder> {
    match oids.iter().map(|oid| PgType::of_oid(*oid)).collect::<Option<Vec<PgType>>>() {
        Some(types) => RowDecoder::new(schema.clone(), &types, batch_rows),
        None => {
            let message = "a column of the sub-query has a type that is not supported";
            Err(MeshError::new(ErrorCode::UnsupportedType, message))
        }
    }
}

/// A query that runs in one session.
pub(super) struct Run {
    held: Held,
    decoder: Option<RowDecoder>,
    /// Whether the reply to a `SET` before the query is outstanding.
    prelude: bool,
    rows: u64,
    /// A decoded batch that has not been requested yet.
    ready: Option<RecordBatch>,
}

/// Result of decoding the received data.
enum Step {
    /// More data is needed.
    Starved,
    Full(RecordBatch),
    /// The result is complete, and the connection is back in the pool. Holds the last rows, if there are any.
    Over(Option<RecordBatch>),
}

impl Producer for Box<Run> {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(batch) = self.ready.take() {
            return Ok(Some(batch));
        }
        loop {
            match self.decode()? {
                Step::Full(batch) => return Ok(Some(batch)),
                Step::Over(last) => return Ok(last),
                Step::Starved => {}
            }
            match self.held.session.as_mut() {
                Some(session) => session.wire.fill().await?,
                None => return Ok(None),
            }
        }
    }

    /// The server reports `57014` for a cancel as well as for a time limit.
    fn explain(&mut self, error: MeshError, expiry: &Expiry) -> MeshError {
        if error.code == ErrorCode::SourceUnreachable {
            self.held.connections.pool.forget_idle();
        }
        let own_limit = self.held.session.as_ref().map_or(0, |session| session.profile.own_timeout_ms);
        match (error.code, expiry.check()) {
            (ErrorCode::Cancelled, Some(reason)) => reason,
            (ErrorCode::Cancelled, None) if own_limit > 0 && expiry.elapsed().as_millis() >= u128::from(own_limit) => {
                MeshError::new(ErrorCode::Deadline, format!("the account's time limit of {own_limit} ms has passed"))
            }
            _ => error,
        }
    }
}

impl Run {
    /// The whole result, if all of it has arrived. No task is then needed to wait for more.
    pub(super) fn whole(&mut self) -> Result<Option<Option<RecordBatch>>> {
        match self.decode()? {
            Step::Over(batch) => Ok(Some(batch)),
            Step::Starved => Ok(None),
            Step::Full(batch) => {
                self.ready = Some(batch);
                Ok(None)
            }
        }
    }

    async fn send(
        &mut self,
        query: &ConnectorQuery,
        definitions: &Definitions,
        left: std::time::Duration,
    ) -> Result<()> {
        let session = self.held.session()?;
        let timeout_ms = server_timeout_ms(left, session.profile.own_timeout_ms);
        self.prelude = Some(timeout_ms) != session.timeout_ms;
        session.wire.discard();
        let written = (|| {
            if self.prelude {
                let scope = if session.in_transaction { "LOCAL" } else { "SESSION" };
                session.wire.put_query(&format!("SET {scope} statement_timeout = {timeout_ms}"))?;
            }
            put_statement(session, query, definitions)
        })();
        if written.is_err() {
            session.wire.discard();
            return Err(MeshError::source_refused("the sub-query's text contains a zero byte or is too long"));
        }
        session.wire.put_sync();
        if !session.in_transaction {
            session.timeout_ms = Some(timeout_ms);
        }
        session.wire.flush().await
    }

    /// Type oids of the result's columns.
    async fn description(&mut self, schema: &SchemaRef, definitions: &Definitions) -> Result<Vec<u32>> {
        let session = self.held.session.as_mut().ok_or_else(|| MeshError::internal("a statement has no session"))?;
        loop {
            let frame = session.wire.next().await?;
            let body = session.wire.body(frame);
            match frame.tag {
                b'T' => return row_description(body, schema),
                b'E' => {
                    // After a failed `SET`, the sub-query still runs.
                    self.held.has_failed = !self.prelude;
                    return Err(ServerError::parse(body).to_mesh());
                }
                READY if self.prelude => self.prelude = false,
                b'n' => {
                    return Err(MeshError::new(ErrorCode::ReadOnly, "the sub-query returns no result set"));
                }
                b'D' if !definitions.is_empty() => {
                    let row = text_row(body)?;
                    if !session.profile.is_pooled && !session.prepared.contains(&definitions.statement_name()) {
                        session.prepared.push(definitions.statement_name());
                    }
                    definitions.check(&row)?;
                }
                b'C' if self.prelude || !definitions.is_empty() => {}
                b'1' | b'2' | b'3' | b'N' | b'S' | b'A' => {}
                _ => return Err(errors::malformed("unexpected message before the first row")),
            }
        }
    }

    /// Decodes what has arrived, until a batch is full or the result ends.
    fn decode(&mut self) -> Result<Step> {
        let Some(session) = self.held.session.as_mut() else { return Ok(Step::Over(None)) };
        let Some(decoder) = self.decoder.as_mut() else { return Ok(Step::Over(None)) };
        while let Some(frame) = session.wire.take()? {
            let body = session.wire.body(frame);
            match frame.tag {
                b'D' => {
                    decoder.row(body)?;
                    self.rows += 1;
                    if decoder.is_full() {
                        return decoder.finish().map(Step::Full);
                    }
                }
                b'C' => check_count(body, self.rows)?,
                READY => {
                    let last = if decoder.is_empty() { None } else { Some(decoder.finish()?) };
                    self.held.release();
                    return Ok(Step::Over(last));
                }
                b'E' => {
                    self.held.has_failed = true;
                    return Err(ServerError::parse(body).to_mesh());
                }
                b'N' | b'S' | b'A' => {}
                _ => return Err(errors::malformed("unexpected message between the rows")),
            }
        }
        Ok(Step::Starved)
    }
}

/// Writes the sub-query, and the comparison of definitions between its parsing and its execution.
fn put_statement(session: &mut Session, query: &ConnectorQuery, definitions: &Definitions) -> std::io::Result<()> {
    let sql = format!("{}{}", label_comment(&query.label), query.sql);
    let is_pooled = session.profile.is_pooled;
    let outbox = session.wire.outbox();
    frontend::parse("", &sql, [], outbox)?;
    if !definitions.is_empty() && !is_pooled {
        let name = definitions.statement_name();
        if !session.prepared.contains(&name) {
            // The prepared statement may already exist: after an error it is not known whether it was prepared.
            frontend::close(b'S', name, outbox)?;
            frontend::parse(name, &definitions.statement(), [], outbox)?;
        }
        compare(definitions, name, outbox)?;
    }
    let portal = if is_pooled { PORTAL } else { "" };
    let no_values: [(); 0] = [];
    let formats = query.schema.fields().iter().map(|field| wire_format(field.data_type()));
    frontend::bind(portal, "", [], no_values, |(), _| Ok(IsNull::Yes), formats, outbox)
        .map_err(|_| std::io::Error::from(std::io::ErrorKind::InvalidInput))?;
    if !definitions.is_empty() && is_pooled {
        // The portal has its plan, so the unnamed statement is free again.
        frontend::parse("", &definitions.statement(), [], outbox)?;
        compare(definitions, "", outbox)?;
    }
    frontend::describe(b'P', portal, outbox)?;
    frontend::execute(portal, 0, outbox)
}

/// Requests the definitions of the tables that the previously parsed sub-query has locked.
fn compare(definitions: &Definitions, statement: &str, outbox: &mut BytesMut) -> std::io::Result<()> {
    let put = |parameter: String, buffer: &mut BytesMut| {
        buffer.extend_from_slice(parameter.as_bytes());
        Ok(IsNull::No)
    };
    frontend::bind("", statement, [TEXT], [definitions.oids()], put, [TEXT], outbox)
        .map_err(|_| std::io::Error::from(std::io::ErrorKind::InvalidInput))?;
    frontend::execute("", 0, outbox)
}

/// Checks the server's own count, `SELECT n`.
fn check_count(tag: &[u8], rows: u64) -> Result<()> {
    let counted = std::str::from_utf8(tag).ok().and_then(|tag| tag.trim_end_matches('\0').strip_prefix("SELECT "));
    match counted.and_then(|count| count.parse::<u64>().ok()) {
        Some(count) if count == rows => Ok(()),
        _ => Err(errors::malformed("the row count differs from the rows sent")),
    }
}

/// Type oids from a `RowDescription`, every column of which must come in the format that was asked for.
fn row_description(body: &[u8], schema: &SchemaRef) -> Result<Vec<u32>> {
    let malformed = || errors::malformed("invalid RowDescription");
    let (count, mut rest) = body.split_first_chunk::<2>().ok_or_else(malformed)?;
    let mut oids = Vec::new();
    for _ in 0..u16::from_be_bytes(*count) {
        let name = rest.iter().position(|byte| *byte == 0).ok_or_else(malformed)?;
        // Table oid, column number, type oid, type length, type modifier, format.
        let (field, after) = rest[name + 1..].split_first_chunk::<18>().ok_or_else(malformed)?;
        let [_, _, _, _, _, _, o0, o1, o2, o3, .., f0, f1] = *field;
        let requested = schema.fields().get(oids.len()).map(|field| wire_format(field.data_type()));
        if requested.is_some_and(|requested| requested != i16::from_be_bytes([f0, f1])) {
            return Err(malformed());
        }
        oids.push(u32::from_be_bytes([o0, o1, o2, o3]));
        rest = after;
    }
    Ok(oids)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;

    #[test]
    fn descriptions_are_read_within_their_bounds() {
        let schema: SchemaRef = Schema::new(vec![Field::new("a", DataType::Int32, true)]).into();
        let mut body = vec![0, 1, b'a', 0];
        body.extend([0, 0, 0, 9, 0, 1, 0, 0, 0, 23, 0, 4, 255, 255, 255, 255, 0, 1]);
        assert_eq!(row_description(&body, &schema).unwrap(), [23]);
        for cut in 0..body.len() {
            assert!(row_description(&body[..cut], &schema).is_err(), "{cut}");
        }
        *body.last_mut().unwrap() = 0;
        assert!(row_description(&body, &schema).is_err(), "text format");
    }

    #[test]
    fn counts_must_agree() {
        assert!(check_count(b"SELECT 7\0", 7).is_ok());
        for tag in [&b"SELECT 8\0"[..], b"SELECT\0", b"", b"INSERT 0 7\0", b"\xff"] {
            assert_eq!(check_count(tag, 7).unwrap_err().code, ErrorCode::SourceUnreachable);
        }
    }
}
