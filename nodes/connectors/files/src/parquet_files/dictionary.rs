//! Estimates how many different texts a Parquet column has, from the size of its dictionaries: no writer counts them.
//! Numbers and dates have their least and greatest value instead, which also holds where each row group has other ones.

use parquet::{
    basic::{Encoding, Type},
    file::metadata::{ColumnChunkMetaData, ParquetMetaData},
};

/// Bytes of a dictionary page before its first value, about.
const HEADER_BYTES: i64 = 16;
/// Bytes of a text's length, before the text.
const LENGTH_BYTES: i64 = 4;
/// Assumed bytes of a text, if the file does not say.
const TEXT_BYTES: i64 = 12;

/// `None` if a part of the column has no dictionary, as writers do for columns with many different values. Dictionaries
/// are compressed, so there may be a few times as many.
pub(super) fn distinct(footer: &ParquetMetaData, column: &str) -> Option<u64> {
    let mut columns = footer.file_metadata().schema_descr().columns().iter();
    let at = columns.position(|known| known.path().parts() == [column])?;
    let values = footer.row_groups().iter().map(|group| in_chunk(group.column(at)));
    // Row groups mostly have the same values.
    let most = values.collect::<Option<Vec<i64>>>()?.into_iter().max()?;
    u64::try_from(most.min(footer.file_metadata().num_rows())).ok()
}

fn in_chunk(chunk: &ColumnChunkMetaData) -> Option<i64> {
    let encodings = chunk.page_encoding_stats_mask()?;
    let is_dictionary = encodings.is_only(Encoding::RLE_DICTIONARY) || encodings.is_only(Encoding::PLAIN_DICTIONARY);
    if !is_dictionary || chunk.column_type() != Type::BYTE_ARRAY {
        return None;
    }
    let bytes = chunk.data_page_offset().checked_sub(chunk.dictionary_page_offset()?)?;
    let text = chunk.unencoded_byte_array_data_bytes().map(|bytes| bytes / chunk.num_values().max(1));
    Some(((bytes - HEADER_BYTES) / (LENGTH_BYTES + text.unwrap_or(TEXT_BYTES))).max(1))
}
