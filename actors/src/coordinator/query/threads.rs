//! Chooses the threads of an admitted statement. It may compute for long, and then has threads of its own: one to plan
//! on, and more if its plan uses more. A look-up with a cached plan shares its threads from beginning to end.
//!
//! A step that needs more cores than it has interrupts the statement. The steps then begin again on other threads, and
//! skip what [`Progress`] has kept.
//!
//! INVARIANT: a statement only moves to more cores, so it moves at most twice.

use std::{any::Any, ops::ControlFlow, sync::Arc};

use greylag_cluster::environment::Cores;
use greylag_config::AuditMode;
use greylag_protocol::{MeshError, Result};

use super::{
    planning::{Authorized, Prepared},
    restart::Restarts,
    state::Query,
};
use crate::{audit::UnderWay, task::computed};

/// Longest text that begins on shared threads, bytes. A shorter one leaves them if it takes many steps to parse.
const SHORT_BYTES_MAX: usize = 4 << 10;

/// Why the steps of a statement end early on their threads.
pub enum Interrupt {
    Failed(MeshError),
    NeedsCores(Cores),
}

impl Interrupt {
    /// Parsing or planning would hold up other work on shared threads.
    pub const NEEDS_OWN_THREAD: Self = Self::NeedsCores(Cores::One);
}

impl From<MeshError> for Interrupt {
    fn from(error: MeshError) -> Self {
        Self::Failed(error)
    }
}

/// What a statement takes along to other threads.
pub struct Progress {
    /// What the steps run on.
    pub cores: Cores,
    /// Its plan, from a description or from other threads.
    pub prepared: Option<Prepared>,
    /// Its decision, if planning was interrupted.
    pub authorized: Option<Authorized>,
    /// Whether the plan fits the versions that it is to read.
    pub is_pinned: bool,
    pub restarts: Restarts,
    /// Its entry among the running statements of the audit log.
    pub noted: Option<Arc<UnderWay>>,
}

impl Progress {
    fn new(query: &Query) -> Self {
        let (prepared, restarts) = (query.take_described(), Restarts::after(query.resumes_after()));
        let cores = choose_first_cores(query, prepared.as_ref());
        Self { cores, prepared, authorized: None, is_pinned: false, restarts, noted: None }
    }

    /// Keeps the decision, so that planning can begin again on a thread of its own.
    pub fn postpone_planning(&mut self, authorized: Authorized) -> Interrupt {
        self.authorized = Some(authorized);
        Interrupt::NEEDS_OWN_THREAD
    }

    /// Returns the plan if it can run on these cores, and keeps it for more cores otherwise.
    pub fn require_cores(&mut self, prepared: Prepared) -> Result<Prepared, Interrupt> {
        let needed = prepared.plan.cores();
        if needed <= self.cores {
            return Ok(prepared);
        }
        self.prepared = Some(prepared);
        Err(Interrupt::NeedsCores(needed))
    }
}

fn choose_first_cores(query: &Query, described: Option<&Prepared>) -> Cores {
    // In strict mode the statement's note waits for the disk, and its thread with it.
    let least = if query.ctx().audit.mode() == AuditMode::Strict { Cores::One } else { Cores::Shared };
    match described {
        Some(prepared) => prepared.plan.cores().max(least),
        None if query.sql.len() > SHORT_BYTES_MAX => Cores::One,
        None => least,
    }
}

/// Runs `steps` on the fewest cores that suffice. `permit` is held until their threads stand still, and `what` names
/// them if they panic.
pub async fn run_on_fewest_cores<T, F>(
    query: &Arc<Query>,
    permit: impl Any + Clone + Send,
    what: &'static str,
    steps: impl Fn(Arc<Query>, Progress) -> F + Copy + Send + 'static,
) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = (Result<T, Interrupt>, Progress)> + Send,
{
    let mut progress = Progress::new(query);
    loop {
        let (cores, shared) = (progress.cores, query.clone());
        let work = async move {
            match steps(shared, progress).await {
                (Ok(outcome), _) => Ok(ControlFlow::Break(outcome)),
                (Err(Interrupt::NeedsCores(cores)), kept) => Ok(ControlFlow::Continue(Progress { cores, ..kept })),
                (Err(Interrupt::Failed(error)), _) => Err(error),
            }
        };
        match computed(&query.ctx().computing, cores, what, permit.clone(), work).await? {
            ControlFlow::Break(outcome) => return Ok(outcome),
            ControlFlow::Continue(kept) => progress = kept,
        }
    }
}

/// Runs a statement that another coordinator has passed on because it reads much.
pub async fn run_on_all_cores(
    query: &Query,
    permit: impl Any + Send,
    work: impl Future<Output = Result<()>> + Send + 'static,
) -> Result<()> {
    computed(&query.ctx().computing, Cores::All, "a statement", permit, work).await
}
