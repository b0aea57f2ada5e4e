//! Work that belongs to an actor but must not run in its mailbox: a task that ends with the guard its owner keeps, and
//! whose panics are errors.

use std::{
    any::Any,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock, Weak},
};

use futures::FutureExt;
use greylag_cluster::{
    Environment,
    environment::{Cores, LANES_MAX, QuerySpawner},
};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result};
use parking_lot::Mutex;
use tokio::{sync::oneshot, task::AbortHandle};

use crate::{
    limits::bounds::{Bound, Bounds, Taken},
    stop::Stop,
};

/// Aborts its task when dropped, and asks it to stop if it computes.
#[derive(Debug)]
#[must_use = "the task ends with its guard"]
pub struct TaskGuard {
    task: AbortHandle,
    computes: Option<(Stop, Weak<Lane>)>,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        if let Some((stop, lane)) = &self.computes {
            stop.cancel();
            if let Some(lane) = lane.upgrade() {
                let _ = lane.ending.set(lane.all_ending.taken());
            }
        }
        self.task.abort();
    }
}

/// The threads that compute for statements, and how many there are, as `system.bounds` shows it.
pub struct Computing {
    node: NodeId,
    threads: Arc<dyn QuerySpawner>,
    lanes: Arc<Bound>,
    /// Of these, those whose work nobody wants any more and that have not noticed yet.
    ending: Arc<Bound>,
}

impl Computing {
    pub fn new(node: NodeId, threads: Arc<dyn QuerySpawner>, bounds: &Bounds) -> Self {
        let max = LANES_MAX as u64;
        let lanes = bounds.open("query.lanes_max", "", max);
        Self { node, threads, lanes, ending: bounds.open("query.ending_lanes_max", "", max) }
    }
}

/// One piece of work that computes, until its threads stand still.
#[derive(Debug)]
struct Lane {
    /// Unless it shares its threads.
    _taken: Option<Taken>,
    all_ending: Arc<Bound>,
    ending: OnceLock<Taken>,
    kept: Mutex<Vec<Box<dyn Any + Send>>>,
}

impl TaskGuard {
    /// Runs work that only waits and passes on, beside the actors.
    pub fn control(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { task: tokio::spawn(work).abort_handle(), computes: None }
    }

    /// Runs query work that waits more than it computes where it cannot starve heartbeats.
    pub fn query(environment: &Environment, work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { task: environment.queries.spawn(Box::pin(work)), computes: None }
    }

    /// Runs work that may compute for long on threads of its own, and other work on shared ones.
    pub fn compute(computing: &Computing, cores: Cores, work: impl Future<Output = ()> + Send + 'static) -> Self {
        let lane = Arc::new(Lane {
            _taken: (cores != Cores::Shared).then(|| computing.lanes.taken()),
            all_ending: computing.ending.clone(),
            ending: OnceLock::new(),
            kept: Mutex::default(),
        });
        let (stop, computes) = (Stop::default(), Arc::downgrade(&lane));
        let task = computing.threads.compute(cores, Box::pin(stop.clone().scope(work)), Box::new(lane));
        Self { task, computes: Some((stop, computes)) }
    }

    /// Drops `kept` once the threads that compute stand still, which may be after the guard has gone.
    pub fn keep(&self, kept: impl Any + Send) {
        if let Some(lane) = self.computes.as_ref().and_then(|(_, lane)| lane.upgrade()) {
            lane.kept.lock().push(Box::new(kept));
        }
    }

    /// Lets the tasks go on that the work has left behind.
    fn release(mut self) {
        self.computes = None;
    }
}

/// The outcome of work that may compute for long, done as by [`TaskGuard::compute`]. It is asked to stop when the
/// caller goes. `kept` is dropped once its threads stand still.
pub async fn computed<T: Send + 'static>(
    computing: &Computing,
    cores: Cores,
    what: &'static str,
    kept: impl Any + Send,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let (sender, outcome) = oneshot::channel();
    let task = TaskGuard::compute(computing, cores, async move {
        // Nobody waits any more if it cannot be sent.
        let _ = sender.send(caught(what, work).await);
    });
    task.keep(kept);
    let gone = || MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down").at_node(computing.node);
    let outcome = outcome.await.unwrap_or_else(|_| Err(gone()));
    task.release();
    outcome
}

/// The outcome of `work`; GL9001 naming `what` if it panics. (The panic's own text may hold values and stays in the
/// panic hook's output.)
pub fn caught<T>(what: &str, work: impl Future<Output = Result<T>>) -> impl Future<Output = Result<T>> {
    // The future of an `async fn` would have room for `work` twice.
    AssertUnwindSafe(work).catch_unwind().map(move |outcome| {
        outcome.unwrap_or_else(|_| {
            tracing::error!(what, "query work panicked");
            Err(MeshError::internal(format!("{what} panicked")))
        })
    })
}
