//! A DataFusion table whose rows come from readers other than DataFusion's: text files and the pages of an API.
//! A scan is a list of pieces, which partitions read one after the other.

use std::{fmt, sync::Arc};

use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    error::Result as DataFusionResult,
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::{
        ExecutionPlan,
        empty::EmptyExec,
        stream::RecordBatchStreamAdapter,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use greylag_connectors_base::{conversion::convert, threads::blocking};
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, Result, messages::edge::TablePart, statement::BatchStream};

use crate::fault::external;

/// Returns the rows of one file in batches of about so many rows, always in the same order.
pub(crate) type Piece = Arc<dyn Fn(usize) -> BatchStream + Send + Sync>;

pub(crate) struct Scan<'a> {
    pub state: &'a dyn Session,
    /// The schema of the whole table.
    pub schema: &'a SchemaRef,
    /// The positions of the wanted columns, and their schema.
    pub columns: Vec<usize>,
    pub output: SchemaRef,
    /// Rows that do not meet them may be left out.
    pub conditions: &'a [Expr],
}

#[async_trait]
pub(crate) trait Divisible: fmt::Debug + Send + Sync {
    /// The same pieces in the same order, whenever and wherever it is called with the same scan.
    async fn list_pieces(self: Arc<Self>, scan: Scan<'_>) -> Result<Vec<Piece>>;
}

#[derive(Debug)]
pub(crate) struct PieceTable {
    pub schema: SchemaRef,
    pub content: Arc<dyn Divisible>,
}

#[async_trait]
#[outline_futures]
impl TableProvider for PieceTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        conditions: &[Expr],
        limit: Option<usize>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let columns = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let output = Arc::new(self.schema.project(&columns)?);
        let scan = Scan { state, schema: &self.schema, columns, output: output.clone(), conditions };
        let mut pieces = self.content.clone().list_pieces(scan).await.map_err(external)?;
        if let Some(part) = state.config().get_extension::<TablePart>() {
            pieces = pieces.into_iter().skip(part.index as usize).step_by(part.count.max(1) as usize).collect();
        }
        if pieces.is_empty() {
            return Ok(Arc::new(EmptyExec::new(output)));
        }
        let partitions = pieces.chunks(pieces.len().div_ceil(state.config().target_partitions()));
        let partitions = partitions.map(|pieces| Arc::new(Partition(output.clone(), pieces.to_vec())) as _).collect();
        Ok(Arc::new(StreamingTableExec::try_new(output, partitions, None, [], false, limit)?))
    }
}

struct Partition(SchemaRef, Vec<Piece>);

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} pieces", self.1.len())
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.0
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batch_rows = context.session_config().batch_size();
        let batches = stream::iter(self.1.clone()).flat_map(move |piece| piece(batch_rows)).map_err(external);
        Box::pin(RecordBatchStreamAdapter::new(self.0.clone(), batches))
    }
}

/// The items of an iterator that blocks, and whose creation does. No thread waits for a slow reader.
pub(crate) fn stream_blocking<T: Send + 'static, I: Iterator<Item = Result<T>> + Send + 'static>(
    open: impl FnOnce() -> Result<I> + Send + 'static,
) -> impl Stream<Item = Result<T>> + Send {
    let pull = |mut items: I| blocking(move || Ok(items.next().transpose()?.map(|item| (item, items))));
    stream::once(blocking(open)).map_ok(move |items| stream::try_unfold(items, pull)).try_flatten()
}

/// A batch of the schema from columns that may have other types. `file` is for messages.
pub(crate) fn assemble_batch(schema: &SchemaRef, columns: &[ArrayRef], rows: usize, file: &str) -> Result<RecordBatch> {
    let misfit =
        |what: &str| MeshError::new(ErrorCode::ValueOutOfRange, format!("{what} in `{file}` does not fit its type"));
    let columns = schema.fields().iter().zip(columns).map(|(field, column)| {
        convert(column, field.data_type()).map_err(|_| misfit(&format!("column `{}`", field.name())))
    });
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(schema.clone(), columns.collect::<Result<_>>()?, &options)
        .map_err(|_| misfit("a column"))
}
