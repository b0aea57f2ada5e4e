//! Keeps a heap of the first sort keys in each partition of a window, and the rows that have had one of them.
//!
//! INVARIANT: a row is dropped only if enough rows of its partition come strictly before it. The others keep their order.

use std::{collections::BinaryHeap, sync::Arc};

use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch},
    buffer::BooleanBuffer,
    compute::filter_record_batch,
    datatypes::{Field, Schema},
    row::{RowConverter, SortField},
};
use datafusion::{
    common::Result,
    execution::{SendableRecordBatchStream, memory_pool::MemoryReservation},
    physical_expr::{PhysicalExpr, PhysicalSortExpr},
    physical_plan::aggregates::{
        group_values::{GroupValues, new_group_values},
        order::GroupOrdering,
    },
};
use futures::{Stream, StreamExt, TryStreamExt, stream};

/// Fewest kept rows among which those are looked for that later rows have displaced.
const SWEPT_ROWS_MIN: usize = 1 << 18;
/// The heaps are given up if they have seen this many rows, and have dropped less than `1 / DROPPED_PART_MIN` of them.
const TRIED_ROWS_MIN: usize = 1 << 20;
const DROPPED_PART_MIN: usize = 10;
/// Bytes of a key in a heap, besides its rest: its prefix, the heap's spare room, and the allocator's rounding.
const KEY_BYTES_MORE: usize = 80;

/// The ranks that a condition keeps.
#[derive(Debug)]
pub(super) struct Ranking {
    pub(super) partition: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) order: Vec<PhysicalSortExpr>,
    /// The greatest rank.
    pub(super) rows: usize,
    /// Whether equal keys count once.
    pub(super) is_dense: bool,
}

/// Reads the input while that pays, and returns the rows that it has kept, followed by the rest of the input.
pub(super) async fn keep_top_rows(
    input: SendableRecordBatchStream,
    ranking: Arc<Ranking>,
    reservation: MemoryReservation,
) -> Result<impl Stream<Item = Result<RecordBatch>>> {
    let mut heaps = Heaps::new(ranking, &input.schema())?;
    let mut input = input.fuse();
    let mut kept = KeptRows::default();
    let mut seen_rows = 0;
    let mut next_sweep = SWEPT_ROWS_MIN;
    while let Some(batch) = input.try_next().await? {
        seen_rows += batch.num_rows();
        kept.push(heaps.filter_rows(&batch, Heaps::offer)?);
        if reservation.try_resize(heaps.count_bytes() + kept.bytes).is_err() {
            break;
        }
        if kept.rows >= next_sweep {
            kept = kept.sweep(&mut heaps)?;
            next_sweep = SWEPT_ROWS_MIN.max(2 * kept.rows);
            if seen_rows >= TRIED_ROWS_MIN && seen_rows - kept.rows < seen_rows / DROPPED_PART_MIN {
                break;
            }
        }
    }
    let kept = kept.sweep(&mut heaps)?;
    reservation.resize(kept.bytes.min(reservation.size()));
    let kept = stream::iter(kept.batches).map(move |batch| {
        let _charged = &reservation;
        Ok(batch)
    });
    Ok(kept.chain(input))
}

#[derive(Default)]
struct KeptRows {
    batches: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
}

impl KeptRows {
    fn push(&mut self, batch: RecordBatch) {
        if batch.num_rows() > 0 {
            self.rows += batch.num_rows();
            self.bytes += batch.get_array_memory_size();
            self.batches.push(batch);
        }
    }

    /// Drops the rows that later ones have displaced.
    fn sweep(self, heaps: &mut Heaps) -> Result<Self> {
        let mut swept = Self::default();
        for batch in self.batches {
            swept.push(heaps.filter_rows(&batch, Heaps::is_still_first)?);
        }
        Ok(swept)
    }
}

/// A sort key in Arrow's row format. None is the beginning of another, so the zeros that fill a prefix change no order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key<Rest> {
    /// Most keys fit in here, and need no allocation.
    prefix: u128,
    rest: Rest,
}

impl<'a> Key<&'a [u8]> {
    fn split(bytes: &'a [u8]) -> Self {
        Self { prefix: read_prefix(bytes), rest: bytes.get(size_of::<u128>()..).unwrap_or_default() }
    }

    fn copy_rest(self) -> Key<Box<[u8]>> {
        Key { prefix: self.prefix, rest: self.rest.into() }
    }
}

impl Key<Box<[u8]>> {
    fn borrow_rest(&self) -> Key<&[u8]> {
        Key { prefix: self.prefix, rest: &self.rest }
    }
}

type Heap = BinaryHeap<Key<Box<[u8]>>>;

struct Heaps {
    ranking: Arc<Ranking>,
    /// Numbers the partitions. It is `None` if the window has only one.
    partitions: Option<Box<dyn GroupValues>>,
    converter: RowConverter,
    /// The first keys of each partition, with the last of them on top.
    heaps: Vec<Heap>,
    /// The prefix of the key on top of each full heap. It decides about most rows without a look at the heap.
    bounds: Vec<u128>,
    key_bytes: usize,
}

impl Heaps {
    fn new(ranking: Arc<Ranking>, schema: &Schema) -> Result<Self> {
        let fields = ranking.partition.iter().map(|key| Ok(Field::new("key", key.data_type(schema)?, true)));
        let partitions = match fields.collect::<Result<Vec<_>>>()? {
            fields if fields.is_empty() => None,
            fields => Some(new_group_values(Arc::new(Schema::new(fields)), &GroupOrdering::None)?),
        };
        let order = ranking.order.iter();
        let order = order.map(|key| Ok(SortField::new_with_options(key.expr.data_type(schema)?, key.options)));
        let converter = RowConverter::new(order.collect::<Result<_>>()?)?;
        Ok(Self { ranking, partitions, converter, heaps: Vec::new(), bounds: Vec::new(), key_bytes: 0 })
    }

    fn count_bytes(&self) -> usize {
        let each_partition = size_of::<Heap>() + size_of::<u128>();
        self.partitions.as_ref().map_or(0, |all| all.size()) + self.heaps.capacity() * each_partition + self.key_bytes
    }

    /// Returns the rows for which `keeps` holds, which gets the number of a row's partition and its sort key.
    fn filter_rows(
        &mut self,
        batch: &RecordBatch,
        keeps: fn(&mut Self, usize, Key<&[u8]>) -> bool,
    ) -> Result<RecordBatch> {
        let evaluate = |key: &Arc<dyn PhysicalExpr>| key.evaluate(batch)?.into_array(batch.num_rows());
        let mut numbers = vec![0; batch.num_rows()];
        if let Some(partitions) = &mut self.partitions {
            let keys: Vec<ArrayRef> = self.ranking.partition.iter().map(evaluate).collect::<Result<_>>()?;
            partitions.intern(&keys, &mut numbers)?;
        }
        let count = self.partitions.as_ref().map_or(1, |all| all.len());
        self.heaps.resize_with(count, BinaryHeap::new);
        self.bounds.resize(count, u128::MAX);
        let keys: Vec<ArrayRef> = self.ranking.order.iter().map(|key| evaluate(&key.expr)).collect::<Result<_>>()?;
        let keys = self.converter.convert_columns(&keys)?;
        let kept = BooleanBuffer::collect_bool(batch.num_rows(), |row| {
            let key = Key::split(keys.row(row).data());
            key.prefix <= self.bounds[numbers[row]] && keeps(self, numbers[row], key)
        });
        Ok(filter_record_batch(batch, &BooleanArray::new(kept, None))?)
    }

    /// Whether a key is among the first of its partition, or ties with the last of them.
    fn is_still_first(&mut self, partition: usize, key: Key<&[u8]>) -> bool {
        if key.prefix < self.bounds[partition] {
            return true;
        }
        let heap = &self.heaps[partition];
        heap.len() < self.ranking.rows || heap.peek().is_some_and(|last| key <= last.borrow_rest())
    }

    /// Returns the same for a new key, and adds it to its heap.
    fn offer(&mut self, partition: usize, key: Key<&[u8]>) -> bool {
        if !self.is_still_first(partition, key) {
            return false;
        }
        let heap = &mut self.heaps[partition];
        if self.ranking.is_dense && heap.iter().any(|known| known.borrow_rest() == key) {
            return true;
        }
        self.key_bytes += key.rest.len();
        if heap.len() < self.ranking.rows {
            self.key_bytes += KEY_BYTES_MORE;
            heap.push(key.copy_rest());
        } else if let Some(mut last) = heap.peek_mut() {
            self.key_bytes -= last.rest.len();
            *last = key.copy_rest();
        }
        if heap.len() == self.ranking.rows {
            self.bounds[partition] = heap.peek().map_or(u128::MAX, |last| last.prefix);
        }
        true
    }
}

/// Returns a number that is greater for one key than for another only if the key is.
#[inline]
fn read_prefix(key: &[u8]) -> u128 {
    if let Some(first) = key.first_chunk() {
        return u128::from_be_bytes(*first);
    }
    // A copy of a variable length would call `memcpy` for each row, so two reads of a fixed length overlap instead.
    if let (Some(first), Some(last)) = (key.first_chunk(), key.last_chunk()) {
        let [first, last] = [first, last].map(|half| u128::from(u64::from_be_bytes(*half)));
        return (first << 64) | (last << (128 - 8 * key.len()));
    }
    key.iter().enumerate().fold(0, |prefix, (at, byte)| prefix | (u128::from(*byte) << (120 - 8 * at)))
}

#[cfg(test)]
mod tests {
    use super::read_prefix;

    #[test]
    fn a_prefix_is_the_first_bytes_of_a_key_followed_by_zeros() {
        let bytes: Vec<u8> = (200..220).collect();
        for length in 0..=bytes.len() {
            let mut padded = bytes[..length].to_vec();
            padded.resize(16, 0);
            assert_eq!(read_prefix(&bytes[..length]).to_be_bytes()[..], padded, "{length} bytes");
        }
    }
}
