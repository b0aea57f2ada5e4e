//! Removes the deleted rows of one file from its batches. Each batch comes with the positions of its rows in the file,
//! so it does not matter which pages and rows the reader has skipped.
//!
//! The live rows of a row group are found when its first batch arrives, and are kept in the node's cache.

use std::sync::Arc;

use arrow::{
    array::{AsArray, BooleanArray, RecordBatch},
    buffer::BooleanBuffer,
    compute::filter_record_batch,
    datatypes::Int64Type,
};
use datafusion::{common::internal_datafusion_err, error::Result, execution::memory_pool::MemoryReservation};
use futures::{StreamExt, TryStreamExt, stream};
use parquet::file::metadata::ParquetMetaData;

use super::cache::TableCache;
use crate::parquet_files::{
    file::{Batches, ColumnReader, Deletes, RowGroup},
    reader::ScanReaders,
};

pub(super) struct LiveRows {
    pub deletes: Arc<dyn Deletes>,
    /// The number of the file in its table.
    pub file: usize,
    pub groups: Vec<RowGroup>,
    pub cache: Arc<TableCache>,
    pub reader: ScanReaders,
}

/// The live rows of one row group.
pub(super) struct Mask {
    group: usize,
    pub bits: BooleanBuffer,
    _charged: MemoryReservation,
}

pub(super) fn list_row_groups(footer: &ParquetMetaData) -> Vec<RowGroup> {
    let mut end = 0;
    let groups = footer.row_groups().iter().enumerate().map(|(index, group)| {
        let start = end;
        end += group.num_rows().unsigned_abs();
        RowGroup { index, count: footer.num_row_groups(), rows: start..end }
    });
    groups.collect()
}

impl LiveRows {
    pub(super) async fn fetch_mask(&self, index: usize) -> Result<Mask> {
        let group = &self.groups[index];
        let charged = self.reader.reserve("deleted rows of a Parquet file");
        charged.try_grow(group.count_rows().div_ceil(8))?;
        let bits = match self.cache.get_live_rows((self.file, index)) {
            Some(bits) => bits,
            None => {
                let bits = self.deletes.find_live_rows(group, &self.reader).await?;
                self.cache.put_live_rows((self.file, index), bits.clone());
                bits
            }
        };
        Ok(Mask { group: index, bits, _charged: charged })
    }

    /// The last column of each batch must have the positions of its rows. It is not returned.
    pub(super) fn filter_batches(self: Arc<Self>, batches: Batches) -> Batches {
        let filtered = stream::try_unfold((self, batches, None), |(live, mut batches, mut mask)| async move {
            let Some(batch) = batches.try_next().await? else { return Ok(None) };
            let batch = live.filter_batch(batch, &mut mask).await?;
            Ok(Some((batch, (live, batches, mask))))
        });
        filtered.boxed()
    }

    /// `latest` is the mask of the batch before, and becomes that of this one.
    async fn filter_batch(&self, mut batch: RecordBatch, latest: &mut Option<Mask>) -> Result<RecordBatch> {
        let positions = batch.remove_column(batch.num_columns() - 1);
        let positions = positions.as_primitive::<Int64Type>().values();
        let Some((first, last)) = positions.first().zip(positions.last()) else { return Ok(batch) };
        let index = self.groups.partition_point(|group| group.rows.end <= first.unsigned_abs());
        let group = self.groups.get(index).filter(|group| group.rows.contains(&last.unsigned_abs()));
        let group = group.ok_or_else(|| internal_datafusion_err!("a batch has rows of several row groups"))?;
        let mask = match latest.take() {
            Some(mask) if mask.group == index => mask,
            _ => self.fetch_mask(index).await?,
        };
        let locate = |position: i64| (position.unsigned_abs() - group.rows.start) as usize;
        let is_consecutive = locate(*last) - locate(*first) + 1 == positions.len();
        let is_live = if is_consecutive {
            mask.bits.slice(locate(*first), positions.len())
        } else {
            BooleanBuffer::collect_bool(positions.len(), |row| mask.bits.value(locate(positions[row])))
        };
        *latest = Some(mask);
        Ok(filter_record_batch(&batch, &BooleanArray::new(is_live, None))?)
    }
}
