//! Sub-queries that a plan contains several times, such as those of a common table that is named twice. If the result
//! is small, the source is asked once, and all their leaves read the same rows. So both places also agree where a
//! second run might return something else: with a `LIMIT` that no sort precedes, or with sums of floating-point
//! numbers.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use arrow::array::RecordBatch;
use datafusion::{
    common::runtime::SpawnedTask,
    execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation},
};
use futures::{
    FutureExt, TryStreamExt,
    future::{BoxFuture, Shared},
};
use greylag_ports::planner::{SubqueryOpener, SubqueryPlan};
use greylag_protocol::{MeshError, Result};

use super::edge_scan::Run;
use crate::{pushdown::scan::EdgeScan, thresholds::SAME_BYTES_MAX};

/// Where a leaf finds its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    /// Position of the scan whose sub-query is sent.
    pub(crate) scan: usize,
    /// The leaf's columns, by position in the result.
    pub(crate) columns: Vec<usize>,
}

/// For each scan whose rows another one returns too, possibly with more columns: where they are. Not if the result may
/// be large.
pub(crate) fn places(scans: &[Arc<EdgeScan>]) -> Result<BTreeMap<u32, Place>> {
    if scans.len() < 2 {
        return Ok(BTreeMap::new());
    }
    let mut sources: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, scan) in scans.iter().enumerate() {
        let bytes = scan.rows.map(|rows| rows.saturating_mul(scan.row_bytes));
        if scan.part.is_none() && bytes.is_some_and(|bytes| bytes <= SAME_BYTES_MAX) {
            sources.entry((&scan.source, scan.query.outline())).or_default().push(at);
        }
    }
    let mut places = BTreeMap::new();
    for candidates in sources.into_values().filter(|candidates| candidates.len() > 1) {
        let columns = |at: usize| Ok((at, scans[at].query.by_column()?));
        let mut open: Vec<(usize, Vec<String>)> = candidates.into_iter().map(columns).collect::<Result<_>>()?;
        open.sort_by_key(|(_, columns)| std::cmp::Reverse(columns.len()));
        while let Some((widest, all)) = (!open.is_empty()).then(|| open.remove(0)) {
            let within = |columns: &Vec<String>| -> Option<Vec<usize>> {
                columns.iter().map(|column| all.iter().position(|other| other == column)).collect()
            };
            let same = open.extract_if(.., |(_, columns)| !columns.is_empty() && within(columns).is_some());
            let same: Vec<_> = same.collect();
            if same.is_empty() {
                continue;
            }
            for (at, columns) in same.iter().chain([&(widest, all.clone())]) {
                let columns = within(columns).unwrap_or_default();
                places.insert(scans[*at].ordinal, Place { scan: widest, columns });
            }
        }
    }
    Ok(places)
}

/// What `EXPLAIN` reports about them.
pub(crate) fn reported(places: &BTreeMap<u32, Place>) -> Vec<String> {
    let mut same: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for (ordinal, place) in places {
        same.entry(place.scan).or_default().push(ordinal.to_string());
    }
    let text = |(sent, all): (usize, Vec<String>)| {
        format!("sub-queries {} return the same rows: only {sent} is sent, unless they are many", all.join(" and "))
    };
    same.into_iter().map(text).collect()
}

/// What a run needs to read these rows once.
pub(crate) fn of_run(places: &BTreeMap<u32, Place>) -> BTreeMap<u32, (Place, Arc<SharedScan>)> {
    let mut rows: BTreeMap<usize, Arc<SharedScan>> = BTreeMap::new();
    let mut of = |place: &Place| (place.clone(), Arc::clone(rows.entry(place.scan).or_default()));
    places.iter().map(|(ordinal, place)| (*ordinal, of(place))).collect()
}

/// The rows of one sub-query in one run, for all leaves that read them.
#[derive(Default)]
pub(crate) struct SharedScan(OnceLock<Shared<BoxFuture<'static, Reading>>>);

/// `None` if the rows are too many to be kept.
type Reading = Result<Option<Arc<Kept>>>;

struct Kept {
    batches: Vec<RecordBatch>,
    _memory: MemoryReservation,
}

impl SharedScan {
    /// Reads all rows for whoever asks first. That goes on without this leaf being polled: another one may wait for the
    /// rows before the plan continues with this one. `None` if they take more memory than is left or was expected: then
    /// each leaf reads its own.
    pub(crate) async fn read(
        &self,
        run: &Run,
        place: &Place,
        pool: &Arc<dyn MemoryPool>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let reading = self.0.get_or_init(|| {
            let memory = MemoryConsumer::new("rows of a repeated sub-query").register(pool);
            let (opener, subquery) = (Arc::clone(&run.opener), run.subqueries.get(place.scan).cloned());
            let task = SpawnedTask::spawn(async move { collect(&*opener, subquery, memory).await });
            let stopped = |_| Err(MeshError::internal("reading a repeated sub-query has stopped"));
            async move { task.join().await.unwrap_or_else(stopped) }.boxed().shared()
        });
        let Some(kept) = reading.clone().await? else { return Ok(None) };
        let columns = |batch: &RecordBatch| batch.project(&place.columns);
        let batches = kept.batches.iter().map(columns).collect::<std::result::Result<_, _>>();
        batches.map(Some).map_err(|error| MeshError::internal(format!("a repeated sub-query lacks a column: {error}")))
    }
}

async fn collect(opener: &dyn SubqueryOpener, subquery: Option<SubqueryPlan>, memory: MemoryReservation) -> Reading {
    let subquery = subquery.ok_or_else(|| MeshError::internal("a plan repeats an unknown sub-query"))?;
    let (mut rows, mut batches) = (opener.open(&subquery).await?, Vec::new());
    while let Some(batch) = rows.try_next().await? {
        let bytes = batch.get_array_memory_size();
        // Estimates may be far off.
        if memory.size() + bytes > 4 * SAME_BYTES_MAX || memory.try_grow(bytes).is_err() {
            return Ok(None);
        }
        batches.push(batch);
    }
    Ok(Some(Arc::new(Kept { batches, _memory: memory })))
}
