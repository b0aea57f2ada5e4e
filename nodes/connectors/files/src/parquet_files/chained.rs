//! Scans very many Parquet files as a chain of short scans. DataFusion keeps about 7 kB of metrics for each file until
//! its scan ends.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::{
    datasource::{listing::PartitionedFile, physical_plan::FileGroup, source::DataSource},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{
        ExecutionPlan,
        stream::RecordBatchStreamAdapter,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{late_columns::Filtering, reader::ChargedReaders};

/// Files of one scan. Up to here it is worth its memory: the optimizer sees no statistics of a chain.
pub(super) const SCAN_FILES_MAX: usize = 16_384;
const LINK_FILES: usize = 256;

#[derive(Debug, Clone)]
pub(super) struct ChainedScan {
    pub readers: ChargedReaders,
    pub table: SchemaRef,
    pub columns: Vec<usize>,
    pub condition: Arc<dyn PhysicalExpr>,
    pub filtering: Filtering,
}

impl ChainedScan {
    pub(super) fn plan(self, files: &[PartitionedFile], partitions: usize) -> Result<Arc<dyn ExecutionPlan>> {
        let output = Arc::new(self.table.project(&self.columns)?);
        let shares = files.chunks(files.len().div_ceil(partitions));
        let chains = shares
            .map(|files| Arc::new(Chain { scan: self.clone(), files: files.into(), output: output.clone() }) as _);
        Ok(Arc::new(StreamingTableExec::try_new(output.clone(), chains.collect(), None, [], false, None)?))
    }

    fn open(&self, files: &[PartitionedFile], context: &Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let condition = Some(self.condition.clone());
        let config = self.readers.clone().configure_scan(self.table.clone().into(), self.filtering, condition);
        let config = config.with_file_group(FileGroup::new(files.to_vec()));
        config.with_projection_indices(Some(self.columns.clone()))?.build().open(0, context.clone())
    }
}

#[derive(Debug)]
struct Chain {
    scan: ChainedScan,
    files: Arc<[PartitionedFile]>,
    output: SchemaRef,
}

impl PartitionStream for Chain {
    fn schema(&self) -> &SchemaRef {
        &self.output
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let scan = self.scan.clone();
        let files = self.files.clone();
        let links = stream::iter((0..files.len()).step_by(LINK_FILES))
            .map(move |first| scan.open(&files[first..files.len().min(first + LINK_FILES)], &context));
        Box::pin(RecordBatchStreamAdapter::new(self.output.clone(), links.try_flatten()))
    }
}
