//! Ends a tokio runtime from any thread, also from one of its own or from an async task, where waiting is not allowed.

use std::sync::mpsc::{SendError, sync_channel};

use tokio::runtime::Runtime;

/// Has another thread stop the runtime and join its threads. `Runtime::shutdown_background` would detach them just as
/// they end, and glibc can then read a stack that it has freed.
pub(super) fn shut_down_aside(runtime: Runtime) {
    let (sender, receiver) = sync_channel(1);
    // This thread is detached before it gets the runtime, so it cannot be ending at that moment.
    drop(std::thread::Builder::new().name("greylag-join".to_owned()).spawn(move || drop(receiver.recv())));
    if let Err(SendError(runtime)) = sender.send(runtime) {
        runtime.shutdown_background();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_runtime_ends_its_tasks_when_one_of_them_shuts_it_down() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (alive, ended) = oneshot::channel::<()>();
        runtime.handle().clone().spawn(async move {
            let _alive = alive;
            shut_down_aside(runtime);
            std::future::pending::<()>().await;
        });
        assert!(ended.await.is_err());
    }
}
