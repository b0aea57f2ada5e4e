//! Divides Parquet files into parts of about equal size. A part is a range of their bytes, and has the row groups that
//! begin there.
//!
//! INVARIANT: each row group is in exactly one part, and in the same one at every edge that has the same files.

use datafusion::datasource::listing::PartitionedFile;

/// One of `count` parts of files, or of ranges of them. Nothing for an `index` beyond these.
pub(crate) fn part(files: &[PartitionedFile], index: u64, count: u64) -> Vec<PartitionedFile> {
    let each = files.iter().map(PartitionedFile::effective_size).sum::<u64>().div_ceil(count.max(1));
    let from = each.saturating_mul(index);
    let to = each.saturating_mul(index + 1);
    let mut before = 0;
    let within = |file: &PartitionedFile| {
        let (start, end) = file.range();
        let locate = |at: u64| start + at.saturating_sub(before).min(end - start);
        let part_start = locate(from);
        let part_end = locate(to);
        before += file.effective_size();
        (part_start < part_end).then(|| file.clone().with_range(part_start as i64, part_end as i64))
    };
    files.iter().filter_map(within).collect()
}

/// Ranges that each reader gets on average, and their least size. Each costs the opening of its file.
const MORSELS: u64 = 8;
const MORSEL_BYTES_MIN: u64 = 4 << 20;

/// The same files in small ranges, of which readers take the next when they are free. With one large range for each, a
/// single reader would have all row groups that a condition leaves of a sorted table.
pub(crate) fn cut_morsels(files: Vec<PartitionedFile>, readers: usize) -> Vec<PartitionedFile> {
    let bytes: u64 = files.iter().map(PartitionedFile::effective_size).sum();
    let count = (readers as u64 * MORSELS).min(bytes / MORSEL_BYTES_MIN);
    if readers < 2 || count <= files.len() as u64 {
        return files;
    }
    (0..count).flat_map(|index| part(&files, index, count)).collect()
}
