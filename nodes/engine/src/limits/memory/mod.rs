//! Memory of one query, taken from the node's budget. A query that exceeds its own limit, or what the node or its
//! pool has left, spills or fails, with an error of its own (GL5004) and without affecting others. DataFusion's
//! operators charge what they keep; `account` keeps the result of a function charged until it is dropped.
//!
//! INVARIANT: the node counts what a query holds until it is released; dropping a query releases everything.

pub(crate) mod account;
mod cache;
mod operators;
mod pools;
mod sorts;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::{
    common::{Result, resources_datafusion_err},
    execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation},
};
use greylag_protocol::{ErrorCode, MeshError, state::PoolMemory};

use self::{
    cache::Cache,
    operators::OperatorPool,
    pools::{PoolBudgets, PoolCounters, convert_limit},
    sorts::{Shares, Sorts},
};
pub(crate) use account::Account;
pub use cache::{CacheKey, Cached};

/// The fraction `1 / BATCHES_PART` of a query's memory is reserved for results of functions. Operators that can spill
/// take all the rest, and would leave nothing for the next batch.
const BATCHES_PART: usize = 8;
const BATCHES_BYTES_MAX: usize = 64 << 20;
/// The cache is at most `1 / CACHE_PART` of a query's memory, so that lowering that limit makes the whole node smaller.
const CACHE_PART: usize = 4;
/// The tasks of a query get at most `1 / TASKS_PART` of the node's memory, or of their pool's. They can spill, but the
/// edge that reads their rows on the same node cannot, and the rows that are held back from it take another quarter.
const TASKS_PART: usize = 3;

/// The memory limit for all queries of a node together.
#[derive(Debug)]
pub(crate) struct NodeBudget {
    used: AtomicUsize,
    limit: usize,
    /// Uses what queries leave of the limit.
    cache: Cache,
    pools: PoolCounters,
}

impl NodeBudget {
    pub(crate) fn new(limit: usize) -> Self {
        Self { used: AtomicUsize::new(0), limit, cache: Cache::new(), pools: PoolCounters::default() }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn try_take(&self, bytes: usize) -> bool {
        let take = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= self.limit);
        let taken = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok();
        self.cache.shrink_to(self.left());
        taken
    }

    fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        self.cache.shrink_to(self.left());
    }

    fn left(&self) -> usize {
        self.limit.saturating_sub(self.used())
    }

    fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The memory from which all statements and sub-queries of a node are served. Cheap to clone.
#[derive(Debug, Clone)]
pub struct NodeMemory {
    budget: Arc<NodeBudget>,
    pools: PoolBudgets,
    query_bytes_max: usize,
    cache_bytes_max: usize,
}

impl NodeMemory {
    /// The limits in bytes for all queries together, and for each.
    pub fn new(node_bytes_max: usize, query_bytes_max: usize) -> Self {
        let budget = Arc::new(NodeBudget::new(node_bytes_max));
        Self { budget, pools: PoolBudgets::default(), query_bytes_max, cache_bytes_max: 0 }
    }

    /// Returns the node's memory for a statement that also has the limits of a pool.
    pub fn within_pool(&self, pool: &PoolMemory) -> Self {
        Self {
            budget: Arc::clone(&self.budget),
            pools: self.budget.pools.open_budgets(pool),
            query_bytes_max: self.query_bytes_max.min(convert_limit(pool.query_bytes_max)),
            cache_bytes_max: self.cache_bytes_max,
        }
    }

    /// Returns the bytes that the statements of each pool hold.
    pub(crate) fn measure_pools(&self) -> BTreeMap<String, u64> {
        self.budget.pools.measure()
    }

    pub(crate) fn get_query_limit(&self) -> usize {
        self.query_bytes_max
    }

    /// The same memory, of which columns of files may take so many bytes, and at most a quarter of one query's limit.
    pub fn with_cache(self, bytes_max: usize) -> Self {
        Self { cache_bytes_max: bytes_max.min(self.query_bytes_max / CACHE_PART), ..self }
    }

    /// Bytes that the cache may have at the moment.
    pub fn cache_capacity(&self) -> usize {
        self.cache_bytes_max.min(self.budget.left())
    }

    /// Bytes that the cache has.
    pub fn cache_used(&self) -> usize {
        self.budget.cache.bytes()
    }

    pub fn cached(&self, key: &CacheKey) -> Option<Cached> {
        self.budget.cache.get(key)
    }

    /// Keeps a value of so many bytes until its memory is needed for something else.
    pub fn cache(&self, key: CacheKey, cached: Cached, bytes: usize) {
        self.budget.cache.put(key, cached, bytes);
        self.budget.cache.shrink_to(self.cache_capacity());
    }

    /// Drops what is cached of a [`CacheKey::table`].
    pub fn forget(&self, table: u64) {
        self.budget.cache.forget(table);
    }

    /// Memory for one more query, or for one sub-query of another node.
    pub fn query(&self) -> QueryMemory {
        QueryMemory::new(self.query_bytes_max, self)
    }

    /// Memory for the tasks that one distributed statement has on this node.
    pub(crate) fn limit_tasks(&self) -> QueryMemory {
        let shared = self.budget.limit.min(self.pools.find_limit());
        QueryMemory::new(self.query_bytes_max.min(shared / TASKS_PART), self)
    }

    /// Bytes in use.
    pub fn used(&self) -> usize {
        self.budget.used()
    }
}

/// The memory of one query: a pool for its operators, and a small one reserved for its functions.
#[derive(Debug, Clone)]
pub struct QueryMemory {
    operators: Arc<dyn MemoryPool>,
    batches: Arc<dyn MemoryPool>,
    limit: usize,
    node: Arc<NodeBudget>,
    pools: PoolBudgets,
}

impl QueryMemory {
    fn new(limit: usize, NodeMemory { budget: node, pools, .. }: &NodeMemory) -> Self {
        let batches = (limit / BATCHES_PART).min(BATCHES_BYTES_MAX);
        let pool = |share: Box<dyn MemoryPool>, sorts| {
            Arc::new(QueryPool { share, sorts, node: Arc::clone(node), pools: pools.clone() })
        };
        let operators = limit - batches;
        Self {
            operators: pool(Box::new(OperatorPool::new(operators)), Some(Sorts::new(operators))),
            batches: pool(Box::new(GreedyMemoryPool::new(batches)), None),
            limit,
            node: Arc::clone(node),
            pools: pools.clone(),
        }
    }

    pub(crate) fn operators(&self) -> &Arc<dyn MemoryPool> {
        &self.operators
    }

    /// Bytes that its operators may take together, if that is limited.
    pub fn operators_limit(&self) -> Option<usize> {
        match self.operators.memory_limit() {
            MemoryLimit::Finite(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Bytes that are charged now.
    pub(crate) fn reserved(&self) -> usize {
        self.operators.reserved() + self.batches.reserved()
    }

    /// Keeps the batch charged until it is dropped. Returns GL5004 if there is not enough memory.
    pub fn hold(&self, batch: RecordBatch) -> greylag_protocol::Result<RecordBatch> {
        let bytes = batch.get_array_memory_size();
        // Batches that are kept for long use the functions' pool only if the operators' is full.
        let pools = [&self.operators, &self.batches];
        let reservation = pools.into_iter().find_map(|pool| reserved(pool, "batch", bytes)).ok_or_else(|| {
            MeshError::new(ErrorCode::Memory, format!("a batch needs {bytes} bytes, but {}", self.describe_room()))
        })?;
        let reservation = Arc::new(reservation);
        let columns = batch.columns().iter().map(|column| account::held(column, &reservation)).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        RecordBatch::try_new_with_options(batch.schema(), columns, &options)
            .map_err(|error| MeshError::internal(format!("a charged batch could not be rebuilt: {error}")))
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// What is left of the limit that is nearer, for an error.
    pub(crate) fn describe_room(&self) -> String {
        let own = self.limit.saturating_sub(self.reserved());
        let shared = self.node.left();
        if let Some(pool) = self.pools.find_fullest().filter(|pool| pool.left() < own.min(shared)) {
            return format!("the pool `{}` has only {} of its {} left", pool.name, pool.left(), pool.limit);
        }
        match own <= shared {
            true => format!("the query has only {own} of its {} left", self.limit),
            false => {
                format!("the node has only {shared} of its {} left (`limits.node_memory_bytes_max`)", self.node.limit)
            }
        }
    }

    /// Reserves memory for the result of a function, if available.
    pub(crate) fn reserve(&self, function: &str, bytes: u64) -> Option<MemoryReservation> {
        let bytes = usize::try_from(bytes).ok()?;
        [&self.batches, &self.operators].into_iter().find_map(|pool| reserved(pool, function, bytes))
    }
}

fn reserved(pool: &Arc<dyn MemoryPool>, consumer: &str, bytes: usize) -> Option<MemoryReservation> {
    let reservation = MemoryConsumer::new(consumer).register(pool);
    reservation.try_grow(bytes).is_ok().then_some(reservation)
}

/// A pool for one query, whose use also counts at the node and in the pools of its statement.
#[derive(Debug)]
struct QueryPool {
    share: Box<dyn MemoryPool>,
    /// Serves the sorts of operators.
    sorts: Option<Sorts>,
    node: Arc<NodeBudget>,
    pools: PoolBudgets,
}

impl QueryPool {
    fn give_back(&self, bytes: usize) {
        self.node.give_back(bytes);
        self.pools.give_back(bytes);
    }

    fn sorts(&self, consumer: &MemoryConsumer) -> Option<(&Sorts, &Shares)> {
        self.sorts.as_ref().and_then(|sorts| Some((sorts, sorts.of(consumer)?)))
    }
}

impl fmt::Display for QueryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "query memory ({})", self.share)
    }
}

impl MemoryPool for QueryPool {
    fn name(&self) -> &str {
        "query"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        match self.sorts(consumer) {
            Some((_, shares)) => shares.register(),
            None => self.share.register(consumer),
        }
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        match self.sorts(consumer) {
            Some((_, shares)) => shares.unregister(),
            None => self.share.unregister(consumer),
        }
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.node.take(additional);
        self.pools.take(additional);
        match self.sorts(reservation.consumer()) {
            Some((_, shares)) => shares.grow(additional),
            None => self.share.grow(reservation, additional),
        }
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        match self.sorts(reservation.consumer()) {
            Some((_, shares)) => shares.shrink(shrink),
            None => self.share.shrink(reservation, shrink),
        }
        self.give_back(shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        if let Err(pool) = self.pools.try_take(additional) {
            return Err(resources_datafusion_err!(
                "the pool `{}` has {} of its {} bytes left, and `{}` needs {} more",
                pool.name,
                pool.left(),
                pool.limit,
                reservation.consumer().name(),
                additional
            ));
        }
        if !self.node.try_take(additional) {
            self.pools.give_back(additional);
            return Err(resources_datafusion_err!(
                "the node's queries use {} of {} bytes, and `{}` needs {} more",
                self.node.used(),
                self.node.limit,
                reservation.consumer().name(),
                additional
            ));
        }
        let grown = match self.sorts(reservation.consumer()) {
            Some((sorts, shares)) => sorts.try_grow(shares, reservation, additional, self.share.reserved()),
            None => self.share.try_grow(reservation, additional),
        };
        grown.inspect_err(|_| self.give_back(additional))
    }

    fn reserved(&self) -> usize {
        self.share.reserved() + self.sorts.as_ref().map_or(0, Sorts::used)
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.share.memory_limit()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_query_is_held_to_its_share_and_to_the_nodes() {
        let node = NodeMemory::new(1000, 800);
        // An eighth is reserved for functions.
        let pools: Vec<_> = (0..2).map(|_| Arc::clone(node.query().operators())).collect();
        let first = MemoryConsumer::new("first").register(&pools[0]);
        let second = MemoryConsumer::new("second").register(&pools[1]);
        first.try_grow(600).unwrap();
        assert!(first.try_grow(101).unwrap_err().to_string().contains("first"), "over its own limit");
        assert_eq!(node.used(), 600);
        let refused = second.try_grow(401).unwrap_err();
        assert!(matches!(refused, datafusion::error::DataFusionError::ResourcesExhausted(_)));
        second.try_grow(400).unwrap();
        assert_eq!(node.used(), 1000);
        drop(first);
        assert_eq!(node.used(), 400);
        drop(second);
        assert_eq!(node.used(), 0);
    }

    #[test]
    fn statements_share_the_memory_of_their_pool_and_of_those_around_it() {
        let node = NodeMemory::new(10_000, 10_000);
        let enter = |inner: &str| {
            let mut pool = PoolMemory::default();
            pool.pools = vec![(inner.to_owned(), None), ("all".to_owned(), Some(1000))];
            pool.query_bytes_max = Some(800);
            MemoryConsumer::new("join").register(node.within_pool(&pool).query().operators())
        };
        let first = enter("all.a");
        let second = enter("all.b");
        first.try_grow(700).unwrap();
        assert!(first.try_grow(1).is_err());
        assert!(second.try_grow(301).unwrap_err().to_string().contains("the pool `all` has 300 of its 1000 bytes"));
        second.try_grow(300).unwrap();
        assert_eq!(Vec::from_iter(node.measure_pools().into_values()), [1000, 700, 300]);
        assert!(node.query().reserve("outside", 5_000).is_some());
        drop(first);
        assert_eq!(Vec::from_iter(node.measure_pools().into_values()), [300, 300]);
        assert_eq!(node.used(), 300);
    }

    #[test]
    fn tasks_leave_memory_for_the_edge_beside_them() {
        let memory = NodeMemory::new(1200, 1200);
        let (tasks, edge) = (memory.limit_tasks(), memory.query());
        let join = MemoryConsumer::new("join").register(tasks.operators());
        join.try_grow(350).unwrap();
        assert!(join.try_grow(1).is_err());
        assert_eq!(tasks.describe_room(), "the query has only 50 of its 400 left");
        let _read = edge.reserve("read", 820).unwrap();
        assert!(edge.describe_room().starts_with("the node has only 30 of its 1200 left"));
        assert_eq!(NodeMemory::new(800, 100).limit_tasks().limit(), 100);
    }

    #[test]
    fn the_cache_gives_way_to_queries() {
        let memory = NodeMemory::new(100_000, 200_000).with_cache(35_000);
        let key = |column| CacheKey { table: 1, file: 0, row_group: 0, column };
        let kept = || (0..4).filter(|column| memory.cached(&key(*column)).is_some()).collect::<Vec<_>>();
        (0..4).for_each(|column| memory.cache(key(column), Cached::Read, 10_000));
        assert_eq!(kept(), [1, 2, 3]);
        let join = MemoryConsumer::new("join").register(memory.query().operators());
        join.try_grow(85_000).unwrap();
        assert_eq!(kept(), [3]);
        memory.forget(1);
        assert_eq!(memory.cache_used(), 0);
    }

    #[test]
    fn sorts_share_memory_equally() {
        let memory = NodeMemory::new(10_000, 800).query();
        let operator = |name: &str| MemoryConsumer::new(name).register(memory.operators());
        // Together, sorts collect rows in 175 bytes.
        let (first, second) = (operator("ExternalSorter[0]"), operator("ExternalSorter[1]"));
        first.try_grow(80).unwrap();
        assert!(first.try_grow(20).unwrap_err().to_string().contains("share of 87"), "it can spill");
        second.try_grow(150).unwrap();
        // What they need to merge rows does not count here, but in the limit for all operators.
        let (merge, join) = (operator("ExternalSorterMerge[0]"), operator("HashJoinInput"));
        merge.try_grow(300).unwrap();
        join.try_grow(100).unwrap();
        let third = operator("ExternalSorter[2]");
        assert!(third.try_grow(71).is_err(), "operators have 700 bytes, of which 630 are in use");
        third.try_grow(70).unwrap();
        drop((first, second, third, merge, join));
        assert_eq!(memory.reserved(), 0);
    }
}
