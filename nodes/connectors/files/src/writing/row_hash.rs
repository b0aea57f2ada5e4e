//! Compares rows by hashes of 128 bits, so that a writer need not hold the rows that it compares.
//!
//! Rows are equal here if their stored values have equal bits, and NULL equals NULL.

use arrow::{
    array::RecordBatch,
    row::{RowConverter, SortField},
};
use greylag_protocol::{ErrorCode, MeshError, Result};
use xxhash_rust::xxh3::xxh3_128;

use super::errors::report_encoding_failure;

/// Most hashes that a writer holds at a time. Each takes 16 bytes.
pub(super) const HASHES_MAX: usize = 10_000_000;

pub(super) fn hash_rows(batch: &RecordBatch) -> Result<Vec<u128>> {
    let fields = batch.columns().iter().map(|column| SortField::new(column.data_type().clone())).collect();
    let rows = RowConverter::new(fields).and_then(|converter| converter.convert_columns(batch.columns()));
    Ok(rows.map_err(report_encoding_failure)?.iter().map(|row| xxh3_128(row.as_ref())).collect())
}

/// Appends the hashes of a batch. Fails with GL5004 beyond [`HASHES_MAX`], with the `advice` in its message.
pub(super) fn collect_hashes(hashes: &mut Vec<u128>, batch: &RecordBatch, advice: &str) -> Result<()> {
    if hashes.len() + batch.num_rows() > HASHES_MAX {
        let message = format!("at most {HASHES_MAX} stored rows can be replaced or deleted at a time; {advice}");
        return Err(MeshError::new(ErrorCode::Memory, message));
    }
    hashes.extend(hash_rows(batch)?);
    Ok(())
}

/// Equal for two collections of rows if they have the same rows equally often, in whatever order.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RowDigest {
    pub rows: u64,
    sum: u128,
}

impl RowDigest {
    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        self.rows += batch.num_rows() as u64;
        self.sum = hash_rows(batch)?.into_iter().fold(self.sum, u128::wrapping_add);
        Ok(())
    }
}
