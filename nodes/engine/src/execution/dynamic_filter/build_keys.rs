//! Remembers the integer keys of the rows that a join reads first, while they pass. DataFusion keeps them too, but only
//! in a hash table that can be asked about single values.

use std::{collections::BTreeSet, mem, sync::Arc};

use arrow::{
    array::{Array, AsArray, Int64Array, RecordBatch},
    compute::cast,
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, stream::RecordBatchStreamAdapter},
};
use futures::{StreamExt, future, stream};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::{
    display_as_name,
    functions::key_set::KeySet,
    operator::take_only_input,
    operator_methods,
    thresholds::{FAR_KEYS_MAX, KEY_RANGE_MAX},
};

/// Bits of a word.
const WORD: i64 = 64;
/// Most words between the least and the greatest key.
const WORDS_MAX: u64 = KEY_RANGE_MAX / WORD as u64;

/// Integers, as bits.
#[derive(Debug, Clone, Default)]
struct Bits {
    /// What `words[0]` starts with, divided by [`WORD`].
    from: i64,
    words: Vec<u64>,
}

impl Bits {
    /// Adds a key. Returns whether there is room for it.
    fn add(&mut self, key: i64) -> bool {
        let Some(word) = self.word(key.div_euclid(WORD)) else { return false };
        *word |= 1 << key.rem_euclid(WORD);
        true
    }

    fn add_all(&mut self, other: &Self) -> bool {
        let bits = (other.from..).zip(&other.words).filter(|(_, bits)| **bits != 0);
        bits.into_iter().all(|(at, bits)| self.word(at).map(|word| *word |= bits).is_some())
    }

    fn list_keys(&self) -> impl Iterator<Item = i64> {
        let words = self.words.iter().enumerate().filter(|(_, bits)| **bits != 0);
        words.flat_map(|(at, bits)| {
            let first = (self.from + at as i64) * WORD;
            (0..WORD).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| first + bit)
        })
    }

    fn word(&mut self, at: i64) -> Option<&mut u64> {
        if self.words.is_empty() {
            self.from = at;
        }
        let len = self.words.len() as u64;
        if at < self.from {
            let missing = at.abs_diff(self.from);
            // As many again, so that descending keys do not move the others each time.
            let more = missing.max(len.min(WORDS_MAX.saturating_sub(len)));
            if more.saturating_add(len) > WORDS_MAX {
                return None;
            }
            self.from = self.from.checked_sub_unsigned(more)?;
            self.words.splice(..0, std::iter::repeat_n(0, more as usize));
        }
        let at = at.abs_diff(self.from);
        if at >= WORDS_MAX {
            return None;
        }
        if at >= self.words.len() as u64 {
            self.words.resize(at as usize + 1, 0);
        }
        self.words.get_mut(at as usize)
    }
}

/// The keys that one partition or all have passed.
#[derive(Debug, Clone, Default)]
pub(super) struct Collected {
    /// Setting a bit is several times faster than inserting into any tree or compressed bitmap.
    near: Bits,
    /// Those that are too far from the first ones.
    far: BTreeSet<i64>,
}

impl Collected {
    /// Adds a key. Returns whether there is room for it.
    pub(super) fn add(&mut self, key: i64) -> bool {
        if !self.near.add(key) {
            self.far.insert(key);
        }
        self.far.len() <= FAR_KEYS_MAX
    }

    fn add_all(&mut self, other: &Self) -> bool {
        let has_near = self.near.add_all(&other.near) || other.near.list_keys().all(|key| self.add(key));
        has_near && other.far.iter().all(|key| self.add(*key))
    }

    /// Lists the keys in no order.
    pub(super) fn list_keys(&self) -> impl Iterator<Item = i64> {
        self.near.list_keys().chain(self.far.iter().copied())
    }

    /// `None` if the keys would not fit into a statement.
    pub(super) fn make_set(&self) -> Option<KeySet> {
        if self.far.is_empty() {
            let first = self.near.words.iter().take_while(|word| **word == 0).count();
            let bits = self.near.words[first..].iter().flat_map(|word| word.to_le_bytes());
            return Some(KeySet::Bits {
                least: (self.near.from + first as i64).saturating_mul(WORD),
                bits: bits.collect(),
            });
        }
        let mut all = self.far.clone();
        all.extend(self.near.list_keys().take(FAR_KEYS_MAX));
        (all.len() <= FAR_KEYS_MAX).then(|| KeySet::of(&Vec::from_iter(all)))
    }
}

/// The keys of one column of a join's build side.
#[derive(Debug)]
pub(super) struct BuildKeys {
    seen: Mutex<Seen>,
    /// This is set once all rows have passed.
    complete: SetOnce<()>,
}

#[derive(Debug)]
struct Seen {
    /// Partitions whose rows have not all passed.
    partitions: usize,
    /// `None` if there are too many keys that are far apart.
    keys: Option<Collected>,
}

impl BuildKeys {
    fn new(partitions: usize) -> Self {
        Self { seen: Mutex::new(Seen { partitions, keys: Some(Collected::default()) }), complete: SetOnce::new() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.complete.initialized()
    }

    pub(super) async fn wait_until_complete(&self) {
        self.complete.wait().await;
    }

    /// All keys, once all rows have passed.
    pub(super) fn set(&self) -> Option<KeySet> {
        let seen = self.seen.lock();
        seen.keys.as_ref().filter(|_| seen.partitions == 0)?.make_set()
    }

    fn end(&self, keys: Option<Collected>) {
        let mut seen = self.seen.lock();
        seen.partitions = seen.partitions.saturating_sub(1);
        let all = seen.keys.take().zip(keys);
        seen.keys = all.and_then(|(mut all, keys)| all.add_all(&keys).then_some(all));
        if seen.partitions == 0 {
            let _ = self.complete.set(());
        }
    }
}

/// Whether every value of a type is an integer of 64 bits.
pub(crate) fn is_integer(data_type: &DataType) -> bool {
    use DataType::{Date32, Int8, Int16, Int32, Int64, UInt8, UInt16, UInt32};
    matches!(data_type, Int8 | Int16 | Int32 | Int64 | UInt8 | UInt16 | UInt32 | Date32)
}

/// One of the keys of a join, and where it is remembered.
#[derive(Debug, Clone)]
pub(super) struct SeenColumn {
    key: Arc<dyn PhysicalExpr>,
    seen: Arc<BuildKeys>,
}

/// Passes its rows on, and remembers some of their columns.
#[derive(Debug)]
pub(super) struct BuildKeysExec {
    input: Arc<dyn ExecutionPlan>,
    columns: Vec<SeenColumn>,
}

impl BuildKeysExec {
    pub(super) fn new(input: &Arc<dyn ExecutionPlan>) -> Self {
        Self { input: Arc::clone(input), columns: Vec::new() }
    }

    /// Remembers an integer column.
    pub(super) fn remember(&mut self, key: &Arc<dyn PhysicalExpr>) -> Arc<BuildKeys> {
        let partitions = self.input.output_partitioning().partition_count();
        let seen = Arc::new(BuildKeys::new(partitions));
        self.columns.push(SeenColumn { key: Arc::clone(key), seen: Arc::clone(&seen) });
        seen
    }

    /// The operator, or its input if there is nothing to remember.
    pub(super) fn build(self) -> Arc<dyn ExecutionPlan> {
        if self.columns.is_empty() { self.input } else { Arc::new(self) }
    }
}

impl SeenColumn {
    /// Adds the keys of a batch; drops all if there is no room.
    fn add(&self, batch: &RecordBatch, keys: &mut Option<Collected>) -> Result<()> {
        let Some(bits) = keys else { return Ok(()) };
        let column = cast(&self.key.evaluate(batch)?.into_array(batch.num_rows())?, &DataType::Int64)?;
        let column: &Int64Array = column.as_primitive::<Int64Type>();
        let fits = match column.null_count() {
            0 => column.values().iter().all(|key| bits.add(*key)),
            _ => column.iter().flatten().all(|key| bits.add(key)),
        };
        if !fits {
            *keys = None;
        }
        Ok(())
    }
}

display_as_name!(BuildKeysExec);

impl ExecutionPlan for BuildKeysExec {
    operator_methods!(name("BuildKeysExec"), properties_from(input), input(input));

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        for column in &self.columns {
            if visit(&column.key)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = take_only_input(self.name(), children)?;
        Ok(Arc::new(Self { input, columns: self.columns.clone() }))
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    /// Without the columns: each step of a recursion joins other rows.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::clone(&self.input))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.input.execute(partition, context)?;
        let columns = self.columns.clone();
        let mut keys = vec![Some(Collected::default()); columns.len()];
        let passed = rows.map(Some).chain(stream::once(future::ready(None))).filter_map(move |batch| {
            future::ready(match batch {
                Some(Ok(batch)) => {
                    let mut added = columns.iter().zip(&mut keys).map(|(column, keys)| column.add(&batch, keys));
                    Some(added.try_for_each(|added| added).map(|()| batch))
                }
                Some(Err(error)) => Some(Err(error)),
                None => {
                    for (column, keys) in columns.iter().zip(mem::take(&mut keys)) {
                        column.seen.end(keys);
                    }
                    None
                }
            })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), passed)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn seen(parts: &[&[i64]]) -> Option<KeySet> {
        let seen = BuildKeys::new(parts.len());
        for part in parts {
            assert_eq!(seen.set(), None, "not all rows have passed");
            let mut bits = Collected::default();
            seen.end(part.iter().all(|key| bits.add(*key)).then_some(bits));
        }
        seen.set()
    }

    #[test]
    fn keys_of_all_partitions_are_remembered_in_any_order() {
        let descending: Vec<i64> = (-3000..3000).rev().step_by(7).collect();
        let keys = seen(&[&descending, &[], &[5000, 1, 1, -9000]]).unwrap();
        assert_eq!(keys.len(), descending.len() + 3 - usize::from(descending.contains(&1)));
        assert_eq!(seen(&[&[i64::MIN]]).unwrap().len(), 1);
        assert_eq!(seen(&[&[i64::MAX], &[i64::MAX - 1]]).unwrap().len(), 2);
    }

    #[test]
    fn keys_that_are_far_apart_are_remembered_up_to_a_limit() {
        assert_eq!(seen(&[&[i64::MAX, i64::MIN]]), Some(KeySet::of(&[i64::MIN, i64::MAX])));
        assert_eq!(seen(&[&[1 << 40, -3, 1 << 40], &[7, -3]]), Some(KeySet::of(&[-3, 7, 1 << 40])));
        let range = KEY_RANGE_MAX as i64;
        assert_eq!(seen(&[&[range - 1, 0], &[1]]).unwrap().len(), 3);
        assert_eq!(seen(&[&(0..range).rev().step_by(999).collect::<Vec<_>>()]).unwrap().len(), 8398);
        let sparse: Vec<i64> = (0..=FAR_KEYS_MAX as i64).map(|at| at << 30).collect();
        assert_eq!(seen(&[&sparse[1..]]).unwrap().len(), FAR_KEYS_MAX);
        assert_eq!(seen(&[&sparse]), None);
    }
}
