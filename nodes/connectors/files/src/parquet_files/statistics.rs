//! Decides which statistics of Parquet files may be used to skip row groups and pages. DataFusion trusts all of them,
//! and some hide rows:
//!
//! - **Floating point.** The maximum excludes `NaN`, which is greater than any number; writers disagree on the sign of
//!   zero, and Bloom filters distinguish the two zeros.
//! - **Order.** Old writers compared texts, decimals and unsigned numbers as signed bytes.
//! - **NULLs.** A file need not state how many there are, and DataFusion then assumes none: `IS NULL` would find
//!   nothing.
//! - **Loose bounds.** The bounds of numbers count as exact, even if their file denies that: `min` would return one.
//!
//! If a column has such statistics, all its statistics are ignored.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::{Field, Schema};
use datafusion::common::ScalarValue;
use parquet::{
    arrow::arrow_reader::statistics::StatisticsConverter,
    basic::{LogicalType, SortOrder, Type},
    errors::Result,
    file::{
        metadata::{ColumnChunkMetaData, ParquetMetaData},
        statistics::Statistics,
    },
};

use super::rebuild::drop_statistics;
use crate::extremes::Extremes;

/// The footer without statistics that could hide rows; the same one if it has none.
pub(super) fn without_misleading(footer: Arc<ParquetMetaData>) -> Result<Arc<ParquetMetaData>> {
    if footer.row_groups().iter().flat_map(|group| group.columns()).all(|chunk| !is_misleading(chunk)) {
        return Ok(footer);
    }
    drop_statistics(&footer, |_, chunk| is_misleading(chunk)).map(Arc::new)
}

/// Drops the statistics of the columns whose bounds wrongly count as exact. `are_loose` has a value for each chunk.
pub(super) fn without_loose_bounds(footer: ParquetMetaData, are_loose: &[bool]) -> Result<ParquetMetaData> {
    let chunks = footer.row_groups().iter().flat_map(|group| group.columns().iter().enumerate());
    let misread =
        chunks.zip(are_loose).filter(|((_, chunk), is_loose)| **is_loose && chunk.statistics().is_some_and(is_exact));
    let leaves: BTreeSet<usize> = misread.map(|((leaf, _), _)| leaf).collect();
    if leaves.is_empty() { Ok(footer) } else { drop_statistics(&footer, |leaf, _| leaves.contains(&leaf)) }
}

/// Returns the extremes of the columns for which each row group states exact ones. `read` has the columns as Arrow reads
/// them, and `converted` as a table has them.
pub(super) fn read_extremes(footer: &ParquetMetaData, read: &Schema, converted: &Schema) -> BTreeMap<String, Extremes> {
    let groups = footer.row_groups();
    let read_column = |field: &Field| {
        let converter = StatisticsConverter::try_new(field.name(), read, footer.file_metadata().schema_descr()).ok()?;
        let leaf = converter.parquet_column_index()?;
        if !groups.iter().all(|group| group.column(leaf).statistics().is_some_and(is_exact)) {
            return None;
        }
        let least = converter.row_group_mins(groups).ok()?;
        let greatest = converter.row_group_maxes(groups).ok()?;
        let read_bound = |bounds, at| ScalarValue::try_from_array(bounds, at).ok().filter(|bound| !bound.is_null());
        let of_groups = (0..groups.len())
            .map(|at| Some(Extremes { least: read_bound(&least, at)?, greatest: read_bound(&greatest, at)? }));
        of_groups.collect::<Option<Vec<_>>>()?.into_iter().reduce(Extremes::unite)
    };
    let unchanged = read
        .fields()
        .iter()
        .zip(converted.fields())
        .filter(|(own, converted)| Extremes::are_kept_for(own) && own.data_type() == converted.data_type());
    unchanged.filter_map(|(field, _)| Some((field.name().clone(), read_column(field)?))).collect()
}

fn is_exact(statistics: &Statistics) -> bool {
    statistics.min_is_exact() && statistics.max_is_exact()
}

fn is_misleading(chunk: &ColumnChunkMetaData) -> bool {
    let statistics = chunk.statistics();
    let has_any =
        statistics.is_some() || chunk.bloom_filter_offset().is_some() || chunk.column_index_offset().is_some();
    has_any
        && (is_float(chunk) || statistics.is_some_and(|known| is_misordered(chunk, known) || hides_nulls(chunk, known)))
}

fn is_float(chunk: &ColumnChunkMetaData) -> bool {
    let is_half = matches!(chunk.column_descr().logical_type_ref(), Some(LogicalType::Float16));
    is_half || matches!(chunk.column_type(), Type::FLOAT | Type::DOUBLE)
}

fn is_misordered(chunk: &ColumnChunkMetaData, statistics: &Statistics) -> bool {
    let order = chunk.column_descr().sort_order();
    let is_signed = match chunk.column_type() {
        Type::BOOLEAN => true,
        Type::INT32 | Type::INT64 => order == SortOrder::SIGNED,
        _ => false,
    };
    order == SortOrder::UNDEFINED || (statistics.is_min_max_deprecated() && !is_signed)
}

fn hides_nulls(chunk: &ColumnChunkMetaData, statistics: &Statistics) -> bool {
    statistics.null_count_opt().is_none() && chunk.column_descr().max_def_level() > 0
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{ArrayRef, Float64Array, Int64Array, RecordBatch, StringArray};
    use parquet::{
        data_type::ByteArray,
        file::{
            metadata::{PageIndexPolicy, ParquetMetaDataReader, ParquetMetaDataWriter},
            page_index::column_index::ColumnIndexMetaData,
            statistics::ValueStatistics,
        },
    };

    use super::*;
    use crate::{
        conformance_test::parquet_bytes,
        parquet_files::thrift::{cut_footer, list_loose_bounds},
    };

    fn footer() -> ParquetMetaData {
        let batch = RecordBatch::try_from_iter_with_nullable([
            ("number", Arc::new(Int64Array::from(vec![Some(1), None])) as ArrayRef, true),
            ("key", Arc::new(Int64Array::from(vec![1, 2])) as ArrayRef, false),
            ("text", Arc::new(StringArray::from(vec!["a", "ä"])) as ArrayRef, false),
            ("float", Arc::new(Float64Array::from(vec![1.0, f64::NAN])) as ArrayRef, false),
        ]);
        let batch = batch.unwrap();
        let bytes = bytes::Bytes::from(parquet_bytes(std::slice::from_ref(&batch), batch.schema()));
        ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Required).parse_and_finish(&bytes).unwrap()
    }

    /// The same footer with other statistics of one column.
    fn with(footer: ParquetMetaData, column: usize, statistics: Statistics) -> ParquetMetaData {
        let mut builder = footer.into_builder();
        let mut group = builder.take_row_groups().remove(0).into_builder();
        let mut chunks = group.take_columns();
        chunks[column] = chunks[column].clone().into_builder().set_statistics(statistics).build().unwrap();
        builder.add_row_group(group.set_column_metadata(chunks).build().unwrap()).build()
    }

    /// Whether each column keeps the statistics of its row group, and of its pages.
    fn kept(footer: ParquetMetaData) -> (Vec<bool>, Vec<bool>) {
        let trusted = without_misleading(Arc::new(footer)).unwrap();
        assert!(Arc::ptr_eq(&without_misleading(trusted.clone()).unwrap(), &trusted), "a second pass changes nothing");
        let chunks = trusted.row_group(0).columns().iter().map(|chunk| chunk.statistics().is_some()).collect();
        let pages = trusted.column_index().unwrap()[0].iter();
        (chunks, pages.map(|pages| !matches!(pages, ColumnIndexMetaData::NONE)).collect())
    }

    #[test]
    fn numbers_with_loose_bounds_lose_their_statistics() {
        let loose = ValueStatistics::new(Some(-14), Some(1000), None, Some(0), false).with_max_is_exact(false);
        let mut bytes = Vec::new();
        ParquetMetaDataWriter::new(&mut bytes, &with(footer(), 1, Statistics::Int64(loose))).finish().unwrap();
        let thrift = cut_footer(&bytes).unwrap();
        let are_loose = list_loose_bounds(thrift).unwrap();
        assert_eq!(are_loose, [false, true, false, false]);
        let read = ParquetMetaDataReader::decode_metadata(thrift).unwrap();
        let trusted = without_loose_bounds(read, &are_loose).unwrap();
        let are_kept: Vec<bool> =
            trusted.row_group(0).columns().iter().map(|chunk| chunk.statistics().is_some()).collect();
        assert_eq!(are_kept, [true, false, true, true]);
    }

    #[test]
    fn statistics_that_hide_rows_are_left_out() {
        let only = |kept: [bool; 4]| (kept.to_vec(), kept.to_vec());
        assert_eq!(kept(footer()), only([true, true, true, false]));
        let no_nulls_told = || Statistics::int64(Some(1), Some(2), None, None, false);
        assert_eq!(kept(with(footer(), 0, no_nulls_told())), only([false, true, true, false]));
        assert_eq!(kept(with(footer(), 1, no_nulls_told())), only([true, true, true, false]), "it has no NULLs");
        let old = |text: &str| Some(ByteArray::from(text));
        let signed_bytes = Statistics::byte_array(old("ä"), old("a"), None, Some(0), true);
        assert_eq!(kept(with(footer(), 2, signed_bytes)), only([true, true, false, false]));
    }
}
