//! Decides which statements of pools run, wait or are rejected. It is pure: it is told the pools and the time.
//!
//! A statement runs once its pool and all pools around it have room. If several pools wait for the same room, the one
//! that was served least recently goes first, at each depth. Within a pool, statements go by priority, and then
//! organisations and principals take turns as in a coordinator's own queue.
//!
//! Processor time is a leaky bucket: what statements use is added, and the pool's allowance drains it. A pool has room
//! while the bucket holds less than the allowance of one period. Statements that run are never stopped for it.
//!
//! INVARIANT: a statement is admitted only below every `running_statements_max` around it, and none waits while its pools
//! have room.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{
    principal::Priority,
    state::{CpuLimit, Pool, Pools, list_enclosing_names, list_enclosing_pools},
};
use serde::{Deserialize, Serialize};

use crate::limits::{
    fair_queue::FairQueue,
    priorities::{Backlog, order_backlogs},
};

/// Identifies a statement at the keeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The number of the connection to the statement's coordinator.
    pub link: u64,
    /// The number that the coordinator has given to the statement.
    pub ticket: u64,
}

/// A statement's request for a place in its pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub pool: String,
    pub priority: Priority,
    pub organisation: String,
    /// The turns of the organisation for each turn of one with weight 1.
    pub weight: u32,
    pub principal: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Admitted,
    Queued,
    /// The queue of this pool is full. It is the statement's own pool, or one around it.
    Rejected {
        pool: String,
        queue_max: u32,
    },
}

#[derive(Debug, Default)]
pub struct Ledger {
    statements: BTreeMap<Key, Statement>,
    /// The statements that wait, by the numbers of their arrival.
    waiting: BTreeMap<u64, Waiter>,
    accounts: BTreeMap<String, Account>,
    arrivals: u64,
    admissions: u64,
}

#[derive(Debug)]
enum Statement {
    Waiting { arrival: u64 },
    Running { pool: String },
}

#[derive(Debug)]
struct Waiter {
    key: Key,
    claim: Claim,
    since: Duration,
}

/// The counts of a pool include the pools within it. Its queues have only its own statements.
#[derive(Debug, Default)]
struct Account {
    running: u32,
    waiting: u32,
    /// The number of the pool's latest admission.
    served: u64,
    /// The statements that wait, by the level of their priority.
    queues: BTreeMap<usize, FairQueue>,
    /// The number of the latest admission from each of these queues.
    served_by_level: BTreeMap<usize, u64>,
    /// The processor time that the bucket held at `cpu_at`.
    cpu: Duration,
    cpu_at: Duration,
}

impl Account {
    fn measure_cpu(&self, limit: CpuLimit, now: Duration) -> Duration {
        let passed_us = now.saturating_sub(self.cpu_at).as_micros();
        let drained_us = passed_us * u128::from(limit.ms_max) / u128::from(limit.period_ms.max(1));
        self.cpu.saturating_sub(Duration::from_micros(drained_us.try_into().unwrap_or(u64::MAX)))
    }

    fn has_room(&self, pool: &Pool, now: Duration) -> bool {
        pool.running_statements_max.is_none_or(|most| self.running < most)
            && pool.cpu.is_none_or(|limit| self.measure_cpu(limit, now) < Duration::from_millis(limit.ms_max))
    }
}

impl Ledger {
    /// Returns the verdict on this statement, after those on others that may run now.
    pub fn enter(&mut self, pools: &Pools, now: Duration, key: Key, claim: Claim) -> Vec<(Key, Verdict)> {
        self.leave(key);
        let name = claim.pool.clone();
        self.arrivals += 1;
        let arrival = self.arrivals;
        self.change_accounts(&name, |account| account.waiting += 1);
        let account = self.accounts.entry(name.clone()).or_default();
        let queue = account.queues.entry(claim.priority as usize).or_default();
        queue.push(&claim.organisation, &claim.principal, arrival);
        self.waiting.insert(arrival, Waiter { key, claim, since: now });
        self.statements.insert(key, Statement::Waiting { arrival });

        let mut verdicts = self.admit(pools, now);
        if self.waiting.contains_key(&arrival) {
            let rejection = self.find_full_queue(pools, &name);
            if rejection.is_some() {
                self.leave(key);
            }
            verdicts.push((key, rejection.unwrap_or(Verdict::Queued)));
        }
        verdicts
    }

    /// Counts a statement that another keeper has admitted, even beyond the limits.
    pub fn resume(&mut self, key: Key, pool: String) {
        self.leave(key);
        self.change_accounts(&pool, |account| account.running += 1);
        self.statements.insert(key, Statement::Running { pool });
    }

    /// Forgets a statement, if it is known.
    pub fn leave(&mut self, key: Key) {
        match self.statements.remove(&key) {
            Some(Statement::Running { pool }) => self.change_accounts(&pool, |account| account.running -= 1),
            Some(Statement::Waiting { arrival }) => drop(self.take_waiter(arrival, false)),
            None => {}
        }
    }

    /// Forgets all statements of a connection.
    pub fn drop_link(&mut self, link: u64) {
        self.drop_statements(link, |_| true);
    }

    /// Forgets the statements of a connection that wait. Their coordinator could not be told that they may run.
    pub fn drop_waiting(&mut self, link: u64) {
        self.drop_statements(link, |statement| matches!(statement, Statement::Waiting { .. }));
    }

    fn drop_statements(&mut self, link: u64, is_dropped: fn(&Statement) -> bool) {
        let own = self.statements.range(Key { link, ticket: 0 }..=Key { link, ticket: u64::MAX });
        let keys: Vec<Key> = own.filter(|(_, statement)| is_dropped(statement)).map(|(key, _)| *key).collect();
        keys.into_iter().for_each(|key| self.leave(key));
    }

    /// Adds processor time to a pool, and to those around it.
    pub fn charge(&mut self, pools: &Pools, now: Duration, name: &str, time: Duration) {
        for pool in list_enclosing_pools(pools, name) {
            let Some(limit) = pool.cpu else { continue };
            let account = self.accounts.entry(pool.name.clone()).or_default();
            account.cpu = account.measure_cpu(limit, now).saturating_add(time);
            account.cpu_at = now;
        }
    }

    /// Returns the processor time that counts against a pool's limit now.
    pub fn measure_cpu(&self, pools: &Pools, now: Duration, name: &str) -> Duration {
        let limit = pools.get(name).and_then(|pool| pool.value.cpu);
        let measured = self.accounts.get(name).zip(limit).map(|(account, limit)| account.measure_cpu(limit, now));
        measured.unwrap_or_default()
    }

    /// Admits the statements whose pools have room. Those of a pool that has been dropped have room in it.
    pub fn admit(&mut self, pools: &Pools, now: Duration) -> Vec<(Key, Verdict)> {
        let mut verdicts = Vec::new();
        while let Some(arrival) = self.choose_next(pools, now)
            && let Some(Waiter { key, claim, .. }) = self.take_waiter(arrival, true)
        {
            self.admissions += 1;
            let admission = self.admissions;
            self.change_accounts(&claim.pool, |account| {
                account.running += 1;
                account.served = admission;
            });
            let account = self.accounts.entry(claim.pool.clone()).or_default();
            account.served_by_level.insert(claim.priority as usize, admission);
            self.statements.insert(key, Statement::Running { pool: claim.pool });
            verdicts.push((key, Verdict::Admitted));
        }
        verdicts
    }

    /// Forgets the pools that have been dropped, once they have no statements.
    pub fn forget_dropped(&mut self, pools: &Pools) {
        self.accounts.retain(|name, account| pools.contains_key(name) || account.running + account.waiting > 0);
    }

    /// Returns the arrival of the statement whose turn it is.
    fn choose_next(&self, pools: &Pools, now: Duration) -> Option<u64> {
        let has_room = |pool: &Pool| self.accounts.get(&pool.name).is_none_or(|account| account.has_room(pool, now));
        let (_, account) = self
            .accounts
            .iter()
            .filter(|(name, account)| !account.queues.is_empty() && list_enclosing_pools(pools, name).all(has_room))
            .min_by_key(|(name, _)| self.list_latest_admissions(name))?;
        let describe = |(&level, queue): (&usize, &FairQueue)| {
            let oldest = self.waiting.get(&queue.find_oldest()?)?;
            let served = account.served_by_level.get(&level).copied().unwrap_or_default();
            Some(Backlog { level, waited: now.saturating_sub(oldest.since), served })
        };
        let levels = order_backlogs(account.queues.iter().filter_map(describe).collect());
        account.queues.get(levels.first()?)?.find_next(|_| true)
    }

    /// Lists when a pool and those around it were last served, the outermost first.
    fn list_latest_admissions(&self, name: &str) -> Vec<u64> {
        let served = |name: &str| self.accounts.get(name).map_or(0, |account| account.served);
        let mut admissions: Vec<u64> = list_enclosing_names(name).map(served).collect();
        admissions.reverse();
        admissions
    }

    fn find_full_queue(&self, pools: &Pools, name: &str) -> Option<Verdict> {
        list_enclosing_pools(pools, name).find_map(|pool| {
            let queue_max = pool.queue_statements_max?;
            let is_over = self.accounts.get(&pool.name)?.waiting > queue_max;
            is_over.then(|| Verdict::Rejected { pool: pool.name.clone(), queue_max })
        })
    }

    fn take_waiter(&mut self, arrival: u64, takes_turn: bool) -> Option<Waiter> {
        let waiter = self.waiting.remove(&arrival)?;
        let claim = &waiter.claim;
        self.change_accounts(&claim.pool, |account| account.waiting -= 1);
        let queues = &mut self.accounts.get_mut(&claim.pool)?.queues;
        let level = claim.priority as usize;
        let queue = queues.get_mut(&level)?;
        queue.remove(&claim.organisation, &claim.principal, arrival, takes_turn.then_some(claim.weight));
        if queue.count() == 0 {
            queues.remove(&level);
        }
        Some(waiter)
    }

    /// Changes the account of a pool, and of each one around it.
    fn change_accounts(&mut self, name: &str, change: impl Fn(&mut Account)) {
        for name in list_enclosing_names(name) {
            change(self.accounts.entry(name.to_owned()).or_default());
        }
    }
}
