//! Stops an abandoned statement: sends a cancel request, and reads and discards the remaining output.
//!
//! A server that is blocked on sending notices a cancel only if the client reads. A cancel that arrives between two
//! messages (the statement is planned, but not yet running) has no effect, so it is repeated until the server is ready.
//!
//! INVARIANT: a connection returns to the pool only after the reply to a message that was sent when the last cancel had
//! been delivered, so the cancel cannot hit a later statement.

use std::time::Duration;

use greylag_protocol::{ErrorCode, MeshError, Result};
use tokio::time::timeout;

use super::{session, session::Session, target::Target};

/// Time between the first cancel and the next; it doubles each time.
const REPEAT_AFTER: Duration = Duration::from_millis(50);
/// Maximum wait for the reply to a message that may still be in a pooler's queue.
const QUEUED_MAX: Duration = Duration::from_millis(500);

/// Returns when the server is ready. After an error, the connection must be closed.
pub(super) async fn stop_statement(target: &Target, session: &mut Session, has_failed: bool) -> Result<()> {
    if !session.wire.is_owed() {
        return Ok(());
    }
    // The `SET` may be what has failed, or what the cancel hits.
    session.timeout_ms = None;
    if has_failed {
        return drain(session).await;
    }
    if session.profile.is_pooled && session.assigned.is_none() {
        // Outside of a transaction, a cancel could hit another client of the pooler.
        let queued = |_| MeshError::new(ErrorCode::SourceBusy, "the pooler has no free connection");
        return timeout(QUEUED_MAX, drain(session)).await.map_err(queued)?;
    }
    let mut patience = REPEAT_AFTER;
    loop {
        session::cancel(target, &session.key).await?;
        session.wire.put_sync();
        session.wire.flush().await?;
        if let Ok(drained) = timeout(patience, drain(session)).await {
            return drained;
        }
        patience *= 2;
    }
}

/// Reads until no reply is outstanding.
async fn drain(session: &mut Session) -> Result<()> {
    while session.wire.is_owed() {
        session.wire.next().await?;
    }
    Ok(())
}
