//! Cancellation of CPU-bound work. A task can be aborted only where it awaits, so code that may run for long without
//! awaiting has to check a signal: a plan between two batches, the planner between two rules, a function every few
//! thousand rows.
//!
//! The signal is task-local, because DataFusion calls rules and functions without any context of ours: the code that
//! starts work sets a [scope](Stop::scope), and the code called within it [checks](check).

use greylag_protocol::{ErrorCode, MeshError, Result};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

tokio::task_local! {
    static CURRENT: Stop;
}

/// Signals that work has to stop: when it is cancelled, or at its deadline if it has one. All clones share one signal.
#[derive(Debug, Clone, Default)]
pub struct Stop {
    cancel: CancellationToken,
    deadline: Option<Instant>,
}

/// Fails with GL5002 or GL5003 if the current work has to stop. Costs about ten nanoseconds.
pub fn check() -> Result<()> {
    CURRENT.try_with(Stop::check).unwrap_or(Ok(()))
}

impl Stop {
    pub fn new(cancel: CancellationToken, deadline: Option<Instant>) -> Self {
        Self { cancel, deadline }
    }

    /// The signal of the current work. Outside of any scope, one that never fires.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Returns a signal that fires with this one, and can also be cancelled alone.
    pub fn make_child(&self) -> Self {
        Self { cancel: self.cancel.child_token(), deadline: self.deadline }
    }

    pub fn cancel(&self) {
        self.cancel.cancel();
    }

    pub fn check(&self) -> Result<()> {
        if self.cancel.is_cancelled() {
            Err(MeshError::new(ErrorCode::Cancelled, "the work was cancelled"))
        } else if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            Err(MeshError::new(ErrorCode::Deadline, "the deadline has passed"))
        } else {
            Ok(())
        }
    }

    /// Waits until [`Self::check`] fails, and returns its error.
    pub async fn requested(&self) -> MeshError {
        let late = async {
            match self.deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => MeshError::new(ErrorCode::Cancelled, "the work was cancelled"),
            () = late => MeshError::new(ErrorCode::Deadline, "the deadline has passed"),
        }
    }

    /// Runs `work` under this signal.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Like [`Self::scope`], for synchronous work.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self.clone(), work)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;

    fn code(result: Result<()>) -> Option<ErrorCode> {
        result.err().map(|error| error.code)
    }

    #[tokio::test(start_paused = true)]
    async fn work_sees_the_signal_that_it_was_started_under() {
        let outer = Stop::new(CancellationToken::new(), Some(Instant::now() + Duration::from_secs(5)));
        let inner = Stop::default();
        assert_eq!(code(check()), None);
        let seen = outer.clone().scope(async {
            inner.cancel();
            let within = inner.within(|| (code(check()), code(Stop::current().check())));
            assert_eq!(within, (Some(ErrorCode::Cancelled), Some(ErrorCode::Cancelled)));
            assert_eq!(code(check()), None);
            assert_eq!(outer.requested().await.code, ErrorCode::Deadline);
            code(check())
        });
        assert_eq!(seen.await, Some(ErrorCode::Deadline));
        assert_eq!(code(check()), None);
    }
}
