//! Scans that read only some rows of Parquet files: those with certain keys (of a join, or one number or date), and
//! those that a lake has not deleted.
//!
//! `pruning` leaves out the row groups and pages that cannot have a key. If the keys are spread over all pages, nearly
//! all the time goes into decompressing values that nobody wants. So `cache` keeps the columns of a row group that is
//! searched again, in the form of `packed`, from which single rows can be taken. `live_rows` removes deleted rows,
//! and `scan` puts these together.
//!
//! DataFusion's own scan skips row groups and pages only for short lists of values. The cache holds numeric columns of
//! the edge's own files, in memory that no query needs. It holds no results: every sub-query is authorized and run, and
//! checks that the files are unchanged.
//!
//! INVARIANT: a partition returns all its rows that meet the conditions, in the order of the files, whatever is cached.
//! A partition may return other rows too: DataFusion checks each row again. It never returns a deleted row.

mod cache;
#[cfg(test)]
mod keyed_test;
mod live_rows;
mod packed;
mod pruning;
mod scan;

use std::sync::Arc;

use datafusion::{
    catalog::Session,
    common::Statistics,
    datasource::listing::PartitionedFile,
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::EquivalenceProperties,
    physical_plan::{
        ExecutionPlan, Partitioning, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        statistics::StatisticsArgs,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_engine::{display_as_name, operator_methods};

use crate::parts;

pub(crate) use self::{cache::TableCache, scan::SelectiveScan};

/// The scan as an operator.
#[derive(Debug)]
pub(crate) struct SelectiveScanExec {
    scan: Arc<SelectiveScan>,
    /// By partition.
    files: Vec<Vec<PartitionedFile>>,
    statistics: Arc<Statistics>,
    properties: Arc<PlanProperties>,
}

impl SelectiveScanExec {
    /// Divides the files among `readers` partitions. The session's other partitions stay empty: DataFusion would fill
    /// them batch by batch, and the sizes of batches depend on the cache.
    pub(crate) fn new(
        state: &dyn Session,
        scan: SelectiveScan,
        files: &[PartitionedFile],
        readers: usize,
        statistics: Statistics,
    ) -> Self {
        let partitions = state.config().target_partitions().max(readers);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(scan.schema.clone()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self {
            files: (0..partitions as u64).map(|index| parts::part(files, index, readers as u64)).collect(),
            statistics: Arc::new(statistics.project(Some(&scan.columns))),
            scan: Arc::new(scan),
            properties: Arc::new(properties),
        }
    }
}

display_as_name!(SelectiveScanExec);

impl ExecutionPlan for SelectiveScanExec {
    operator_methods!(name("SelectiveScanExec"), properties(properties), no_inputs, no_expressions);

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(self.statistics.clone())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let scan = self.scan.clone();
        let files = self.files.get(partition).cloned().unwrap_or_default();
        let rows = stream::iter(files).then(move |file| scan.clone().read(file, context.clone())).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
