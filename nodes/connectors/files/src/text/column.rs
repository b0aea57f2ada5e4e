//! Converts values written as text to Arrow values, exactly or not at all.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, BinaryBuilder, BooleanBuilder, Decimal128Builder, PrimitiveBuilder, StringBuilder},
    datatypes::{
        DataType, Date32Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNano,
        IntervalMonthDayNanoType, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType, TimestampNanosecondType,
    },
};
use greylag_connectors_base::exact;

use super::{
    Kind, NO_RESULT, Value,
    missing::is_missing,
    number::{comes_back, decimal, double, exact_double, parsed, single, strip_plus},
    spelling::{Marks, Spelling, respell_clock, respell_moment, respell_number},
};
use crate::table::Meaning;

/// What a column is read as.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub data_type: DataType,
    pub spelling: Spelling,
    pub meaning: Meaning,
    /// A text that an inferred type would not preserve is refused: had the sample had it, the column would be text.
    pub is_inferred: bool,
}

impl Reading {
    /// A declared type wins. The spelling stays the inferred one.
    pub(super) fn declare(self, declared: Option<&DataType>) -> Self {
        let Some(data_type) = declared.cloned() else { return self };
        Self { data_type, meaning: Meaning::Plain, is_inferred: false, ..self }
    }
}

/// Builds the array of one column.
pub(super) struct TextColumn {
    values: Values,
    spelling: Spelling,
    is_inferred: bool,
    is_json: bool,
}

enum Values {
    Boolean(BooleanBuilder),
    Int16(PrimitiveBuilder<Int16Type>),
    Int32(PrimitiveBuilder<Int32Type>),
    Int64(PrimitiveBuilder<Int64Type>),
    Float32(PrimitiveBuilder<Float32Type>),
    Float64(PrimitiveBuilder<Float64Type>),
    Text(StringBuilder),
    Binary(BinaryBuilder),
    Date(PrimitiveBuilder<Date32Type>),
    Time(PrimitiveBuilder<Time64MicrosecondType>),
    Timestamp { builder: PrimitiveBuilder<TimestampMicrosecondType>, has_zone: bool },
    FineTimestamp { builder: PrimitiveBuilder<TimestampNanosecondType>, has_zone: bool },
    Interval(PrimitiveBuilder<IntervalMonthDayNanoType>),
    Decimal { builder: Decimal128Builder, precision: u8, scale: i8 },
}

/// The text is not a value of the column's type.
#[derive(Debug)]
pub(super) struct Misfit;

impl TextColumn {
    pub(super) fn new(reading: &Reading) -> Self {
        let values = match &reading.data_type {
            DataType::Boolean => Values::Boolean(BooleanBuilder::new()),
            DataType::Int16 => Values::Int16(PrimitiveBuilder::new()),
            DataType::Int32 => Values::Int32(PrimitiveBuilder::new()),
            DataType::Int64 => Values::Int64(PrimitiveBuilder::new()),
            DataType::Float32 => Values::Float32(PrimitiveBuilder::new()),
            DataType::Float64 => Values::Float64(PrimitiveBuilder::new()),
            DataType::Time64(_) => Values::Time(PrimitiveBuilder::new()),
            DataType::Binary => Values::Binary(BinaryBuilder::new()),
            DataType::Date32 => Values::Date(PrimitiveBuilder::new()),
            DataType::Timestamp(TimeUnit::Microsecond, zone) => Values::Timestamp {
                builder: PrimitiveBuilder::new().with_data_type(reading.data_type.clone()),
                has_zone: zone.is_some(),
            },
            DataType::Timestamp(TimeUnit::Nanosecond, zone) => Values::FineTimestamp {
                builder: PrimitiveBuilder::new().with_data_type(reading.data_type.clone()),
                has_zone: zone.is_some(),
            },
            DataType::Interval(_) => Values::Interval(PrimitiveBuilder::new()),
            DataType::Decimal128(precision, scale) => Values::Decimal {
                builder: Decimal128Builder::new().with_data_type(reading.data_type.clone()),
                precision: *precision,
                scale: *scale,
            },
            _ => Values::Text(StringBuilder::new()),
        };
        Self {
            values,
            spelling: reading.spelling,
            is_inferred: reading.is_inferred,
            is_json: reading.meaning == Meaning::Json,
        }
    }

    pub(super) fn append(&mut self, value: &Value<'_>) -> Result<(), Misfit> {
        match value.kind {
            Kind::Error if *value.bytes == *NO_RESULT.as_bytes() => Err(Misfit),
            Kind::JsonText if !self.is_json => self.append_text(value.kind, &value.decode().ok_or(Misfit)?),
            kind => self.append_text(kind, &value.bytes),
        }
    }

    fn append_text(&mut self, kind: Kind, whole: &[u8]) -> Result<(), Misfit> {
        let is_inferred = self.is_inferred;
        let spelling = self.spelling;
        let whole = (kind != Kind::Null).then_some(whole);
        let text = whole.map(<[u8]>::trim_ascii).filter(|text| !text.is_empty());
        let marks = if kind == Kind::Scalar { Marks::Point } else { spelling.marks };
        let number = NumberReader { marks, is_inferred, has_signs: spelling.has_signs };
        let moment = |text| respell_moment(text, spelling).map(|(text, _)| text);
        match &mut self.values {
            Values::Boolean(b) => {
                b.append_option(read(text, if is_inferred { parse_boolean } else { declared_boolean })?)
            }
            Values::Int16(b) => b.append_option(number.read(text, parsed)?),
            Values::Int32(b) => b.append_option(number.read(text, parsed)?),
            Values::Int64(b) => b.append_option(number.read(text, parsed)?),
            Values::Float32(b) => b.append_option(number.read(text, single)?),
            Values::Float64(b) if is_inferred => b.append_option(number.read(text, exact_double)?),
            Values::Float64(b) => b.append_option(number.read(text, double)?),
            Values::Text(b) => b.append_option(read(whole, |text| std::str::from_utf8(text).ok())?),
            Values::Binary(b) => b.append_option(whole),
            Values::Date(b) => {
                b.append_option(read(text, |text| exact::date(text).or_else(|| exact::date(&moment(text)?)))?)
            }
            Values::Time(b) => b.append_option(read(text, parse_time)?),
            Values::Timestamp { builder, has_zone } => {
                let parse = |text| timestamp(&moment(text)?, TimeUnit::Microsecond, *has_zone, is_inferred);
                builder.append_option(read(text, parse)?);
            }
            Values::FineTimestamp { builder, has_zone } => {
                let parse = |text| timestamp(&moment(text)?, TimeUnit::Nanosecond, *has_zone, is_inferred);
                builder.append_option(read(text, parse)?);
            }
            Values::Interval(b) => b.append_option(read(text, parse_duration)?),
            Values::Decimal { builder, precision, scale } => {
                builder.append_option(number.read(text, |text| decimal(text, *precision, *scale))?);
            }
        }
        Ok(())
    }

    /// The array of what was added since the last call.
    pub(super) fn finish(&mut self) -> ArrayRef {
        match &mut self.values {
            Values::Boolean(b) => Arc::new(b.finish()),
            Values::Int16(b) => Arc::new(b.finish()),
            Values::Int32(b) => Arc::new(b.finish()),
            Values::Int64(b) => Arc::new(b.finish()),
            Values::Float32(b) => Arc::new(b.finish()),
            Values::Float64(b) => Arc::new(b.finish()),
            Values::Text(b) => Arc::new(b.finish()),
            Values::Binary(b) => Arc::new(b.finish()),
            Values::Date(b) => Arc::new(b.finish()),
            Values::Time(b) => Arc::new(b.finish()),
            Values::Timestamp { builder, .. } => Arc::new(builder.finish()),
            Values::FineTimestamp { builder, .. } => Arc::new(builder.finish()),
            Values::Interval(b) => Arc::new(b.finish()),
            Values::Decimal { builder, .. } => Arc::new(builder.finish()),
        }
    }
}

#[derive(Clone, Copy)]
struct NumberReader {
    marks: Marks,
    is_inferred: bool,
    has_signs: bool,
}

impl NumberReader {
    fn read<T>(self, text: Option<&[u8]>, parse: impl Fn(&[u8]) -> Option<T>) -> Result<Option<T>, Misfit> {
        let text = if self.has_signs { text.map(strip_plus) } else { text };
        let parse = |text: &[u8]| (!self.is_inferred || comes_back(text)).then(|| parse(text))?;
        // Most numbers need no other spelling.
        let parse_plain = |text| (self.marks != Marks::Comma).then(|| parse(text))?;
        read(text, |text| parse_plain(text).or_else(|| parse(&respell_number(text, self.marks)?)))
    }
}

/// A mark for a missing value is NULL, unless `parse` accepts it.
fn read<'a, T>(value: Option<&'a [u8]>, parse: impl Fn(&'a [u8]) -> Option<T>) -> Result<Option<T>, Misfit> {
    let Some(text) = value else { return Ok(None) };
    match parse(text) {
        None if !is_missing(text) => Err(Misfit),
        parsed => Ok(parsed),
    }
}

pub(super) fn parse_boolean(text: &[u8]) -> Option<bool> {
    match text {
        _ if text.eq_ignore_ascii_case(b"true") => Some(true),
        _ if text.eq_ignore_ascii_case(b"false") => Some(false),
        _ => None,
    }
}

/// Accepts booleans as PostgreSQL writes and reads them.
fn declared_boolean(text: &[u8]) -> Option<bool> {
    match text.to_ascii_lowercase().as_slice() {
        b"t" | b"true" | b"y" | b"yes" | b"on" | b"1" => Some(true),
        b"f" | b"false" | b"n" | b"no" | b"off" | b"0" => Some(false),
        _ => None,
    }
}

/// In a column with a time zone, the text must name one. In a column without one, only UTC is accepted, and only if the
/// type is declared: any other offset would be lost.
fn timestamp(text: &[u8], unit: TimeUnit, has_zone: bool, is_sampled: bool) -> Option<i64> {
    let fits = match offset(text) {
        None => !has_zone,
        Some(offset) => has_zone || (!is_sampled && offset.iter().all(|byte| !matches!(byte, b'1'..=b'9'))),
    };
    fits.then(|| exact::timestamp(text, unit))?
}

/// The time zone of a timestamp: the text from its sign or `Z` on.
fn offset(text: &[u8]) -> Option<&[u8]> {
    let clock = text.get(10..)?;
    clock.iter().position(|byte| matches!(byte, b'Z' | b'+' | b'-')).map(|at| &clock[at..])
}

pub(super) fn has_offset(text: &[u8]) -> bool {
    offset(text).is_some()
}

/// Microseconds of a time of day. It needs seconds: `12:12` may be a score.
pub(super) fn parse_time(text: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.matches(':').count() == 2)?;
    timestamp(format!("1970-01-01 {}", respell_clock(text)?).as_bytes(), TimeUnit::Microsecond, false, true)
}

/// Parses elapsed time with any number of hours, such as `-36:30:00`. A workbook shows a time of day that has passed
/// midnight as a date in the first month of its calendar, so these count too.
pub(super) fn parse_duration(text: &[u8]) -> Option<IntervalMonthDayNano> {
    const HOUR_MICROS: i64 = 3_600_000_000;
    let micros = if let Some(day_zero) = find_day_zero(text) {
        exact::timestamp(text, TimeUnit::Microsecond)? - exact::timestamp(day_zero, TimeUnit::Microsecond)?
    } else {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let (hours, rest) = unsigned.split_at(unsigned.iter().position(|byte| !byte.is_ascii_digit())?);
        if rest.iter().any(u8::is_ascii_alphabetic) {
            return None;
        }
        let below_hour = parse_time(&[b"00", rest].concat())?;
        let micros = parsed::<i64>(hours)?.checked_mul(HOUR_MICROS)?.checked_add(below_hour)?;
        if unsigned == text { micros } else { -micros }
    };
    Some(IntervalMonthDayNano::new(0, 0, micros.checked_mul(1_000)?))
}

/// Returns the day from which a workbook counts, if a date is in the first month of one of its two calendars.
pub(super) fn find_day_zero(text: &[u8]) -> Option<&'static [u8]> {
    match text.get(..8)? {
        b"1900-01-" => Some(b"1899-12-31"),
        b"1904-01-" => Some(b"1904-01-01"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timestamps(zone: Option<&str>) -> DataType {
        DataType::Timestamp(TimeUnit::Microsecond, zone.map(Into::into))
    }

    fn make_column(data_type: DataType, is_inferred: bool) -> TextColumn {
        TextColumn::new(&Reading { data_type, spelling: Spelling::default(), meaning: Meaning::Plain, is_inferred })
    }

    #[test]
    fn a_text_fits_its_type_exactly_or_not_at_all() {
        use DataType::{Boolean, Date32, Decimal128, Float32, Float64, Int16, Int64, Utf8};
        // Whether the text fits the type if it was declared, and if it was inferred from a sample.
        for (data_type, text, declared, sampled) in [
            (Int64, "9223372036854775807", true, true),
            (Int64, "9223372036854775808", false, false),
            (Int64, "007", true, false),
            (Int64, "+7", true, false),
            (Int64, "1.0", false, false),
            (Int64, "", true, true),
            (Int64, "NA", true, true),
            (Int64, "-", false, false),
            (Int64, " 1", true, true),
            (Int16, "40000", false, false),
            (Float64, "1e400", false, false),
            (Float64, "1e-400", false, false),
            (Float64, "NaN", true, true),
            (Float64, "-1.5e-10", true, true),
            (Float64, "12345678901234567891", true, false),
            (Float64, "007.5", true, false),
            (Float32, "1e39", false, false),
            (Boolean, "True", true, true),
            (Boolean, "t", true, false),
            (Boolean, "0", true, false),
            (Boolean, "2", false, false),
            (Date32, "1995-03-15", true, true),
            (Date32, "1995-03-15 10:00", false, false),
            (timestamps(None), "1995-03-15 10:00", true, true),
            (timestamps(None), "1995-03-15 10:00Z", true, false),
            (timestamps(None), "1995-03-15 10:00+02", false, false),
            (timestamps(Some("UTC")), "1995-03-15 10:00+02", true, true),
            (timestamps(Some("UTC")), "1995-03-15 10:00", false, false),
            (Decimal128(5, 2), "123.45", true, true),
            (Decimal128(5, 2), "023.45", true, false),
            (Decimal128(5, 2), "123.456", false, false),
            (Decimal128(5, 2), "1.5e2", true, true),
            (Decimal128(5, 2), "1.5e-2", false, false),
            (Utf8, "", true, true),
        ] {
            for (is_sampled, expected) in [(false, declared), (true, sampled)] {
                let mut column = make_column(data_type.clone(), is_sampled);
                assert_eq!(
                    column.append(&Value::new(Kind::Bare, text.as_bytes())).is_ok(),
                    expected,
                    "{data_type}: {text}, {is_sampled}"
                );
                assert!(column.append(&Value::default()).is_ok());
                assert_eq!(column.finish().data_type(), &data_type);
            }
        }
        let mut column = make_column(Utf8, false);
        assert!(column.append(&Value::new(Kind::Bare, vec![0xff])).is_err());
    }
}
