//! Determines which sub-queries of a plan have to read a common snapshot of their source, so that all rows of the
//! source are from the same moment: those of a source that the plan reads more than once, if the source supports shared
//! snapshots.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use datafusion::physical_plan::ExecutionPlan;
use greylag_ports::planner::{Openings, SubqueryPlan};
use greylag_protocol::SourceName;

use super::edge_scan::EdgeScanExec;
use crate::pushdown::{find_capabilities, scan::EdgeScan};

/// Runs its input repeatedly.
const RECURSION: &str = "RecursiveQueryExec";

/// For each scan, in order, how its sub-query uses the snapshot.
pub(crate) fn shared(scans: &[Arc<EdgeScan>], plan: &Arc<dyn ExecutionPlan>) -> Vec<Option<Openings>> {
    let repeated = repeated(plan);
    let mut readers: BTreeMap<&SourceName, usize> = BTreeMap::new();
    for scan in scans {
        *readers.entry(&scan.source).or_default() += if repeated.contains(&scan.ordinal) { 2 } else { 1 };
    }
    let openings = scans.iter().map(|scan| {
        let several = find_capabilities(scan.dialect).holds_snapshots()
            && readers.get(&scan.source).is_some_and(|readers| *readers > 1);
        several.then(|| if repeated.contains(&scan.ordinal) { Openings::Repeated } else { Openings::Once })
    });
    openings.collect()
}

/// Ordinals of the sub-queries that may be opened more than once.
fn repeated(plan: &Arc<dyn ExecutionPlan>) -> BTreeSet<u32> {
    let (mut found, mut open) = (BTreeSet::new(), vec![(plan, false)]);
    while let Some((node, within)) = open.pop() {
        if let Some(scan) = node.downcast_ref::<EdgeScanExec>().filter(|_| within) {
            found.insert(scan.scan().ordinal);
        }
        let within = within || node.name() == RECURSION;
        open.extend(node.children().into_iter().map(|child| (child, within)));
    }
    found
}

/// What `EXPLAIN` reports about sources that are read more than once.
pub(crate) fn reported(subqueries: &[SubqueryPlan], file_sources: &[SourceName]) -> Vec<(SourceName, String)> {
    let mut sources: BTreeMap<&SourceName, Vec<&SubqueryPlan>> = BTreeMap::new();
    for subquery in subqueries {
        sources.entry(&subquery.source).or_default().push(subquery);
    }
    let lines = sources.into_iter().filter_map(|(source, readers)| {
        let text = match (readers.len(), readers.iter().any(|reader| reader.in_snapshot.is_some())) {
            (1, true) => "all runs of its sub-query read one snapshot".to_owned(),
            (count, true) => format!("its {count} sub-queries read one snapshot"),
            (0 | 1, false) => return None,
            (count, false)
                if readers.iter().all(|reader| reader.part.is_some_and(|part| part.count as usize == count)) =>
            {
                format!("its {count} sub-queries read parts of the same files")
            }
            // Their versions are pinned in a step of the coordinator, which reports on them.
            (_, false) if file_sources.contains(source) => return None,
            (count, false) => {
                format!("its {count} sub-queries may see data of different moments: the source has no shared snapshots")
            }
        };
        Some((source.clone(), text))
    });
    lines.collect()
}
