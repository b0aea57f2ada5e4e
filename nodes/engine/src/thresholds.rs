//! The numbers that choose between plans that return the same rows. Each gives its measurement or its reason;
//! `greylag bench peers` measures them together.

/// Most join keys that are sent to a database as a list. Out of 1.5 million orders, PostgreSQL returns those of 1,000
/// keys in 6 % of the time that it takes for all, and those of 10,000 in 30 %.
pub(crate) const KEYS_MAX: usize = 10_000;

/// Most join keys that are sent as a list to an edge that reads files. Integers are sent as a set instead.
pub(crate) const FILE_KEYS_MAX: usize = 1_000;

/// Most bytes of the join's own column from which such a list is made, for each partition of the join.
pub(crate) const KEYS_BYTES_MAX: usize = 1 << 20;

/// Largest distance between the least and the greatest key of a set. Each integer between them takes a bit in memory
/// and in the statement: 1 MiB.
pub(crate) const KEY_RANGE_MAX: u64 = 1 << 23;

/// Most keys that are further apart and that a join remembers while its rows pass.
pub(crate) const FAR_KEYS_MAX: usize = 100_000;

/// Most bytes of all sets of keys in the text of one sub-query. The rest of a request's 4 MiB is for the statement.
pub(crate) const KEY_TEXT_BYTES_MAX: usize = 3 << 20;

/// Join keys are sent only if they are at most this part of the column's distinct values: more of them leave out so few
/// rows that comparing costs more than sending the rest.
pub(crate) const KEYS_PART_MAX: f64 = 0.5;

/// The same as a part of the rows, where the number of distinct values is unknown: each key may have several rows.
pub(crate) const KEYS_PART_OF_ROWS_MAX: f64 = 0.05;

/// The same for the integers of a filtered side, which an edge that reads files gets as a set. It looks up one bit for
/// each row, so a set that leaves out nothing costs little.
pub(crate) const SET_PART_OF_ROWS_MAX: f64 = 0.2;

/// A scan of Parquet files checks the keys of joins first if they keep at most this part of the rows. Skipping short runs
/// of rows takes longer than decoding them: with a tenth of the keys, a scan took up to half as long again.
pub const RARE_KEYS_PART_MAX: f64 = 1.0 / 64.0;

/// Most rows of a sort with a limit that a source is asked to select. It keeps them in memory while it reads, and for
/// many rows that takes longer than sorting all of them here: out of 6 million, 1,000 rows take a third of the time of
/// that sort, and 10,000 as long.
pub(crate) const TOP_ROWS_MAX: usize = 10_000;

/// Greatest rank up to which a window gets a heap for each partition. A dense rank searches its heap for each new key.
pub(crate) const PARTITION_TOP_ROWS_MAX: usize = 1_000;

/// Fewest rows of each part of a table that is read in several parts. Below, a part takes less time than the connection
/// and the snapshot that it needs.
pub(crate) const PART_ROWS_MIN: f64 = 75_000.0;

/// The same for Parquet files. An edge reads them on all its cores anyway, so parts pay only where repeating one of
/// them instead of all saves time.
pub(crate) const FILE_PART_ROWS_MIN: f64 = 250_000.0;

/// Most parts of a database's table, whatever the number of cores. Each needs a connection, and those beyond the source's
/// limit wait for one.
pub(crate) const DATABASE_PARTS_MAX: usize = 32;

/// The same for files.
pub(crate) const FILE_PARTS_MAX: usize = 512;

/// A plan with so many sub-queries gets no more parts: one run may open 1,024.
pub(crate) const PLAN_PARTS_MAX: usize = 768;

/// Fewest bytes that the joins, groups and windows of a statement are estimated to read if it runs on the workers. One
/// core takes about a tenth of a second for these, and starting stages takes a few milliseconds.
pub(crate) const DISTRIBUTED_BYTES_MIN: usize = 64 << 20;

/// The same for the columns that a statement decodes of large tables in files, however few of their rows it keeps. On two
/// workers, TPC-H's query 22 took a fifth longer with its 12 MB than on one.
pub(crate) const SEARCHED_BYTES_MIN: usize = 24 << 20;

/// A statement keeps the output of its stages if its joins, groups and windows are estimated to read so many bytes for
/// each core of the workers. Shuffling and joining these takes a core several seconds. A statement that only groups them
/// is faster, but has next to nothing to keep.
pub(crate) const KEPT_BYTES_MIN: usize = 512 << 20;

/// Tasks of a stage for each worker, if their output is kept. When one of four workers is lost, each of the others
/// repeats two of its tasks.
const KEPT_TASKS_PER_WORKER: usize = 6;

/// Forced distribution gives each worker only so many such tasks. Its statements are small, and each task costs its
/// planning.
const FORCED_KEPT_TASKS_PER_WORKER: usize = 2;

/// Most tasks of such a stage, unless there are more workers. The pieces of a shuffle grow with the square of its tasks.
const KEPT_TASKS_MAX: usize = 256;

/// Returns how many tasks so many workers get of a stage that keeps its output.
pub(crate) fn count_kept_tasks(workers: usize, is_forced: bool) -> usize {
    let per_worker = if is_forced { FORCED_KEPT_TASKS_PER_WORKER } else { KEPT_TASKS_PER_WORKER };
    (workers * per_worker).min(KEPT_TASKS_MAX).max(workers)
}

/// Largest side of a join that all cores or tasks share, so that the other side need not be shuffled: estimated bytes, or
/// rows if those are unknown. Each worker holds a copy.
pub(crate) const BROADCAST_BYTES_MAX: usize = 16 << 20;
pub(crate) const BROADCAST_ROWS_MAX: usize = 500_000;

/// Largest range of integer keys that a join indexes by an array, however few of them there are. The rows that a
/// condition leaves of a dimension are sparse, and an array finds them without hashing.
pub(crate) const INDEXED_KEY_RANGE_MAX: usize = 1 << 20;

/// A core stops grouping its own rows before they are shuffled if its groups are more than this part of its first rows.
/// With DataFusion's 0.8, groupings of a few rows for each key took a quarter longer.
pub(crate) const PARTIAL_GROUPS_PART_MAX: f64 = 0.5;

/// Most integer keys that the tasks of one stage offer to edges that read files. Each task of the probe side gets all of
/// them, which is as much as it may get as a broadcast.
pub(crate) const STAGE_KEYS_MAX: usize = BROADCAST_BYTES_MAX / size_of::<i64>();

/// A stage after a shuffle gets one task for so many estimated bytes of its input. Each task has to be sent and decoded,
/// and divides the batches of the stage before it further.
pub(crate) const TASK_BYTES_MIN: usize = 8 << 20;

/// A stage that reads files gets one task for so many estimated bytes of the columns that it decodes. Each task plans
/// its sub-queries, opens its streams and builds its own copy of every broadcast. With half as many bytes, TPC-H on eight
/// workers took a quarter more processor time.
pub(crate) const READING_TASK_BYTES_MIN: usize = DISTRIBUTED_BYTES_MIN;

/// A join shuffles both sides instead of broadcasting the smaller one only if that is estimated to save so many bytes.
/// It takes one more stage.
pub(crate) const SHUFFLE_SAVING_BYTES_MIN: usize = 8 << 20;

/// Rows from which on a table is large: `EXPLAIN` says which of them are read whole for a join, and workers may share the
/// search in their files. With half as many, TPC-H's queries 2, 11 and 16 took longer on two workers than on one.
pub(crate) const LARGE_ROWS_MIN: usize = 1_000_000;

/// Joins are put in another order than the statement's if it is estimated to produce at most this part of the rows
/// between them. Estimates are rough, and the statement's order may be what its author has measured: with 0.9, TPC-H's
/// queries 8 and 10 took up to a third longer.
pub(crate) const OTHER_ORDER_ROWS_MAX: f64 = 0.5;

/// Most rows that a statement may be estimated to return if it is run on threads that it shares with others: the rows
/// of one batch. With a thread of its own, a look-up by key took a tenth more processor time.
pub(crate) const SHARED_ROWS_MAX: usize = 8_192;

/// Most bytes that a sub-query is estimated to return if its rows are kept for another place of the plan that has the
/// same sub-query. They stay in memory until the statement ends.
pub(crate) const SAME_BYTES_MAX: usize = 4 << 20;

/// Most bytes that the build side of a join is estimated to have if it is read before the join asks for it. The work is
/// wasted if a join above it turns out to have no rows.
pub(crate) const READ_AHEAD_BYTES_MAX: u64 = 4 << 20;

/// Fewest bytes that a statement is estimated to read from one source if it is run at a node of that source. Over
/// loopback, reading from another process takes no longer for 0.25 MB, a quarter longer for 1 MB, and half as long
/// again for 4 MB.
pub(crate) const MOVED_BYTES_MIN: usize = 4 << 20;

/// Most join keys that are compared one by one with the ranges of Parquet's row groups and pages. More leave no gaps of
/// that size, so only the least and the greatest are compared.
pub(crate) const PRUNING_KEYS_MAX: usize = 50_000;

/// Most join keys that are looked up in the Bloom filter of a row group. Writers size it to be wrong for 1 to 5 % of
/// all keys, so with more keys it excludes hardly any row group.
pub const BLOOM_KEYS_MAX: usize = 200;

/// Columns of a row group are cached only for scans that need at least this part of its pages. The others read little
/// anyway, and would have to read all pages first.
pub const CACHED_PAGES_PART_MIN: f64 = 0.25;

/// Most bytes that a common table is estimated to have if it is computed once and kept in memory. If it does not fit after
/// all, the statement is planned again with a copy for each use.
pub(crate) const COMMON_BYTES_MAX: usize = 256 << 20;

/// A common table that only joins is kept if it is estimated at this part of the rows of its largest table.
pub(crate) const COMMON_JOIN_PART_MAX: f64 = 0.1;
