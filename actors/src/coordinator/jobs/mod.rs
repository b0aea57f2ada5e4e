//! Background statements of this coordinator. Their number is limited, and each belongs to one principal. A finished
//! one is kept until it has not been requested for a while, or until its place is needed.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::{
    ErrorCode, JobId, MeshError, Result, owner::Owner, principal::Principal, statement::RunningStatement,
};
use parking_lot::Mutex;
use tokio::time::Instant;

pub mod access;
mod job;
pub mod notes;

use self::access::AccessSlot;
pub use self::job::Job;
use crate::{
    NodeCtx,
    coordinator::{Coordinator, credential_holds},
    limits::{
        bounds::{Bound, Taken},
        shares::may_take,
    },
    task::{TaskGuard, caught},
};

/// Most jobs at one coordinator, including finished ones.
pub const JOBS_MAX: u64 = 64;
/// How long a finished job's rows are kept after the last request for them.
pub const KEPT_MAX: Duration = Duration::from_secs(15 * 60);
/// Interval at which expired jobs are removed.
const SWEEP: Duration = Duration::from_secs(30);

pub struct Jobs {
    all: Arc<Mutex<BTreeMap<JobId, Entry>>>,
    bound: Arc<Bound>,
    _sweeper: TaskGuard,
}

struct Entry {
    owner: Owner,
    job: Job,
    _work: TaskGuard,
    _taken: Taken,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.job.abandon();
    }
}

impl Jobs {
    pub fn new(ctx: &NodeCtx) -> Self {
        let all: Arc<Mutex<BTreeMap<JobId, Entry>>> = Arc::default();
        let swept = Arc::downgrade(&all);
        let sweeper = TaskGuard::control(async move {
            loop {
                tokio::time::sleep(SWEEP).await;
                let Some(all) = swept.upgrade() else { return };
                let over = sweep(&mut all.lock(), Instant::now());
                drop(over);
            }
        });
        Self { all, bound: ctx.bounds.open("coordinator.jobs_max", "", JOBS_MAX), _sweeper: sweeper }
    }

    /// Returns a job to its own principal or an administrator. For others it does not exist.
    pub fn get(&self, id: JobId, principal: &Principal) -> Option<Job> {
        let all = self.all.lock();
        let entry = all.get(&id).filter(|entry| entry.owner.admits(principal))?;
        Some(entry.job.clone())
    }

    /// Starts a job unless it already exists. GL5001 if the limit is reached. `start` stores the statement's policy
    /// decision in the slot.
    pub fn begin<S>(
        &self,
        ctx: &NodeCtx,
        id: JobId,
        principal: &Principal,
        start: impl FnOnce(AccessSlot) -> S,
    ) -> Result<Job>
    where
        S: Future<Output = Result<RunningStatement>> + Send + 'static,
    {
        let mut all = self.all.lock();
        if let Some(known) = all.get(&id) {
            return match known.owner.is(principal) {
                true => Ok(known.job.clone()),
                false => Err(MeshError::denied("the job belongs to another principal")),
            };
        }
        // No principal can take all places: one that has its share gives up a finished job of its own.
        let own = |entry: &Entry| entry.owner.is(principal);
        let holds = all.values().filter(|entry| own(entry)).count() as u64;
        if !may_take(holds, self.bound.max().saturating_sub(self.bound.used())) {
            let replaceable = all.iter().filter(|(_, entry)| holds == 0 || own(entry));
            let longest_idle = replaceable.filter_map(|(id, e)| Some((e.job.idle_since()?, *id))).min();
            let Some((_, idle)) = longest_idle else {
                self.bound.refuse();
                let running = self.bound.used();
                let message =
                    format!("{running} of at most {JOBS_MAX} background statements exist, {holds} of them yours");
                return Err(MeshError::new(ErrorCode::QueueFull, message));
            };
            all.remove(&idle);
        }
        let taken = self.bound.taken();
        let job = Job::new(ctx.spill.file());
        let (runs, starting) = (job.clone(), start(job.access().clone()));
        let work = TaskGuard::query(&ctx.environment, async move {
            let running = runs.clone();
            let ran = async {
                running.run(starting).await;
                Ok(())
            };
            if let Err(error) = caught("a job", ran).await {
                runs.run(async { Err(error) }).await;
            }
        });
        all.insert(id, Entry { owner: Owner::from(principal), job: job.clone(), _work: work, _taken: taken });
        Ok(job)
    }

    /// Stops a job and deletes its rows. Returns false if it does not exist here or belongs to another principal.
    pub fn forget(&self, id: JobId, principal: &Principal) -> bool {
        if self.get(id, principal).is_none() {
            return false;
        }
        let entry = self.all.lock().remove(&id);
        entry.is_some()
    }
}

fn sweep(all: &mut BTreeMap<JobId, Entry>, now: Instant) -> Vec<Entry> {
    let long_ago = |entry: &Entry| entry.job.idle_since().is_some_and(|since| now.duration_since(since) >= KEPT_MAX);
    let over: Vec<JobId> = all.iter().filter(|(_, entry)| long_ago(entry)).map(|(id, _)| *id).collect();
    over.iter().filter_map(|id| all.remove(id)).collect()
}

impl Coordinator {
    /// Returns a job if this principal may read it now. If its owner may no longer see the same rows, the job is
    /// deleted; the holder of its handle can then start it again under the current policies.
    pub async fn granted(&self, id: JobId, principal: &Principal, origin: &str) -> Result<Option<Job>> {
        let Some(job) = self.jobs.get(id, principal) else { return Ok(None) };
        let holds = match job.access().get() {
            Some(access) => access.holds(&self.ctx, principal, origin).await?,
            None => credential_holds(&self.ctx, principal),
        };
        if !holds && job.access().get().is_none_or(|access| access.is_of(principal)) {
            self.jobs.forget(id, principal);
        }
        Ok(holds.then_some(job))
    }
}
