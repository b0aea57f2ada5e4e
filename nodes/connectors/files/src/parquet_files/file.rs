//! The files of a Parquet table: how a scan learns which ones to read, and what it has to know about each.

use std::{fmt::Debug, ops::Range, sync::Arc};

use arrow::{array::RecordBatch, buffer::BooleanBuffer, datatypes::SchemaRef};
use async_trait::async_trait;
use datafusion::{
    catalog::Session,
    common::{Statistics, internal_datafusion_err},
    datasource::listing::PartitionedFile,
    error::Result as DataFusionResult,
    execution::memory_pool::MemoryReservation,
    logical_expr::Expr,
};
use futures::stream::BoxStream;
use greylag_protocol::Result;

use super::mapping::Mapping;
use crate::{partitions::Partitions, store::FileFacts};

pub(crate) type Batches = BoxStream<'static, DataFusionResult<RecordBatch>>;

#[derive(Debug, Clone)]
pub(crate) struct ParquetFile {
    /// The number identifies the file among those of one version of its table.
    pub number: usize,
    pub facts: Arc<FileFacts>,
    /// The number of rows is an estimate for the choice between plans.
    pub rows: Option<u64>,
    /// The values of the file's partition, as [`describe_constants`](crate::partitions::describe_constants) gives them.
    pub constants: Arc<Statistics>,
    pub deletes: Option<Arc<dyn Deletes>>,
}

impl ParquetFile {
    /// Wraps the file for DataFusion, which hands it back to the readers.
    pub(super) fn wrap(self) -> PartitionedFile {
        PartitionedFile::new(self.number.to_string(), self.facts.bytes)
            .with_statistics(self.constants.clone())
            .with_extension(self)
    }

    pub(super) fn find_in(wrapped: &PartitionedFile) -> DataFusionResult<&Self> {
        wrapped.extensions.get::<Self>().ok_or_else(|| internal_datafusion_err!("a file has lost its description"))
    }
}

/// Knows the files of one version of a table.
#[async_trait]
pub(crate) trait FileList: Debug + Send + Sync {
    /// Returns the files that may have rows that meet the conditions. Every edge returns them in the same order.
    async fn select_files(
        &self,
        state: &dyn Session,
        schema: &SchemaRef,
        conditions: &[Expr],
    ) -> Result<Vec<ParquetFile>>;

    /// Returns the exact number of rows, if it is known without reading a data file.
    async fn count_rows(&self) -> Result<Option<u64>>;
}

/// Knows which rows of one file have been deleted.
#[async_trait]
pub(crate) trait Deletes: Debug + Send + Sync {
    /// Returns a bit for each row of the group, which is set unless the row is deleted.
    async fn find_live_rows(&self, group: &RowGroup, reader: &dyn ColumnReader) -> DataFusionResult<BooleanBuffer>;
}

/// Reads what a scan needs to know its deleted rows, within the scan's memory.
#[async_trait]
pub(crate) trait ColumnReader: Send + Sync {
    /// Returns an empty reservation in the sub-query's memory.
    fn reserve(&self, purpose: &str) -> MemoryReservation;

    /// Returns all rows of a file or of one row group, in their order.
    fn read(&self, file: ParquetFile, columns: &Columns, group: Option<&RowGroup>) -> DataFusionResult<Batches>;

    /// Returns how many leaves of these columns a file has.
    async fn count_leaves(&self, file: &ParquetFile, columns: &Columns) -> DataFusionResult<usize>;
}

/// Some columns that a lake's files have, which need not be columns of the table.
#[derive(Debug)]
pub(crate) struct Columns {
    pub schema: SchemaRef,
    pub mapping: Arc<Mapping>,
}

#[derive(Debug)]
pub(crate) struct RowGroup {
    pub index: usize,
    /// The number of row groups in the file.
    pub count: usize,
    /// The positions of the group's rows in the file.
    pub rows: Range<u64>,
}

impl RowGroup {
    pub(crate) fn count_rows(&self) -> usize {
        (self.rows.end - self.rows.start) as usize
    }
}

/// Files that have been listed in advance.
#[derive(Debug)]
pub(crate) struct ListedFiles {
    /// Each file comes with its number of rows, if they have been counted.
    pub files: Vec<(Arc<FileFacts>, Option<u64>)>,
    pub partitions: Partitions,
}

#[async_trait]
impl FileList for ListedFiles {
    async fn select_files(
        &self,
        state: &dyn Session,
        schema: &SchemaRef,
        conditions: &[Expr],
    ) -> Result<Vec<ParquetFile>> {
        let selected = self.partitions.select_files(state, schema, conditions);
        let files = self.partitions.describe_files(schema, selected).map(|(number, constants)| {
            let (facts, rows) = &self.files[number];
            ParquetFile { number, facts: facts.clone(), rows: *rows, constants, deletes: None }
        });
        Ok(files.collect())
    }

    async fn count_rows(&self) -> Result<Option<u64>> {
        Ok(self.files.iter().map(|(_, rows)| *rows).sum())
    }
}
