//! Leaves out the row groups and pages of a Parquet file that cannot have any of some keys, by their least and greatest
//! values and by Bloom filters. DataFusion does that only for short lists of values.
//!
//! INVARIANT: whatever the file says nothing about is read.

use datafusion::{datasource::physical_plan::parquet::ParquetAccessPlan, error::Result};
use greylag_engine::{SearchedKeys, thresholds::BLOOM_KEYS_MAX};
use parquet::{
    arrow::{
        arrow_reader::{RowSelection, RowSelector, statistics::StatisticsConverter},
        async_reader::AsyncFileReader,
    },
    basic::Type,
    bloom_filter::Sbbf,
    file::metadata::{ColumnChunkMetaData, ParquetMetaData},
};

use crate::parquet_files::skipping::list_ranges;

/// Takes out of `access` what has none of the keys in this column.
pub(super) async fn prune(
    access: &mut ParquetAccessPlan,
    footer: &ParquetMetaData,
    column: &StatisticsConverter<'_>,
    keys: &SearchedKeys,
    reader: &mut (dyn AsyncFileReader + Send),
) -> Result<()> {
    let Some(chunk) = column.parquet_column_index() else { return Ok(()) };
    let groups = footer.row_groups();
    let ranges = list_ranges(&column.row_group_mins(groups)?, &column.row_group_maxes(groups)?)?;
    for (group, range) in ranges.iter().enumerate() {
        if !access.should_scan(group) {
            continue;
        }
        if !keys.overlaps(range) || lacks_all(groups[group].column(chunk), keys.within(range), reader).await {
            access.skip(group);
            continue;
        }
        match pages(footer, column, group, keys) {
            Some(pages) if !pages.selects_any() => access.skip(group),
            Some(pages) if pages.skipped_row_count() > 0 => access.scan_selection(group, pages),
            _ => {}
        }
    }
    Ok(())
}

/// The rows of the pages that may have a key. `None` without a page index.
fn pages(
    footer: &ParquetMetaData,
    column: &StatisticsConverter<'_>,
    group: usize,
    keys: &SearchedKeys,
) -> Option<RowSelection> {
    let bounds = footer.column_index()?;
    let offsets = footer.offset_index()?;
    let chunk = column.parquet_column_index()?;
    bounds.get(group)?.get(chunk)?;
    offsets.get(group)?.get(chunk)?.page_locations().first()?;
    let groups = [group];
    let least = column.data_page_mins(bounds, offsets, &groups).ok()?;
    let ranges = list_ranges(&least, &column.data_page_maxes(bounds, offsets, &groups).ok()?).ok()?;
    let rows = column.data_page_row_counts(offsets, footer.row_groups(), &groups).ok()??;
    let page = |(range, rows): (_, &u64)| RowSelector { row_count: *rows as usize, skip: !keys.overlaps(range) };
    (ranges.len() == rows.len()).then(|| ranges.iter().zip(rows.values()).map(page).collect())
}

/// Whether the Bloom filter of a row group's column shows that it has none of these keys.
async fn lacks_all(
    chunk: &ColumnChunkMetaData,
    keys: Option<&[i64]>,
    reader: &mut (dyn AsyncFileReader + Send),
) -> bool {
    let Some(keys) = keys.filter(|keys| keys.len() <= BLOOM_KEYS_MAX) else { return false };
    let Some(filter) = bloom_filter(chunk, reader).await else { return false };
    match chunk.column_type() {
        // Unsigned numbers are stored with the same bits.
        Type::INT32 => !keys.iter().any(|key| filter.check(&(*key as i32))),
        Type::INT64 => !keys.iter().any(|key| filter.check(key)),
        _ => false,
    }
}

async fn bloom_filter(chunk: &ColumnChunkMetaData, reader: &mut (dyn AsyncFileReader + Send)) -> Option<Sbbf> {
    let start = u64::try_from(chunk.bloom_filter_offset()?).ok()?;
    let end = start + u64::try_from(chunk.bloom_filter_length()?).ok()?;
    Sbbf::from_bytes(&reader.get_bytes(start..end).await.ok()?).ok().filter(|filter| filter.num_blocks() > 0)
}
