//! Divides Parquet files into parts of about equal size. A part is a range of their bytes, and has the row groups that
//! begin there.
//!
//! INVARIANT: each row group is in exactly one part, and in the same one at every edge that has the same digest.

use std::sync::Arc;

use datafusion::datasource::listing::PartitionedFile;
use greylag_protocol::schema::RowGroups;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use xxhash_rust::xxh3::Xxh3;

use super::layout::FileFacts;

/// Leaves out paths and times, which differ between the copies that several edges read.
pub(super) fn row_groups(files: &[FileFacts], footers: &[Arc<ParquetMetaData>]) -> RowGroups {
    let mut hasher = Xxh3::new();
    files.iter().for_each(|file| hasher.update(&file.bytes.to_le_bytes()));
    let groups = || footers.iter().flat_map(|footer| footer.row_groups());
    for chunk in groups().flat_map(RowGroupMetaData::columns) {
        for number in [chunk.num_values(), chunk.data_page_offset(), chunk.compressed_size()] {
            hasher.update(&number.to_le_bytes());
        }
        let bounds = chunk.statistics().into_iter().flat_map(|known| [known.min_bytes_opt(), known.max_bytes_opt()]);
        bounds.flatten().for_each(|bound| hasher.update(bound));
    }
    RowGroups { count: groups().count() as u64, digest: hasher.digest128() }
}

/// One of `count` parts of files, or of ranges of them. Nothing for an `index` beyond these.
pub(super) fn part(files: &[PartitionedFile], index: u64, count: u64) -> Vec<PartitionedFile> {
    let each = files.iter().map(PartitionedFile::effective_size).sum::<u64>().div_ceil(count.max(1));
    let (from, to, mut before) = (each.saturating_mul(index), each.saturating_mul(index + 1), 0);
    let within = |file: &PartitionedFile| {
        let (start, end) = file.range();
        let [start, end] = [from, to].map(|at| start + at.saturating_sub(before).min(end - start));
        before += file.effective_size();
        (start < end).then(|| file.clone().with_range(start as i64, end as i64))
    };
    files.iter().filter_map(within).collect()
}
