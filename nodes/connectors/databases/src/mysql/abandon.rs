//! Stops a statement whose rows are no longer needed. That takes `KILL` on another connection.
//!
//! INVARIANT: that connection has a lease too, so it counts towards `connections_max`.

use std::{sync::Arc, time::Duration};

use greylag_connectors_base::pool::{Lease, Pool};
use greylag_protocol::Result;
use tokio::time::{sleep, timeout};

use super::{session::Session, target::Target};
use crate::server::Reloading;

/// Maximum time to stop a statement through another connection.
const STOP_MAX: Duration = Duration::from_secs(10);
/// Maximum time to read the rest of a result that cannot be stopped, in order to keep its snapshot.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// Time for the server to notice a closed connection, before another takes its place.
const CLOSE_PAUSE: Duration = Duration::from_millis(50);

/// Closes the connection, and uses its lease to end it in the server too, which may go on computing otherwise.
pub(super) async fn kill_connection(session: Session, lease: Lease<Session>, target: &Reloading<Target>) {
    // `KILL QUERY` would have no effect before the statement has begun.
    let sql = format!("KILL CONNECTION {}", session.conn.id());
    let server = session.server.clone();
    session.close();
    sleep(CLOSE_PAUSE).await;
    match timeout(STOP_MAX, send_kill(&sql, &server, lease, target)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "an abandoned statement was not killed"),
        Err(_) => tracing::debug!("an abandoned statement was not killed in time"),
    }
}

/// Ends only the statement whose rows are being sent. Returns whether the session and its transaction are still usable.
pub(super) async fn interrupt_statement(
    session: &mut Session,
    pool: &Arc<Pool<Session>>,
    target: &Reloading<Target>,
) -> bool {
    let sql = format!("KILL QUERY {}", session.conn.id());
    let killed = match pool.try_lease() {
        Some(lease) => {
            timeout(STOP_MAX, send_kill(&sql, &session.server, lease, target)).await.map(|sent| sent.is_ok())
        }
        None => Ok(false),
    };
    // A `KILL` that is still on its way could hit a later statement.
    let Ok(killed) = killed else { return false };
    // The first ping reads the rest of the result, which may end with an error, or is itself hit by the `KILL`.
    let drained = async { session.ping().await.is_ok() || session.ping().await.is_ok() };
    timeout(if killed { STOP_MAX } else { DRAIN_MAX }, drained).await.unwrap_or(false)
}

async fn send_kill(sql: &str, server: &str, lease: Lease<Session>, target: &Reloading<Target>) -> Result<()> {
    let mut other = Session::check_out(&lease, target).await?;
    // At another server behind the same address, the number belongs to somebody else's connection.
    let sent = if other.server == server { other.run(sql).await } else { Ok(()) };
    other.release(lease).await;
    sent
}
