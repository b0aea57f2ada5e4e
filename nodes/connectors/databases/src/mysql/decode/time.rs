//! Decodes dates and times. MySQL stores dates that do not exist (`0000-00-00`, `2024-00-10`, with some settings
//! `2024-02-31`): they are NULL, here and in the SQL that the engine writes. A time of more than a day is GL3011.

use arrow::{
    array::{
        ArrayRef,
        types::{Date32Type, Time64MicrosecondType, TimestampMicrosecondType},
    },
    datatypes::{DataType, TimeUnit},
};
use greylag_connectors_base::exact;
use greylag_protocol::duration::DAY_MICROS;
use mysql_async::Value;

use super::ValueColumn;
use crate::server::columns::{Column, Misfit, Primitive, Read};

struct Date;
struct Timestamp;
struct Time;
/// Seconds since 1970, as `UNIX_TIMESTAMP` returns them.
struct UnixTime;

const NO_SUCH_DATE: Misfit = Misfit::Range("a date that does not exist");

/// Stores NULL for dates that do not exist.
struct ValidDates(Box<ValueColumn>);

impl Column<Value> for ValidDates {
    fn value(&mut self, value: &Value) -> Result<(), Misfit> {
        match self.0.value(value) {
            Err(NO_SUCH_DATE) => self.0.null(),
            other => other?,
        }
        Ok(())
    }

    fn null(&mut self) {
        self.0.null();
    }

    fn finish(&mut self) -> Result<ArrayRef, Misfit> {
        self.0.finish()
    }
}

/// Days since 1970-01-01.
fn days(year: u16, month: u8, day: u8) -> Result<i32, Misfit> {
    // The year 0 is no leap year in MySQL.
    if (year, month, day) == (0, 2, 29) {
        return Err(NO_SUCH_DATE);
    }
    exact::days(year.into(), month.into(), day.into()).ok_or(NO_SUCH_DATE)
}

/// Microseconds since midnight.
fn micros(hour: u8, minute: u8, second: u8, micros: u32) -> Result<i64, Misfit> {
    if hour > 23 || minute > 59 || second > 59 || micros > 999_999 {
        return Err(Misfit::Malformed);
    }
    let seconds = i64::from(hour) * 3600 + i64::from(minute) * 60 + i64::from(second);
    Ok(seconds * 1_000_000 + i64::from(micros))
}

impl Read<Date32Type, Value> for Date {
    fn read(&self, value: &Value) -> Result<i32, Misfit> {
        match value {
            Value::Date(year, month, day, 0, 0, 0, 0) => days(*year, *month, *day),
            _ => Err(Misfit::Malformed),
        }
    }
}

impl Read<TimestampMicrosecondType, Value> for Timestamp {
    fn read(&self, value: &Value) -> Result<i64, Misfit> {
        match value {
            Value::Date(year, month, day, hour, minute, second, micro) => {
                Ok(i64::from(days(*year, *month, *day)?) * DAY_MICROS + micros(*hour, *minute, *second, *micro)?)
            }
            _ => Err(Misfit::Malformed),
        }
    }
}

impl Read<TimestampMicrosecondType, Value> for UnixTime {
    fn read(&self, value: &Value) -> Result<i64, Misfit> {
        let micros = match value {
            Value::Int(seconds) => seconds.checked_mul(1_000_000),
            Value::Bytes(seconds) => exact::decimal(seconds, 18, 6).and_then(|micros| micros.try_into().ok()),
            _ => None,
        };
        micros.ok_or(Misfit::Malformed)
    }
}

impl Read<Time64MicrosecondType, Value> for Time {
    fn read(&self, value: &Value) -> Result<i64, Misfit> {
        match value {
            Value::Time(false, 0, hour, minute, second, micro) => micros(*hour, *minute, *second, *micro),
            Value::Time(..) => Err(Misfit::Range("a time below zero or of more than a day")),
            _ => Err(Misfit::Malformed),
        }
    }
}

pub(super) fn date(rows: usize) -> Box<ValueColumn> {
    Box::new(ValidDates(Primitive::boxed(Date, DataType::Date32, rows)))
}

pub(super) fn timestamp(data_type: DataType, rows: usize) -> Box<ValueColumn> {
    Box::new(ValidDates(Primitive::boxed(Timestamp, data_type, rows)))
}

pub(super) fn decode_unix_time(data_type: DataType, rows: usize) -> Box<ValueColumn> {
    Primitive::boxed(UnixTime, data_type, rows)
}

pub(super) fn time(rows: usize) -> Box<ValueColumn> {
    Primitive::boxed(Time, DataType::Time64(TimeUnit::Microsecond), rows)
}
