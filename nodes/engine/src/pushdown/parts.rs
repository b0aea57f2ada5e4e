//! Reads a large table in several parts at a time. Each part is a sub-query of its own, with its own stream and its own
//! restarts, and possibly at another edge.
//!
//! A part of a PostgreSQL table is a range of its pages: a server process sends rows on one core, and sending them
//! takes longer than finding them. A part of Parquet files is a range of their row groups. A PostgreSQL table that
//! cannot be divided is described as one row group.
//!
//! Parts of files or of a lake table read one pinned version, so a file that is replaced between two parts is noticed.
//! A run notes the order in which it has merged the parts, so that the next run can reproduce its rows
//! (`execution::merge`).
//!
//! INVARIANT: no row is missed or read twice. The parts of a database read one snapshot (`execution::snapshots`), and
//! those of files name the row groups that they divide. If either is gone, the statement is planned again without
//! parts.

use std::sync::Arc;

use datafusion::{
    common::DFSchemaRef,
    logical_expr::{LogicalPlan, Union},
};
use greylag_ports::worker::WorkerLayout;
use greylag_protocol::{
    SourceName,
    messages::edge::TablePart,
    schema::{Dialect, SourceSchema},
};

use super::{
    find_capabilities,
    ir::{BinaryOp, Scalar},
    remote_plan::RemotePlan,
    selectivity::estimate_cautiously,
};
use crate::thresholds::{
    DATABASE_PARTS_MAX, FILE_PART_ROWS_MIN, FILE_PARTS_MAX, PART_ROWS_MIN, PLAN_PARTS_MAX, READING_TASK_BYTES_MIN,
    SHARED_ROWS_MAX, count_kept_tasks,
};

/// Bytes of a page, unless PostgreSQL was compiled with another size: then the parts are of unequal size.
const PAGE_BYTES: u64 = 8192;

/// Who reads the tables of a statement. By default one core does.
#[derive(Debug, Clone, Default)]
pub(crate) struct Division {
    pub(crate) has_parts: bool,
    /// Of one node.
    pub(crate) cores: usize,
    /// Set if the statement is distributed.
    pub(crate) workers: Option<WorkerLayout>,
    /// Whether it is distributed however small it is.
    pub(crate) is_forced: bool,
    /// Whether its stages keep their output, and so have several tasks for each worker.
    pub(crate) keeps_output: bool,
}

impl Division {
    /// Whether workers join and group the rows of a source, and not one of its edges. That pays if several of them can
    /// read its files.
    pub(crate) fn is_spread(&self, source: &SourceName, dialect: Dialect) -> bool {
        let has_edges = |workers: &WorkerLayout| !workers.has_budget && workers.edges.get(source) > Some(&1);
        dialect == Dialect::DataFusion && self.workers.as_ref().is_some_and(|all| self.is_forced || has_edges(all))
    }

    /// Returns one part for each core of each task that reads the table. The workers with an edge of its source have
    /// these tasks, or else all.
    fn count_parts_max(&self, remote_plan: &RemotePlan) -> usize {
        let source = &remote_plan.source;
        let readers = self.workers.as_ref().map_or(1, |workers| match workers.edges.get(&source.source) {
            Some(edges @ 1..) if !self.is_forced => *edges,
            _ => workers.count,
        });
        let tasks = if self.keeps_output {
            count_kept_tasks(readers, self.is_forced)
        } else if source.dialect == Dialect::DataFusion && !self.is_forced {
            readers.min(count_paying_readers(remote_plan))
        } else {
            readers
        };
        let most = if source.dialect == Dialect::DataFusion { FILE_PARTS_MAX } else { DATABASE_PARTS_MAX };
        if self.has_parts { (self.cores * tasks).min(most) } else { 1 }
    }
}

/// The parts of a scan, beside `earlier` sub-queries of its plan. Only one if it is not worth it, or if the rows are more
/// than those of a table.
pub(super) fn of(remote_plan: RemotePlan, division: &Division, earlier: usize) -> Vec<RemotePlan> {
    let most = division.count_parts_max(&remote_plan).min(PLAN_PARTS_MAX.saturating_sub(earlier));
    let rows = remote_plan.rows.unwrap_or_default();
    // Several edges share the search too, unless it is for a few rows.
    let is_spread = division.is_spread(&remote_plan.source.source, remote_plan.source.dialect);
    let is_searched = is_spread && may_find_many(&remote_plan);
    let file_rows = remote_plan.rows_whole.filter(|_| is_searched).unwrap_or(rows);
    let pages = remote_plan.bytes.unwrap_or_default() / PAGE_BYTES;
    let worth = match remote_plan.row_groups {
        _ if !remote_plan.is_rows() || remote_plan.tables() > 1 => 1,
        Some(groups) => groups.count.min((file_rows / FILE_PART_ROWS_MIN) as u64),
        // An index may serve a condition better than a range of pages.
        None if remote_plan.pushed.is_empty() && reads_pages(&remote_plan.source) => {
            pages.min((rows / PART_ROWS_MIN) as u64)
        }
        None => 1,
    };
    let count = worth.min(most as u64) as u32;
    if count < 2 {
        return vec![remote_plan];
    }
    let part = |index| {
        let part = TablePart { index, count, row_groups: remote_plan.row_groups.map(|groups| groups.digest) };
        let mut plan = RemotePlan { part: Some(part), rows: Some(rows / f64::from(count)), ..remote_plan.clone() };
        if part.row_groups.is_none() {
            plan.semi.extend(page_range(plan.from.id, pages, part));
        }
        plan
    };
    (0..count).map(part).collect()
}

/// Returns how many tasks the decoding of a table's files repays. Two always do, once a statement is distributed.
fn count_paying_readers(remote_plan: &RemotePlan) -> usize {
    let rows = remote_plan.rows_whole.unwrap_or_default() as usize;
    (rows.saturating_mul(remote_plan.row_bytes()) / READING_TASK_BYTES_MIN).max(2)
}

/// Returns whether a scan may return more rows than a look-up does.
fn may_find_many(remote_plan: &RemotePlan) -> bool {
    let conditions = remote_plan.pushed.iter().map(|pushed| &pushed.original);
    let kept = estimate_cautiously(remote_plan.scope(), conditions);
    remote_plan.rows_whole.is_some_and(|rows| rows * kept > SHARED_ROWS_MAX as f64)
}

/// The conditions that select a part of a table with so many pages.
fn page_range(table: u32, pages: u64, TablePart { index, count, .. }: TablePart) -> impl Iterator<Item = Scalar> {
    let page = |index: u32| Scalar::Page(pages / u64::from(count) * u64::from(index));
    let position = || Scalar::Column { table, name: "ctid".to_owned() };
    let from = (index > 0).then(|| Scalar::binary(BinaryOp::GtEq, position(), page(index)));
    // The last part has no end, because the table may have grown.
    let to = (index + 1 < count).then(|| Scalar::binary(BinaryOp::Lt, position(), page(index + 1)));
    from.into_iter().chain(to)
}

fn reads_pages(source: &SourceSchema) -> bool {
    let version = source.version.trim_start_matches(|letter: char| !letter.is_ascii_digit());
    let major = version.split(|letter: char| !letter.is_ascii_digit()).next().and_then(|major| major.parse().ok());
    major.is_some_and(|major| find_capabilities(source.dialect).reads_pages(major))
}

/// The leaves of the parts as one plan.
pub(super) fn united(schema: DFSchemaRef, parts: Vec<LogicalPlan>) -> LogicalPlan {
    LogicalPlan::Union(Union { inputs: parts.into_iter().map(Arc::new).collect(), schema })
}
