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
    if !has_only_dictionary(chunk) || chunk.column_type() != Type::BYTE_ARRAY {
        return None;
    }
    let bytes = chunk.data_page_offset().checked_sub(chunk.dictionary_page_offset()?)?;
    let entry = LENGTH_BYTES.saturating_add(estimate_text_bytes(chunk).unwrap_or(TEXT_BYTES).max(0));
    Some((bytes.saturating_add(entry / 2 - HEADER_BYTES) / entry).max(1))
}

/// Some writers, such as DuckDB, do not list the encodings of data pages apart. The list of the whole chunk then decides,
/// in which `RLE` is that of the levels.
fn has_only_dictionary(chunk: &ColumnChunkMetaData) -> bool {
    let encodings = chunk.page_encoding_stats_mask().unwrap_or(chunk.encodings_mask());
    encodings
        .encodings()
        .all(|used| matches!(used, Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY | Encoding::RLE))
}

/// If the file does not state the bytes of all texts, the least and the greatest one stand for the others.
fn estimate_text_bytes(chunk: &ColumnChunkMetaData) -> Option<i64> {
    if let Some(bytes) = chunk.unencoded_byte_array_data_bytes() {
        return Some(bytes / chunk.num_values().max(1));
    }
    let bounds = chunk.statistics()?;
    i64::try_from(bounds.min_bytes_opt()?.len().midpoint(bounds.max_bytes_opt()?.len())).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use parquet::{
        file::statistics::Statistics,
        schema::{parser::parse_message_type, types::SchemaDescriptor},
    };

    use super::*;

    /// DuckDB writes five texts of one letter so, without sizes or the encodings of pages.
    fn count_letters(encodings: Vec<Encoding>) -> Option<i64> {
        let schema = parse_message_type("message m { optional binary letter (STRING); }").unwrap();
        let chunk = ColumnChunkMetaData::builder(SchemaDescriptor::new(Arc::new(schema)).column(0))
            .set_encodings(encodings)
            .set_dictionary_page_offset(Some(100))
            .set_data_page_offset(139)
            .set_statistics(Statistics::byte_array(Some("D".into()), Some("W".into()), None, None, false));
        in_chunk(&chunk.build().unwrap())
    }

    #[test]
    fn texts_are_counted_without_the_optional_fields_of_a_chunk() {
        assert_eq!(count_letters(vec![Encoding::PLAIN_DICTIONARY]), Some(5));
        assert_eq!(count_letters(vec![Encoding::PLAIN_DICTIONARY, Encoding::PLAIN]), None);
    }
}
