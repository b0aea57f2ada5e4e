//! The replicated log as the quotas use it: the state applied on this node, and commands that may or may not get a
//! reply.

use async_trait::async_trait;
use greylag_cluster::Mesh;
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    state::{Command, ControlState, Outcome, QuotaCommand, QuotaOutcome},
};
use std::sync::Arc;
use tokio::sync::oneshot;

use super::incarnation_in;

/// File in the data directory with the last incarnation of this node.
const INCARNATION_FILE: &str = "quota.incarnation";

#[async_trait]
pub(crate) trait QuotaLog: Send + Sync + 'static {
    fn node(&self) -> NodeId;
    fn state(&self) -> Arc<ControlState>;
    /// Wall clock.
    fn unix_ms(&self) -> u64;
    /// Commits a command. After an error it may still have been committed, or may be later.
    async fn propose(&self, command: QuotaCommand) -> Result<QuotaOutcome>;
    /// Returns a number greater than any returned before, in this process or an earlier one of this node.
    async fn incarnation(&self) -> Result<u64>;
}

/// The production implementation.
pub(crate) struct MeshLog(pub Mesh);

#[async_trait]
#[outline_futures]
impl QuotaLog for MeshLog {
    fn node(&self) -> NodeId {
        self.0.node()
    }

    fn state(&self) -> Arc<ControlState> {
        self.0.state()
    }

    fn unix_ms(&self) -> u64 {
        self.0.environment().clock.unix_ms()
    }

    async fn propose(&self, command: QuotaCommand) -> Result<QuotaOutcome> {
        match self.0.propose(Command::Quota(command)).await? {
            Outcome::Quota(outcome) => Ok(outcome),
            _ => Err(MeshError::internal("unexpected reply to a quota command")),
        }
    }

    /// The file alone is sufficient as long as it is intact, whatever the clock says. The clock and the log cover a
    /// lost file, and a mesh that was restored with an older ledger.
    async fn incarnation(&self) -> Result<u64> {
        let environment = self.0.environment();
        let floor = self.unix_ms().max(incarnation_in(&self.state(), self.node()).saturating_add(1));
        let (disk, (done, written)) = (environment.disk.clone(), oneshot::channel());
        let write = move || {
            let chosen = disk.read(INCARNATION_FILE).and_then(|content| {
                let chosen = next(content.as_deref(), floor);
                disk.write(INCARNATION_FILE, chosen.to_string().as_bytes(), false).map(|()| chosen)
            });
            // The caller may no longer be waiting.
            let _ = done.send(chosen);
        };
        environment.blocking.run(Box::new(write)).await;
        let failed = |why: String| {
            let message = format!("quotas are not available because `{INCARNATION_FILE}` cannot be written: {why}");
            MeshError::new(ErrorCode::DiskFull, message).at_node(self.node())
        };
        written.await.map_err(|_| failed("the write was lost".into()))?.map_err(|error| failed(error.to_string()))
    }
}

/// The incarnation after the one in the file. A file with invalid content is ignored.
fn next(content: Option<&[u8]>, floor: u64) -> u64 {
    let text = content.and_then(|bytes| std::str::from_utf8(bytes).ok());
    let last: Option<u64> = text.and_then(|text| text.trim().parse().ok());
    if content.is_some() && last.is_none() {
        tracing::warn!(file = INCARNATION_FILE, "the file does not contain a number and is overwritten");
    }
    floor.max(last.map_or(0, |last| last.saturating_add(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incarnation_is_greater_than_the_last_whatever_the_clock_says() {
        let cases: [(Option<&[u8]>, u64, u64); 5] = [
            (None, 50, 50),
            (Some(b"49"), 50, 50),
            (Some(b"50\n"), 50, 51),
            (Some(b"90"), 50, 91),
            (Some(b"x"), 50, 50),
        ];
        for (content, floor, chosen) in cases {
            assert_eq!(next(content, floor), chosen, "{content:?}");
        }
    }
}
