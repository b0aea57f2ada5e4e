//! Creates, advances, reads and drops the logical replication slots of followed tables. A rollback undoes none of that.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{ErrorCode, MeshError, Result};
use postgres_protocol::{IsNull, message::frontend};
use tokio::{
    sync::{Mutex, MutexGuard},
    time::{Instant, sleep, timeout},
};

use super::{
    super::{
        errors::{ServerError, malformed},
        held::{Held, READ_COMMITTED},
        quoting::literal,
        session::{first_field, text},
        types::BINARY_FORMAT,
        wire::READY,
    },
    facts::{PUBLICATION, SETTINGS},
    moment::parse_lsn,
    pgoutput::{ChangedKeys, report_gap},
};

/// A copy of a slot that a standby keeps for a failover is not ours to touch.
const OWN_SLOTS: &str = "pg_replication_slots s WHERE database = current_database() AND NOT pg_is_in_recovery()";
const IS_USABLE: &str = "restart_lsn IS NOT NULL AND to_jsonb(s)->>'wal_status' IS DISTINCT FROM 'lost'";
/// Each transaction that writes holds such a lock until others can see its outcome.
const WRITERS: &str = "pg_locks WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted";
/// Longest wait for the transactions that are open when a slot has been created.
const WRITERS_WAIT_MAX: Duration = Duration::from_secs(30);
/// Longest wait for the creation of another slot.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);
/// With these settings, the text of a key means the same when it is read again.
const EXACT_TEXTS: &str = "SAVEPOINT reading; SET LOCAL DateStyle = 'ISO, YMD'; SET LOCAL extra_float_digits = 3";
/// The bytes of a `DataRow` before the value of its only field.
const ROW_HEAD_BYTES: usize = 6;

/// Lets a source create one slot at a time. Each creation holds a connection and WAL for as long as any transaction on the
/// server stays open, so several would leave no connection for statements, nor for the sweep.
#[derive(Default)]
pub(in crate::postgres) struct SlotTurns(Mutex<()>);

impl SlotTurns {
    pub(super) async fn await_turn(&self) -> Result<MutexGuard<'_, ()>> {
        timeout(TURN_WAIT_MAX, self.0.lock()).await.map_err(|_| report_open_transaction())
    }
}

/// Replaces the slot by a new one, and returns its position. Each later snapshot sees all that lies before it.
pub(super) async fn create_slot(held: &mut Held, slot: &str) -> Result<u64> {
    let name = literal(slot);
    let sql = format!(
        "{SETTINGS}; SELECT pg_drop_replication_slot(slot_name) FROM {OWN_SLOTS} AND slot_name = {name}; \
         SELECT lsn - '0/0' FROM pg_create_logical_replication_slot({name}, 'pgoutput')"
    );
    let created = held.begin(READ_COMMITTED, &sql).await.map_err(|error| match error.message.contains("55P03") {
        true => report_open_transaction(),
        false => error,
    });
    let lsn = parse_lsn(&first_field(created?).unwrap_or_default())?;

    // A transaction can have its commit in the WAL and still be invisible, while it waits for a synchronous standby.
    let session = held.session()?;
    let listed = session.text_rows(&format!("SELECT array_agg(transactionid::text) FROM {WRITERS}")).await?;
    if let Some(writers) = first_field(listed) {
        let sql = format!("SELECT 1 FROM {WRITERS} AND transactionid::text = ANY ({}::text[])", literal(&writers));
        let deadline = Instant::now() + WRITERS_WAIT_MAX;
        while !session.text_rows(&sql).await?.is_empty() {
            if Instant::now() >= deadline {
                return Err(report_open_transaction());
            }
            sleep(POLL).await;
        }
    }
    session.end_transaction().await?;
    Ok(lsn)
}

fn report_open_transaction() -> MeshError {
    let message =
        "a replication slot can begin only when the server's open transactions have ended; see pg_stat_activity";
    MeshError::new(ErrorCode::SourceBusy, message)
}

/// Lets the server forget the changes before a position.
pub(super) async fn advance_slot(held: &mut Held, slot: &str, lsn: u64) -> Result<()> {
    let sql = format!(
        "{SETTINGS}; SELECT pg_replication_slot_advance(slot_name, {to}) FROM {OWN_SLOTS} \
         AND slot_name = {name} AND confirmed_flush_lsn < {to} AND {IS_USABLE}",
        to = write_lsn(lsn),
        name = literal(slot),
    );
    held.begin(READ_COMMITTED, &sql).await?;
    held.session()?.end_transaction().await
}

/// Returns the bytes of WAL that the slot holds. Fails unless it has all changes from a position on.
pub(super) async fn measure_slot(held: &mut Held, slot: &str, lsn: u64) -> Result<u64> {
    let sql = format!(
        "SELECT {IS_USABLE}, confirmed_flush_lsn <= {}, greatest(pg_current_wal_insert_lsn() - restart_lsn, 0) \
         FROM {OWN_SLOTS} AND slot_name = {}",
        write_lsn(lsn),
        literal(slot)
    );
    match held.session()?.text_rows(&sql).await?.first() {
        None => Err(report_gap("the slot was dropped, by somebody or for holding too much WAL")),
        Some(row) if text(row, 0) != "t" => Err(report_gap("the server has removed WAL that the slot needs")),
        Some(row) if text(row, 1) != "t" => Err(report_gap("the slot has moved past changes that are not stored")),
        Some(row) => parse_lsn(text(row, 2)),
    }
}

/// Passes on the slot's messages up to a position, and leaves them in the slot.
pub(super) async fn read_slot(held: &mut Held, slot: &str, lsn: u64, changed: &mut ChangedKeys<'_>) -> Result<()> {
    let sql = format!(
        "SELECT data FROM pg_logical_slot_peek_binary_changes({}, {}, NULL, \
            'proto_version', '1', 'publication_names', '{PUBLICATION}')",
        literal(slot),
        write_lsn(lsn)
    );
    let session = held.session()?;
    session.text_rows(EXACT_TEXTS).await?;
    let outbox = session.wire.outbox();
    let no_values: [(); 0] = [];
    let is_written = frontend::parse("", &sql, [], outbox).is_ok()
        && frontend::bind("", "", [], no_values, |(), _| Ok(IsNull::Yes), [BINARY_FORMAT], outbox).is_ok()
        && frontend::execute("", 0, outbox).is_ok();
    if !is_written {
        session.wire.discard();
        return Err(MeshError::internal("the name of a slot cannot be sent"));
    }
    session.wire.put_sync();
    session.wire.flush().await?;
    loop {
        let frame = session.wire.next().await?;
        let body = session.wire.body(frame);
        match frame.tag {
            b'D' => changed.read_message(body.get(ROW_HEAD_BYTES..).unwrap_or_default())?,
            b'E' => {
                let error = ServerError::parse(body).to_mesh();
                held.has_failed = true;
                return Err(error);
            }
            READY => return session.text_rows("ROLLBACK TO reading").await.map(drop),
            b'1' | b'2' | b'C' | b'N' | b'S' | b'A' => {}
            _ => return Err(malformed("unexpected message between the changes")),
        }
    }
}

/// See `CaptureRequest::Sweep`. A slot that is being read fails the sweep, after the others have been dropped.
pub(super) async fn sweep_slots(held: &mut Held, prefix: &str, wanted: &BTreeMap<String, u64>) -> Result<()> {
    let sql = format!(
        "{SETTINGS}; SELECT slot_name, greatest(pg_current_wal_insert_lsn() - restart_lsn, 0) FROM {OWN_SLOTS} \
         AND starts_with(slot_name, {})",
        literal(prefix)
    );
    let mut outcome = Ok(());
    for row in held.begin(READ_COMMITTED, &sql).await? {
        let slot = text(&row, 0);
        let wal_bytes = parse_lsn(text(&row, 1))?;
        if wanted.get(slot).is_some_and(|bytes_max| wal_bytes <= *bytes_max) {
            continue;
        }
        let dropping = format!("SELECT pg_drop_replication_slot({})", literal(slot));
        match held.session()?.try_text_rows(&dropping).await? {
            Some(_) => tracing::info!(slot, wal_bytes, "a replication slot was dropped"),
            None => {
                outcome = Err(MeshError::new(ErrorCode::SourceBusy, format!("the slot `{slot}` cannot be dropped now")))
            }
        }
    }
    outcome
}

fn write_lsn(lsn: u64) -> String {
    format!("'{:X}/{:X}'::pg_lsn", lsn >> 32, lsn & u64::from(u32::MAX))
}
