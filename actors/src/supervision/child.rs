//! One child of a supervisor: how it is started and stopped.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures::FutureExt;
use greylag_protocol::{ErrorCode, MeshError, Result};
use ractor::{ActorCell, ActorProcessingErr, ActorRef, RpcReplyPort, SpawnErr};
use tokio::task::JoinHandle;

use super::{core::ChildId, message::Message, spec::ChildSpec};
use crate::{supervision::tree::TreeEntry, task::TaskGuard};

/// Time limit for starting a child; after that the start counts as failed.
pub(super) const START_MAX: Duration = Duration::from_secs(30);
/// How long a supervisor waits for a killed child to end before it continues.
const KILL_MAX: Duration = Duration::from_secs(1);

/// A child in any state.
pub(super) struct ManagedChild {
    pub spec: ChildSpec,
    pub cell: Option<ActorCell>,
    pub start: Option<StartTask>,
    /// Whether a start has not been reported yet.
    pub starting: bool,
    pub timer: Option<TaskGuard>,
    pub entry: TreeEntry,
    pub gone: Vec<RpcReplyPort<bool>>,
}

impl ManagedChild {
    pub(super) fn new(spec: ChildSpec, entry: TreeEntry) -> Self {
        Self { spec, cell: None, start: None, starting: false, timer: None, entry, gone: Vec::new() }
    }
}

/// A start in progress; dropping it cancels the start.
pub(super) struct StartTask(JoinHandle<()>);

impl Drop for StartTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl StartTask {
    /// Cancels the start and waits until its task has ended.
    pub(super) async fn call_off(mut self) {
        self.0.abort();
        let _ = tokio::time::timeout(KILL_MAX, &mut self.0).await;
    }
}

/// Reports the result of a start, whatever happens to the task that runs it.
struct StartReport {
    me: ActorRef<Message>,
    child: ChildId,
    outcome: Option<Result<ActorCell>>,
}

impl StartReport {
    fn end(mut self, outcome: Result<ActorCell>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for StartReport {
    fn drop(&mut self) {
        let called_off = || Err(MeshError::new(ErrorCode::Cancelled, "the start was cancelled"));
        let outcome = self.outcome.take().unwrap_or_else(called_off);
        let _ = self.me.cast(Message::StartEnded { child: self.child, outcome });
    }
}

/// Starts a child in a separate task, so that the supervisor is not blocked.
pub(super) fn start(me: &ActorRef<Message>, child: ChildId, spec: &ChildSpec) -> StartTask {
    let report = StartReport { me: me.clone(), child, outcome: None };
    let (start, supervisor) = (spec.start.clone(), me.get_cell());
    StartTask(tokio::spawn(async move {
        let work = AssertUnwindSafe(async move { start(supervisor).await }).catch_unwind();
        report.end(match tokio::time::timeout(START_MAX, work).await {
            Ok(Ok(Ok(cell))) => Ok(cell),
            Ok(Ok(Err(error))) => Err(mesh_error(error)),
            Ok(Err(_)) => Err(MeshError::internal("the start panicked")),
            Err(_) => {
                let late = format!("it did not start within {} ms", START_MAX.as_millis());
                Err(MeshError::new(ErrorCode::Deadline, late))
            }
        });
    }))
}

/// Extracts the error with which an actor failed to start.
fn mesh_error(error: ActorProcessingErr) -> MeshError {
    let error = match error.downcast::<SpawnErr>() {
        Ok(spawn) => match *spawn {
            SpawnErr::StartupFailed(inner) => inner,
            other => return MeshError::internal(other.to_string()),
        },
        Err(error) => error,
    };
    match error.downcast::<MeshError>() {
        Ok(error) => *error,
        Err(error) => MeshError::internal(error.to_string()),
    }
}

/// Sends the supervisor a message after a delay, unless the guard is dropped before.
pub(super) fn later(me: &ActorRef<Message>, after: Duration, message: Message) -> TaskGuard {
    let me = me.clone();
    TaskGuard::control(async move {
        tokio::time::sleep(after).await;
        let _ = me.cast(message);
    })
}

/// Stops an actor, and kills it after `time`. Returns when it has ended.
pub(super) async fn stop_cell(cell: &ActorCell, time: Duration) {
    cell.stop(None);
    if cell.wait(Some(time)).await.is_err() {
        tracing::warn!(actor = cell.get_name(), "killing an actor that did not stop in time");
        cell.kill();
        if cell.wait(Some(KILL_MAX)).await.is_err() {
            tracing::error!(actor = cell.get_name(), "an actor could not be killed because it blocks its thread");
        }
    }
}
