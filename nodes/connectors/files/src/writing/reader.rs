//! Reads a written Parquet file by byte ranges, so that reading one column does not fetch the whole file.

use std::{ops::Range, sync::Arc};

use arrow::{
    array::{RecordBatch, new_null_array},
    datatypes::SchemaRef,
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::BoxFuture};
use greylag_connectors_base::{conversion::convert, errors::find_cause};
use greylag_protocol::{MeshError, Result, statement::BatchStream};
use object_store::{ObjectStoreExt, path::Path};
use parquet::{
    arrow::{
        ParquetRecordBatchStreamBuilder, ProjectionMask,
        arrow_reader::{ArrowReaderOptions, RowSelection},
        async_reader::AsyncFileReader,
    },
    errors::{self, ParquetError},
    file::metadata::{ParquetMetaData, ParquetMetaDataReader},
};
use roaring::RoaringTreemap;

use super::{
    data_file::{DataFile, decode_path},
    folder::TableFolder,
};

/// Bytes at the end of a file that the first request fetches, in the hope that they contain the whole footer.
const FOOTER_BYTES: usize = 8 << 10;
const BATCH_ROWS: usize = 8_192;

/// Reads these columns of a file, in their stated types. A column that the file lacks has the value of its partition, or
/// else NULL. Deleted rows are left out.
pub(super) async fn read_rows(folder: &TableFolder, file: &DataFile, columns: &SchemaRef) -> Result<BatchStream> {
    read_rows_except(folder, file, columns, &file.decode_deleted()?).await
}

/// Does the same, but leaves out the rows at these positions in place of the deleted ones.
pub(super) async fn read_rows_except(
    folder: &TableFolder,
    file: &DataFile,
    columns: &SchemaRef,
    skipped: &RoaringTreemap,
) -> Result<BatchStream> {
    // The errors of the store pass through the Parquet reader unchanged, so any other error means damage.
    let damage = MeshError::source_refused(format!("`{}/{}` is damaged", folder.path, file.path));
    let translate = move |error: ParquetError| find_cause(&error).unwrap_or_else(|| damage.clone());
    let outside = || MeshError::source_refused(format!("`{}` lies outside of `{}`", file.path, folder.path));
    let path = decode_path(&file.path).ok_or_else(outside)?;
    folder.check_unlinked(path.as_ref())?;
    let reader = RangeReader { folder: folder.clone(), path, bytes: file.bytes };
    let mut builder = ParquetRecordBatchStreamBuilder::new(reader).await.map_err(&translate)?;
    if !skipped.is_empty() {
        let rows = builder.metadata().file_metadata().num_rows().unsigned_abs();
        builder = builder.with_row_selection(select_others(skipped, rows));
    }

    let stored = builder.schema().fields().iter().enumerate();
    let wanted = stored.filter(|(_, field)| columns.fields().iter().any(|own| is_named(own.name(), field.name())));
    let projection = ProjectionMask::roots(builder.parquet_schema(), wanted.map(|(position, _)| position));
    let batches = builder.with_projection(projection).with_batch_size(BATCH_ROWS).build().map_err(&translate)?;
    let file = file.clone();
    let columns = columns.clone();
    Ok(batches.map_err(translate).map(move |batch| conform_batch(&batch?, &file, &columns)).boxed())
}

fn select_others(skipped: &RoaringTreemap, rows: u64) -> RowSelection {
    let ends = skipped.iter().take_while(|position| *position < rows).chain([rows]);
    let gaps = ends.scan(0, |begin, end| Some(std::mem::replace(begin, end as usize + 1)..end as usize));
    RowSelection::from_consecutive_ranges(gaps.filter(|gap| !gap.is_empty()), rows as usize)
}

/// Gives rows these columns, as [`read_rows`] does.
pub(super) fn conform_batch(batch: &RecordBatch, file: &DataFile, columns: &SchemaRef) -> Result<RecordBatch> {
    let refuse = |error| MeshError::source_refused(format!("rows of `{}` do not fit their table: {error}", file.path));
    let mut conformed = Vec::new();
    for column in columns.fields() {
        let position = batch.schema_ref().fields().iter().position(|field| is_named(column.name(), field.name()));
        conformed.push(match (file.read_partition_value(column, batch.num_rows())?, position) {
            (Some(constant), _) => constant,
            (None, Some(position)) => convert(batch.column(position), column.data_type()).map_err(refuse)?,
            (None, None) => new_null_array(column.data_type(), batch.num_rows()),
        });
    }
    RecordBatch::try_new(columns.clone(), conformed).map_err(refuse)
}

/// Delta ignores the case of names.
fn is_named(one: &str, other: &str) -> bool {
    one == other || one.to_lowercase() == other.to_lowercase()
}

struct RangeReader {
    folder: TableFolder,
    path: Path,
    bytes: u64,
}

impl AsyncFileReader for RangeReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, errors::Result<Bytes>> {
        let path = self.path.clone();
        let reading = self.folder.request(move |store| async move { store.get_range(&path, range).await });
        Box::pin(async { reading.await.map_err(|error| ParquetError::External(Box::new(error))) })
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, errors::Result<Arc<ParquetMetaData>>> {
        let reader = ParquetMetaDataReader::new().with_prefetch_hint(Some(FOOTER_BYTES));
        let file_bytes = self.bytes;
        Box::pin(async move { reader.load_and_finish(self, file_bytes).await.map(Arc::new) })
    }
}
