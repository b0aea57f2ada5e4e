//! Has the joins in an edge's own plan pass their integer keys to the scans below their probe sides. The groups, shuffles
//! and other joins in between then get only rows that can match. DataFusion's own filters remain, and skip row groups by
//! the range of the keys.

use std::{mem, sync::Arc};

use datafusion::{
    common::Result,
    datasource::{physical_plan::FileScanConfig, source::DataSourceExec},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, filter::FilterExec, joins::HashJoinExec, repartition::RepartitionExec,
    },
};

use super::{
    build_keys::{BuildKeysExec, is_integer},
    join_keys::{JoinKeys, Wanted},
    keyed_scan::KeyedScanExec,
    lineage::{find_column, list_leaves, needs_only_matches, trace_column},
    remnants::DropRemnantsExec,
};
use crate::operator::replace_inputs;

const BUILD_SIDE: usize = 0;
const PROBE_SIDE: usize = 1;

/// Has each hash join pass its keys to the scans that it reads second.
pub(crate) fn attach_within_edge(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    narrow(plan, Vec::new())
}

fn narrow(node: Arc<dyn ExecutionPlan>, wanted: Wanted) -> Result<Arc<dyn ExecutionPlan>> {
    let inputs = node.children();
    if inputs.is_empty() {
        return KeyedScanExec::wrap_scan(node, wanted);
    }
    let mut passed: Vec<Wanted> = vec![Vec::new(); inputs.len()];
    for (column, keys) in &wanted {
        for found in trace_column(&node, *column) {
            passed[found.input].push((found.column, Arc::clone(keys)));
        }
    }
    let mut narrowed = Vec::with_capacity(inputs.len());
    for (position, input) in inputs.iter().enumerate() {
        let input = narrow(Arc::clone(input), mem::take(&mut passed[position]))?;
        narrowed.push(match node.downcast_ref::<HashJoinExec>() {
            Some(join) if position == BUILD_SIDE => collect_keys(join, &input, &mut passed[PROBE_SIDE])?,
            _ => input,
        });
    }
    if inputs.iter().zip(&narrowed).all(|(former, input)| Arc::ptr_eq(former, input)) {
        return Ok(node);
    }
    Ok(DropRemnantsExec::wrap_input(replace_inputs(&node, narrowed)?, wanted))
}

/// Returns a build side that remembers its keys, and adds these to what is wanted of the probe side.
fn collect_keys(
    join: &HashJoinExec,
    build_side: &Arc<dyn ExecutionPlan>,
    wanted: &mut Wanted,
) -> Result<Arc<dyn ExecutionPlan>> {
    // If the build side has all rows of its tables, its keys are probably all there are.
    if !needs_only_matches(join) || !drops_rows(build_side) {
        return Ok(Arc::clone(build_side));
    }
    let shuffle = build_side.downcast_ref::<RepartitionExec>();
    // A join above may never ask for some of the partitions. Any one of them reads the whole input of a shuffle.
    let is_awaited = shuffle.is_some() || build_side.output_partitioning().partition_count() == 1;
    let mut collector = BuildKeysExec::new(shuffle.map_or(build_side, RepartitionExec::input));
    let schema = join.right().schema();
    for (built, probed) in join.on() {
        let Some(column) = find_column(probed, &schema) else { continue };
        if is_integer(&probed.data_type(&schema)?) && !list_leaves(join.right(), column).is_empty() {
            wanted.push((column, Arc::new(JoinKeys::new(collector.remember(built), is_awaited))));
        }
    }
    if shuffle.is_some() { replace_inputs(build_side, vec![collector.build()]) } else { Ok(collector.build()) }
}

/// Returns whether a plan has any condition or limit.
fn drops_rows(node: &Arc<dyn ExecutionPlan>) -> bool {
    let files = node.downcast_ref::<DataSourceExec>().and_then(|scan| scan.data_source().downcast_ref());
    let has_condition = files.is_some_and(|files: &FileScanConfig| files.file_source().filter().is_some());
    let is_filter = node.is::<FilterExec>() || node.is::<KeyedScanExec>() || node.fetch().is_some();
    has_condition || is_filter || node.children().into_iter().any(drops_rows)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use datafusion::{
        catalog::Session,
        physical_plan::{aggregates::AggregateExec, collect},
        prelude::ParquetReadOptions,
    };

    use crate::{
        execution::{
            operators::list_operators,
            session::{
                files::{FilesConfig, SubquerySession, for_files},
                plain,
            },
        },
        limits::memory::NodeMemory,
    };

    use super::*;

    const MEMORY_BYTES: usize = 64 << 20;

    /// Joins some of 1,000 things with 1,000 groups of facts. Returns the rows of the result, and the groups that were made.
    async fn count_rows_and_groups(join: &str, condition: &str) -> (usize, usize) {
        let folder = tempfile::tempdir().unwrap();
        let config = FilesConfig { target_partitions: 2, batch_rows: 8192, memory_bytes_max: MEMORY_BYTES };
        let session = for_files(&config).unwrap();
        for (name, rows) in [("facts", 50_000), ("things", 1_000)] {
            let path = folder.path().join(format!("{name}.parquet")).display().to_string();
            let select = format!("SELECT value % 1000 AS id, value * 7 % 1000 AS kind FROM generate_series(1, {rows})");
            plain().sql(&format!("COPY ({select}) TO '{path}'")).await.unwrap().collect().await.unwrap();
            session.register_parquet(name, &path, ParquetReadOptions::default()).await.unwrap();
        }
        let memory = NodeMemory::new(MEMORY_BYTES, MEMORY_BYTES).query();
        let run = SubquerySession::new(Arc::new(session.state()), memory, 8192, false);
        let groups = "SELECT id, max(kind) AS most FROM facts GROUP BY id";
        let sql =
            format!("SELECT t.id, most FROM (SELECT * FROM things WHERE {condition}) t {join} ({groups}) f USING (id)");
        let plan = session.sql(&sql).await.unwrap().into_optimized_plan().unwrap();
        let plan = run.operators(&plan).await.unwrap();
        let batches = collect(Arc::clone(&plan), run.task_ctx()).await.unwrap();
        let grouping = list_operators(&plan).find(|node| node.is::<AggregateExec>()).unwrap();
        (batches.iter().map(|batch| batch.num_rows()).sum(), grouping.metrics().unwrap().output_rows().unwrap())
    }

    #[tokio::test]
    async fn a_grouping_gets_only_the_rows_that_its_join_needs() {
        assert_eq!(count_rows_and_groups("JOIN", "kind < 10").await, (10, 10));
        assert_eq!(count_rows_and_groups("LEFT JOIN", "kind < 200").await, (200, 200));
        assert_eq!(count_rows_and_groups("RIGHT JOIN", "kind < 10").await, (1_000, 1_000));
        assert_eq!(count_rows_and_groups("JOIN", "kind < 900").await, (900, 1_000), "most rows are not copied");
    }
}
