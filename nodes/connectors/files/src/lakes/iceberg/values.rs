//! Decodes single values of Iceberg: bounds, the values of partitions, and defaults.
//!
//! A value keeps the form of the type that its column had when it was written. So its length tells an `int` from the
//! `long` that the column is today, a `float` from a `double`, and a `date` from a timestamp.

use datafusion::common::ScalarValue;
use iceberg::spec::{PrimitiveLiteral, PrimitiveType};

const DAY_MICROS: i64 = 86_400_000_000;

/// Returns how many units of a temporal type a day has.
pub(super) fn count_ticks_of_day(primitive: &PrimitiveType) -> Option<i64> {
    match primitive {
        PrimitiveType::Date => Some(1),
        PrimitiveType::Timestamp | PrimitiveType::Timestamptz => Some(DAY_MICROS),
        PrimitiveType::TimestampNs | PrimitiveType::TimestamptzNs => Some(DAY_MICROS * 1_000),
        _ => None,
    }
}

/// Decodes Iceberg's binary form of a single value. Returns `None` if the bytes do not fit the type.
pub(super) fn decode_value(bytes: &[u8], primitive: &PrimitiveType) -> Option<ScalarValue> {
    Some(match primitive {
        PrimitiveType::Boolean => ScalarValue::Boolean(Some(*bytes.first()? != 0)),
        PrimitiveType::Float => ScalarValue::Float32(Some(decode_float(bytes)? as f32)),
        PrimitiveType::Double => ScalarValue::Float64(Some(decode_float(bytes)?)),
        PrimitiveType::String => ScalarValue::Utf8(Some(std::str::from_utf8(bytes).ok()?.to_owned())),
        PrimitiveType::Binary => ScalarValue::Binary(Some(bytes.to_vec())),
        PrimitiveType::Uuid => decode_fixed(bytes, 16)?,
        PrimitiveType::Fixed(length) => decode_fixed(bytes, *length)?,
        _ => make_number(decode_number(bytes, primitive)?, primitive)?,
    })
}

/// Decodes a value of a type that is a whole number inside: an integer, a decimal, a date or a time.
pub(super) fn decode_number(bytes: &[u8], primitive: &PrimitiveType) -> Option<i128> {
    if matches!(primitive, PrimitiveType::Decimal { .. }) {
        return decode_unscaled(bytes);
    }
    let ticks = if bytes.len() == size_of::<i32>() { count_ticks_of_day(primitive) } else { None };
    Some(i128::from(decode_integer(bytes)?) * i128::from(ticks.unwrap_or(1)))
}

/// Returns `None` if the type is not a whole number inside, or cannot hold this one.
pub(super) fn make_number(number: i128, primitive: &PrimitiveType) -> Option<ScalarValue> {
    let long = || i64::try_from(number).ok();
    let utc = || Some("UTC".into());
    Some(match primitive {
        PrimitiveType::Int => ScalarValue::Int32(Some(number.try_into().ok()?)),
        PrimitiveType::Date => ScalarValue::Date32(Some(number.try_into().ok()?)),
        PrimitiveType::Long => ScalarValue::Int64(Some(long()?)),
        PrimitiveType::Time => ScalarValue::Time64Microsecond(Some(long()?)),
        PrimitiveType::Timestamp => ScalarValue::TimestampMicrosecond(Some(long()?), None),
        PrimitiveType::Timestamptz => ScalarValue::TimestampMicrosecond(Some(long()?), utc()),
        PrimitiveType::TimestampNs => ScalarValue::TimestampNanosecond(Some(long()?), None),
        PrimitiveType::TimestamptzNs => ScalarValue::TimestampNanosecond(Some(long()?), utc()),
        PrimitiveType::Decimal { precision, scale } => {
            ScalarValue::Decimal128(Some(number), (*precision).try_into().ok()?, (*scale).try_into().ok()?)
        }
        _ => return None,
    })
}

pub(super) fn decode_integer(bytes: &[u8]) -> Option<i64> {
    match bytes.try_into() {
        Ok(narrow) => Some(i32::from_le_bytes(narrow).into()),
        Err(_) => bytes.try_into().ok().map(i64::from_le_bytes),
    }
}

fn decode_float(bytes: &[u8]) -> Option<f64> {
    match bytes.try_into() {
        Ok(narrow) => Some(f32::from_le_bytes(narrow).into()),
        Err(_) => bytes.try_into().ok().map(f64::from_le_bytes),
    }
}

/// Decodes the digits of a decimal, which are in two's complement with the most significant byte first.
fn decode_unscaled(bytes: &[u8]) -> Option<i128> {
    let (first, rest) = bytes.split_first()?;
    let append = |number: i128, byte: &u8| Some(number.checked_mul(256)? + i128::from(*byte));
    rest.iter().try_fold(i128::from(*first as i8), append)
}

fn decode_fixed(bytes: &[u8], length: u64) -> Option<ScalarValue> {
    (bytes.len() as u64 == length).then(|| ScalarValue::FixedSizeBinary(bytes.len() as i32, Some(bytes.to_vec())))
}

/// Converts a value that the library has parsed from the table's metadata.
pub(super) fn convert_literal(literal: &PrimitiveLiteral, primitive: &PrimitiveType) -> Option<ScalarValue> {
    match literal {
        PrimitiveLiteral::Boolean(value) => Some(ScalarValue::Boolean(Some(*value))),
        PrimitiveLiteral::Int(number) => make_number((*number).into(), primitive),
        PrimitiveLiteral::Long(number) => make_number((*number).into(), primitive),
        PrimitiveLiteral::Int128(number) => make_number(*number, primitive),
        PrimitiveLiteral::Float(number) => decode_value(&number.to_le_bytes(), primitive),
        PrimitiveLiteral::Double(number) => decode_value(&number.to_le_bytes(), primitive),
        PrimitiveLiteral::String(text) => decode_value(text.as_bytes(), primitive),
        PrimitiveLiteral::Binary(bytes) => decode_value(bytes, primitive),
        PrimitiveLiteral::UInt128(uuid) => decode_value(&uuid.to_be_bytes(), primitive),
        PrimitiveLiteral::AboveMax | PrimitiveLiteral::BelowMin => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::spec::Datum;
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn numbers_are_decoded_as_the_library_does() {
        let mut random = StdRng::seed_from_u64(57);
        let decimal = PrimitiveType::Decimal { precision: 38, scale: 2 };
        for _ in 0..2_000 {
            let bytes: [u8; 16] = random.random();
            let length = random.random_range(1..=16);
            for (primitive, length) in [(&decimal, length), (&PrimitiveType::Long, 4), (&PrimitiveType::Long, 8)] {
                let expected = Datum::try_from_bytes(&bytes[..length], primitive.clone()).unwrap();
                assert_eq!(decode_value(&bytes[..length], primitive), convert_literal(expected.literal(), primitive));
            }
        }
    }

    #[test]
    fn the_bound_of_a_former_date_is_its_midnight() {
        let midnight = ScalarValue::TimestampMicrosecond(Some(-2 * DAY_MICROS), None);
        assert_eq!(decode_value(&(-2_i32).to_le_bytes(), &PrimitiveType::Timestamp), Some(midnight));
        assert_eq!(decode_value(&[0; 3], &PrimitiveType::Timestamp), None);
    }
}
