//! Resource use of each organisation and agent on this node, with or without a quota. It limits nothing. After a
//! restart it continues from the node's history.
//!
//! INVARIANT: all use is counted exactly once. After [`METERED_MAX`] pairs of names, further ones are counted together,
//! so that names invented by callers cannot fill the memory.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use greylag_governance::quota::Usage;
use greylag_protocol::{NodeId, messages::control::UsageRow};
use parking_lot::Mutex;

use crate::metrics::{self, METERED_MAX};

/// Most bytes of both names together; pairs with longer names are counted with the others.
const NAMES_BYTES_MAX: usize = 160;

#[derive(Debug)]
pub(super) struct Meter {
    since_unix_ms: AtomicU64,
    /// The rows as they were when the history last got their growth. `None` until that has been restored.
    recorded: Mutex<Option<Vec<UsageRow>>>,
    accounts: Mutex<Accounts>,
    rest: Arc<Account>,
}

#[derive(Debug, Default)]
struct Accounts {
    by_organisation: BTreeMap<String, Organisation>,
    opened: usize,
}

#[derive(Debug, Default)]
struct Organisation {
    /// Use by principals that are not agents.
    itself: Option<Arc<Account>>,
    agents: BTreeMap<String, Arc<Account>>,
}

/// Counters of one pair.
#[derive(Debug)]
pub(super) struct Account {
    sums: [AtomicU64; 7],
    refused: AtomicU64,
    microcredits: AtomicU64,
    exported: metrics::Credits,
}

impl Account {
    fn new(exported: metrics::Credits) -> Arc<Self> {
        let (sums, refused, microcredits) = Default::default();
        Arc::new(Self { sums, refused, microcredits, exported })
    }

    /// Adds usage and its cost.
    pub fn add(&self, more: &Usage, microcredits: u64) {
        let more = [
            more.statements,
            more.rows_returned,
            more.bytes_returned,
            more.rows_scanned,
            more.bytes_scanned,
            more.source_ms,
            more.cpu_ms,
        ];
        for (sum, more) in self.sums.iter().zip(more) {
            sum.fetch_add(more, Ordering::Relaxed);
        }
        self.microcredits.fetch_add(microcredits, Ordering::Relaxed);
        self.exported.add(microcredits);
    }

    /// Metrics count only what this process has done.
    fn add_row(&self, row: &UsageRow) {
        let counters = self.sums.iter().chain([&self.refused, &self.microcredits]);
        for (counter, more) in counters.zip(row.get_sums()) {
            counter.fetch_add(more, Ordering::Relaxed);
        }
    }

    /// Counts a statement that a quota rejected or stopped.
    pub fn refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        metrics::quota_refused();
    }
}

impl Meter {
    pub fn new(since_unix_ms: u64) -> Self {
        let (since_unix_ms, rest) = (since_unix_ms.into(), Account::new(metrics::Credits::of_the_rest()));
        Self { since_unix_ms, recorded: Mutex::default(), accounts: Mutex::default(), rest }
    }

    /// Adds what earlier processes have recorded, unless that has been done. It does not count as growth.
    pub fn restore(&self, coordinator: NodeId, earlier: &[UsageRow]) {
        let mut recorded = self.recorded.lock();
        if recorded.is_some() {
            return;
        }
        let restored = Self::new(0);
        for row in earlier {
            self.since_unix_ms.fetch_min(row.since_unix_ms, Ordering::Relaxed);
            let (own, apart) = (self.find_account(row), restored.find_account(row));
            own.add_row(row);
            // With all accounts taken, a pair is counted with the others.
            if Arc::ptr_eq(&own, &self.rest) { &restored.rest } else { &apart }.add_row(row);
        }
        *recorded = Some(restored.rows(coordinator));
    }

    /// What was used since the last call, for each pair that has used anything.
    pub fn take_growth(&self, coordinator: NodeId, since_unix_ms: u64) -> Vec<UsageRow> {
        let (mut recorded, now) = (self.recorded.lock(), self.rows(coordinator));
        let Some(recorded) = recorded.as_mut() else { return Vec::new() };
        let before = std::mem::replace(recorded, now.clone());
        let grown = now.into_iter().filter_map(|mut row| {
            let is_same = |other: &&UsageRow| (&other.organisation, &other.agent) == (&row.organisation, &row.agent);
            if let Some(earlier) = before.iter().find(is_same) {
                row.subtract(earlier);
            }
            row.get_sums().iter().any(|sum| *sum > 0).then_some(UsageRow { since_unix_ms, ..row })
        });
        grown.collect()
    }

    fn find_account(&self, row: &UsageRow) -> Arc<Account> {
        row.organisation.as_ref().map_or_else(|| self.rest.clone(), |name| self.account(name, row.agent.as_deref()))
    }

    /// Returns the counters for a principal.
    pub fn account(&self, organisation: &str, agent: Option<&str>) -> Arc<Account> {
        if organisation.len() + agent.map_or(0, str::len) > NAMES_BYTES_MAX {
            return self.rest.clone();
        }
        let mut accounts = self.accounts.lock();
        let known = accounts.by_organisation.get(organisation).and_then(|known| match agent {
            None => known.itself.as_ref(),
            Some(agent) => known.agents.get(agent),
        });
        if let Some(known) = known {
            return known.clone();
        }
        if accounts.opened >= METERED_MAX {
            return self.rest.clone();
        }
        accounts.opened += 1;
        let account = Account::new(metrics::Credits::of(organisation, agent));
        let of = accounts.by_organisation.entry(organisation.to_owned()).or_default();
        match agent {
            None => of.itself = Some(account.clone()),
            Some(agent) => drop(of.agents.insert(agent.to_owned(), account.clone())),
        }
        account
    }

    /// Rows ordered by name. The row for all others is last, if it is not empty.
    pub fn rows(&self, coordinator: NodeId) -> Vec<UsageRow> {
        let accounts = self.accounts.lock();
        let mut rows = Vec::new();
        for (organisation, of) in &accounts.by_organisation {
            let named = of.agents.iter().map(|(agent, account)| (Some(agent), account));
            for (agent, account) in of.itself.iter().map(|account| (None, account)).chain(named) {
                rows.push(self.row(coordinator, Some(organisation.clone()), agent.cloned(), account));
            }
        }
        let rest = self.row(coordinator, None, None, &self.rest);
        if rest.statements > 0 || rest.microcredits > 0 || rest.refused > 0 {
            rows.push(rest);
        }
        rows
    }

    fn row(
        &self,
        coordinator: NodeId,
        organisation: Option<String>,
        agent: Option<String>,
        account: &Account,
    ) -> UsageRow {
        let [statements, rows_returned, bytes_returned, rows_scanned, bytes_scanned, source_ms, cpu_ms] =
            std::array::from_fn(|n| account.sums[n].load(Ordering::Relaxed));
        UsageRow {
            coordinator,
            since_unix_ms: self.since_unix_ms.load(Ordering::Relaxed),
            organisation,
            agent,
            statements,
            refused: account.refused.load(Ordering::Relaxed),
            rows_returned,
            bytes_returned,
            rows_scanned,
            bytes_scanned,
            source_ms,
            cpu_ms,
            microcredits: account.microcredits.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::fitting;

    fn used(rows_returned: u64) -> Usage {
        Usage { statements: 1, rows_returned, ..Usage::default() }
    }

    #[test]
    fn restored_use_is_shown_and_not_recorded_again() {
        let (node, earlier) = (NodeId(1), Meter::new(5));
        earlier.restore(node, &[]);
        earlier.account("lab", None).add(&used(7), 70);
        let recorded = earlier.take_growth(node, 6);
        assert!(earlier.take_growth(node, 7).is_empty());
        let meter = Meter::new(9);
        meter.account("lab", None).add(&used(1), 10);
        meter.restore(node, &recorded);
        meter.restore(node, &recorded);
        let describe =
            |rows: Vec<UsageRow>| (rows.len(), rows[0].since_unix_ms, rows[0].rows_returned, rows[0].microcredits);
        assert_eq!(describe(meter.rows(node)), (1, 6, 8, 80));
        assert_eq!(describe(meter.take_growth(node, 9)), (1, 9, 1, 10));
    }

    #[test]
    fn use_is_counted_by_organisation_and_agent() {
        let meter = Meter::new(7);
        meter.account("clinic", None).add(&used(3), 30);
        meter.account("clinic", Some("a")).add(&used(4), 40);
        meter.account("clinic", Some("a")).add(&used(5), 50);
        meter.account("", None).refused();
        let rows = meter.rows(NodeId(2));
        let seen: Vec<_> = rows
            .iter()
            .map(|r| {
                (
                    r.organisation.as_deref(),
                    r.agent.as_deref(),
                    r.statements,
                    r.rows_returned,
                    r.microcredits,
                    r.refused,
                )
            })
            .collect();
        let expected = [
            (Some(""), None, 0, 0, 0, 1),
            (Some("clinic"), None, 1, 3, 30, 0),
            (Some("clinic"), Some("a"), 2, 9, 90, 0),
        ];
        assert_eq!(seen, expected);
        assert!(rows.iter().all(|row| (row.coordinator, row.since_unix_ms) == (NodeId(2), 7)));
    }

    #[test]
    fn made_up_names_fill_nothing_and_no_use_is_lost() {
        let meter = Meter::new(7);
        let long = "x".repeat(NAMES_BYTES_MAX);
        meter.account(&long, Some("a")).add(&used(1), 1);
        for n in 0..3 * METERED_MAX {
            let agent = format!("{n:05}{}", "y".repeat(NAMES_BYTES_MAX - 11));
            meter.account("clinic", Some(&agent)).add(&used(1), 1);
        }
        let rows = meter.rows(NodeId(2));
        assert_eq!(rows.len(), METERED_MAX + 1);
        assert_eq!(rows.iter().map(|row| row.rows_returned).sum::<u64>(), 3 * METERED_MAX as u64 + 1);
        let rest = rows.last().map(|row| (row.organisation.clone(), row.agent.clone(), row.statements));
        assert_eq!(rest, Some((None, None, 2 * METERED_MAX as u64 + 1)));
        let (fit, truncated) = fitting(rows.clone());
        assert!(!truncated && fit == rows, "all of it fits into one message");
    }
}
