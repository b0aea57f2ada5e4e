//! Pools: groups of statements that share workers and limits, and the rules that send a statement to one.
//!
//! A pool contains those whose names begin with its own and a dot. A statement counts in its pool and in all pools
//! around it.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::{Deserialize, Serialize};

use super::Versioned;
use crate::principal::Principal;

/// All pools of a mesh, by name.
pub type Pools = BTreeMap<String, Versioned<Pool>>;

/// The order of a rule that states none.
pub const USUAL_RULE_ORDER: u32 = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Pool {
    pub name: String,
    /// Only workers that have these labels run its stages.
    pub labels: BTreeMap<String, String>,
    /// Most statements that run at a time, in the whole mesh.
    pub running_statements_max: Option<u32>,
    /// Most statements that wait, in the whole mesh.
    pub queue_statements_max: Option<u32>,
    /// Most memory of all its statements on each node.
    pub memory_bytes_max: Option<u64>,
    /// Most memory of one statement on each node.
    pub query_memory_bytes_max: Option<u64>,
    pub cpu: Option<CpuLimit>,
    pub rules: Vec<PoolRule>,
}

/// The processor time that the statements of a pool may use in the whole mesh, on average.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CpuLimit {
    pub ms_max: u64,
    pub period_ms: u64,
}

impl CpuLimit {
    pub fn new(ms_max: u64, period_ms: u64) -> Self {
        Self { ms_max, period_ms }
    }
}

/// Sends the statements that meet all its conditions to its pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PoolRule {
    pub organisation: Option<String>,
    pub role: Option<String>,
    pub agent: Option<String>,
    /// Fewest rows that the statement is estimated to read from its tables.
    pub rows_min: Option<u64>,
    /// Fewest bytes that the statement is estimated to read from its tables.
    pub bytes_min: Option<u64>,
    /// The precedence of the rule. If a statement meets several rules, the one with the lowest order decides.
    pub order: u32,
}

/// What a statement is estimated to read from its tables.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatementCost {
    pub rows: u64,
    pub bytes: u64,
}

impl StatementCost {
    pub fn new(rows: u64, bytes: u64) -> Self {
        Self { rows, bytes }
    }
}

/// The limits on memory of a statement in a pool. They travel with its tasks and sub-queries, because restricted nodes do
/// not know the pools.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PoolMemory {
    /// The statement's pool and those around it, the innermost first, each with its limit in bytes.
    pub pools: Vec<(String, Option<u64>)>,
    /// The limit of the statement itself.
    pub query_bytes_max: Option<u64>,
}

impl PoolMemory {
    /// Returns whether there is neither a pool nor a limit.
    pub fn is_empty(&self) -> bool {
        self.pools.is_empty() && self.query_bytes_max.is_none()
    }

    /// Returns the name of the statement's own pool.
    pub fn get_pool(&self) -> Option<&str> {
        self.pools.first().map(|(name, _)| name.as_str())
    }
}

/// What follows for a statement from its pool and from those around it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolTerms {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub memory: PoolMemory,
    /// The innermost of these pools that has a limit for the whole mesh. Without one, the statement never waits.
    pub counted_pool: Option<String>,
}

impl PoolTerms {
    /// Returns `None` if there is no such pool.
    pub fn find(pools: &Pools, name: &str) -> Option<Self> {
        pools.get(name)?;
        let mut terms = Self { name: name.to_owned(), ..Self::default() };
        for pool in list_enclosing_pools(pools, name) {
            terms.labels.extend(pool.labels.clone());
            terms.memory.pools.push((pool.name.clone(), pool.memory_bytes_max));
        }
        let is_counted = |pool: &&Pool| pool.running_statements_max.is_some() || pool.cpu.is_some();
        terms.counted_pool = list_enclosing_pools(pools, name).find(is_counted).map(|pool| pool.name.clone());
        terms.memory.query_bytes_max = list_enclosing_pools(pools, name).filter_map(Pool::limit_query_memory).min();
        Some(terms)
    }
}

impl Pool {
    /// By default one statement gets half of its pool's memory, as it gets half of its node's.
    fn limit_query_memory(&self) -> Option<u64> {
        self.query_memory_bytes_max.or(self.memory_bytes_max.map(|bytes| bytes / 2))
    }
}

impl PoolRule {
    fn fits_principal(&self, principal: &Principal) -> bool {
        let is = |wanted: &Option<String>, has: Option<&str>| wanted.is_none() || wanted.as_deref() == has;
        is(&self.organisation, principal.organisation())
            && is(&self.agent, principal.agent_id())
            && self.role.as_ref().is_none_or(|role| principal.roles.contains(role))
    }

    fn fits_cost(&self, cost: StatementCost) -> bool {
        cost.rows >= self.rows_min.unwrap_or(0) && cost.bytes >= self.bytes_min.unwrap_or(0)
    }

    fn depends_on_cost(&self) -> bool {
        !self.fits_cost(StatementCost::default())
    }

    /// The rule with the least rank decides: by order, then the one with more conditions, then the higher cost.
    fn rank(&self) -> impl Ord + use<> {
        let names = [&self.organisation, &self.role, &self.agent].into_iter().flatten().count();
        let costs = [self.rows_min, self.bytes_min].into_iter().flatten().count();
        (self.order, Reverse(names + costs), Reverse(self.bytes_min), Reverse(self.rows_min))
    }
}

/// Returns the name of the pool that contains this one.
pub fn name_parent_pool(name: &str) -> Option<&str> {
    name.rsplit_once('.').map(|(parent, _)| parent)
}

/// Returns whether the pool `inner` is the pool `outer`, or lies within it.
pub fn is_within_pool(inner: &str, outer: &str) -> bool {
    inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Lists the names of a pool and of those around it, the innermost first.
pub fn list_enclosing_names(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| name_parent_pool(name))
}

/// Lists a pool and those around it, the innermost first. Pools that have been dropped are left out.
pub fn list_enclosing_pools<'a>(pools: &'a Pools, name: &'a str) -> impl Iterator<Item = &'a Pool> {
    list_enclosing_names(name).filter_map(|name| pools.get(name)).map(|pool| &pool.value)
}

/// Returns the name of the pool for a statement. Of pools with equal rules, the first by name gets it.
pub fn choose_pool<'a>(pools: &'a Pools, principal: &Principal, cost: StatementCost) -> Option<&'a str> {
    let fitting = list_rules(pools).filter(|(_, rule)| rule.fits_principal(principal) && rule.fits_cost(cost));
    fitting.min_by_key(|(_, rule)| rule.rank()).map(|(name, _)| name)
}

/// Returns whether the cost of a principal's statements may decide their pool.
pub fn is_pool_chosen_by_cost(pools: &Pools, principal: &Principal) -> bool {
    list_rules(pools).any(|(_, rule)| rule.depends_on_cost() && rule.fits_principal(principal))
}

fn list_rules(pools: &Pools) -> impl Iterator<Item = (&str, &PoolRule)> {
    pools.iter().flat_map(|(name, pool)| pool.value.rules.iter().map(|rule| (name.as_str(), rule)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::principal::PrincipalKind;

    fn declare(all: impl IntoIterator<Item = Pool>) -> Pools {
        all.into_iter().map(|value| (value.name.clone(), Versioned { version: 1, value })).collect()
    }

    fn with_rule(name: &str, change: impl FnOnce(&mut PoolRule)) -> Pool {
        let mut rule = PoolRule { order: USUAL_RULE_ORDER, ..PoolRule::default() };
        change(&mut rule);
        Pool { name: name.into(), rules: vec![rule], ..Pool::default() }
    }

    fn person(role: &str, organisation: &str) -> Principal {
        let attributes = [("organisation".to_owned(), organisation.to_owned())].into();
        Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: [role.to_owned()].into(), attributes }
    }

    #[test]
    fn the_lowest_order_decides_then_the_most_conditions_then_the_highest_cost() {
        let pools = declare([
            with_rule("all", |_| ()),
            with_rule("analysts", |rule| rule.role = Some("analyst".into())),
            with_rule("large", |rule| rule.bytes_min = Some(1_000)),
            with_rule("larger", |rule| rule.bytes_min = Some(2_000)),
            with_rule("lab-analysts", |rule| {
                rule.role = Some("analyst".into());
                rule.organisation = Some("lab".into());
            }),
            with_rule("urgent", |rule| {
                rule.role = Some("nurse".into());
                rule.order = 1;
            }),
        ]);
        for (role, organisation, bytes, expected) in [
            ("guest", "lab", 0, "all"),
            ("analyst", "clinic", 999, "analysts"),
            ("analyst", "clinic", 1_000, "large"),
            ("analyst", "clinic", 2_000, "larger"),
            ("analyst", "lab", 2_000, "lab-analysts"),
            ("nurse", "lab", 2_000, "urgent"),
        ] {
            let chosen = choose_pool(&pools, &person(role, organisation), StatementCost::new(0, bytes));
            assert_eq!(chosen, Some(expected), "{role} {organisation} {bytes}");
        }
    }

    #[test]
    fn cost_matters_only_to_those_whom_a_rule_about_it_names() {
        let pools = declare([with_rule("long", |rule| {
            rule.role = Some("analyst".into());
            rule.rows_min = Some(5);
        })]);
        assert!(is_pool_chosen_by_cost(&pools, &person("analyst", "lab")));
        assert!(!is_pool_chosen_by_cost(&pools, &person("guest", "lab")));
        assert_eq!(choose_pool(&pools, &person("analyst", "lab"), StatementCost::new(4, 99)), None);
    }

    #[test]
    fn a_pool_has_the_labels_and_limits_of_those_around_it() {
        let label = |key: &str| [(key.to_owned(), "yes".to_owned())].into();
        let pools = declare([
            Pool { name: "a".into(), labels: label("outer"), memory_bytes_max: Some(100), ..Pool::default() },
            Pool { name: "a.b".into(), labels: label("inner"), query_memory_bytes_max: Some(70), ..Pool::default() },
            Pool { name: "ab".into(), running_statements_max: Some(1), ..Pool::default() },
        ]);
        let terms = PoolTerms::find(&pools, "a.b").unwrap();
        assert_eq!(Vec::from_iter(terms.labels.keys()), ["inner", "outer"]);
        assert_eq!(terms.memory.pools, [("a.b".to_owned(), None), ("a".to_owned(), Some(100))]);
        assert_eq!(terms.memory.query_bytes_max, Some(50));
        assert_eq!(terms.counted_pool, None);
        assert_eq!(PoolTerms::find(&pools, "ab").unwrap().counted_pool.as_deref(), Some("ab"));
        assert!(PoolTerms::find(&pools, "a.c").is_none());
        assert!(is_within_pool("a.b", "a") && !is_within_pool("ab", "a"));
    }
}
