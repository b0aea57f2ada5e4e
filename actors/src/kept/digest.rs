//! A digest of rows that does not depend on their order or on their batches: the sum of the hashes of all rows.

use arrow::{
    array::RecordBatch,
    row::{RowConverter, SortField},
};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// Returns the sum of the hashes of a batch's rows, or `None` if a column's type has no comparable form.
pub fn digest_batch(batch: &RecordBatch, seed: u64) -> Option<u128> {
    if batch.num_columns() == 0 {
        return Some(xxh3_128_with_seed(&[], seed).wrapping_mul(batch.num_rows() as u128));
    }
    let fields = batch.columns().iter().map(|column| SortField::new(column.data_type().clone()));
    let rows = RowConverter::new(fields.collect()).ok()?.convert_columns(batch.columns()).ok()?;
    Some(rows.iter().map(|row| xxh3_128_with_seed(row.data(), seed)).fold(0, u128::wrapping_add))
}

/// Returns the digest of the rows of both.
pub fn add_digests(one: Option<u128>, other: Option<u128>) -> Option<u128> {
    Some(one?.wrapping_add(other?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Int64Array};

    use super::*;

    fn digest(rows: &[[Option<i64>; 2]], seed: u64) -> Option<u128> {
        let column = |at: usize| Arc::new(rows.iter().map(|row| row[at]).collect::<Int64Array>()) as ArrayRef;
        digest_batch(&RecordBatch::try_from_iter([("a", column(0)), ("b", column(1))]).unwrap(), seed)
    }

    #[test]
    fn only_the_same_rows_have_the_same_digest() {
        let [one, two] = [[Some(1), None], [Some(2), Some(3)]];
        let both = digest(&[one, two], 0);
        assert!(both.is_some());
        assert_eq!(digest(&[two, one], 0), both);
        assert_eq!(add_digests(digest(&[two], 0), digest(&[one], 0)), both);
        for other in [&[one][..], &[one, two, two], &[[None, Some(1)], two], &[[Some(1), Some(3)], [Some(2), None]]] {
            assert_ne!(digest(other, 0), both, "{other:?}");
        }
        assert_ne!(digest(&[one, two], 1), both);
    }
}
