//! Reads a written Parquet file by byte ranges, so that reading one column does not fetch the whole file.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::BoxFuture};
use greylag_connectors_base::errors::find_cause;
use greylag_protocol::{MeshError, Result, statement::BatchStream};
use object_store::ObjectStoreExt;
use parquet::{
    arrow::{
        ParquetRecordBatchStreamBuilder, ProjectionMask, arrow_reader::ArrowReaderOptions,
        async_reader::AsyncFileReader,
    },
    errors::{self, ParquetError},
    file::metadata::{ParquetMetaData, ParquetMetaDataReader},
};

use super::{folder::TableFolder, log::DataFile};

/// Bytes at the end of a file that the first request fetches, in the hope that they contain the whole footer.
const FOOTER_BYTES: usize = 8 << 10;

/// Reads the rows of a file, with all its columns or only the named one.
pub(super) async fn read_parquet(folder: &TableFolder, file: &DataFile, column: Option<&str>) -> Result<BatchStream> {
    // The errors of the store pass through the Parquet reader unchanged, so any other error means damage.
    let damage = MeshError::source_refused(format!("`{}/{}` is damaged", folder.path, file.path));
    let translate = move |error: ParquetError| find_cause(&error).unwrap_or_else(|| damage.clone());
    let reader = RangeReader { folder: folder.clone(), file: file.clone() };
    let builder = ParquetRecordBatchStreamBuilder::new(reader).await.map_err(&translate)?;
    let projection = match column {
        Some(name) => ProjectionMask::columns(builder.parquet_schema(), [name]),
        None => ProjectionMask::all(),
    };
    let batches = builder.with_projection(projection).build().map_err(&translate)?;
    Ok(batches.map_err(translate).boxed())
}

struct RangeReader {
    folder: TableFolder,
    file: DataFile,
}

impl AsyncFileReader for RangeReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, errors::Result<Bytes>> {
        let path = self.file.path.as_str().into();
        let reading = self.folder.request(move |store| async move { store.get_range(&path, range).await });
        Box::pin(async { reading.await.map_err(|error| ParquetError::External(Box::new(error))) })
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, errors::Result<Arc<ParquetMetaData>>> {
        let reader = ParquetMetaDataReader::new().with_prefetch_hint(Some(FOOTER_BYTES));
        let file_bytes = self.file.bytes;
        Box::pin(async move { reader.load_and_finish(self, file_bytes).await.map(Arc::new) })
    }
}
