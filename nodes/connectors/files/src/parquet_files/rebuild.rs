//! Rebuilds a footer with changed parts, since the library's types cannot be changed in place.

use std::sync::Arc;

use parquet::{
    errors::Result,
    file::{
        metadata::{ColumnChunkMetaData, FileMetaData, KeyValue, ParquetMetaData},
        page_index::column_index::ColumnIndexMetaData,
    },
    schema::types::SchemaDescriptor,
};

/// Returns the metadata of `stated` with other rows, pairs and columns.
pub(super) fn describe_file(
    stated: &FileMetaData,
    rows: i64,
    pairs: Option<Vec<KeyValue>>,
    columns: Arc<SchemaDescriptor>,
) -> FileMetaData {
    let writer = stated.created_by().map(Into::into);
    FileMetaData::new(stated.version(), rows, writer, pairs, columns, stated.column_orders().cloned())
}

pub(super) fn replace_file_metadata(footer: ParquetMetaData, file: FileMetaData) -> ParquetMetaData {
    let mut old = footer.into_builder();
    let new = ParquetMetaData::new(file, old.take_row_groups()).into_builder();
    new.set_column_index(old.take_column_index()).set_offset_index(old.take_offset_index()).build()
}

/// Returns the footer without the statistics of some chunks. `is_dropped` also gets the position of the chunk's leaf.
pub(super) fn drop_statistics(
    footer: &ParquetMetaData,
    is_dropped: impl Fn(usize, &ColumnChunkMetaData) -> bool,
) -> Result<ParquetMetaData> {
    let mut builder = footer.clone().into_builder();
    let mut pages = builder.take_column_index();
    for (chunks, pages) in footer.row_groups().iter().zip(pages.iter_mut().flatten()) {
        for (leaf, (chunk, pages)) in chunks.columns().iter().zip(pages).enumerate() {
            if is_dropped(leaf, chunk) {
                *pages = ColumnIndexMetaData::NONE;
            }
        }
    }
    let mut groups = Vec::with_capacity(footer.num_row_groups());
    for group in builder.take_row_groups() {
        let mut group = group.into_builder();
        let chunks = group.take_columns().into_iter().enumerate();
        let chunks = chunks.map(|(leaf, chunk)| if is_dropped(leaf, &chunk) { bare(chunk) } else { Ok(chunk) });
        let chunks = chunks.collect::<Result<Vec<_>>>()?;
        groups.push(group.set_column_metadata(chunks).build()?);
    }
    Ok(builder.set_row_groups(groups).set_column_index(pages).build())
}

fn bare(chunk: ColumnChunkMetaData) -> Result<ColumnChunkMetaData> {
    chunk
        .into_builder()
        .clear_statistics()
        .set_bloom_filter_offset(None)
        .set_bloom_filter_length(None)
        .set_column_index_offset(None)
        .set_column_index_length(None)
        .build()
}
