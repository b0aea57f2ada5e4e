//! The rows of a result in a notation that all servers share: a number counts by its value, JSON by its content, and a
//! timestamp with a time zone as the time in UTC.

use std::{cmp::Ordering, fmt};

use anyhow::ensure;
use arrow::{
    array::{Array, ArrayRef},
    compute::cast,
    datatypes::{DataType, Field},
};
use futures::{Stream, TryStreamExt};
use greylag_protocol::text::{json, written};
use serde_json::Value;

/// Bytes of one result in memory.
pub const RESULT_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Clone)]
pub enum Cell {
    Null,
    /// In decimal digits, without zeros at the end of its fraction.
    Number(String),
    Float(f64),
    Text(String),
}

impl Cell {
    pub fn read_number(digits: &str) -> Self {
        let trimmed = if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits };
        if digits.contains(['e', 'E', 'N', 'I']) { Self::read_float(digits) } else { Self::Number(trimmed.to_owned()) }
    }

    /// Servers and protocols differ in whether they say that a text is JSON.
    pub fn read_text(text: String) -> Self {
        if text.starts_with(['{', '[']) { Self::read_json(&text) } else { Self::Text(text) }
    }

    pub fn read_float(text: &str) -> Self {
        text.parse().map_or_else(|_| Self::Text(text.to_owned()), |number: f64| Self::Float(number + 0.0))
    }

    /// An array or object is written in one way. A number is one, and anything else its text.
    pub fn read_json(text: &str) -> Self {
        match serde_json::from_str::<Value>(text) {
            Ok(Value::Number(_)) => Self::read_number(text.trim()),
            Ok(value) => Self::Text(normalize(value).to_string()),
            Err(_) => Self::Text(text.to_owned()),
        }
    }

    pub fn find_float(&self) -> Option<f64> {
        match self {
            Self::Float(number) => Some(*number),
            Self::Number(digits) => digits.parse().ok(),
            Self::Null | Self::Text(_) => None,
        }
    }

    /// Any total order. With `as_float`, numbers are ordered by their values; without, they equal their texts.
    pub fn compare(&self, other: &Self, as_float: bool) -> Ordering {
        let [(kind, number, text), (other_kind, other_number, other_text)] = [self, other].map(|cell| match cell {
            Self::Null => (0, 0.0, ""),
            Self::Number(digits) if !as_float => (3, 0.0, digits.as_str()),
            Self::Number(_) | Self::Float(_) => (2, cell.find_float().unwrap_or(f64::NAN), ""),
            Self::Text(text) => (3, 0.0, text.as_str()),
        });
        (kind, text).cmp(&(other_kind, other_text)).then(number.total_cmp(&other_number))
    }
}

/// Sorts keys, and writes `1.0` as `1`.
fn normalize(value: Value) -> Value {
    match value {
        Value::Array(elements) => elements.into_iter().map(normalize).collect(),
        Value::Object(members) => {
            let mut members: Vec<_> = members.into_iter().map(|(key, value)| (key, normalize(value))).collect();
            members.sort_by(|one, other| one.0.cmp(&other.0));
            members.into_iter().collect()
        }
        Value::Number(number) => match number.as_f64() {
            Some(whole) if number.is_f64() && whole.fract() == 0.0 && whole.abs() < 1e15 => (whole as i64).into(),
            _ => number.into(),
        },
        other => other,
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Number(digits) => f.write_str(digits),
            Self::Float(number) => write!(f, "{number}"),
            Self::Text(text) => write!(f, "'{text:.80}'"),
        }
    }
}

pub struct Rows {
    pub rows: Vec<Vec<Cell>>,
    rows_max: usize,
    bytes: usize,
}

impl Rows {
    pub fn new(rows_max: usize) -> Self {
        Self { rows: Vec::new(), rows_max, bytes: 0 }
    }

    pub fn add_row(&mut self, row: Vec<Cell>) -> anyhow::Result<()> {
        let weigh = |cell: &Cell| match cell {
            Cell::Number(text) | Cell::Text(text) => size_of::<Cell>() + text.len(),
            Cell::Null | Cell::Float(_) => size_of::<Cell>(),
        };
        self.bytes += size_of::<Vec<Cell>>() + row.iter().map(weigh).sum::<usize>();
        ensure!(self.rows.len() < self.rows_max, "the result has more rows than --max-rows");
        ensure!(self.bytes <= RESULT_BYTES_MAX, "the result has more than {RESULT_BYTES_MAX} bytes");
        self.rows.push(row);
        Ok(())
    }

    pub async fn add_batches<E: std::error::Error + Send + Sync + 'static>(
        &mut self,
        mut batches: impl Stream<Item = Result<arrow::array::RecordBatch, E>> + Unpin,
    ) -> anyhow::Result<()> {
        while let Some(batch) = batches.try_next().await? {
            let columns = batch.columns().iter().map(simplify).collect::<anyhow::Result<Vec<_>>>()?;
            for row in 0..batch.num_rows() {
                let cells = columns.iter().zip(batch.schema_ref().fields());
                self.add_row(cells.map(|(column, field)| read_cell(column, field, row)).collect::<Result<_, _>>()?)?;
            }
        }
        Ok(())
    }
}

fn simplify(column: &ArrayRef) -> anyhow::Result<ArrayRef> {
    Ok(match column.data_type() {
        DataType::Dictionary(_, values) => simplify(&cast(column, values)?)?,
        DataType::Timestamp(unit, Some(_)) => {
            cast(&cast(column, &DataType::Int64)?, &DataType::Timestamp(*unit, None))?
        }
        _ => column.clone(),
    })
}

fn read_cell(column: &ArrayRef, field: &Field, row: usize) -> greylag_protocol::Result<Cell> {
    Ok(match column.data_type() {
        of if of.is_null() || column.is_null(row) => Cell::Null,
        of if of.is_nested() || json::is_marked(field) || *of == DataType::Boolean => {
            Cell::read_json(&json::value(column, row, field)?)
        }
        of if of.is_floating() => Cell::read_float(&written(column, row)?),
        of if of.is_numeric() => Cell::read_number(&written(column, row)?),
        _ => Cell::read_text(written(column, row)?),
    })
}
