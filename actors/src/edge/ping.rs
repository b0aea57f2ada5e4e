//! Pings a source for all callers, and tells a busy source from a lost one. What follows from the outcome is up to the
//! callers.
//!
//! INVARIANT: the source gets one ping at a time and at most one per [`REUSE_MAX`], however many coordinators ask.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use greylag_protocol::{ErrorClass, MeshError, Result};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use crate::ports::edge::Connector;

/// How long an outcome is given to further callers.
const REUSE_MAX: Duration = Duration::from_millis(900);
/// A source that is silent for this long counts as lost. Callers wait longer, so that they learn the cause.
const SILENCE_MAX: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct Pinger {
    last: Mutex<Option<Ping>>,
    /// Whether the source has accepted a sub-query since the last ping.
    answered: AtomicBool,
}

struct Ping {
    /// Callers that have arrived by this time share the outcome.
    valid_until: Instant,
    outcome: Result<Duration>,
}

impl Pinger {
    pub(super) fn note_answer(&self) {
        self.answered.store(true, Ordering::Relaxed);
    }

    /// Returns the round-trip time of the source.
    pub(super) async fn ping(&self, connector: &dyn Connector) -> Result<Duration> {
        let arrived = Instant::now();
        let mut last = self.last.lock().await;
        if let Some(last) = last.as_ref().filter(|last| arrived < last.valid_until) {
            return last.outcome.clone();
        }
        let started = Instant::now();
        let outcome = ping_unless_busy(connector).await;
        let answered = self.answered.swap(false, Ordering::Relaxed);
        // Connections to a silent source are in use too, so being busy is no sign of recovery.
        let before = last.take().filter(|_| !answered).map(|last| last.outcome);
        let outcome = outcome.or(before).unwrap_or(Ok(Duration::ZERO));
        *last = Some(Ping { valid_until: Instant::now().max(started + REUSE_MAX), outcome: outcome.clone() });
        outcome
    }
}

/// `None` if this edge's own work leaves no connection for the ping.
async fn ping_unless_busy(connector: &dyn Connector) -> Option<Result<Duration>> {
    let (started, bounds) = (Instant::now(), connector.bounds());
    let is_full = || bounds.first().is_some_and(|connections| connections.used() >= connections.max());
    let is_used = || bounds.first().is_some_and(|connections| connections.used() > 0);
    if is_full() {
        return None;
    }
    // Awaited apart, so that the ping's own connection is not counted below.
    let outcome = timeout(SILENCE_MAX, connector.ping()).await;
    match outcome {
        Ok(Err(error)) if error.class() == ErrorClass::Overload && is_used() => None,
        Ok(outcome) => Some(outcome.map(|()| started.elapsed())),
        Err(_) if is_full() => None,
        Err(_) => {
            let message = format!("the source did not answer a ping within {} s", SILENCE_MAX.as_secs());
            Some(Err(MeshError::source_unreachable(message)))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use greylag_protocol::{ErrorCode, schema::SourceSchema, statement::BatchStream};
    use tokio::time::{advance, sleep};

    use super::*;
    use crate::{limits::bounds::Bound, ports::edge::ConnectorQuery};

    /// A source with these connections that answers pings after this time, with this error.
    struct Source(Arc<Bound>, Duration, Option<ErrorCode>);

    #[async_trait::async_trait]
    impl Connector for Source {
        async fn schema(&self) -> Result<SourceSchema> {
            unreachable!("it is only pinged")
        }

        async fn query(&self, _: ConnectorQuery) -> Result<BatchStream> {
            unreachable!("it is only pinged")
        }

        async fn ping(&self) -> Result<()> {
            let _connection = self.0.taken();
            sleep(self.1).await;
            self.2.map_or(Ok(()), |code| Err(MeshError::new(code, "told to fail")))
        }

        fn bounds(&self) -> Vec<Arc<Bound>> {
            vec![self.0.clone()]
        }
    }

    fn source(used: u64, max: u64, seconds: u64, error: Option<ErrorCode>) -> Source {
        let connections = Arc::new(Bound::of(max));
        connections.take(used);
        Source(connections, Duration::from_secs(seconds), error)
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_is_busy_with_our_own_work_is_not_lost() {
        let (busy, refused) = (Some(ErrorCode::SourceBusy), Some(ErrorCode::SourceRefused));
        for (source, expected) in [
            (source(0, 1, 3, None), None),
            (source(1, 1, 60, None), None),
            (source(0, 1, 60, None), Some(ErrorCode::SourceUnreachable)),
            (source(1, 8, 0, busy), None),
            (source(0, 8, 0, busy), busy),
            (source(1, 8, 0, refused), refused),
        ] {
            assert_eq!(Pinger::default().ping(&source).await.err().map(|error| error.code), expected, "{:?}", source.0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn callers_share_an_outcome_and_only_an_answer_ends_a_failure() {
        let (pinger, silent, full) = (Pinger::default(), source(0, 1, 60, None), source(1, 1, 0, None));
        let started = Instant::now();
        let (first, second) = tokio::join!(pinger.ping(&silent), pinger.ping(&silent));
        assert!(first.is_err() && second.is_err() && started.elapsed() < SILENCE_MAX * 2);
        pinger.ping(&full).await.unwrap_err();
        pinger.note_answer();
        pinger.ping(&full).await.unwrap_err();
        advance(REUSE_MAX).await;
        pinger.ping(&full).await.unwrap();
    }
}
