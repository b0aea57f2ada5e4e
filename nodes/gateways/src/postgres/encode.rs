//! Values as PostgreSQL's clients get them, in text or binary format.

use arrow::{
    array::{Array, ArrayRef, AsArray},
    compute::cast,
    datatypes::{
        DataType, Field, FieldRef, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNanoType,
        IntervalUnit, TimeUnit,
    },
};
use bytes::{BufMut, BytesMut};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    duration::DAY_MICROS,
    infinity::Infinity,
    postgres::{self, ColumnType},
    text::{self, elements, json, moment_at, text_at},
};
use uuid::Uuid;

/// Days from 1970-01-01 to 2000-01-01, where PostgreSQL's binary dates begin.
const EPOCH_DAYS: i64 = 10_957;
/// The first byte of a binary `jsonb`.
const JSONB_VERSION: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Binary,
}

impl Format {
    /// From a format code of the protocol.
    pub(super) fn of(code: i16) -> Result<Self> {
        match code {
            0 => Ok(Self::Text),
            1 => Ok(Self::Binary),
            _ => Err(MeshError::malformed_frame(format!("`{code}` is not a format code"))),
        }
    }

    pub(super) fn code(self) -> i16 {
        i16::from(self == Self::Binary)
    }
}

/// A column of a result.
#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: ColumnType,
    field: FieldRef,
}

impl Column {
    pub(super) fn of(field: &FieldRef) -> Self {
        Self { name: field.name().clone(), kind: ColumnType::of(field), field: field.clone() }
    }
}

/// Appends the number of values in a row, and each with its length.
pub(super) fn fields(
    columns: &[Column],
    values: &[ArrayRef],
    row: usize,
    format: impl Fn(usize) -> Format,
    out: &mut BytesMut,
) -> Result<()> {
    out.put_i16(i16::try_from(columns.len()).map_err(|_| too_large("a row with more than 32,767 columns"))?);
    for (at, (column, array)) in columns.iter().zip(values).enumerate() {
        if is_null(array, row) {
            out.put_i32(-1);
            continue;
        }
        sized(out, |out| match format(at) {
            Format::Text => text(column, array, row, out),
            Format::Binary => binary(column.kind, &column.field, array, row, out),
        })?;
    }
    Ok(())
}

/// Also for columns in which everything is NULL.
pub(super) fn is_null(array: &ArrayRef, row: usize) -> bool {
    array.is_null(row) || *array.data_type() == DataType::Null
}

/// Appends what `write` does, with its length before it.
fn sized(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut) -> Result<()>) -> Result<()> {
    let begin = out.len();
    out.put_i32(0);
    write(out)?;
    let length = i32::try_from(out.len() - begin - 4).map_err(|_| too_large("a value of more than 2 GiB"))?;
    out[begin..begin + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn too_large(what: &str) -> MeshError {
    MeshError::new(ErrorCode::FrameTooLarge, format!("{what} cannot be sent"))
}

/// Appends a value that is not NULL as text.
pub(super) fn text(column: &Column, array: &ArrayRef, row: usize, out: &mut impl std::fmt::Write) -> Result<()> {
    if column.kind.of == &postgres::JSON && text_at(array, row).is_none() {
        let json = json::value(array, row, &column.field)?;
        return out.write_str(&json).map_err(|_| MeshError::internal("a JSON value could not be written"));
    }
    text::write(out, array, row)
}

/// Appends a value that is not NULL in the binary format of its type.
fn binary(kind: ColumnType, field: &Field, array: &ArrayRef, row: usize, out: &mut BytesMut) -> Result<()> {
    if kind.is_array {
        return list(kind, &elements(array, row)?, out);
    }
    // Small integers and other representations of a type become the usual one.
    let one = |to: DataType| {
        let value = if array.data_type() == &to { Ok(array.slice(row, 1)) } else { cast(&array.slice(row, 1), &to) };
        value.map_err(|e| MeshError::internal(format!("a value cannot be converted: {e}")))
    };
    match kind.of.name {
        "bool" => out.put_u8(u8::from(array.as_boolean().value(row))),
        "int2" => out.put_i16(one(DataType::Int16)?.as_primitive::<Int16Type>().value(0)),
        "int4" => out.put_i32(one(DataType::Int32)?.as_primitive::<Int32Type>().value(0)),
        "int8" => out.put_i64(one(DataType::Int64)?.as_primitive::<Int64Type>().value(0)),
        "float4" => out.put_f32(one(DataType::Float32)?.as_primitive::<Float32Type>().value(0)),
        "float8" => out.put_f64(one(DataType::Float64)?.as_primitive::<Float64Type>().value(0)),
        "numeric" => numeric(&text::written(array, row)?, out),
        "bytea" => out.put_slice(one(DataType::Binary)?.as_binary::<i32>().value(0)),
        "date" | "timestamp" | "timestamptz" => {
            let date = one(if kind.of.name == "date" { DataType::Date32 } else { array.data_type().clone() })?;
            let Some(moment) = moment_at(&date, 0) else { return Err(too_large("a date out of range")) };
            let days = moment.day - EPOCH_DAYS;
            match (Infinity::find(&date, 0), i32::try_from(days)) {
                (Some(infinity), _) if kind.of.name == "date" => out.put_i32(infinity.choose(i32::MIN, i32::MAX)),
                (Some(infinity), _) => out.put_i64(infinity.choose(i64::MIN, i64::MAX)),
                (None, Ok(days)) if kind.of.name == "date" => out.put_i32(days),
                _ => out.put_i64(days * DAY_MICROS + moment.nanos / 1_000),
            }
        }
        "time" => {
            let time = one(DataType::Time64(TimeUnit::Nanosecond))?;
            out.put_i64(moment_at(&time, 0).map_or(0, |moment| moment.nanos / 1_000));
        }
        "interval" => {
            let micros = matches!(array.data_type(), DataType::Duration(_));
            let value = if micros { one(DataType::Duration(TimeUnit::Nanosecond))? } else { array.slice(row, 1) };
            let value = cast(&value, &DataType::Interval(IntervalUnit::MonthDayNano))
                .map_err(|e| MeshError::internal(format!("an interval cannot be converted: {e}")))?;
            let value = value.as_primitive::<IntervalMonthDayNanoType>().value(0);
            out.put_i64(value.nanoseconds / 1_000);
            out.put_i32(value.days);
            out.put_i32(value.months);
        }
        "uuid" => {
            let text = text::written(array, row)?;
            let id = Uuid::try_parse(&text).map_err(|_| MeshError::internal("a text is not a uuid"))?;
            out.put_slice(id.as_bytes());
        }
        "jsonb" => {
            out.put_u8(JSONB_VERSION);
            out.put_slice(text::written(array, row)?.as_bytes());
        }
        "json" if text_at(array, row).is_none() => out.put_slice(json::value(array, row, field)?.as_bytes()),
        _ => out.put_slice(text::written(array, row)?.as_bytes()),
    }
    Ok(())
}

/// An array: its dimensions, and its elements in one sequence.
fn list(kind: ColumnType, values: &ArrayRef, out: &mut BytesMut) -> Result<()> {
    let (mut sizes, mut values) = (vec![values.len()], values.clone());
    while matches!(values.data_type(), DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..)) {
        let inner = (0..values.len()).filter(|row| values.is_valid(*row)).map(|row| elements(&values, row));
        let inner = inner.collect::<Result<Vec<_>>>()?;
        let size = inner.first().map_or(0, |list| list.len());
        if inner.len() != values.len() || inner.iter().any(|list| list.len() != size) {
            let message = "lists of different lengths within a list have no binary format: request text";
            return Err(MeshError::unsupported(message));
        }
        sizes.push(size);
        let all: Vec<&dyn Array> = inner.iter().map(|list| list.as_ref()).collect();
        if all.is_empty() {
            break;
        }
        values = arrow::compute::concat(&all)
            .map_err(|e| MeshError::internal(format!("a list of lists cannot be joined: {e}")))?;
    }
    let is_empty = sizes.contains(&0);
    out.put_i32(if is_empty { 0 } else { i32::try_from(sizes.len()).unwrap_or(i32::MAX) });
    out.put_i32(i32::from(values.null_count() > 0));
    out.put_u32(kind.of.oid);
    if is_empty {
        return Ok(());
    }
    for size in sizes {
        out.put_i32(i32::try_from(size).map_err(|_| too_large("a list of more than 2^31 elements"))?);
        out.put_i32(1);
    }
    let field = Field::new("item", values.data_type().clone(), true);
    for row in 0..values.len() {
        if values.is_null(row) {
            out.put_i32(-1);
        } else {
            sized(out, |out| binary(ColumnType { is_array: false, ..kind }, &field, &values, row, out))?;
        }
    }
    Ok(())
}

/// A decimal number in PostgreSQL's form: groups of four digits, the weight of the first, and the scale.
fn numeric(number: &str, out: &mut BytesMut) {
    let (sign, digits) = number.strip_prefix('-').map_or((0, number), |digits| (0x4000, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let before = "0".repeat((4 - whole.len() % 4) % 4);
    let after = "0".repeat((4 - fraction.len() % 4) % 4);
    let all = format!("{before}{whole}{fraction}{after}");
    let groups: Vec<i16> = all
        .as_bytes()
        .chunks(4)
        .map(|group| group.iter().fold(0, |sum, digit| sum * 10 + i16::from(digit - b'0')))
        .collect();
    let zeros = groups.iter().take_while(|group| **group == 0).count();
    let significant = groups.len() - groups.iter().rev().take_while(|group| **group == 0).count();
    let groups = groups.get(zeros..significant).unwrap_or_default();
    let weight = ((before.len() + whole.len()) / 4) as i64 - 1 - zeros as i64;
    out.put_i16(groups.len() as i16);
    out.put_i16(if groups.is_empty() { 0 } else { weight as i16 });
    out.put_i16(sign);
    out.put_i16(fraction.len() as i16);
    groups.iter().for_each(|group| out.put_i16(*group));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(number: &str) -> Vec<i16> {
        let mut out = BytesMut::new();
        numeric(number, &mut out);
        out.chunks(2).map(|pair| i16::from_be_bytes([pair[0], pair[1]])).collect()
    }

    #[test]
    fn numbers_are_written_in_groups_of_four_digits() {
        assert_eq!(groups("0.00"), [0, 0, 0, 2]);
        assert_eq!(groups("12345.678"), [3, 1, 0, 3, 1, 2345, 6780]);
        assert_eq!(groups("-0.00012"), [2, -1, 0x4000, 5, 1, 2000]);
        assert_eq!(groups("10000"), [1, 1, 0, 0, 1]);
        assert_eq!(groups("20000.0"), [1, 1, 0, 1, 2]);
    }
}
