//! The packed columns and the live rows of one table in the node's cache.
//!
//! INVARIANT: they belong to the files of one version of the table. A table whose files have changed is a new table
//! with an empty cache, and nothing of a changed file is read.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use arrow::{buffer::BooleanBuffer, datatypes::Schema};
use datafusion::common::Statistics;
use greylag_engine::{CacheKey, Cached, NodeMemory};

use super::packed::{Block, can_pack};

/// Assumed bytes of a packed value.
const VALUE_BYTES: usize = 4;
/// The live rows of a row group are cached as the column with this position.
const LIVE_ROWS: usize = usize::MAX;

/// The number of a file, and the position of a row group in it.
pub(super) type RowGroup = (usize, usize);

/// One column of a row group.
pub(super) type Blocks = Arc<Vec<Block>>;

#[derive(Debug)]
pub(crate) struct TableCache {
    table: u64,
    memory: NodeMemory,
}

impl TableCache {
    pub(crate) fn new(memory: NodeMemory) -> Self {
        static TABLES: AtomicU64 = AtomicU64::new(0);
        Self { table: TABLES.fetch_add(1, Ordering::Relaxed), memory }
    }

    /// Returns whether the columns of a scan can be packed, and probably fit. A larger scan would displace its own first
    /// row groups with its last.
    pub(crate) fn has_room(&self, columns: &Schema, scanned: &Statistics) -> bool {
        let rows = scanned.num_rows.get_value().copied().unwrap_or(usize::MAX);
        let bytes = rows.saturating_mul(columns.fields().len()).saturating_mul(VALUE_BYTES);
        columns.fields().iter().all(|field| can_pack(field.data_type())) && bytes < self.memory.cache_capacity()
    }

    /// Notes that these columns are read. Returns whether all of them were read before: most that are read once are not
    /// read again, and packing them would be wasted.
    pub(super) fn note(&self, group: RowGroup, columns: &[usize]) -> bool {
        let keys = columns.iter().map(|column| self.key(group, *column));
        let new: Vec<_> = keys.filter(|key| self.memory.cached(key).is_none()).collect();
        new.iter().for_each(|key| self.memory.cache(*key, Cached::Read, 0));
        new.is_empty()
    }

    pub(super) fn get(&self, group: RowGroup, column: usize) -> Option<Blocks> {
        self.find(group, column)
    }

    pub(super) fn get_live_rows(&self, group: RowGroup) -> Option<BooleanBuffer> {
        self.find(group, LIVE_ROWS).map(Arc::unwrap_or_clone)
    }

    pub(super) fn put_live_rows(&self, group: RowGroup, bits: BooleanBuffer) {
        let bytes = bits.inner().capacity();
        self.memory.cache(self.key(group, LIVE_ROWS), Cached::Value(Arc::new(bits)), bytes);
    }

    fn find<T: Send + Sync + 'static>(&self, group: RowGroup, column: usize) -> Option<Arc<T>> {
        match self.memory.cached(&self.key(group, column))? {
            Cached::Value(value) => value.downcast().ok(),
            Cached::Read => None,
        }
    }

    pub(super) fn put(&self, group: RowGroup, column: usize, blocks: Blocks) {
        let bytes = blocks.iter().map(Block::bytes).sum();
        self.memory.cache(self.key(group, column), Cached::Value(blocks), bytes);
    }

    fn key(&self, (file, row_group): RowGroup, column: usize) -> CacheKey {
        CacheKey { table: self.table, file, row_group, column }
    }
}

impl Drop for TableCache {
    fn drop(&mut self) {
        self.memory.forget(self.table);
    }
}
