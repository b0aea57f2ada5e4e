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
    common::{
        HashMap,
        hash_utils::{RandomState, create_hashes},
    },
    error::Result,
    execution::memory_pool::MemoryReservation,
};
use xxhash_rust::xxh3::xxh3_128;

use crate::parquet_files::ColumnReader;

type Digest = [u8; 16];

/// A word of the filter has at most so many keys on average, so about 1 in 25 other rows gets past it at worst.
const KEYS_PER_WORD: usize = 8;

#[derive(Debug)]
pub(super) struct KeyTable {
    /// The sequence number of the last delete, by the digest of its key.
    deleted_at: HashMap<Digest, i64>,
    /// The number of words is a power of two.
    filter: Vec<u64>,
    charged: MemoryReservation,
}

/// Keys that are ready to be added. Readers compute them before they wait for the table.
pub(super) struct HashedKeys {
    hashes: Vec<u64>,
    digests: Vec<Digest>,
}

impl HashedKeys {
    /// `leaves` has an array for each column of the key.
    pub(super) fn new(leaves: &[ArrayRef]) -> Result<Self> {
        Ok(Self { hashes: hash_keys(leaves)?, digests: digest_keys(leaves)? })
    }
}

impl KeyTable {
    pub(super) fn new(keys: usize, reader: &dyn ColumnReader) -> Result<Self> {
        let charged = reader.reserve("equality deletes");
        // A hash table has up to twice the room that its entries need.
        charged.try_grow(keys.saturating_mul(2 * size_of::<(Digest, i64)>()))?;
        let words = keys.div_ceil(KEYS_PER_WORD).next_power_of_two();
        charged.try_grow(words * size_of::<u64>())?;
        Ok(Self { deleted_at: HashMap::with_capacity(keys), filter: vec![0; words], charged })
    }

    pub(super) fn add(&mut self, keys: HashedKeys, sequence: i64) -> Result<()> {
        for hash in keys.hashes {
            let (word, bits) = self.locate_bits(hash);
            self.filter[word] |= bits;
        }
        for digest in keys.digests {
            let last = self.deleted_at.entry(digest).or_insert(sequence);
            *last = sequence.max(*last);
        }
        self.charged.try_resize(self.deleted_at.allocation_size() + size_of_val(self.filter.as_slice()))
    }

    /// Returns the rows whose key was deleted after `sequence`.
    pub(super) fn find_deleted(&self, leaves: &[ArrayRef], sequence: i64) -> Result<Vec<u32>> {
        let hashes = hash_keys(leaves)?;
        let passes = BooleanBuffer::collect_bool(hashes.len(), |row| {
            let (word, bits) = self.locate_bits(hashes[row]);
            self.filter[word] & bits == bits
        });
        let suspects = UInt32Array::from_iter_values(passes.set_indices_u32());
        let digests = digest_keys(&take_arrays(leaves, &suspects, None)?)?;
        let is_deleted = |digest: &Digest| self.deleted_at.get(digest).is_some_and(|deleted| *deleted > sequence);
        let deleted = suspects.values().iter().zip(&digests).filter(|(_, digest)| is_deleted(digest));
        Ok(deleted.map(|(row, _)| *row).collect())
    }

    /// The low bits of a hash choose the word of the filter, and its high bits three bits in that word.
    fn locate_bits(&self, hash: u64) -> (usize, u64) {
        let choose_bit = |shift: u32| 1_u64 << ((hash >> shift) % u64::from(u64::BITS));
        (hash as usize & (self.filter.len() - 1), choose_bit(46) | choose_bit(52) | choose_bit(58))
    }
}

fn hash_keys(leaves: &[ArrayRef]) -> Result<Vec<u64>> {
    let mut hashes = vec![0; leaves.first().map_or(0, |leaf| leaf.len())];
    create_hashes(leaves, &RandomState::default(), &mut hashes)?;
    Ok(hashes)
}

/// Returns a digest of each row. Arrow's row format gives equal values, and all NULLs, the same bytes.
fn digest_keys(leaves: &[ArrayRef]) -> Result<Vec<Digest>> {
    let converter = RowConverter::new(leaves.iter().map(|leaf| SortField::new(leaf.data_type().clone())).collect())?;
    Ok(converter.convert_columns(leaves)?.iter().map(|row| xxh3_128(row.data()).to_le_bytes()).collect())
}
