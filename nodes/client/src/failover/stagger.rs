//! Tries several addresses in their order without waiting for a silent one, as RFC 8305 does for those of one host.
//!
//! INVARIANT: an attempt goes on after later ones have begun, so a server that is only slow is still reached.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use greylag_protocol::{MeshError, Result};
use tokio::time::timeout;

/// Returns the outcome of the first attempt that succeeds, or the error of the last one to fail. Each attempt begins
/// when an earlier one has failed, or after `delay`.
pub(super) async fn race<T, F: Future<Output = Result<T>>>(attempts: Vec<F>, delay: Duration) -> Result<T> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut last_error = MeshError::invalid_config("no gateway address given");
    loop {
        running.extend(waiting.next());
        match timeout(delay, running.next()).await {
            Ok(Some(Ok(outcome))) => return Ok(outcome),
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) => return Err(last_error),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::time::{Instant, sleep};

    use super::*;

    const DELAY: Duration = Duration::from_millis(500);

    /// Each attempt takes its milliseconds, and then succeeds or not. Returns the winner and the milliseconds taken.
    async fn run(attempts: &[(u64, bool)]) -> (Option<usize>, u128) {
        let began = Instant::now();
        let attempts = attempts.iter().enumerate().map(async |(index, &(takes_ms, succeeds))| {
            sleep(Duration::from_millis(takes_ms)).await;
            if succeeds { Ok(index) } else { Err(MeshError::peer_unreachable("it fails")) }
        });
        (race(attempts.collect(), DELAY).await.ok(), began.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_costs_one_delay_and_a_refusing_one_none() {
        assert_eq!(run(&[(400, true), (1, true)]).await, (Some(0), 400));
        assert_eq!(run(&[(5_000, false), (10, true)]).await, (Some(1), 510));
        assert_eq!(run(&[(5_000, false), (5_000, false), (10, true)]).await, (Some(2), 1_010));
        assert_eq!(run(&[(1, false), (10, true)]).await, (Some(1), 11));
        assert_eq!(run(&[(3_000, true), (1, false)]).await, (Some(0), 3_000));
        assert_eq!(run(&[(5_000, false), (5_000, false)]).await, (None, 5_500));
        assert_eq!(run(&[]).await, (None, 0));
    }
}
