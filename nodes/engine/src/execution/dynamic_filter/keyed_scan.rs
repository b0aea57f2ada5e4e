//! A scan at an edge that drops the rows whose keys a join above it does not have.
//!
//! INVARIANT: the scan returns all rows that have the keys. It returns others too where dropping them would not pay.

use std::sync::{Arc, OnceLock};

use arrow::{array::RecordBatch, compute::filter_record_batch};
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    datasource::{
        physical_plan::{FileScanConfigBuilder, FileSource, ParquetSource},
        source::DataSourceExec,
    },
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{PhysicalExpr, conjunction, expressions::Column},
    physical_plan::{
        ExecutionPlan, PlanProperties,
        statistics::{StatisticsArgs, StatisticsContext},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};

use super::join_keys::{JoinKeys, Wanted, find_matches};
use crate::{
    display_as_name,
    execution::bounded::gather,
    functions::key_set::SearchedKeys,
    numbers::find_range,
    operator_methods,
    thresholds::{KEYS_PART_MAX, RARE_KEYS_PART_MAX},
};

/// A column of a scan that has to equal one of a join's keys.
#[derive(Debug)]
struct KeyedColumn {
    position: usize,
    keys: Arc<JoinKeys>,
    /// The least and the greatest value in the table, if they are known.
    range: Option<(i64, i64)>,
}

/// The keys of a column that are worth checking.
struct Check<'a> {
    position: usize,
    keys: &'a Arc<SearchedKeys>,
    /// This part of the rows is expected to have the keys.
    part: f64,
}

impl KeyedColumn {
    fn find_check(&self) -> Option<Check<'_>> {
        let keys = self.keys.get_searched()?;
        let part = self.range.map_or(KEYS_PART_MAX, |(least, greatest)| keys.estimate_part(&(least..=greatest)));
        (part <= KEYS_PART_MAX).then_some(Check { position: self.position, keys, part })
    }
}

#[derive(Debug)]
struct KeyedScan {
    planned: Arc<dyn ExecutionPlan>,
    columns: Vec<KeyedColumn>,
    /// All partitions run this scan, since they take their files from one queue.
    chosen: OnceLock<Arc<dyn ExecutionPlan>>,
}

impl KeyedScan {
    async fn open(self: Arc<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        for column in &self.columns {
            column.keys.wait_if_safe().await;
        }
        let narrowed = if self.chosen.get().is_none() { self.check_keys_first(&context)? } else { None };
        let scan = self.chosen.get_or_init(|| narrowed.unwrap_or_else(|| Arc::clone(&self.planned)));
        let batch_rows = context.session_config().batch_size();
        let batches = scan.execute(partition, context)?;
        let may_check = |column: &KeyedColumn| !column.keys.is_complete() || column.find_check().is_some();
        if !self.columns.iter().any(may_check) {
            return Ok(batches);
        }
        let schema = batches.schema();
        let matching = batches.map(move |batch| self.drop_other_rows(batch?));
        Ok(gather(Box::pin(RecordBatchStreamAdapter::new(schema, matching)), batch_rows))
    }

    /// Returns a scan of Parquet files that decodes the other columns only for rows with the keys, if these are rare.
    fn check_keys_first(&self, context: &TaskContext) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let scan = self.planned.downcast_ref::<DataSourceExec>();
        let Some((files, source)) = scan.and_then(DataSourceExec::downcast_to_file_source::<ParquetSource>) else {
            return Ok(None);
        };
        let mut checks: Vec<Check<'_>> = self.columns.iter().filter_map(KeyedColumn::find_check).collect();
        checks.sort_by(|one, other| one.part.total_cmp(&other.part));
        if checks.iter().map(|check| check.part).product::<f64>() > RARE_KEYS_PART_MAX {
            return Ok(None);
        }
        let Some(projection) = source.projection() else { return Ok(None) };
        let output = self.planned.schema();
        let mut conditions = Vec::new();
        for Check { position, keys, .. } in checks {
            let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new(output.field(position).name(), position));
            conditions.push(keys.make_condition(projection.unproject_expr(&column)?, context));
        }
        // The conditions that the scan had before are checked only for the rows that remain.
        conditions.extend(source.filter());
        let source = source.with_predicate(conjunction(conditions)).with_pushdown_filters(true);
        let source = Arc::new(source.with_reorder_filters(false));
        let files = FileScanConfigBuilder::from(files.clone()).with_source(source).build();
        Ok(Some(DataSourceExec::from_data_source(files)))
    }

    /// A batch of which most rows have the keys is passed on as it is, since copying them would cost more than it saves.
    fn drop_other_rows(&self, batch: RecordBatch) -> Result<RecordBatch> {
        let checks = self.columns.iter().filter_map(KeyedColumn::find_check);
        let matches = find_matches(&batch, checks.map(|check| (check.position, check.keys)))?;
        match matches.filter(|matches| matches.true_count() as f64 <= batch.num_rows() as f64 * KEYS_PART_MAX) {
            Some(matches) => Ok(filter_record_batch(&batch, &matches)?),
            None => Ok(batch),
        }
    }
}

/// The scan as an operator. It is a leaf, because it decides only when it runs how the files are read.
#[derive(Debug)]
pub(super) struct KeyedScanExec(Arc<KeyedScan>);

impl KeyedScanExec {
    /// Returns a leaf whose columns at these positions are checked against keys.
    pub(super) fn wrap_scan(scan: Arc<dyn ExecutionPlan>, wanted: Wanted) -> Result<Arc<dyn ExecutionPlan>> {
        if wanted.is_empty() || scan.fetch().is_some() {
            return Ok(scan);
        }
        let statistics = StatisticsContext::new().compute(scan.as_ref(), &StatisticsArgs::new())?;
        let describe = |(position, keys): (usize, Arc<JoinKeys>)| {
            let range = statistics.column_statistics.get(position).and_then(find_range);
            KeyedColumn { position, keys, range }
        };
        let columns = wanted.into_iter().map(describe).collect();
        Ok(Arc::new(Self(Arc::new(KeyedScan { planned: scan, columns, chosen: OnceLock::new() }))))
    }
}

display_as_name!(KeyedScanExec);

impl ExecutionPlan for KeyedScanExec {
    operator_methods!(name("KeyedScanExec"), no_inputs);

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.planned.properties()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.0.planned.apply_expressions(visit)
    }

    /// A plan that runs again collects no keys.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Arc::clone(&self.0.planned).reset_state()
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = stream::once(Arc::clone(&self.0).open(partition, context)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
