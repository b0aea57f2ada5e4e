//! Reads a written Parquet file by ranges, so that one column does not cost the whole file.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::BoxFuture};
use greylag_connectors_base::errors::{find_cause, refused};
use greylag_protocol::{Result, statement::BatchStream};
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

const FOOTER_BYTES: usize = 8 << 10;

struct RangeReader(TableFolder, DataFile);

impl TableFolder {
    pub(super) async fn read_parquet(&self, file: &DataFile, only: Option<&str>) -> Result<BatchStream> {
        let damage = refused(format!("`{}/{}` is damaged", self.path, file.path));
        let translate = move |error: ParquetError| find_cause(&error).unwrap_or_else(|| damage.clone());
        let builder =
            ParquetRecordBatchStreamBuilder::new(RangeReader(self.clone(), file.clone())).await.map_err(&translate)?;
        let columns =
            only.map_or(ProjectionMask::all(), |name| ProjectionMask::columns(builder.parquet_schema(), [name]));
        Ok(builder.with_projection(columns).build().map_err(&translate)?.map_err(translate).boxed())
    }
}

impl AsyncFileReader for RangeReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, errors::Result<Bytes>> {
        let path = self.1.path.as_str().into();
        let reading = self.0.request(move |store| async move { store.get_range(&path, range).await });
        Box::pin(async { reading.await.map_err(|error| ParquetError::External(Box::new(error))) })
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, errors::Result<Arc<ParquetMetaData>>> {
        let (reader, bytes) = (ParquetMetaDataReader::new().with_prefetch_hint(Some(FOOTER_BYTES)), self.1.bytes);
        Box::pin(async move { reader.load_and_finish(self, bytes).await.map(Arc::new) })
    }
}
