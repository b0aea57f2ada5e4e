//! The hash table of equality deletes, from each key to the last commit that has deleted it.
//!
//! The table has a digest of 128 bits for each key, so its size does not depend on the keys' length. A Bloom filter rules
//! out most rows first, since it fits in the processor's cache where the table does not. All bits of a key lie in one word
//! of the filter.

use arrow::{
    array::{ArrayRef, UInt32Array},
    buffer::BooleanBuffer,
    compute::take_arrays,
    row::{RowConverter, SortField},
};
use datafusion::{
    common::hash_utils::{RandomState, create_hashes},
    error::Result,
    execution::memory_pool::MemoryReservation,
};
use hashbrown::HashTable;
use parking_lot::RwLock;
use xxhash_rust::xxh3::xxh3_128;

/// The first half is also the hash in the table. Computing another would keep the processor from waiting for the memory
/// of several look-ups at once.
type Digest = [u64; 2];

#[derive(Debug)]
struct Deleted {
    digest: Digest,
    /// The sequence number of the key's last delete.
    sequence: i64,
}

/// A word of the filter has at most so many keys on average, so about 1 in 25 other rows gets past it at worst.
const KEYS_PER_WORD: usize = 8;
/// A large table is divided into shards of at least so many keys, so that several readers can add keys at once.
const SHARD_KEYS_MIN: usize = 16_384;
const SHARDS_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct KeyTable {
    /// The number of shards is a power of two.
    shards: Vec<RwLock<HashTable<Deleted>>>,
    /// The number of words is a power of two.
    filter: RwLock<Vec<u64>>,
    charged: MemoryReservation,
}

impl KeyTable {
    pub(super) fn new(keys: usize, charged: MemoryReservation) -> Result<Self> {
        // A hash table has up to twice the room that its entries need.
        charged.try_grow(keys.saturating_mul(2 * size_of::<Deleted>()))?;
        let words = keys.div_ceil(KEYS_PER_WORD).next_power_of_two();
        let filter_bytes = words * size_of::<u64>();
        charged.try_grow(filter_bytes)?;
        let count = 1 << (keys / SHARD_KEYS_MIN).clamp(1, SHARDS_MAX).ilog2();
        let shards: Vec<_> = (0..count).map(|_| HashTable::with_capacity(keys / count)).collect();
        charged.try_resize(filter_bytes + shards.iter().map(HashTable::allocation_size).sum::<usize>())?;
        let shards = shards.into_iter().map(RwLock::new).collect();
        Ok(Self { shards, filter: RwLock::new(vec![0; words]), charged })
    }

    /// `leaves` has an array for each column of the key.
    pub(super) fn add(&self, leaves: &[ArrayRef], sequence: i64) -> Result<()> {
        self.add_to_filter(&hash_keys(leaves)?);
        let mut by_shard = vec![Vec::new(); self.shards.len()];
        for digest in digest_keys(leaves)? {
            by_shard[self.choose_shard(digest)].push(digest);
        }
        for (shard, digests) in self.shards.iter().zip(by_shard) {
            let mut shard = shard.write();
            let bytes_before = shard.allocation_size();
            for digest in digests {
                let entry = shard.entry(digest[0], |known| known.digest == digest, |known| known.digest[0]);
                let last = entry.or_insert(Deleted { digest, sequence }).into_mut();
                last.sequence = sequence.max(last.sequence);
            }
            self.charged.try_grow(shard.allocation_size() - bytes_before)?;
        }
        Ok(())
    }

    /// Returns the rows whose key was deleted after `sequence`.
    pub(super) fn find_deleted(&self, leaves: &[ArrayRef], sequence: i64) -> Result<Vec<u32>> {
        let suspects = self.find_suspects(&hash_keys(leaves)?);
        let digests = digest_keys(&take_arrays(leaves, &suspects, None)?)?;
        let shards: Vec<_> = self.shards.iter().map(RwLock::read).collect();
        let mut rows = Vec::with_capacity(digests.len());
        for (row, digest) in suspects.values().iter().zip(digests) {
            let last = shards[self.choose_shard(digest)].find(digest[0], |known| known.digest == digest);
            if last.is_some_and(|last| last.sequence > sequence) {
                rows.push(*row);
            }
        }
        Ok(rows)
    }

    fn choose_shard(&self, digest: Digest) -> usize {
        digest[1] as usize & (self.shards.len() - 1)
    }

    fn add_to_filter(&self, hashes: &[u64]) {
        let mut filter = self.filter.write();
        for hash in hashes {
            let (word, bits) = locate_bits(*hash, filter.len());
            filter[word] |= bits;
        }
    }

    /// Returns the rows that get past the filter.
    fn find_suspects(&self, hashes: &[u64]) -> UInt32Array {
        let guard = self.filter.read();
        let filter = guard.as_slice();
        let passes = BooleanBuffer::collect_bool(hashes.len(), |row| {
            let (word, bits) = locate_bits(hashes[row], filter.len());
            filter[word] & bits == bits
        });
        UInt32Array::from_iter_values(passes.set_indices_u32())
    }
}

/// The low bits of a hash choose the word of the filter, and its high bits three bits in that word.
#[inline]
fn locate_bits(hash: u64, words: usize) -> (usize, u64) {
    let choose_bit = |shift: u32| 1_u64 << ((hash >> shift) % u64::from(u64::BITS));
    (hash as usize & (words - 1), choose_bit(46) | choose_bit(52) | choose_bit(58))
}

fn hash_keys(leaves: &[ArrayRef]) -> Result<Vec<u64>> {
    let mut hashes = vec![0; leaves.first().map_or(0, |leaf| leaf.len())];
    create_hashes(leaves, &RandomState::default(), &mut hashes)?;
    Ok(hashes)
}

/// Returns a digest of each row. Arrow's row format gives equal values, and all NULLs, the same bytes.
fn digest_keys(leaves: &[ArrayRef]) -> Result<Vec<Digest>> {
    let converter = RowConverter::new(leaves.iter().map(|leaf| SortField::new(leaf.data_type().clone())).collect())?;
    let halve = |digest: u128| [digest as u64, (digest >> u64::BITS) as u64];
    Ok(converter.convert_columns(leaves)?.iter().map(|row| halve(xxh3_128(row.data()))).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::{collections::BTreeMap, sync::Arc};

    use arrow::array::Int64Array;
    use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, UnboundedMemoryPool};
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn a_table_of_any_size_finds_the_last_delete_of_each_key() {
        let mut random = StdRng::seed_from_u64(57);
        let pool: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        let wrap = |keys: Vec<i64>| [Arc::new(Int64Array::from(keys)) as ArrayRef];
        // A manifest may state fewer keys than its files have.
        for (stated, keys) in [(0, 1_000), (1_000, 1_000), (5 * SHARD_KEYS_MIN, 90_000)] {
            let table = KeyTable::new(stated, MemoryConsumer::new("keys").register(&pool)).unwrap();
            let mut last_deletes = BTreeMap::new();
            for sequence in [2, 3, 1] {
                let deleted: Vec<i64> = (0..keys / 3).map(|_| random.random_range(0..keys)).collect();
                for key in &deleted {
                    let last = last_deletes.entry(*key as u32).or_insert(sequence);
                    *last = sequence.max(*last);
                }
                table.add(&wrap(deleted), sequence).unwrap();
            }
            assert!(pool.reserved() >= last_deletes.len() * size_of::<Deleted>());
            for sequence in 0..=3 {
                let expected: Vec<u32> =
                    last_deletes.iter().filter(|(_, last)| **last > sequence).map(|(key, _)| *key).collect();
                assert_eq!(table.find_deleted(&wrap((0..keys).collect()), sequence).unwrap(), expected);
            }
        }
    }
}
