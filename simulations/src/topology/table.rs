//! A table of a simulated source, and its generated rows. They depend only on the declaration and on how often the
//! table has changed, not on the seed.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context, bail, ensure};
use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch, StringArray, new_null_array},
    compute::{CastOptions, cast, cast_with_options},
    datatypes::{DataType, Field, Schema},
    error::ArrowError,
};
use greylag_protocol::{
    name::{self, TableName, quote_identifier},
    schema::WireSchema,
};
use greylag_server::cases::parse_field;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::document::TableEntry;

const ROWS_DEFAULT: usize = 1_000;
/// Rows times columns.
const CELLS_MAX: usize = 10_000_000;
/// Generated numbers are at most this, so that they meet the keys of small tables in joins.
const DISTINCT_VALUES: u64 = 100;
const NULL_ONE_IN: u64 = 17;
const CHANGED_ONE_IN: u64 = 10;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Table {
    pub name: TableName,
    pub columns: WireSchema,
    pub rows: usize,
    pub key: Option<String>,
    values: BTreeMap<String, Vec<String>>,
}

impl Table {
    pub(super) fn read(name: &str, entry: &TableEntry) -> anyhow::Result<Self> {
        let parts: Vec<String> = name::read(name).unwrap_or_default().into_iter().map(|part| part.text).collect();
        let Ok([source, schema, table]) = <[String; 3]>::try_from(parts) else {
            bail!("`{name}` is not a name of the form source.schema.table")
        };
        let read_column = |(name, words): (&String, &serde_json::Value)| {
            let words = words.as_str().with_context(|| format!("column `{name}` needs a type"))?;
            let field = parse_field(name, words).or_else(|error| parse_arrow_field(name, words).ok_or(error))?;
            let is_nullable = field.is_nullable() && entry.key.as_ref() != Some(name);
            let has_values = !generate_values(field.data_type(), &[Some(1)]).is_nullable();
            anyhow::Ok(field.with_nullable(is_nullable || !has_values))
        };
        let columns = Schema::new(entry.columns.iter().map(read_column).collect::<Result<Vec<_>, _>>()?);
        let rows = entry.rows.unwrap_or(ROWS_DEFAULT);
        ensure!(!entry.columns.is_empty(), "`columns` is empty");
        ensure!(rows.saturating_mul(entry.columns.len()) <= CELLS_MAX, "`rows` times columns is over {CELLS_MAX}");
        let find_type = |name: &str| {
            columns
                .field_with_name(name)
                .ok()
                .map(Field::data_type)
                .with_context(|| format!("there is no column `{name}`"))
        };
        if let Some(key) = &entry.key {
            let is_integer = matches!(find_type(key)?, DataType::Int32 | DataType::Int64);
            ensure!(is_integer && !entry.values.contains_key(key), "the `key` must be an integer without `values`");
        }
        for (name, values) in &entry.values {
            ensure!(!values.is_empty(), "`values` of `{name}` is empty");
            let strict = CastOptions { safe: false, ..CastOptions::default() };
            cast_with_options(&StringArray::from(values.clone()), find_type(name)?, &strict)
                .with_context(|| format!("`values` of `{name}`"))?;
        }
        let name = TableName { source, schema, table };
        Ok(Self { name, columns: columns.into(), rows, key: entry.key.clone(), values: entry.values.clone() })
    }

    pub fn quote_name(&self) -> String {
        let TableName { source, schema, table } = &self.name;
        [source, schema, table].map(|part| quote_identifier(part)).join(".")
    }

    /// Each change gives other values to rows all over the table, so that a mix of two versions equals neither.
    pub fn generate_rows(&self, changes: usize) -> Result<RecordBatch, ArrowError> {
        let generate_column = |field: &Arc<Field>| {
            if self.key.as_ref() == Some(field.name()) {
                return cast(&Int64Array::from_iter_values(1..=self.rows as i64), field.data_type());
            }
            let column = xxh3_64(self.name.column(field.name()).as_bytes());
            let draw = |row: u64| {
                let version = if row.is_multiple_of(CHANGED_ONE_IN) { changes as u64 } else { 0 };
                let number = xxh3_64([column, row, version].map(u64::to_le_bytes).as_flattened());
                (!field.is_nullable() || !number.is_multiple_of(NULL_ONE_IN)).then_some(number >> 8)
            };
            let numbers: Vec<Option<u64>> = (0..self.rows as u64).map(draw).collect();
            let Some(values) = self.values.get(field.name()) else {
                return Ok(generate_values(field.data_type(), &numbers));
            };
            let chosen = numbers.iter().map(|number| number.map(|number| &values[number as usize % values.len()]));
            cast(&StringArray::from_iter(chosen), field.data_type())
        };
        let columns = self.columns.0.fields().iter().map(generate_column).collect::<Result<_, _>>()?;
        RecordBatch::try_new(self.columns.0.clone(), columns)
    }
}

/// A type as `system.columns` shows it.
fn parse_arrow_field(name: &str, words: &str) -> Option<Field> {
    let required = words.strip_suffix(" not null");
    Some(Field::new(name, required.unwrap_or(words).parse().ok()?, required.is_none()))
}

/// All NULL for types that cannot be made from text, such as maps.
fn generate_values(data_type: &DataType, numbers: &[Option<u64>]) -> ArrayRef {
    let spell = |number: u64| match data_type {
        DataType::Boolean => number.is_multiple_of(2).to_string(),
        DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => {
            format!("2026-{:02}-{:02}", 1 + number % 12, 1 + number % 28)
        }
        DataType::Time32(_) | DataType::Time64(_) => format!("{:02}:{:02}:00", number % 24, number % 60),
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
            let digits = (i16::from(*precision) - i16::from(*scale)).clamp(0, 3);
            format!("{}.25", number % 10u64.pow(digits as u32))
        }
        _ => number.to_string(),
    };
    let texts = StringArray::from_iter(numbers.iter().map(|number| number.map(|n| spell(1 + n % DISTINCT_VALUES))));
    cast(&texts, data_type).unwrap_or_else(|_| new_null_array(data_type, numbers.len()))
}
