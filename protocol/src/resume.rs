//! Resume points: how far a result has been received, as the number of canonical batches and rows, and a digest of
//! their content. When the same query runs again and its first batches match the resume point, they can be skipped.
//!
//! The digest is computed over values, not over frames, so it is the same on either side of a stream, compressed or not.
//! It tells whether a source has returned the same rows again. Whoever could forge it could as well send other rows, so
//! it is XXH3 and not a cryptographic hash, which took a third of the time of an extract.
//!
//! A batch that passes the plan unchanged is hashed once: see [`Digests`].
//!
//! INVARIANT: equal rows in equal batches give equal resume points, whatever the arrays' offsets and unused bytes are.
//! Values hidden under a NULL are included: two runs that differ only there count as different, never the other way
//! round.

use std::{
    collections::BTreeMap,
    fmt,
    str::FromStr,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use arrow::{
    array::{Array, ArrayData, ArrayRef, AsArray, RecordBatch},
    buffer::NullBuffer,
    datatypes::DataType,
};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::error::{ErrorCode, MeshError, Result};

pub type Digest = u128;

/// The position after the first `batches` batches of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ResumePoint {
    pub batches: u64,
    pub rows: u64,
    pub digest: Digest,
}

impl ResumePoint {
    pub fn is_empty(&self) -> bool {
        self.batches == 0
    }

    /// Advances by a batch with this many rows and this [`content`].
    pub fn extend(&mut self, rows: usize, content: Digest) {
        let mut both = [0; 32];
        both[..16].copy_from_slice(&self.digest.to_le_bytes());
        both[16..].copy_from_slice(&content.to_le_bytes());
        self.digest = xxh3_128(&both);
        self.batches += 1;
        self.rows += rows as u64;
    }
}

/// `batches:rows:digest`, the digest in hex. Clients send and receive it in this form.
impl fmt::Display for ResumePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{:032x}", self.batches, self.rows, self.digest)
    }
}

impl FromStr for ResumePoint {
    type Err = MeshError;

    fn from_str(text: &str) -> Result<Self> {
        let wrong = || MeshError::malformed_frame("a resume point must be `batches:rows:digest`");
        let mut parts = text.splitn(3, ':');
        let mut part = || parts.next().ok_or_else(wrong);
        let (batches, rows, digest) = (part()?, part()?, part()?);
        if digest.len() != 2 * size_of::<Digest>() || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(wrong());
        }
        Ok(Self {
            batches: batches.parse().map_err(|_| wrong())?,
            rows: rows.parse().map_err(|_| wrong())?,
            digest: u128::from_str_radix(digest, 16).map_err(|_| wrong())?,
        })
    }
}

/// Skips the batches before a resume point when a query is run again, and verifies that they are the same.
#[derive(Debug, Clone)]
pub struct Replay {
    expected: ResumePoint,
    seen: ResumePoint,
}

impl Replay {
    pub fn new(expected: ResumePoint) -> Self {
        Self::start_at(ResumePoint::default(), expected)
    }

    /// For a result whose resume points extend `start`.
    pub fn start_at(start: ResumePoint, expected: ResumePoint) -> Self {
        Self { expected, seen: start }
    }

    /// Returns the batch if it follows the resume point. GL3012 if the skipped batches turn out to be different.
    pub fn pass(&mut self, batch: RecordBatch) -> Result<Option<RecordBatch>> {
        if self.seen.batches >= self.expected.batches {
            return Ok(Some(batch));
        }
        self.seen.extend(batch.num_rows(), content(&batch));
        if self.seen.batches == self.expected.batches && self.seen != self.expected {
            return Err(self.differs());
        }
        Ok(None)
    }

    /// GL3012 if the result ended before the resume point.
    pub fn finish(&self) -> Result<()> {
        if self.seen.batches < self.expected.batches { Err(self.differs()) } else { Ok(()) }
    }

    fn differs(&self) -> MeshError {
        let (seen, expected) = (self.seen, self.expected);
        MeshError::new(
            ErrorCode::ReplayDiffers,
            format!(
                "the first {} batches ({} rows) are not those received before the retry ({} rows)",
                seen.batches, seen.rows, expected.rows
            ),
        )
    }
}

/// Batches of one statement whose digests are remembered at a time.
const DIGESTS_MAX: usize = 256;

/// The digests of one statement's batches. A batch that passes from a sub-query through the plan to a gateway unchanged
/// is hashed once: it is recognised by its arrays, which never change. Clones share the digests; no rows are kept alive.
#[derive(Debug, Clone, Default)]
pub struct Digests(Arc<Mutex<BTreeMap<usize, Hashed>>>);

#[derive(Debug)]
struct Hashed {
    /// As long as these exist, no other array can have their addresses.
    columns: Vec<Weak<dyn Array>>,
    digest: Digest,
}

impl Digests {
    /// The same as [`content`].
    pub fn of(&self, batch: &RecordBatch) -> Digest {
        self.known_or(batch, content)
    }

    fn known_or(&self, batch: &RecordBatch, hash: impl FnOnce(&RecordBatch) -> Digest) -> Digest {
        let addresses = || batch.columns().iter().map(|column: &ArrayRef| Arc::as_ptr(column).addr());
        let Some(first) = addresses().next() else { return hash(batch) };
        let all = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all().get(&first)
            && known.columns.iter().map(|column| column.as_ptr().addr()).eq(addresses())
        {
            return known.digest;
        }
        let digest = hash(batch);
        let mut all = all();
        all.retain(|_, known| known.columns.first().is_some_and(|column| column.strong_count() > 0));
        if all.len() < DIGESTS_MAX {
            all.insert(first, Hashed { columns: batch.columns().iter().map(Arc::downgrade).collect(), digest });
        }
        digest
    }
}

/// Digest of a batch's values, column by column.
pub fn content(batch: &RecordBatch) -> Digest {
    let mut hasher = Xxh3::new();
    number(&mut hasher, batch.num_rows());
    batch.columns().iter().for_each(|column| values(&mut hasher, column.as_ref()));
    hasher.digest128()
}

fn number(hasher: &mut Xxh3, number: usize) {
    hasher.update(&(number as u64).to_le_bytes());
}

fn values(hasher: &mut Xxh3, array: &dyn Array) {
    number(hasher, array.len());
    validity(hasher, array.nulls());
    match array.data_type() {
        DataType::Boolean => bits(hasher, array.as_boolean().values().bit_chunks()),
        DataType::Utf8 => {
            texts(hasher, array.as_string::<i32>().value_offsets(), array.as_string::<i32>().value_data())
        }
        DataType::LargeUtf8 => {
            texts(hasher, array.as_string::<i64>().value_offsets(), array.as_string::<i64>().value_data());
        }
        DataType::Binary => {
            texts(hasher, array.as_binary::<i32>().value_offsets(), array.as_binary::<i32>().value_data());
        }
        DataType::LargeBinary => {
            texts(hasher, array.as_binary::<i64>().value_offsets(), array.as_binary::<i64>().value_data());
        }
        DataType::Utf8View => array.as_string_view().iter().for_each(|text| one(hasher, text.map(str::as_bytes))),
        DataType::BinaryView => array.as_binary_view().iter().for_each(|bytes| one(hasher, bytes)),
        DataType::Struct(_) => array.as_struct().columns().iter().for_each(|column| values(hasher, column.as_ref())),
        DataType::List(_) => lists(hasher, array.as_list::<i32>().value_offsets(), array.as_list::<i32>().values()),
        DataType::LargeList(_) => {
            lists(hasher, array.as_list::<i64>().value_offsets(), array.as_list::<i64>().values())
        }
        DataType::Map(..) => {
            let map = array.as_map();
            let entries: &dyn Array = map.entries();
            lengths(hasher, map.value_offsets());
            values(hasher, entries.slice(at(map.value_offsets(), 0), span(map.value_offsets())).as_ref());
        }
        DataType::FixedSizeList(_, width) => {
            let (list, width) = (array.as_fixed_size_list(), *width as usize);
            values(hasher, list.values().slice(list.offset() * width, list.len() * width).as_ref());
        }
        other => plain(hasher, &array.to_data(), other.primitive_width()),
    }
}

/// Hashes values of a fixed width; for any other layout, all buffers.
fn plain(hasher: &mut Xxh3, data: &ArrayData, width: Option<usize>) {
    let width = match data.data_type() {
        DataType::FixedSizeBinary(width) => usize::try_from(*width).ok(),
        _ => width,
    };
    match (width, data.buffers()) {
        (Some(width), [buffer]) => {
            hasher.update(&buffer.as_slice()[data.offset() * width..(data.offset() + data.len()) * width]);
        }
        (_, buffers) => {
            number(hasher, data.offset());
            for buffer in buffers {
                hasher.update(buffer.as_slice());
            }
            data.child_data().iter().for_each(|child| plain(hasher, child, child.data_type().primitive_width()));
        }
    }
}

fn validity(hasher: &mut Xxh3, nulls: Option<&NullBuffer>) {
    match nulls.filter(|nulls| nulls.null_count() > 0) {
        Some(nulls) => bits(hasher, nulls.inner().bit_chunks()),
        None => number(hasher, usize::MAX),
    }
}

fn bits(hasher: &mut Xxh3, chunks: arrow::util::bit_chunk_iterator::BitChunks<'_>) {
    chunks.iter().chain([chunks.remainder_bits()]).for_each(|word| number(hasher, word as usize));
}

fn one(hasher: &mut Xxh3, bytes: Option<&[u8]>) {
    number(hasher, bytes.map_or(0, <[u8]>::len));
    hasher.update(bytes.unwrap_or_default());
}

/// Offsets are 32 or 64 bits wide, and never negative.
trait Offset: Copy {
    fn to_usize(self) -> usize;
}

impl Offset for i32 {
    fn to_usize(self) -> usize {
        self as usize
    }
}

impl Offset for i64 {
    fn to_usize(self) -> usize {
        self as usize
    }
}

fn at<O: Offset>(offsets: &[O], index: usize) -> usize {
    offsets.get(index).map_or(0, |offset| offset.to_usize())
}

/// From the first offset to the last.
fn span<O: Offset>(offsets: &[O]) -> usize {
    at(offsets, offsets.len().saturating_sub(1)) - at(offsets, 0)
}

fn lengths<O: Offset>(hasher: &mut Xxh3, offsets: &[O]) {
    let first = at(offsets, 0);
    // The same for offsets of 32 and 64 bits, and fast for both.
    let mut ends = [[0; 8]; 512];
    for part in offsets.chunks(ends.len()) {
        for (end, offset) in ends.iter_mut().zip(part) {
            // Offsets never decrease, and a check for overflow would prevent vectorization.
            *end = (offset.to_usize().wrapping_sub(first) as u64).to_le_bytes();
        }
        hasher.update(ends[..part.len()].as_flattened());
    }
}

fn texts<O: Offset>(hasher: &mut Xxh3, offsets: &[O], data: &[u8]) {
    lengths(hasher, offsets);
    let first = at(offsets, 0);
    hasher.update(&data[first..first + span(offsets)]);
}

fn lists<O: Offset>(hasher: &mut Xxh3, offsets: &[O], items: &dyn Array) {
    lengths(hasher, offsets);
    values(hasher, items.slice(at(offsets, 0), span(offsets)).as_ref());
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::array::Int64Array;

    use super::*;

    /// Nodes of different releases compare digests.
    #[test]
    fn offsets_are_hashed_as_64_bits_from_the_first() {
        for count in [1, 511, 512, 513, 2000] {
            let mut hasher = Xxh3::new();
            lengths(&mut hasher, &(7..).take(count).collect::<Vec<i32>>());
            let bytes: Vec<_> = (0..).take(count).flat_map(u64::to_le_bytes).collect();
            assert_eq!(hasher.digest128(), xxhash_rust::xxh3::xxh3_128(&bytes));
        }
    }

    fn batch(from: i64) -> RecordBatch {
        let column = |from| Arc::new(Int64Array::from_iter_values(from..from + 3)) as ArrayRef;
        RecordBatch::try_from_iter([("a", column(from)), ("b", column(-from))]).unwrap()
    }

    #[test]
    fn a_batch_is_hashed_once_and_never_taken_for_another() {
        let digests = Digests::default();
        // Dropped arrays leave their addresses to later ones.
        for from in 1..3 * DIGESTS_MAX as i64 {
            let batch = batch(from);
            assert_eq!(digests.of(&batch), content(&batch));
            assert_eq!(digests.known_or(&batch.project(&[0, 1]).unwrap(), |_| 0), content(&batch), "hashed again");
            for other in [batch.project(&[0]).unwrap(), batch.project(&[0, 0]).unwrap(), batch.slice(0, 2)] {
                assert_eq!(digests.of(&other), content(&other));
            }
        }
    }
}
