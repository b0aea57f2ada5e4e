//! Quotas of statements per second, across the mesh. One coordinator keeps the schedule of a quota, and the others
//! reserve turns there: once for all their statements that wait. Rendezvous hashing chooses it, so the log is not
//! involved and a lost node moves only its own quotas.
//!
//! A coordinator that cannot reach the keeper uses an equal share of the rate. So a partition stops no statement, and
//! can at most double a rate for as long as it is not noticed.
//!
//! Equal shares at all times would starve a client that uses one node, and leases in the log would take a commit each
//! second.

mod core;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    messages::control::{ControlReply, ControlRequest, Turns},
    principal::Principal,
    state::{QuotaKey, Role},
};
use parking_lot::Mutex;
use ring::digest;
use tokio::time::{Instant, sleep_until};

use self::core::{Schedule, WAIT_MAX, find_interval_ns, list_waits};
use crate::{
    NodeCtx,
    limits::{
        bounds::{Bound, Taken},
        shares::may_take,
    },
};

/// Longest wait for the keeper's reply.
const CALL_MAX: Duration = Duration::from_secs(2);
/// A keeper that has not replied is not asked again for this long.
const REST: Duration = Duration::from_secs(5);
/// A turn that was reserved for a statement which has left can be used this much later.
const LATE_MAX: Duration = Duration::from_millis(100);

pub struct Rates {
    ctx: Arc<NodeCtx>,
    origin: Instant,
    /// Of the quotas that this coordinator keeps, or whose keeper it cannot reach.
    schedules: Mutex<BTreeMap<QuotaKey, Schedule>>,
    lines: Mutex<BTreeMap<QuotaKey, Arc<Line>>>,
    waiting: Arc<Bound>,
}

/// The statements of one quota at this coordinator. Each holds a reference until its turn has come.
struct Line {
    /// Those that have no turn yet.
    asking: Arc<Bound>,
    reserved: tokio::sync::Mutex<Reserved>,
}

#[derive(Default)]
struct Reserved {
    turns: VecDeque<Instant>,
    alone_until: Option<Instant>,
}

impl Rates {
    pub fn new(ctx: &Arc<NodeCtx>) -> Self {
        let waiting =
            ctx.bounds.open("quota.waiting_statements_max", "", ctx.limits.queue_statements_max.max(1).into());
        Self { ctx: ctx.clone(), origin: Instant::now(), schedules: Mutex::default(), lines: Mutex::default(), waiting }
    }

    /// Waits until the principal's quotas allow another statement. GL5012 if that would take too long.
    pub async fn await_turn(&self, principal: &Principal) -> Result<()> {
        let organisation = principal.organisation().unwrap_or_default();
        let rates = self.ctx.mesh.state().governance.quotas.list_rates(organisation, principal.agent_id());
        for (key, rate) in rates {
            let refuse = |why: String| {
                crate::metrics::quota_refused();
                MeshError::new(
                    ErrorCode::RateExceeded,
                    format!("the quota `{key}` allows {rate} statements, and {why}"),
                )
            };
            let (line, _place) = self.join_line(&key).ok_or_else(|| refuse("too many wait already".to_owned()))?;
            let turn = self.take_turn(&key, rate, &line).await;
            let turn =
                turn.ok_or_else(|| refuse(format!("those of the next {} s wait already", WAIT_MAX.as_secs())))?;
            if turn > Instant::now() {
                sleep_until(turn).await;
            }
        }
        Ok(())
    }

    /// Answers another coordinator. A quota that this node does not know yet has no limit here.
    pub fn reserve_turns(&self, key: &QuotaKey, count: u32) -> Turns {
        match self.ctx.mesh.state().governance.quotas.quotas.get(key).and_then(|quota| quota.limit) {
            Some(rate) => self.reserve_here(key, find_interval_ns(rate, 1), count),
            None => Turns { count, first_us: 0, interval_ns: 0 },
        }
    }

    fn reserve_here(&self, key: &QuotaKey, interval_ns: u64, count: u32) -> Turns {
        let (mut schedules, now) = (self.schedules.lock(), self.origin.elapsed());
        if !schedules.contains_key(key) {
            schedules.retain(|_, schedule| !schedule.is_idle(now));
        }
        schedules.entry(key.clone()).or_default().reserve(now, interval_ns, count)
    }

    /// `None` if the quota has its share of the places to wait in.
    fn join_line(&self, key: &QuotaKey) -> Option<(Arc<Line>, Taken)> {
        let mut lines = self.lines.lock();
        if !lines.contains_key(key) {
            lines.retain(|_, line| Arc::strong_count(line) > 1);
        }
        let open = || Arc::new(Line { asking: Arc::new(Bound::of(u64::MAX)), reserved: Default::default() });
        let line = lines.entry(key.clone()).or_insert_with(open);
        if !may_take(Arc::strong_count(line) as u64 - 1, self.waiting.max().saturating_sub(self.waiting.used())) {
            self.waiting.refuse();
            return None;
        }
        Some((line.clone(), self.waiting.taken()))
    }

    async fn take_turn(&self, key: &QuotaKey, rate: u64, line: &Line) -> Option<Instant> {
        let _asking = line.asking.taken();
        let mut reserved = line.reserved.lock().await;
        while reserved.turns.front().is_some_and(|turn| turn.elapsed() > LATE_MAX) {
            reserved.turns.pop_front();
        }
        if reserved.turns.is_empty() {
            let turns = self.ask_keeper(key, rate, line.asking.used() as u32, &mut reserved.alone_until).await;
            let now = Instant::now();
            reserved.turns.extend(list_waits(turns).map(|wait| now + wait));
        }
        reserved.turns.pop_front()
    }

    async fn ask_keeper(&self, key: &QuotaKey, rate: u64, count: u32, alone_until: &mut Option<Instant>) -> Turns {
        let coordinators = self.ctx.mesh.state().live_holders(&Role::Coordinator);
        let keeper = coordinators.iter().copied().max_by_key(|node| weigh_keeper(key, *node));
        let Some(keeper) = keeper.filter(|keeper| *keeper != self.ctx.node) else {
            return self.reserve_here(key, find_interval_ns(rate, 1), count);
        };
        if alone_until.is_none_or(|until| until <= Instant::now())
            && let Ok(peers) = self.ctx.peers()
        {
            let request = ControlRequest::ReserveTurns { key: key.clone(), count };
            if let Ok(ControlReply::Turns(turns)) = peers.call(keeper, &Role::Coordinator, request, CALL_MAX).await {
                return Turns { count: turns.count.min(count), ..turns };
            }
            *alone_until = Some(Instant::now() + REST);
        }
        self.reserve_here(key, find_interval_ns(rate, coordinators.len()), count)
    }
}

/// The same on every node and in every release.
fn weigh_keeper(key: &QuotaKey, node: NodeId) -> Vec<u8> {
    let text = format!("{}/{}/{}", key.organisation, key.agent.as_deref().unwrap_or_default(), node.0);
    digest::digest(&digest::SHA256, text.as_bytes()).as_ref().to_vec()
}
