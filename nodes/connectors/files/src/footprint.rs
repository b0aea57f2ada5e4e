//! Estimates from their footers how much memory it takes to read Parquet files: the columns of a row group while it is
//! decoded, and the rows of a batch.

use std::{collections::BTreeMap, ops::Add};

use parquet::file::metadata::ParquetMetaData;

/// Maximum bytes that one column holds while it is decoded: its dictionary and a page.
const DECODING_BYTES_MAX: u64 = 2 << 20;

/// Maximum bytes of a batch, estimated from the mean row size.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// Batches of one partition that may exist at a time: between operators, in its channel, and being returned.
const BATCHES_ALIVE: usize = 8;

/// Returns how many rows of this size a batch may have, so that the batches of all partitions fit in memory.
pub(crate) fn count_batch_rows(row_bytes: u64, memory_max: Option<usize>, partitions: usize) -> usize {
    let share = memory_max.map_or(BATCH_BYTES_MAX, |bytes| bytes / (BATCHES_ALIVE * partitions.max(1)));
    let rows = share.min(BATCH_BYTES_MAX) as u64 / row_bytes.max(1);
    (rows as usize).max(1)
}

/// Memory for a set of columns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Bytes {
    /// Size in the file, in the largest row group.
    pub(crate) stored: u64,
    /// Extra memory during decoding, besides the bytes read and the decoded rows.
    pub(crate) decoding: u64,
    /// Size of one decoded row, in the row group with the widest rows.
    pub(crate) row: u64,
}

impl Add for Bytes {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            stored: self.stored.saturating_add(other.stored),
            decoding: self.decoding.saturating_add(other.decoding),
            row: self.row.saturating_add(other.row),
        }
    }
}

/// Memory for the files of one table, by column.
#[derive(Debug, Clone, Default)]
pub(crate) struct Footprint(BTreeMap<String, Bytes>);

impl Footprint {
    pub(crate) fn add(&mut self, file: &ParquetMetaData) {
        // The chunks keep the names that the file states, which a lake may have changed.
        let leaves = file.file_metadata().schema_descr().columns();
        for group in file.row_groups() {
            let rows = u64::try_from(group.num_rows()).unwrap_or(0).max(1);
            let mut columns: BTreeMap<&str, Bytes> = BTreeMap::new();
            for (chunk, leaf) in group.columns().iter().zip(leaves) {
                let Some(name) = leaf.path().parts().first() else { continue };
                let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
                let encoded = size(chunk.uncompressed_size());
                // The encoded size may be too small: a dictionary stores a repeated text only once.
                let plain = encoded.max(chunk.unencoded_byte_array_data_bytes().map_or(0, size));
                let bytes = Bytes {
                    stored: size(chunk.compressed_size()),
                    decoding: encoded.min(DECODING_BYTES_MAX),
                    row: plain.div_ceil(rows),
                };
                let column = columns.entry(name).or_default();
                *column = *column + bytes;
            }
            columns.into_iter().for_each(|(name, bytes)| self.widen(name, bytes));
        }
    }

    pub(crate) fn widen(&mut self, column: &str, bytes: Bytes) {
        let known = self.0.entry(column.to_owned()).or_default();
        known.stored = known.stored.max(bytes.stored);
        known.decoding = known.decoding.max(bytes.decoding);
        known.row = known.row.max(bytes.row);
    }

    /// Total for these columns.
    pub(crate) fn of<'a>(&self, columns: impl Iterator<Item = &'a str>) -> Bytes {
        columns.filter_map(|name| self.0.get(name)).fold(Bytes::default(), |sum, bytes| sum + *bytes)
    }
}
