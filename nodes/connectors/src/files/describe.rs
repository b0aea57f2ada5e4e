//! Describes a table of files: columns, types, rows. Uses only what the files themselves contain.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef, TimeUnit};
use datafusion::{
    common::{Statistics, stats::Precision},
    datasource::physical_plan::parquet::{Int96Coercer, metadata::DFParquetMetadata},
};
use greylag_protocol::{ErrorCode, MeshError, Result, schema::RowGroups};
use parquet::{
    arrow::arrow_reader::ParquetRecordBatchReaderBuilder, errors::ParquetError, file::metadata::ParquetMetaData,
};

use super::{
    Settings, csv,
    dictionary::distinct,
    footprint::Footprint,
    layout::{FileFacts, Format, TableFiles, refused},
    ndjson, parts,
    rows::open,
    statistics::without_misleading,
    text_column::Sampled,
};

/// Description of one table.
pub(super) struct Described {
    pub(super) schema: SchemaRef,
    /// For each column of text files, whether its type was inferred from a sample.
    pub(super) sampled: Vec<bool>,
    /// Columns that cannot be read, with the name of their type.
    pub(super) unsupported: Vec<(String, String)>,
    pub(super) rows: RowCount,
    /// For Parquet files only.
    pub(super) footprint: Footprint,
    /// Of each Parquet file: rows, and estimates about its columns.
    pub(super) statistics: Vec<Statistics>,
    /// Estimated distinct texts of each column of Parquet files.
    pub(super) distinct: Vec<Option<u64>>,
    /// For Parquet files only.
    pub(super) row_groups: Option<RowGroups>,
}

impl Described {
    /// Of all files together; nothing is known of text files.
    pub(super) fn merged_statistics(&self) -> Statistics {
        let merged = Statistics::try_merge_iter(&self.statistics, &self.schema);
        merged.unwrap_or_else(|_| Statistics::new_unknown(&self.schema))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowCount {
    Exact(u64),
    Estimated(u64),
}

impl RowCount {
    pub(super) fn value(self) -> u64 {
        match self {
            Self::Exact(rows) | Self::Estimated(rows) => rows,
        }
    }
}

/// Reads footers, headers and samples. Blocks.
pub(super) fn describe(name: &str, table: &TableFiles, settings: &Settings) -> Result<Described> {
    let described = match table.format {
        Format::Parquet => parquet_files(name, &table.files, settings)?,
        Format::Csv => csv_files(name, &table.files, settings)?,
        Format::Ndjson => ndjson_files(name, &table.files, settings)?,
    };
    if described.schema.fields().is_empty() && described.unsupported.is_empty() {
        return Err(refused(format!("table `{name}` has no columns; declare them in option `types`")));
    }
    Ok(described)
}

fn parquet_files(name: &str, files: &[FileFacts], settings: &Settings) -> Result<Described> {
    let mut merged: Option<Vec<FieldRef>> = None;
    let (mut rows, mut footprint, mut footers) = (0, Footprint::default(), Vec::new());
    for file in files {
        let reader =
            ParquetRecordBatchReaderBuilder::try_new(open(&file.path)?).map_err(|error| damaged(file, error))?;
        rows += u64::try_from(reader.metadata().file_metadata().num_rows())
            .map_err(|_| refused(format!("`{}` reports a negative number of rows", file.name())))?;
        footprint.add(reader.metadata());
        footers.push(without_misleading(reader.metadata().clone()).map_err(|error| damaged(file, error))?);
        let columns = reader.metadata().file_metadata().schema_descr();
        let coerced = Int96Coercer::new(columns, reader.schema(), &TimeUnit::Microsecond).coerce();
        let schema = coerced.as_ref().unwrap_or(reader.schema());
        let fields: Vec<FieldRef> = schema.fields().iter().map(|field| Arc::new(plain(field))).collect();
        refuse_repeated(&fields, file)?;
        merged = Some(match merged {
            None => fields,
            Some(known) => merge(known, fields, file)?,
        });
    }
    if let Some(stray) = settings.types.of(name).map(|(column, _)| column).next() {
        let message = format!("option `types`: `{name}.{stray}` is in Parquet files, which declare their own types");
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    let schema = Arc::new(Schema::new(merged.unwrap_or_default()));
    let statistics = footers.iter().map(|footer| estimates(footer, &schema)).collect();
    // Files of one table mostly have the same texts.
    let values = |field: &FieldRef| {
        let counts = footers.iter().map(|footer| distinct(footer, field.name()));
        counts.collect::<Option<Vec<u64>>>()?.into_iter().max()
    };
    let distinct = schema.fields().iter().map(values).collect();
    let (sampled, unsupported) = Default::default();
    Ok(Described {
        schema,
        sampled,
        unsupported,
        rows: RowCount::Exact(rows),
        footprint,
        statistics,
        distinct,
        row_groups: Some(parts::row_groups(files, &footers)),
    })
}

/// What a footer says about its columns. These are estimates for the choice between plans: no result is taken from them.
fn estimates(footer: &ParquetMetaData, schema: &SchemaRef) -> Statistics {
    let known = DFParquetMetadata::statistics_from_parquet_metadata(footer, schema);
    let known = known.unwrap_or_else(|_| Statistics::new_unknown(schema));
    let rows = usize::try_from(footer.file_metadata().num_rows()).unwrap_or(0);
    Statistics { num_rows: Precision::Exact(rows), ..known.to_inexact() }
}

/// Rejects duplicate names: readers look columns up by name, and would read the first column for both.
fn refuse_repeated(fields: &[FieldRef], file: &FileFacts) -> Result<()> {
    let mut names = BTreeSet::new();
    match fields.iter().find(|field| !names.insert(field.name())) {
        None => Ok(()),
        Some(field) => Err(refused(format!("`{}` has the column `{}` twice", file.name(), field.name()))),
    }
}

pub(super) fn damaged(file: &FileFacts, error: ParquetError) -> MeshError {
    match error {
        ParquetError::External(inner) if inner.is::<std::io::Error>() => {
            MeshError::new(ErrorCode::SourceUnreachable, format!("`{}`: {inner}", file.name()))
        }
        error => refused(format!("`{}` cannot be read as Parquet: {error}", file.name())),
    }
}

/// The field as it is returned. View and dictionary types become plain ones, since they differ only in layout.
fn plain(field: &Field) -> Field {
    Field::new(field.name(), plain_type(field.data_type()), field.is_nullable())
}

fn plain_type(data_type: &DataType) -> DataType {
    let inner = |field: &FieldRef| Arc::new(plain(field));
    match data_type {
        DataType::Utf8View => DataType::Utf8,
        DataType::BinaryView => DataType::Binary,
        DataType::Dictionary(_, value) => plain_type(value),
        DataType::List(item) | DataType::ListView(item) => DataType::List(inner(item)),
        DataType::LargeList(item) | DataType::LargeListView(item) => DataType::LargeList(inner(item)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(inner(item), *size),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::Map(entries, sorted) => DataType::Map(inner(entries), *sorted),
        other => other.clone(),
    }
}

/// Merges the columns of all files by name. A column that a file lacks is NULL there.
fn merge(known: Vec<FieldRef>, more: Vec<FieldRef>, file: &FileFacts) -> Result<Vec<FieldRef>> {
    let mut merged = Vec::with_capacity(known.len());
    for field in &known {
        match more.iter().find(|other| other.name() == field.name()) {
            Some(other) if other.data_type() == field.data_type() => {
                let nullable = field.is_nullable() || other.is_nullable();
                merged.push(Arc::new(field.as_ref().clone().with_nullable(nullable)));
            }
            Some(other) => {
                return Err(refused(format!(
                    "column `{}` is `{}` in `{}` and `{}` in the files before it",
                    field.name(),
                    other.data_type(),
                    file.name(),
                    field.data_type()
                )));
            }
            None => merged.push(Arc::new(field.as_ref().clone().with_nullable(true))),
        }
    }
    for field in more {
        if known.iter().all(|other| other.name() != field.name()) {
            merged.push(Arc::new(field.as_ref().clone().with_nullable(true)));
        }
    }
    Ok(merged)
}

/// Columns of text files with their merged samples.
type SampledColumns = Vec<(String, Sampled)>;

fn csv_files(name: &str, files: &[FileFacts], settings: &Settings) -> Result<Described> {
    let mut columns = SampledColumns::new();
    let mut rows = 0;
    for (at, file) in files.iter().enumerate() {
        let sample = csv::sample(file, settings)?;
        rows += sample.rows;
        if at == 0 {
            columns = sample.columns;
            continue;
        }
        if !columns.iter().map(|(name, _)| name).eq(sample.columns.iter().map(|(name, _)| name)) {
            return Err(refused(format!("the columns of `{}` and `{}` differ", file.name(), files[0].name())));
        }
        for ((_, sampled), (_, more)) in columns.iter_mut().zip(&sample.columns) {
            sampled.merge(more);
        }
    }
    let names: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
    if let Some(stray) = settings.types.stray(name, &names) {
        let message = format!("option `types`: table `{name}` has no column `{stray}`");
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    Ok(text_table(name, columns, Vec::new(), rows, settings))
}

fn ndjson_files(name: &str, files: &[FileFacts], settings: &Settings) -> Result<Described> {
    let mut columns = SampledColumns::new();
    let mut nested: Vec<String> = Vec::new();
    let mut rows = 0;
    for file in files {
        let sample = ndjson::sample(file, settings)?;
        rows += sample.rows;
        for (key, more) in sample.columns {
            match columns.iter_mut().find(|(known, _)| *known == key) {
                Some((_, sampled)) => sampled.merge(&more),
                None => columns.push((key, more)),
            }
        }
        nested.extend(sample.nested);
    }
    nested.sort();
    nested.dedup();
    // Keys that do not occur in the samples can be declared.
    for (key, _) in settings.types.of(name) {
        if nested.iter().any(|known| known.eq_ignore_ascii_case(key)) {
            let message = format!("option `types`: `{name}.{key}` holds objects or lists");
            return Err(MeshError::new(ErrorCode::InvalidResource, message));
        }
        if !columns.iter().any(|(known, _)| known.eq_ignore_ascii_case(key)) {
            columns.push((key.to_owned(), Sampled::default()));
        }
    }
    columns.retain(|(key, _)| !nested.contains(key));
    Ok(text_table(name, columns, nested, rows, settings))
}

fn text_table(name: &str, columns: SampledColumns, nested: Vec<String>, rows: u64, settings: &Settings) -> Described {
    let names: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
    let declared: Vec<_> = names.iter().map(|column| declared_type(name, column, &names, settings)).collect();
    let fields = columns.iter().zip(&declared).map(|((column, sampled), declared)| {
        Field::new(column, declared.cloned().unwrap_or_else(|| sampled.data_type()), true)
    });
    Described {
        row_groups: None,
        schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())),
        sampled: declared.iter().map(Option::is_none).collect(),
        unsupported: nested.into_iter().map(|key| (key, "object or list".to_owned())).collect(),
        rows: RowCount::Estimated(rows),
        footprint: Footprint::default(),
        statistics: Vec::new(),
        distinct: Vec::new(),
    }
}

/// The declared type of a column. If two names differ only in case, each declaration applies to its exact name.
fn declared_type<'a>(table: &str, column: &str, columns: &[&str], settings: &'a Settings) -> Option<&'a DataType> {
    let is_own = settings.types.of(table).any(|(name, _)| name == column);
    let is_of_another = |name: &str| name.eq_ignore_ascii_case(column) && columns.contains(&name);
    match !is_own && settings.types.of(table).any(|(name, _)| is_of_another(name)) {
        true => None,
        false => settings.types.get(table, column),
    }
}
