//! Shows at a terminal that a command is still at work. The line is gone before anything else is printed.

use std::{io::IsTerminal, pin::pin, time::Duration};

use futures::{StreamExt, stream};
use greylag_protocol::statement::BatchStream;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::{Instant, timeout};

/// Work that ends sooner shows nothing.
const QUIET: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub struct Progress {
    label: &'static str,
    started: Instant,
}

impl Progress {
    pub fn start(label: &'static str) -> Self {
        Self { label, started: Instant::now() }
    }

    pub async fn show_during<T>(self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if !std::io::stderr().is_terminal() {
            return work.await;
        }
        if let Ok(outcome) = timeout(QUIET.saturating_sub(self.started.elapsed()).max(TICK), &mut work).await {
            return outcome;
        }
        let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}, Ctrl-C stops");
        let spinner = ProgressBar::new_spinner()
            .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()))
            .with_message(self.label)
            .with_elapsed(self.started.elapsed());
        spinner.enable_steady_tick(TICK);
        // Dropping the spinner clears its line.
        work.await
    }

    pub fn show_between(self, batches: BatchStream) -> BatchStream {
        let pull =
            move |mut batches: BatchStream| async move { Some((self.show_during(batches.next()).await?, batches)) };
        stream::unfold(batches, pull).fuse().boxed()
    }
}
