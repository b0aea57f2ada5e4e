//! Follows a table by logical decoding, through SQL alone.
//!
//! The slot only says which keys have changed. Their rows are read from the table itself, in one snapshot. So they pass
//! the account's grants, have the values that the WAL leaves out, and never show a part of a transaction. Reading a change
//! twice does no harm, so the slot is advanced only when the next request says what has been stored.
//!
//! | module | does |
//! |---|---|
//! | `facts` | checks the prerequisites, and names what a position is valid for |
//! | `slot` | creates, advances, reads and drops slots |
//! | `pgoutput` | collects the changed keys from the slot's messages |
//! | `moment` | takes a snapshot whose transactions are all in the flushed WAL |
//!
//! INVARIANT: stored rows of a position, with the changes after it, equal the table in the new snapshot. Whenever that is
//! not certain, the reply asks for a copy.

mod facts;
mod moment;
mod pgoutput;
mod slot;

use std::{sync::Arc, time::Duration};

use arrow::datatypes::SchemaRef;
use futures::{StreamExt, stream};
use greylag_ports::edge::{ConnectorQuery, refuse_capture};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::capture::{CaptureReply, CaptureRequest, CapturedRows, FollowedTable, add_deletion_column},
    name::quote_identifier,
    state::CapturePosition,
    statement::BatchStream,
};
use tokio_util::sync::CancellationToken;

pub(super) use self::slot::SlotTurns;
use self::{
    facts::{TableFacts, quote_table, read_facts},
    moment::take_moment,
    pgoutput::{ChangedKeys, Key, report_gap},
};
use super::{connections::Connections, definition::Definitions, held::Held, quoting::literal, statement};
use crate::server::{Expiry, pump};

const BATCH_ROWS: usize = 8_192;
/// Longest wait for a free connection.
const CONNECTION_WAIT_MAX: Duration = Duration::from_secs(30);

type Answer = (CaptureReply, BatchStream);

/// A statement that returns the announced rows. The transaction of its snapshot is open.
struct PendingRows {
    announced: CapturedRows,
    sql: String,
    columns: SchemaRef,
}

pub(super) async fn answer_request(
    connections: &Arc<Connections>,
    slot_turns: &SlotTurns,
    request: CaptureRequest,
    timeout: Duration,
) -> Result<Answer> {
    let without_rows = |reply| (reply, stream::empty().boxed());
    let cancel = CancellationToken::new();
    let mut expiry = Expiry::new(timeout, cancel.clone());
    let turn = match request {
        CaptureRequest::Copy(_) => Some(slot_turns.await_turn().await?),
        _ => None,
    };
    let mut held = expiry.bound(Held::acquire(connections, CONNECTION_WAIT_MAX)).await?;
    let (table, pending) = match &request {
        CaptureRequest::Check(table) => {
            expiry.bound(facts::check_table(&mut held, table)).await?;
            return Ok(without_rows(CaptureReply::Done));
        }
        CaptureRequest::Sweep { prefix, wanted } => {
            expiry.bound(slot::sweep_slots(&mut held, prefix, wanted)).await?;
            return Ok(without_rows(CaptureReply::Done));
        }
        CaptureRequest::Copy(table) => (table, expiry.bound(Box::pin(begin_copy(&mut held, table))).await?),
        CaptureRequest::ReadChanges { table, after } => {
            match expiry.bound(Box::pin(begin_changes(&mut held, table, after))).await {
                Ok(pending) => (table, pending),
                // The copy checks the prerequisites before it touches the slot.
                Err(error) if needs_copy(&error) => return Ok(without_rows(CaptureReply::NeedsCopy(error.message))),
                Err(error) => return Err(error),
            }
        }
        _ => return Err(refuse_capture()),
    };
    drop(turn);
    let PendingRows { announced, sql, columns } = pending;
    if !announced.has_news {
        return Ok(without_rows(CaptureReply::Rows(announced)));
    }
    // The transaction has a time limit of its own, which the statement has to replace.
    held.session()?.timeout_ms = None;
    let label = format!("greylag follows {}", table.slot);
    let query = ConnectorQuery { sql, schema: columns, batch_rows: BATCH_ROWS, timeout, cancel, label };
    let definitions = Definitions::new(std::slice::from_ref(&table.definition), true);
    let (run, expiry) = statement::begin(held, (&query, &definitions), expiry).await?;
    Ok((CaptureReply::Rows(announced), pump(run, expiry)))
}

fn needs_copy(error: &MeshError) -> bool {
    !error.is_retryable() && !matches!(error.code, ErrorCode::Cancelled | ErrorCode::Deadline)
}

async fn begin_copy(held: &mut Held, table: &FollowedTable) -> Result<PendingRows> {
    let before = facts::check_table(held, table).await?;
    let lsn = slot::create_slot(held, &table.slot).await?;
    take_moment(held, table).await?;
    let facts = read_facts(held.session()?, table).await?;
    // The slot decodes each change with the publication that there was at its time.
    if facts.name_position(lsn) != before.name_position(lsn) {
        return Err(MeshError::new(ErrorCode::TablesChanged, "the table has changed while its slot was created"));
    }
    let mut announced = facts.announce_rows(lsn);
    announced.has_news = true;
    let sql = format!("SELECT {} FROM {} t", list_columns(table), quote_table(table));
    Ok(PendingRows { announced, sql, columns: table.columns.0.clone() })
}

async fn begin_changes(held: &mut Held, table: &FollowedTable, after: &CapturePosition) -> Result<PendingRows> {
    slot::advance_slot(held, &table.slot, after.lsn).await?;
    let moment = take_moment(held, table).await?;
    let facts = read_facts(held.session()?, table).await?;
    let present = facts.name_position(after.lsn);
    if present.server != after.server {
        return Err(report_gap("the server has restarted, or another one has taken its place"));
    }
    if present.table != after.table {
        return Err(report_gap("the table or its publication was altered, truncated or rewritten"));
    }
    let names: Vec<&str> = facts.key.iter().map(|column| column.name.as_str()).collect();
    let mut changed = ChangedKeys::new(&facts.relations, &names, &moment.visibility);
    // Reading a slot writes to the server's log, so it is left out while nothing is written.
    if moment.lsn > after.lsn {
        slot::measure_slot(held, &table.slot, after.lsn).await?;
        slot::read_slot(held, &table.slot, moment.lsn, &mut changed).await?;
    }
    // Somebody may have advanced or replaced the slot just before it was read.
    let wal_bytes = slot::measure_slot(held, &table.slot, after.lsn).await?;

    let (keys, first_unseen) = changed.finish();
    let mut announced = facts.announce_rows(first_unseen.unwrap_or(moment.lsn).max(after.lsn));
    announced.wal_bytes = wal_bytes;
    announced.has_news = !keys.is_empty();
    let sql = write_changes(table, &facts, &keys);
    Ok(PendingRows { announced, sql, columns: add_deletion_column(&table.columns.0) })
}

fn list_columns(table: &FollowedTable) -> String {
    let columns = table.columns.0.fields().iter().map(|field| format!("t.{}", quote_identifier(field.name())));
    columns.collect::<Vec<_>>().join(", ")
}

/// Writes a query that deletes each key as the WAL has spelled it, and adds the rows that have these keys now. A row can
/// have an equal key in another spelling, as with `citext`. The keys need the collation of their column: the server may
/// make them distinct by their own, and would then return a row for each spelling.
fn write_changes(table: &FollowedTable, facts: &TableFacts, keys: &[Key]) -> String {
    let mut arrays = Vec::new();
    let mut names = Vec::new();
    let mut typed = Vec::new();
    let mut conditions = Vec::new();
    let mut deleted = vec!["NULL".to_owned(); table.columns.0.fields().len()];
    for (at, column) in facts.key.iter().enumerate() {
        arrays.push(write_array(keys.iter().map(|key| key[at].as_str())));
        names.push(format!("k{at}"));
        typed.push(format!("CAST(k{at} AS {}) {} AS k{at}", column.type_name, column.collation));
        conditions.push(format!("t.{} {} k.k{at}", quote_identifier(&column.name), column.equality));
        deleted[column.position] = format!("k.k{at}");
    }
    format!(
        "WITH k AS MATERIALIZED (SELECT {typed} FROM unnest({arrays}) AS given({names})) \
         SELECT {columns}, false FROM {table} t WHERE EXISTS (SELECT FROM k WHERE {conditions}) \
         UNION ALL SELECT {deleted}, true FROM k",
        typed = typed.join(", "),
        arrays = arrays.join(", "),
        names = names.join(", "),
        columns = list_columns(table),
        table = quote_table(table),
        conditions = conditions.join(" AND "),
        deleted = deleted.join(", "),
    )
}

fn write_array<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    let items: Vec<String> =
        texts.map(|text| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))).collect();
    format!("{}::text[]", literal(&format!("{{{}}}", items.join(","))))
}
