//! Opens a delete file that is in Parquet.

use std::sync::Arc;

use datafusion::{common::Statistics, error::Result};
use greylag_protocol::MeshError;

use super::{manifest::Entry, storage::Storage};
use crate::{
    fault::external,
    parquet_files::{Batches, ColumnReader, Columns, ParquetFile},
};

/// Returns the rows of a delete file. It must have all `leaves` of the columns: a missing one would be read as NULL,
/// and delete other rows.
pub(super) async fn read_delete_file(
    storage: &Storage,
    entry: &Entry,
    columns: &Columns,
    leaves: usize,
    reader: &dyn ColumnReader,
) -> Result<Batches> {
    entry.require_parquet().map_err(external)?;
    let file = ParquetFile {
        number: 0,
        facts: storage.locate(&entry.path, entry.bytes).map_err(external)?,
        rows: None,
        constants: Arc::new(Statistics::new_unknown(&columns.schema)),
        deletes: None,
    };
    if reader.count_leaves(&file, columns).await? != leaves {
        let message = format!("`{}` lacks a column by which it deletes rows", entry.path);
        return Err(external(MeshError::source_refused(message)));
    }
    reader.read(file, columns, None)
}
