//! Whether a statement runs again after rows were lost, and from which step. Pure: told what was lost and what the
//! reader has, it returns what to do.
//!
//! INVARIANT: a run that begins after rows have left the coordinator has to reproduce them.

use greylag_protocol::{
    ErrorClass, ErrorCode, MeshError, NodeId, SourceName, resume::ResumePoint, statement::StageOutput,
};

use crate::{
    coordinator::{
        replay_buffer::core::Fenced,
        subquery::core::{RETRY, is_outdated},
    },
    ports::{coordinator::Loss, planner::Fallback},
};

/// Times that a statement is planned again because of changed tables, before it runs on them as they are.
const CHANGES_MAX: u32 = 3;

const RESTARTS_USED_UP: &str = "the query's restarts are used up";

/// How a run has ended without all its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunFailure {
    /// Rows of a sub-query were lost after the plan had used them (R5), or what the run relies on does not hold any
    /// more: see [`is_outdated`].
    Lost {
        cause: MeshError,
        edge: Option<NodeId>,
    },
    /// The worker that the error names was lost late in a run whose stages stream their rows.
    LongRunLost(MeshError),
    /// No worker has room for the output of stages, or their store fails.
    NoRoomToKeep(MeshError),
    /// The plan itself needed too much memory, and the statement has another that can spill.
    OutOfMemory(MeshError),
    /// Stages needed too much memory. One node has no copies of broadcast rows, and may have a higher limit than tasks.
    StagesOutOfMemory(MeshError),
    /// The worker that the error names cannot spill.
    NoDisk(MeshError),
    /// The plan reads a table in parts, and has no snapshot of it: a row that moves could be missed or read twice.
    NoSnapshot(MeshError),
    /// The result of a resumable statement is too large to leave at once, and another run might not reproduce it.
    Unrepeatable,
    /// The plan has failed in a way that the common tables it keeps may have caused.
    CommonTables(MeshError),
    Failed(MeshError),
}

impl From<MeshError> for RunFailure {
    fn from(error: MeshError) -> Self {
        Self::Failed(error)
    }
}

/// What is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Again {
    /// The same plan runs again.
    Run,
    /// What was decided or planned does not hold any more: tables, decision and plan too.
    Plan,
}

/// What to do after a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// After this pause, if the restarts of the query are not used up; else it fails with this error.
    Again {
        again: Again,
        pause_ms: u64,
        else_fails: MeshError,
    },
    /// The result was complete without the lost rows, as with a `LIMIT`.
    End,
    Fail(MeshError),
}

/// The runs of one statement so far.
#[derive(Debug)]
pub struct Restarts {
    /// Number of the current run, from 1.
    run: u32,
    /// What the reader has: the run has to begin with it.
    resume: ResumePoint,
    /// Edges at which rows were lost.
    excluded: Vec<NodeId>,
    /// Runs that ended because a source's snapshot was gone.
    snapshots_lost: u32,
    /// The source whose tables are to be read again before the next plan.
    changed: Option<SourceName>,
    /// Plans and runs that ended because tables had changed.
    changes: u32,
    fallback: Fallback,
    /// Why the run before ended.
    lost: Option<MeshError>,
}

impl Restarts {
    /// For a reader that has these rows already.
    pub fn after(resume: ResumePoint) -> Self {
        let (excluded, snapshots_lost, changed, changes, fallback, lost) = Default::default();
        Self { run: 1, resume, excluded, snapshots_lost, changed, changes, fallback, lost }
    }

    pub fn run(&self) -> u32 {
        self.run
    }

    pub fn resume(&self) -> ResumePoint {
        self.resume
    }

    pub fn excluded(&self) -> &[NodeId] {
        &self.excluded
    }

    pub fn snapshots_lost(&self) -> u32 {
        self.snapshots_lost
    }

    /// The last run has lost a version of a table, which says nothing about the snapshots of databases.
    pub fn forget_snapshot_loss(&mut self) {
        self.snapshots_lost = self.snapshots_lost.saturating_sub(1);
    }

    /// What the next plan does without, because the runs so far have failed with it.
    pub fn fallback(&self) -> Fallback {
        self.fallback
    }

    /// The source, once.
    pub fn take_changed(&mut self) -> Option<SourceName> {
        self.changed.take()
    }

    /// Whether an edge has refused the last decision as outdated.
    pub fn was_outdated(&self) -> bool {
        self.lost.as_ref().is_some_and(|lost| lost.code == ErrorCode::StaleDecision)
    }

    /// Whether edges compare tables with what the plan knows of them. One that reaches another copy of a source than
    /// the catalog was read from would find changes for ever.
    pub fn compares_tables(&self) -> bool {
        self.changes < CHANGES_MAX
    }

    /// Whether a statement that could not be planned is planned again: its tables have changed, and have been read
    /// again since.
    pub fn replans(&mut self, error: &MeshError) -> bool {
        let replans = error.code == ErrorCode::TablesChanged && self.compares_tables();
        self.changes += u32::from(replans);
        replans
    }

    /// A run has failed. `found` is what the output had released by then, `jitter` is random.
    pub fn failed(&mut self, failure: RunFailure, found: Fenced, jitter: u64) -> Next {
        let (cause, edge) = match failure {
            RunFailure::Lost { cause, edge } => (cause, edge),
            RunFailure::LongRunLost(cause) if found.taken.is_empty() && self.fallback.stage_output.is_auto() => {
                self.fallback.stage_output = StageOutput::Kept;
                self.excluded.extend(cause.node);
                return self.plan_again(lost(&cause, RESTARTS_USED_UP));
            }
            RunFailure::LongRunLost(cause) => (cause.clone(), cause.node),
            RunFailure::NoRoomToKeep(error) if found.taken.is_empty() => {
                self.fallback.stage_output = StageOutput::Streamed;
                return self.plan_again(error);
            }
            RunFailure::NoSnapshot(cause) => {
                self.fallback.whole_tables = true;
                (self.resume, self.lost) = (found.taken, Some(cause.clone()));
                return self.plan_again(cause);
            }
            RunFailure::Unrepeatable => {
                self.fallback.repeats_rows = true;
                return self.plan_again(reject_unrepeatable());
            }
            // Rows that have left would come in another order.
            RunFailure::OutOfMemory(error) if found.taken.is_empty() && !self.fallback.small_batches => {
                self.fallback.small_batches = self.fallback.joins_spill;
                self.fallback.joins_spill = true;
                self.fallback.whole_tables = true;
                return self.plan_again(error);
            }
            RunFailure::StagesOutOfMemory(error) if found.taken.is_empty() => {
                self.fallback.one_node = true;
                return self.plan_again(error);
            }
            RunFailure::NoDisk(error) if found.taken.is_empty() => {
                self.excluded.extend(error.node);
                self.run += 1;
                return Next::Again { again: Again::Run, pause_ms: 0, else_fails: error };
            }
            RunFailure::CommonTables(error) if found.taken.is_empty() => {
                self.fallback.copies_common_tables = true;
                return self.plan_again(error);
            }
            RunFailure::CommonTables(error)
            | RunFailure::OutOfMemory(error)
            | RunFailure::StagesOutOfMemory(error)
            | RunFailure::NoDisk(error)
            | RunFailure::NoRoomToKeep(error)
            | RunFailure::Failed(error) => {
                return Next::Fail(self.reason(error));
            }
        };
        if found.ended { Next::End } else { self.recover_loss(cause, edge, found, jitter) }
    }

    fn recover_loss(&mut self, cause: MeshError, edge: Option<NodeId>, found: Fenced, jitter: u64) -> Next {
        let lacks_memory = cause.code == ErrorCode::Memory;
        if lacks_memory && self.fallback.edges_only_read {
            if self.fallback.joins_spill {
                return Next::Fail(cause);
            }
            // Reading takes little, so a join on the edge's node may have taken the rest.
            return self.failed(RunFailure::OutOfMemory(cause), found, jitter);
        }
        self.fallback.edges_only_read |= lacks_memory;
        self.fallback.whole_tables |= lacks_memory && found.taken.is_empty();
        // The edge that has noticed an outdated plan is as good as any, and so is one that lacks memory.
        let edge = edge.filter(|edge| !is_outdated(&cause) && !lacks_memory && !self.excluded.contains(edge));
        self.excluded.extend(edge);
        self.snapshots_lost += u32::from(cause.code == ErrorCode::SnapshotLost);
        self.run += 1;
        self.resume = found.taken;
        let again = match cause.code {
            ErrorCode::StaleDecision | ErrorCode::Memory => Again::Plan,
            ErrorCode::TablesChanged => {
                self.changed.clone_from(&cause.source);
                self.changes += 1;
                // Files may go on changing, or differ between edges. Rows that have left need the same plan.
                self.fallback.whole_tables |= found.taken.is_empty();
                Again::Plan
            }
            _ => Again::Run,
        };
        let pauses = !lacks_memory && (cause.class() == ErrorClass::Overload || is_outdated(&cause));
        let pause_ms = if pauses { RETRY.jittered(self.run, jitter).as_millis() as u64 } else { 0 };
        let else_fails = lost(&cause, RESTARTS_USED_UP);
        self.lost = Some(cause);
        Next::Again { again, pause_ms, else_fails }
    }

    /// The next run is that of a plan without a source. No row has left.
    pub fn abandon_run(&mut self) {
        self.run += 1;
    }

    fn plan_again(&mut self, else_fails: MeshError) -> Next {
        self.run += 1;
        Next::Again { again: Again::Plan, pause_ms: 0, else_fails }
    }

    /// Rows that could not be reproduced were lost for the reason for which the run before ended.
    fn reason(&mut self, error: MeshError) -> MeshError {
        match self.lost.take() {
            Some(cause) if error.code == ErrorCode::ReplayDiffers => {
                lost(&cause, "the rows that had left the coordinator could not be reproduced")
            }
            _ => error,
        }
    }
}

/// GL3004, naming node and source of what was lost.
fn lost(cause: &MeshError, why: &str) -> MeshError {
    if is_outdated(cause) || cause.code == ErrorCode::WorkerLost {
        return MeshError { message: format!("{}, and {why}", cause.message), ..cause.clone() };
    }
    let message = format!("a sub-query was lost and {why}: {} {}", cause.code, cause.message);
    MeshError { code: ErrorCode::SubqueryLost, message, node: cause.node, source: cause.source.clone() }
}

pub fn reject_unrepeatable() -> MeshError {
    MeshError::new(
        ErrorCode::SubqueryLost,
        "the statement has to run on one node to be resumable, but its restarts are used up",
    )
}

impl From<Loss> for RunFailure {
    fn from(loss: Loss) -> Self {
        match loss {
            Loss::Rows { cause, edge } => Self::Lost { cause, edge },
            Loss::Snapshot(cause) => Self::NoSnapshot(cause),
        }
    }
}
