//! Lets the readers of a scan share the loading of deletes: one of them loads, and the others wait.
//!
//! INVARIANT: a reader that has waited can go on at once on an idle thread, whatever the loading reader does next.

use datafusion::error::Result;
use tokio::sync::OnceCell;

/// Returns the cell's value. Runs `load` if no other reader has set it or is about to.
pub(super) async fn load_once<T>(cell: &OnceCell<T>, load: impl Future<Output = Result<T>>) -> Result<&T> {
    if let Some(value) = cell.get() {
        return Ok(value);
    }
    let value = cell.get_or_try_init(|| load).await;
    // Tokio keeps the task that was woken last in a slot of the waking thread, from which no other thread steals. A scan
    // of local files hardly ever yields, so its readers would run one after the other. A new task takes that slot.
    drop(tokio::spawn(async {}));
    value
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::{
        sync::{Arc, mpsc},
        time::Duration,
    };

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_reader_that_has_waited_runs_while_the_loading_one_computes() {
        let cell = Arc::new(OnceCell::new());
        let (begin, has_begun) = oneshot::channel();
        let (wait, is_waiting) = oneshot::channel();
        let (go_on, has_gone_on) = mpsc::channel();
        let own = cell.clone();
        let loading = tokio::spawn(async move {
            let load = async {
                begin.send(()).unwrap();
                is_waiting.await.unwrap();
                Ok(1)
            };
            load_once(&own, load).await.unwrap();
            // This blocks the thread as a scan does.
            has_gone_on.recv_timeout(Duration::from_secs(60))
        });
        has_begun.await.unwrap();
        tokio::spawn(async move {
            let (value, _) = tokio::join!(biased; load_once(&cell, async { Ok(2) }), async { wait.send(()) });
            go_on.send(*value.unwrap()).unwrap();
        });
        assert_eq!(loading.await.unwrap(), Ok(1));
    }
}
