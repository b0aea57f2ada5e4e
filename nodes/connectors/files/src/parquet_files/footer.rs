//! Reads the footers of Parquet files, repairs what Arrow's reader would misread, and keeps the latest ones.

use std::sync::Arc;

use greylag_ports::ByteLru;
use greylag_protocol::{MeshError, Result};
use parking_lot::Mutex;
use parquet::{
    arrow::ARROW_SCHEMA_META_KEY,
    basic::{ConvertedType, Type as PhysicalType},
    errors::{ParquetError, Result as ParquetResult},
    file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader},
    schema::types::{SchemaDescriptor, Type, TypePtr},
};

use super::{
    julian::mark_julian,
    mapping::{Mapping, read_id},
    rebuild::{describe_file, replace_file_metadata},
    statistics::{without_loose_bounds, without_misleading},
    thrift::{cut_footer, drop_column_hints, list_loose_bounds},
};
use crate::store::OpenFile;

/// Bytes of the first read from the end of a file.
const TAIL_BYTES: u64 = 64 << 10;
/// Maximum bytes of a footer with its page index.
const FOOTER_BYTES_MAX: u64 = 256 << 20;
/// Memory for the footers of one source.
const CACHE_BYTES_MAX: usize = 64 << 20;
/// A full cache takes one of so many footers (bimodal insertion). Otherwise, each scan of a table that does not fit
/// would evict every footer just before it is needed.
const ADMISSION_PERIOD: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Footers(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    /// The footers, by [`compute_key`].
    footers: ByteLru<u128, Arc<ParquetMetaData>>,
    /// The number of footers that were offered to a full cache.
    surplus: usize,
}

pub(super) fn report_damage(name: &str, error: &ParquetError) -> MeshError {
    MeshError::source_refused(format!("`{name}` cannot be read as Parquet: {error}"))
}

impl Footers {
    /// Returns the repaired footer with its page index. Its columns have the names that `mapping` gives them.
    pub(crate) async fn fetch(&self, file: &OpenFile, mapping: Option<&Mapping>) -> Result<Arc<ParquetMetaData>> {
        let known = self.0.lock().footers.get(&compute_key(file, mapping)).cloned();
        match known {
            Some(footer) => Ok(footer),
            None => Ok(self.load(file, mapping, true).await?.0),
        }
    }

    /// The repaired footer, and the columns as the file states them. Unless it `needs_index`, that is read only if it costs
    /// no further read.
    pub(super) async fn load(
        &self,
        file: &OpenFile,
        mapping: Option<&Mapping>,
        needs_index: bool,
    ) -> Result<(Arc<ParquetMetaData>, Arc<SchemaDescriptor>)> {
        let name = &file.facts.name;
        let size = file.facts.bytes;
        let mut tail = file.read_range(size.saturating_sub(TAIL_BYTES)..size).await?;
        let mut policy = PageIndexPolicy::Optional;
        let mut is_complete = true;
        let stated = loop {
            let mut reader = ParquetMetaDataReader::new().with_page_index_policy(policy);
            match reader.try_parse_sized(&tail, size).and_then(|()| reader.finish()) {
                Ok(footer) => break footer,
                Err(ParquetError::NeedMoreData(_)) if !needs_index && is_complete => {
                    policy = PageIndexPolicy::Skip;
                    is_complete = false;
                }
                Err(ParquetError::NeedMoreData(bytes))
                    if bytes > tail.len() && bytes as u64 <= size.min(FOOTER_BYTES_MAX) =>
                {
                    tail = file.read_range(size - bytes as u64..size).await?;
                }
                Err(_) if policy != PageIndexPolicy::Skip => policy = PageIndexPolicy::Skip,
                Err(error) => break parse_without_hints(&tail).ok_or_else(|| report_damage(name, &error))?,
            }
        };
        let columns = stated.file_metadata().schema_descr_ptr();
        let are_loose = cut_footer(&tail).and_then(list_loose_bounds).unwrap_or_default();
        let footer = repair_footer(stated, mapping)
            .and_then(|footer| without_loose_bounds(footer, &are_loose))
            .and_then(|footer| without_misleading(Arc::new(footer)))
            .and_then(mark_julian)
            .map_err(|error| report_damage(name, &error))?;
        if is_complete {
            self.keep(compute_key(file, mapping), &footer);
        }
        Ok((footer, columns))
    }

    fn keep(&self, key: u128, footer: &Arc<ParquetMetaData>) {
        let size = footer.memory_size();
        let Cache { footers, surplus } = &mut *self.0.lock();
        if footers.bytes() + size > CACHE_BYTES_MAX {
            *surplus += 1;
            if size > CACHE_BYTES_MAX || !surplus.is_multiple_of(ADMISSION_PERIOD) {
                return;
            }
        }
        footers.put(key, footer.clone(), size);
        footers.shrink_to(CACHE_BYTES_MAX);
    }
}

fn compute_key(file: &OpenFile, mapping: Option<&Mapping>) -> u128 {
    file.facts.stamp ^ mapping.map_or(0, |mapping| mapping.digest)
}

fn parse_without_hints(tail: &[u8]) -> Option<ParquetMetaData> {
    ParquetMetaDataReader::decode_metadata(&drop_column_hints(cut_footer(tail)?)?).ok()
}

/// Counts the rows by the row groups, numbers the groups in their order, ignores a dictionary at offset 0, and changes
/// the types of [`repair_type`] and the names of `mapping`.
fn repair_footer(footer: ParquetMetaData, mapping: Option<&Mapping>) -> ParquetResult<ParquetMetaData> {
    let file = footer.file_metadata().clone();
    let groups = footer.row_groups();
    let rows = groups
        .iter()
        .try_fold(0_i64, |rows, group| if group.num_rows() < 0 { None } else { rows.checked_add(group.num_rows()) });
    let rows = rows.ok_or_else(|| ParquetError::General("a row group has a negative number of rows".into()))?;
    let has_zero =
        groups.iter().flat_map(|group| group.columns()).any(|chunk| chunk.dictionary_page_offset() == Some(0));
    let is_misread = |converted| matches!(converted, ConvertedType::INTERVAL | ConvertedType::ENUM);
    let has_misread = file.schema_descr().columns().iter().any(|column| is_misread(column.converted_type()));
    // Arrow's reader finds the position of a row by these numbers.
    let is_numbered = groups.iter().zip(0..=i16::MAX).all(|(group, number)| group.ordinal() == Some(number));
    let stated = file.schema_descr().root_schema_ptr();
    let mut root = if has_misread { repair_type(&stated)? } else { stated.clone() };
    if let Some(mapping) = mapping {
        root = mapping.rename_columns(&root)?;
    }
    let keeps_columns = Arc::ptr_eq(&root, &stated);
    if rows == file.num_rows() && !has_zero && is_numbered && keeps_columns {
        return Ok(footer);
    }
    let mut pairs = file.key_value_metadata().cloned();
    // Arrow's own description would not fit the changed columns.
    pairs.iter_mut().for_each(|pairs| pairs.retain(|pair| keeps_columns || pair.key != ARROW_SCHEMA_META_KEY));
    let file = describe_file(&file, rows, pairs, Arc::new(SchemaDescriptor::new(root)));
    let mut repaired = replace_file_metadata(footer, file).into_builder();
    let mut groups = repaired.take_row_groups();
    for chunk in groups
        .iter_mut()
        .flat_map(|group| group.columns_mut())
        .filter(|chunk| chunk.dictionary_page_offset() == Some(0))
    {
        *chunk = chunk.clone().into_builder().set_dictionary_page_offset(None).build()?;
    }
    if !is_numbered {
        for (group, number) in groups.iter_mut().zip(0..=i16::MAX) {
            *group = group.clone().into_builder().set_ordinal(number).build()?;
        }
    }
    Ok(repaired.set_row_groups(groups).build())
}

/// Arrow would drop the months of an interval, so it gets the bytes. And it would take the labels of an enum for bytes.
fn repair_type(node: &TypePtr) -> ParquetResult<TypePtr> {
    let info = node.get_basic_info();
    let leaf = |physical| {
        Type::primitive_type_builder(info.name(), physical).with_repetition(info.repetition()).with_id(read_id(node))
    };
    Ok(Arc::new(match (node.as_ref(), info.converted_type()) {
        (Type::GroupType { basic_info, fields }, _) => Type::GroupType {
            basic_info: basic_info.clone(),
            fields: fields.iter().map(repair_type).collect::<ParquetResult<_>>()?,
        },
        (_, ConvertedType::INTERVAL) => leaf(PhysicalType::FIXED_LEN_BYTE_ARRAY).with_length(12).build()?,
        (_, ConvertedType::ENUM) => leaf(PhysicalType::BYTE_ARRAY).with_converted_type(ConvertedType::UTF8).build()?,
        _ => return Ok(node.clone()),
    }))
}
