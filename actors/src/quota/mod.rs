//! The quotas of a running node: connects statements, which spend, with the log, which grants, through the state in
//! `governance::quota`. Also counts what each principal has used on this node.
//!
//! Owns: this node's leases of credits, what running statements have reserved of them, and the counters of use.
//! Calls: the replicated log, from a supervised task ([`drive`]).
//! Called by: statements that run on this node, through [`Quotas::reserve`] and [`Charge`].
//! Lost on restart: nothing if only the task restarts. With the process, the rest of the leases: it
//! counts as spent until the period ends.
//! Recovered on restart: quotas, prices and what was spent, from the replicated state; the counters, from the history.
//!
//! Statements without a quota neither wait nor lock anything. Amounts are decided by the node's quota state and the
//! ledger, and prices are part of the replicated settings. A new quota applies to statements that start after it was
//! set, on each node as soon as that node has applied it.
//!
//! INVARIANT: nothing is spent that the log has not granted. If the log does not respond, statements fail; they never
//! run for free. (simulation_test.rs)

mod charge;
mod driver;
mod log;
mod meter;
mod steady;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_governance::quota::{CostModel, Exceeded, LeaseId, QuotaKey, QuotaNode, Spend, Usage};
use greylag_protocol::{
    ErrorClass, ErrorCode, MeshError, Result,
    messages::control::UsageRow,
    principal::Principal,
    state::{ControlState, MemberStatus, PeriodUse},
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout_at},
};

pub use self::charge::Charge;
pub(crate) use self::{driver::drive, log::MeshLog, log::QuotaLog};
use self::{meter::Meter, steady::SteadyTime};

/// Longest wait for other nodes to return credits that they do not need. They notice the shortage within a few seconds.
const RECALL_MAX: Duration = Duration::from_secs(6);
/// Interval at which the log is queried during this wait.
const RECALL_PAUSE: Duration = Duration::from_millis(250);
/// If other nodes returned nothing from their leases, statements do not wait for these leases again for this long.
const RECALL_REST: Duration = Duration::from_secs(60);

/// One per node.
pub struct Quotas {
    log: Arc<dyn QuotaLog>,
    /// Longest wait for a log that does not respond.
    patience: Duration,
    service: Mutex<Service>,
    /// Notified when the log has replied or a request to it has failed.
    news: watch::Sender<()>,
    /// Wakes the driver.
    wake: Notify,
    meter: Meter,
}

/// State under a single lock.
#[derive(Default)]
struct Service {
    /// `None` until it is first needed, and while it is being replaced.
    node: Option<QuotaNode>,
    /// Generation of `node`: it does not contain reservations of earlier ones.
    generation: u64,
    desired: bool,
    /// Whether the driver waits for `wake` only.
    asleep: bool,
    /// Whether the node is stopping.
    closed: bool,
    time: SteadyTime,
    /// The last error of the log for each quota. Cleared by a successful reply.
    failures: BTreeMap<QuotaKey, MeshError>,
    /// Why `node` could not be created.
    trouble: Option<MeshError>,
    /// Leases from which nothing was returned in time.
    vain: BTreeMap<QuotaKey, Vain>,
}

struct Vain {
    until: Instant,
    leases: BTreeSet<LeaseId>,
}

/// Result of one attempt.
enum Tried<T> {
    Done(T),
    Wait(Option<MeshError>),
    Exceeded { exceeded: Exceeded, free: u64 },
    Failed(MeshError),
}

impl Quotas {
    pub(crate) fn new(log: Arc<dyn QuotaLog>, patience: Duration) -> Self {
        let meter = Meter::new(log.unix_ms());
        let (service, news, wake) = (Mutex::default(), watch::Sender::default(), Notify::new());
        Self { log, patience, service, news, wake, meter }
    }

    /// Reserves an estimate in every quota that applies to the principal, and opens the statement's account in the
    /// meter. Waits for leases until the deadline at most. GL5007 if a quota is exceeded; GL4007 if the log does not
    /// respond and this node does not hold enough; GL5005 while the node stops; GL5002 at the deadline.
    pub async fn reserve(
        self: &Arc<Self>,
        principal: &Principal,
        estimate: &Usage,
        deadline: Instant,
    ) -> Result<Charge> {
        let (organisation, agent) = (principal.organisation().unwrap_or_default(), principal.agent_id());
        let (keys, model) = {
            let state = self.log.state();
            let ledger = &state.governance.quotas;
            let keys = if ledger.quotas.is_empty() { Vec::new() } else { ledger.keys_of(organisation, agent) };
            (keys, CostModel(state.governance.settings.value.prices))
        };
        let account = self.meter.account(organisation, agent);
        let mut charge = Charge::new(self.clone(), keys, model, account, deadline);
        charge.set_aside(estimate).await?;
        Ok(charge)
    }

    pub(crate) fn restore_usage(&self, earlier: &[UsageRow]) {
        self.meter.restore(self.log.node(), earlier);
    }

    /// Use since the last call, which was at this time.
    pub(crate) fn take_usage(&self, since_unix_ms: u64) -> Vec<UsageRow> {
        self.meter.take_growth(self.log.node(), since_unix_ms)
    }

    /// Use on this node, for `system.usage`.
    pub fn usage(&self) -> Vec<UsageRow> {
        self.meter.rows(self.log.node())
    }

    /// Repeats `attempt` after each reply of the log until it succeeds or fails for good. `need` is the most that may
    /// be missing.
    async fn insist<T>(
        &self,
        keys: &[QuotaKey],
        need: u64,
        deadline: Instant,
        mut attempt: impl FnMut(&mut QuotaNode, u64, u64) -> Spend<T>,
    ) -> Result<T> {
        let mut news = self.news.subscribe();
        let mut stalled: Option<Instant> = None;
        let mut recalling: Option<Instant> = None;
        loop {
            news.borrow_and_update();
            let (tried, now) = (self.attempt(keys, &mut attempt), Instant::now());
            let until = match tried {
                Tried::Done(done) => return Ok(done),
                Tried::Failed(error) => return Err(error),
                Tried::Wait(why) => {
                    let until = *stalled.get_or_insert(now) + self.patience;
                    if now >= until && until <= deadline {
                        return Err(self.unanswered(keys, why));
                    }
                    until
                }
                Tried::Exceeded { exceeded, free } => {
                    stalled = None;
                    let until = *recalling.get_or_insert(now) + RECALL_MAX;
                    if now >= until || !self.may_come_back(&exceeded.key, need.saturating_sub(free), now) {
                        if now >= until {
                            self.waited_in_vain(&exceeded.key, now);
                        }
                        return Err(exceeded.into());
                    }
                    until.min(now + RECALL_PAUSE)
                }
            };
            if now >= deadline {
                return Err(MeshError::new(ErrorCode::Deadline, "the deadline passed while waiting for a quota"));
            }
            // Try again after a reply or a timeout: only the current state matters.
            let _ = timeout_at(until.min(deadline), news.changed()).await;
        }
    }

    fn attempt<T>(
        &self,
        keys: &[QuotaKey],
        attempt: &mut impl FnMut(&mut QuotaNode, u64, u64) -> Spend<T>,
    ) -> Tried<T> {
        let mut service = self.service.lock();
        if service.closed {
            return Tried::Failed(MeshError::new(
                ErrorCode::ShuttingDown,
                "the node is stopping and returns its quotas",
            ));
        }
        let now = service.time.now(self.log.unix_ms(), Instant::now());
        let generation = service.generation;
        let tried = match &mut service.node {
            Some(node) => match attempt(node, generation, now) {
                Spend::Done(done) => Tried::Done(done),
                Spend::Exceeded(exceeded) => {
                    let (held, spent, reserved) = node.holds(&exceeded.key);
                    let free = held.saturating_sub(spent).saturating_sub(reserved);
                    Tried::Exceeded { exceeded, free }
                }
                Spend::Asked => match keys.iter().find_map(|key| service.failures.get(key)) {
                    Some(error) if error.class() == ErrorClass::Permanent => Tried::Failed(error.clone()),
                    failure => Tried::Wait(failure.cloned()),
                },
            },
            None => {
                service.desired = true;
                Tried::Wait(service.trouble.clone())
            }
        };
        if matches!(tried, Tried::Wait(_)) || std::mem::take(&mut service.asleep) {
            self.wake.notify_one();
        }
        tried
    }

    /// Whether live nodes hold enough unspent credits of this quota, as far as the log knows.
    fn may_come_back(&self, key: &QuotaKey, lacking: u64, now: Instant) -> bool {
        let (state, me) = (self.log.state(), self.log.node());
        let Some(quota) = state.governance.quotas.quotas.get(key) else { return true };
        let service = self.service.lock();
        let vain = service.vain.get(key).filter(|vain| now < vain.until);
        let is_live = |node| state.member(node).is_some_and(|member| member.status != MemberStatus::Down);
        let others = quota.current.open.iter().filter(|(id, _)| id.node != me && is_live(id.node));
        let answering = others.filter(|(id, _)| vain.is_none_or(|vain| !vain.leases.contains(id)));
        let idle =
            answering.fold(0_u64, |sum, (_, lease)| sum.saturating_add(lease.amount - lease.spent.min(lease.amount)));
        let left = quota.limit.unwrap_or(u64::MAX).saturating_sub(quota.current.committed());
        idle > 0 && left.saturating_add(idle) >= lacking
    }

    /// Remembers the other nodes' open leases: either they are in use, or their holders do not respond.
    fn waited_in_vain(&self, key: &QuotaKey, now: Instant) {
        let (state, me) = (self.log.state(), self.log.node());
        let Some(quota) = state.governance.quotas.quotas.get(key) else { return };
        let leases = quota.current.open.keys().filter(|id| id.node != me).copied().collect();
        self.service.lock().vain.insert(key.clone(), Vain { until: now + RECALL_REST, leases });
    }

    /// Known spending in a period: from the log, plus what this node has not reported yet.
    pub fn spent(&self, key: &QuotaKey, period: &PeriodUse) -> u64 {
        let service = self.service.lock();
        let here = |id: &LeaseId| service.node.as_ref().and_then(|node| node.spent_from(key, *id)).unwrap_or_default();
        let spent = period.open.iter().map(|(id, lease)| lease.spent.max(here(id)));
        spent.fold(period.settled, u64::saturating_add)
    }

    /// The error if this node holds nothing and the log does not respond.
    fn unanswered(&self, keys: &[QuotaKey], why: Option<MeshError>) -> MeshError {
        let keys: Vec<String> = keys.iter().map(|key| format!("`{key}`")).collect();
        let why = why.map_or_else(|| "no answer".to_owned(), |error| error.message);
        let message = format!(
            "this node has nothing left of the quota {}, and the log has granted nothing within {} ms: {why}",
            keys.join(", "),
            self.patience.as_millis()
        );
        MeshError::new(ErrorCode::NoLeader, message).at_node(self.log.node())
    }
}

impl std::fmt::Debug for Quotas {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Quotas").field("node", &self.log.node()).finish_non_exhaustive()
    }
}

/// Total of the open leases of a period.
pub fn leased(period: &PeriodUse) -> u64 {
    period.committed().saturating_sub(period.settled)
}

/// The highest incarnation of a node in the ledger.
fn incarnation_in(state: &ControlState, node: greylag_protocol::NodeId) -> u64 {
    let quotas = state.governance.quotas.quotas.values();
    let of_quota = quotas.flat_map(|quota| {
        let periods = std::iter::once(&quota.current).chain(&quota.past);
        let open = periods.flat_map(|period| period.open.keys());
        open.chain(quota.requested.values()).filter(|id| id.node == node).map(|id| id.incarnation)
    });
    of_quota.max().unwrap_or_default()
}

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod quota_test;
#[cfg(test)]
mod simulation_test;
