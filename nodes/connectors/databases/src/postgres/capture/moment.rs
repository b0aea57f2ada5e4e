//! Takes a snapshot of a table, together with a position in the WAL before which all its transactions have committed.
//!
//! A transaction with `synchronous_commit = off` is visible before its commit is flushed, and a slot reads only what is
//! flushed. A crash would even take that transaction back. So the snapshot is used only after the flush.

use std::time::Duration;

use greylag_protocol::{ErrorCode, MeshError, Result, messages::capture::FollowedTable};
use tokio::time::{Instant, sleep};

use super::{
    super::{
        errors::malformed,
        held::{Held, READ_COMMITTED, REPEATABLE_READ},
        session::{first_field, text},
    },
    facts::{SETTINGS, quote_table},
    pgoutput::Visibility,
};

/// The end of a transaction that has a number makes the WAL writer flush. Without it, an idle server takes 15 seconds.
const ASK_FOR_FLUSH: &str = "SELECT txid_current() WHERE pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn()";
/// The wait for the first attempt's flush. Each further attempt waits once more as long.
const FLUSH_WAIT: Duration = Duration::from_millis(700);
const ATTEMPTS_MAX: u32 = 6;
const POLL: Duration = Duration::from_millis(10);

pub(super) struct Moment {
    pub visibility: Visibility,
    pub lsn: u64,
}

/// Leaves the snapshot's transaction open. The table is locked first, because `TRUNCATE` and its like ignore snapshots.
pub(super) async fn take_moment(held: &mut Held, table: &FollowedTable) -> Result<Moment> {
    let sql = format!(
        "{SETTINGS}; LOCK TABLE {} IN ACCESS SHARE MODE; \
         SELECT txid_current_snapshot(), pg_current_wal_insert_lsn() - '0/0'",
        quote_table(table)
    );
    for attempt in 1..=ATTEMPTS_MAX {
        held.begin(READ_COMMITTED, &format!("{SETTINGS}; {ASK_FOR_FLUSH}")).await?;
        held.session()?.end_transaction().await?;

        let row = held.begin(REPEATABLE_READ, &sql).await?.pop().unwrap_or_default();
        let visibility = Visibility::parse(text(&row, 0)).ok_or_else(|| malformed("invalid snapshot"))?;
        let lsn = parse_lsn(text(&row, 1))?;
        if await_flush(held, lsn, FLUSH_WAIT * attempt).await? {
            return Ok(Moment { visibility, lsn });
        }
        held.session()?.end_transaction().await?;
    }
    Err(MeshError::new(ErrorCode::SourceBusy, "the server has not flushed its WAL in time; see its `wal_writer_delay`"))
}

/// Reads a position that the server has returned as its distance from `0/0`.
pub(super) fn parse_lsn(text: &str) -> Result<u64> {
    text.parse().map_err(|_| malformed("invalid position in the WAL"))
}

async fn await_flush(held: &mut Held, lsn: u64, time_limit: Duration) -> Result<bool> {
    let deadline = Instant::now() + time_limit;
    while Instant::now() < deadline {
        let flushed = first_field(held.session()?.text_rows("SELECT pg_current_wal_flush_lsn() - '0/0'").await?);
        if parse_lsn(&flushed.unwrap_or_default())? >= lsn {
            return Ok(true);
        }
        sleep(POLL).await;
    }
    Ok(false)
}
