//! Runs a connector's work away from the statement's own threads: network requests on a shared runtime, and blocking
//! calls on threads that may block.

use std::sync::LazyLock;

use greylag_protocol::{MeshError, Result};
use tokio::{runtime::Runtime, task::JoinSet};

const IO_THREADS_MAX: usize = 8;

/// Requests have a runtime of their own: connections outlive the lane of the statement that has opened them.
pub fn get_io_runtime() -> Result<&'static Runtime> {
    static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
        let threads = std::thread::available_parallelism().map_or(1, usize::from).min(IO_THREADS_MAX);
        tokio::runtime::Builder::new_multi_thread().worker_threads(threads).thread_name("store").enable_all().build()
    });
    RUNTIME.as_ref().map_err(|error| MeshError::internal(format!("cannot start threads for object stores: {error}")))
}

/// Runs requests on their runtime, until the caller goes.
pub async fn await_io<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let mut tasks = JoinSet::new();
    tasks.spawn_on(work, get_io_runtime()?.handle());
    let ended = tasks.join_next().await.and_then(std::result::Result::ok);
    ended.unwrap_or_else(|| Err(MeshError::internal("a request to an object store failed unexpectedly")))
}

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let died = |_| MeshError::internal("a thread reading files failed unexpectedly");
    tokio::task::spawn_blocking(work).await.map_err(died)?
}
