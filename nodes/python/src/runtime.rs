//! The threads that do all work, and how a Python thread waits for them.
//!
//! INVARIANT: nothing waits while it holds the GIL, and these threads never take it.

use std::{
    pin::pin,
    sync::OnceLock,
    time::{Duration, Instant},
};

use futures::FutureExt;
use greylag_protocol::{MeshError, Result};
use greylag_server::embedded::build_runtime;
use pyo3::prelude::*;
use tokio::{runtime::Runtime, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::error::{InterfaceError, raise_error, report_cancelled};

/// Longest time until Ctrl-C is noticed.
const TICK: Duration = Duration::from_millis(50);
/// A shorter wait shows no progress.
const QUIET: Duration = Duration::from_secs(1);

/// With the process that has its threads.
static RUNTIME: OnceLock<(u32, std::io::Result<Runtime>)> = OnceLock::new();

/// A forked child has the parent's objects and locks, but none of its threads.
pub fn is_forked() -> bool {
    RUNTIME.get().is_some_and(|(process, _)| *process != std::process::id())
}

pub fn get_runtime() -> PyResult<&'static Runtime> {
    if is_forked() {
        return Err(InterfaceError::new_err(
            "this process was forked after its parent had connected; use the start method `spawn` or `forkserver`, \
             or connect only after the fork",
        ));
    }
    let (_, runtime) = RUNTIME.get_or_init(|| (std::process::id(), build_runtime()));
    runtime.as_ref().map_err(|error| InterfaceError::new_err(format!("threads cannot be started: {error}")))
}

/// Runs work on the runtime, whose stacks are large enough for it. The token or Ctrl-C ends it.
pub fn run_task<T: Send + 'static>(
    py: Python<'_>,
    cancel: &CancellationToken,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> PyResult<T> {
    let (runtime, cancel) = (get_runtime()?, cancel.child_token());
    let _on_interrupt = cancel.clone().drop_guard();
    let joined = await_detached(py, runtime.spawn(cancel.run_until_cancelled_owned(work.boxed())))?;
    let ended = joined.unwrap_or_else(|panic| Some(Err(MeshError::internal(panic.to_string()))));
    ended.unwrap_or_else(|| Err(report_cancelled())).map_err(raise_error)
}

/// Polls on the caller's thread, and lets Python handle signals in between. Fails with a handler's exception.
pub fn await_detached<T: Send>(py: Python<'_>, future: impl Future<Output = T> + Send) -> PyResult<T> {
    let (runtime, started, mut future) = (get_runtime()?, Instant::now(), pin!(future));
    let mut progress = None;
    let mut wait = || loop {
        py.check_signals()?;
        if let Ok(output) = py.detach(|| runtime.block_on(async { timeout(TICK, &mut future).await })) {
            return Ok(output);
        }
        if progress.is_none() && started.elapsed() >= QUIET {
            progress = Some(py.import("greylag._progress")?.call_method0("Progress")?);
        }
        if let Some(progress) = &progress {
            progress.call_method1("show", (started.elapsed().as_secs(),))?;
        }
    };
    let waited = wait();
    if let Some(progress) = progress {
        progress.call_method0("clear")?;
    }
    waited
}
