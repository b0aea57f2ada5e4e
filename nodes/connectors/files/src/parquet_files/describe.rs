//! Describes a table of Parquet files from their footers: columns, types, rows.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    common::{ColumnStatistics, ScalarValue, Statistics, stats::Precision},
    datasource::physical_plan::parquet::metadata::DFParquetMetadata,
};
use greylag_connectors_base::{conversion::simplify_field, names::match_names};
use greylag_engine::find_range;
use greylag_protocol::{MeshError, Result, schema::RowGroups};
use parquet::{arrow::arrow_reader::statistics::StatisticsConverter, file::metadata::ParquetMetaData};
use xxhash_rust::xxh3::Xxh3;

use super::{
    ListedFiles, ParquetTable,
    columns::{FileColumns, read_columns},
    dictionary::distinct,
    sample::Sample,
    statistics::read_extremes,
};
use crate::{
    Context,
    conform::{ANY_ZONE, list_spellings, unite_names, unite_types},
    extremes::Extremes,
    footprint::{Bytes, Footprint},
    layout::Member,
    partitions::{Partitions, parse_path},
    table::{Meaning, Table},
    text::type_texts,
};

/// What is kept of a footer.
#[derive(Debug)]
pub(crate) struct Summary {
    pub columns: Arc<FileColumns>,
    rows: u64,
    groups: u64,
    /// A digest of positions, sizes and statistics. Copies of the file have the same digest.
    pub digest: u128,
    /// By column.
    footprint: Vec<Bytes>,
    /// Columns that have only the value that the path gives them.
    repeated: Vec<String>,
    /// By column, with the number of different texts. Kept for a part of the files only.
    estimates: Option<Vec<(ColumnStatistics, Option<u64>)>>,
    /// The extremes of the columns, by name. They are kept for the same files as the estimates.
    extremes: BTreeMap<String, Extremes>,
}

impl Summary {
    /// Returns whether the file has values of its own for the key of a partition.
    fn stores_key(&self, key: &str) -> bool {
        self.columns.names.iter().any(|name| name.eq_ignore_ascii_case(key))
            && !self.repeated.iter().any(|name| name == key)
    }
}

/// Blocks.
pub(crate) fn summarise(context: &Context, file: &Member, keeps_estimates: bool) -> Result<Summary> {
    let open = context.store.open(&file.facts)?;
    let name = &file.facts.name;
    let (footer, stated) = open.block_on(context.footers.load(&open, None, false))?;
    let (read, columns) = read_columns(name, &footer, &stated)?;
    let mut footprint = Footprint::default();
    let mut hasher = Xxh3::new();
    footprint.add(&footer);
    hasher.update(&file.facts.bytes.to_le_bytes());
    for chunk in footer.row_groups().iter().flat_map(|group| group.columns()) {
        hasher.update(
            [chunk.num_values(), chunk.data_page_offset(), chunk.compressed_size()]
                .map(i64::to_le_bytes)
                .as_flattened(),
        );
        let bounds = chunk.statistics().into_iter().flat_map(|known| [known.min_bytes_opt(), known.max_bytes_opt()]);
        bounds.flatten().for_each(|bound| hasher.update(bound));
    }
    let estimate = || {
        let known = DFParquetMetadata::statistics_from_parquet_metadata(&footer, &columns.schema).ok()?.to_inexact();
        Some(
            known.column_statistics.into_iter().zip(columns.names.iter().map(|name| distinct(&footer, name))).collect(),
        )
    };
    let repeated = parse_path(&file.path)
        .into_iter()
        .filter(|(key, value)| has_only(&footer, &read, key, value.as_deref()) == Some(true));
    Ok(Summary {
        rows: footer.file_metadata().num_rows().unsigned_abs(),
        groups: footer.num_row_groups() as u64,
        digest: hasher.digest128(),
        footprint: columns.names.iter().map(|name| footprint.of([name.as_str()].into_iter())).collect(),
        repeated: repeated.map(|(key, _)| key).collect(),
        estimates: keeps_estimates.then(estimate).flatten(),
        extremes: if keeps_estimates { read_extremes(&footer, &read, &columns.schema) } else { BTreeMap::new() },
        columns: Arc::new(columns),
    })
}

/// Whether the statistics show that all rows have this value in a column.
fn has_only(footer: &ParquetMetaData, schema: &Schema, column: &str, value: Option<&str>) -> Option<bool> {
    let converter = StatisticsConverter::try_new(column, schema, footer.file_metadata().schema_descr()).ok()?;
    let groups = footer.row_groups();
    let converter = converter.with_missing_null_counts_as_zero(false);
    let nulls = converter.row_group_null_counts(groups).ok()?;
    let Some(value) = value else {
        return Some(nulls.iter().zip(groups).all(|(nulls, group)| nulls == Some(group.num_rows().unsigned_abs())));
    };
    let is_value = |bounds: Arc<dyn arrow::array::Array>| {
        let value = ScalarValue::try_from_string(value.to_owned(), bounds.data_type()).ok();
        value.is_some() && (0..bounds.len()).all(|at| ScalarValue::try_from_array(&bounds, at).ok() == value)
    };
    let least = converter.row_group_mins(groups).ok()?;
    let greatest = converter.row_group_maxes(groups).ok()?;
    Some(nulls.iter().all(|nulls| nulls == Some(0)) && is_value(least) && is_value(greatest))
}

/// The files whose footers have been read.
type Files<'a> = [(&'a Member, &'a Summary)];

/// The columns of all files by name. A column that a file lacks is NULL there.
fn unite_columns(files: &Files<'_>, names: &[String]) -> Result<(Vec<Field>, Vec<Meaning>)> {
    let mut columns: Vec<_> = names.iter().map(|name| (Field::new(name, DataType::Null, false), None)).collect();
    for (file, summary) in files.chunk_by(|a, b| Arc::ptr_eq(&a.1.columns, &b.1.columns)).map(|alike| &alike[0]) {
        for ((field, meaning), place) in columns.iter_mut().zip(match_names(names, &summary.columns.names[..])) {
            let Some(at) = place else {
                field.set_nullable(true);
                continue;
            };
            let own = summary.columns.schema.field(at);
            let own_meaning = &summary.columns.meanings[at];
            let Some(united) = unite_types(field.data_type(), own.data_type()) else {
                let name = field.name();
                let there = own.data_type();
                let before = field.data_type();
                return Err(MeshError::source_refused(format!(
                    "column `{name}` is `{there}` in `{}` and `{before}` before",
                    file.facts.name
                )));
            };
            if !own.data_type().is_null() {
                *meaning = Some(if meaning.as_ref().is_none_or(|known| known == own_meaning) {
                    own_meaning.clone()
                } else {
                    Meaning::Plain
                });
            }
            *field = Field::new(field.name(), united, field.is_nullable() || own.is_nullable());
        }
    }
    Ok(columns.into_iter().map(|(field, meaning)| (settle_zones(&field), meaning.unwrap_or_default())).unzip())
}

/// Makes local times of the `INT96` values that no other file has shown to be instants.
fn settle_zones(field: &Field) -> Field {
    simplify_field(field, &mut |data_type| match data_type {
        DataType::Timestamp(unit, Some(zone)) if **zone == *ANY_ZONE => Some(DataType::Timestamp(*unit, None)),
        _ => None,
    })
}

/// A file of `all` has no summary if it is not in the sample. It is then assumed to be like those that are.
pub(crate) fn build_table(context: &Arc<Context>, name: &str, all: &[(Member, Option<Arc<Summary>>)]) -> Result<Table> {
    let files: Vec<_> = all.iter().filter_map(|(file, summary)| Some((file, summary.as_deref()?))).collect();
    let files = files.as_slice();
    let types = &context.settings.types;
    let names = unite_names(files.iter().map(|(_, summary)| &summary.columns.names[..]));
    let (mut fields, meanings) = unite_columns(files, &names)?;
    let mut sample = None;
    if files.len() < all.len() {
        fields.iter_mut().for_each(|field| field.set_nullable(true));
        let stamps = files.iter().map(|(file, _)| file.facts.stamp).collect();
        sample = Some(Arc::new(Sample::new(&fields, &meanings, stamps)));
    }
    let stores = |summary: &Option<Arc<Summary>>, key: &str| match summary {
        Some(summary) => summary.stores_key(key),
        None => files.iter().any(|(_, sampled)| sampled.stores_key(key)),
    };
    let partitions =
        Partitions::of_paths(name, all, &mut fields, stores, |key, texts| type_texts(texts, types.get(name, key)))?;
    if let Some(stray) =
        types.stray(name, &fields[names.len()..].iter().map(|key| key.name().as_str()).collect::<Vec<_>>())
    {
        let message = format!("option `types`: `{name}.{stray}` is in Parquet files, which declare their own types");
        return Err(MeshError::invalid_resource(message));
    }
    let schema = Arc::new(Schema::new(fields));
    let bytes: u64 = all.iter().map(|(file, _)| file.facts.bytes).sum();
    let sampled_bytes: u64 = files.iter().map(|(file, _)| file.facts.bytes).sum();
    let extrapolate = |count: u64| (u128::from(count) * u128::from(bytes) / u128::from(sampled_bytes.max(1))) as u64;
    let mut footprint = Footprint::default();
    let mut hasher = Xxh3::new();
    for (_, summary) in files {
        hasher.update(&summary.digest.to_le_bytes());
        summary.columns.names.iter().zip(&summary.footprint).for_each(|(name, bytes)| footprint.widen(name, *bytes));
    }
    let statistics = merge_estimates(files, &schema);
    let facts = all.iter().map(|(file, summary)| (file.facts.clone(), summary.as_ref().map(|summary| summary.rows)));
    let mut spellings = list_spellings(&names, files.iter().map(|(_, summary)| &summary.columns.names[..]));
    spellings.extend_from_slice(&partitions.spellings);
    let listed = ListedFiles { files: facts.collect(), partitions };
    let provider = ParquetTable::of_folder(context, &schema, listed, statistics.clone(), footprint.clone());
    let provider = ParquetTable { sample, ..provider };
    let mut table = Table::new(Arc::new(provider), &schema, &meanings).with_spellings(spellings);
    for (native, column) in table.native.iter_mut().zip(&statistics.column_statistics) {
        native.range = find_range(column);
        native.distinct = column.distinct_count.get_value().map(|texts| *texts as u64);
        native.nulls = column.null_count.get_value().map(|nulls| *nulls as u64);
    }
    Ok(Table {
        rows: Some(extrapolate(files.iter().map(|(_, summary)| summary.rows).sum())),
        bytes,
        row_groups: Some(RowGroups {
            count: extrapolate(files.iter().map(|(_, summary)| summary.groups).sum()),
            digest: hasher.digest128(),
        }),
        footprint: Some(footprint),
        extremes: if files.len() == all.len() { merge_extremes(files, &schema) } else { BTreeMap::new() },
        ..table
    })
}

/// Returns the extremes of the columns for which each file has them, in the table's type.
fn merge_extremes(files: &Files<'_>, schema: &Schema) -> BTreeMap<String, Extremes> {
    let merge = |field: &Field| {
        let of_files = files.iter().map(|(_, summary)| {
            summary.extremes.get(field.name()).filter(|known| known.least.data_type() == *field.data_type()).cloned()
        });
        of_files.collect::<Option<Vec<_>>>()?.into_iter().reduce(Extremes::unite)
    };
    schema.fields().iter().filter_map(|field| Some((field.name().clone(), merge(field)?))).collect()
}

/// Returns estimates for the choice between plans: no result is taken from them. Different values are counted only for
/// texts, which the files of one table mostly share.
fn merge_estimates(files: &Files<'_>, schema: &SchemaRef) -> Statistics {
    let mut distinct = vec![Some(0); schema.fields().len()];
    let of_files = files.iter().filter_map(|(_, summary)| {
        let estimates = summary.estimates.as_ref()?;
        let own = &summary.columns.schema;
        let mut known = Statistics::new_unknown(schema).with_num_rows(Precision::Inexact(summary.rows as usize));
        for (at, field) in schema.fields().iter().enumerate() {
            let column = own.column_with_name(field.name()).filter(|(_, own)| own.data_type() == field.data_type());
            let (statistics, texts) =
                column.map_or((ColumnStatistics::new_unknown(), None), |(at, _)| estimates[at].clone());
            known.column_statistics[at] = statistics;
            distinct[at] = distinct[at].zip(texts).map(|(most, own)| own.max(most));
        }
        Some(known)
    });
    let mut merged = Statistics::try_merge_iter(&of_files.collect::<Vec<_>>(), schema)
        .unwrap_or_else(|_| Statistics::new_unknown(schema));
    for (column, texts) in merged.column_statistics.iter_mut().zip(distinct) {
        let texts = texts.filter(|texts| *texts > 0);
        column.distinct_count = texts.map_or(Precision::Absent, |texts| Precision::Inexact(texts as usize));
    }
    merged
}
