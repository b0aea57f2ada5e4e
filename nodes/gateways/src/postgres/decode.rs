//! Parameters as PostgreSQL's clients send them, in text or binary format, as columns of one row.
//!
//! A text without a type stays a text: the statement determines its type, as it does for a literal.

use std::sync::Arc;

use arrow::{
    array::{
        Array, ArrayRef, BinaryArray, BooleanArray, Date32Array, Float32Array, Float64Array, Int16Array, Int32Array,
        Int64Array, IntervalMonthDayNanoArray, ListArray, RecordBatch, StringArray, Time64MicrosecondArray,
        TimestampMicrosecondArray, new_null_array,
    },
    buffer::OffsetBuffer,
    compute::{cast, concat},
    datatypes::{DataType, Field, IntervalMonthDayNano, TimeUnit},
};
use bytes::{Buf, Bytes};
use greylag_protocol::{
    MeshError, Result,
    duration::DAY_MICROS,
    postgres::{
        BPCHAR, JSON, JSONB, PgType, TEXT, UNKNOWN_OID, VARCHAR, element_of, find_arrow_type, marked, type_with,
    },
    statement::{DECLARED_MARK, OPERAND_MARK, TYPES_ONLY_MARK},
    text::{list::elements, moment_at, zone::Zone},
};
use pgwire::messages::extendedquery::Bind;

use super::encode::Format;
use crate::parameters::make_marked_row;

const EPOCH_DAYS: i32 = 10_957;
const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * DAY_MICROS;
/// Most digits of a decimal.
const DIGITS_MAX: u8 = 38;

/// The values of a `Bind` message as one row. `types` are the parameters' oids, as far as they are known, and `given`
/// those that the client has declared.
pub(super) fn row(bind: &Bind, types: &[u32], given: &[u32], zone: Zone) -> Result<Option<RecordBatch>> {
    if bind.parameters.len() != types.len() {
        let message = format!("the statement has {} placeholders, but {} values", types.len(), bind.parameters.len());
        return Err(MeshError::invalid_parameters(message));
    }
    if types.is_empty() {
        return Ok(None);
    }
    let formats = &bind.parameter_format_codes;
    let format = |at: usize| match formats.as_slice() {
        [] => Ok(Format::Text),
        [all] => Format::of(*all),
        each => each
            .get(at)
            .map_or(Err(MeshError::invalid_parameters("a format code is missing")), |code| Format::of(*code)),
    };
    let values = bind.parameters.iter().zip(types).enumerate().map(|(at, (value, oid))| {
        let value = value_of(value.as_ref(), *oid, format(at)?, zone);
        value.map_err(|error| MeshError::new(error.code, format!("the value for `${}`: {}", at + 1, error.message)))
    });
    let marks = types.iter().enumerate().map(|(at, oid)| match given.get(at) {
        None | Some(0) if is_plain_text(*oid) => UNKNOWN_OID,
        _ => *oid,
    });
    make_row(values.collect::<Result<Vec<_>>>()?, &marks.collect::<Vec<_>>()).map(Some)
}

/// A row of NULLs with these types, for describing a statement whose own text does not tell them.
pub(super) fn nulls(types: &[u32]) -> Result<RecordBatch> {
    let mut row = make_row(types.iter().map(|oid| new_null_array(&find_arrow_type(*oid), 1)).collect(), types)?;
    row.schema_metadata_mut().insert(TYPES_ONLY_MARK.into(), true.to_string());
    Ok(row)
}

/// Marks the texts that stand for other types: JSON, and values that only the engine can read.
pub(super) fn make_row(values: Vec<ArrayRef>, types: &[u32]) -> Result<RecordBatch> {
    make_marked_row(values, |at, field| mark_text(field, types.get(at).copied().unwrap_or_default()))
}

fn mark_text(mut field: Field, oid: u32) -> Field {
    let is_text = match field.data_type() {
        DataType::List(item) => item.data_type().is_string(),
        own => own.is_string(),
    };
    if is_text && !is_plain_text(oid) {
        field.metadata_mut().insert(DECLARED_MARK.into(), oid.to_string());
    }
    marked(&field, find_json_type(oid).map(|json| json.name)).unwrap_or(field)
}

fn is_plain_text(oid: u32) -> bool {
    [0, TEXT.oid, VARCHAR.oid].contains(&oid)
}

fn find_json_type(oid: u32) -> Option<&'static PgType> {
    [&JSON, &JSONB].into_iter().find(|json| json.oid == oid)
}

/// Whether a value of this type can change the types of a result. A text is read as what the statement expects.
pub(super) fn changes_result(oid: u32, parameter: &Field) -> bool {
    !is_plain_text(oid) && parameter.metadata().contains_key(OPERAND_MARK)
}

fn value_of(value: Option<&Bytes>, oid: u32, format: Format, zone: Zone) -> Result<ArrayRef> {
    let Some(bytes) = value else { return Ok(new_null_array(&find_arrow_type(oid), 1)) };
    match (format, element_of(oid)) {
        (Format::Text, None) => from_text(text(bytes)?, oid, zone),
        (Format::Text, Some(element)) => {
            list(elements(text(bytes)?).map_err(|e| MeshError::invalid_parameters(e.message))?, element, |text| {
                from_text(&text, element.oid, zone)
            })
        }
        (Format::Binary, None) => from_binary(bytes.clone(), type_with(oid).unwrap_or(&TEXT)),
        (Format::Binary, Some(element)) => list(binaries(bytes.clone())?, element, |bytes| from_binary(bytes, element)),
    }
}

fn text(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| MeshError::invalid_parameters("it is not valid UTF-8"))
}

/// A text as a value of its type, or as it is if Arrow does not read it: the engine accepts more notations.
fn from_text(text: &str, oid: u32, zone: Zone) -> Result<ArrayRef> {
    // The mesh holds a `character(n)` without its padding.
    let text = if oid == BPCHAR.oid { text.trim_end_matches(' ') } else { text };
    let texts: ArrayRef = Arc::new(StringArray::from(vec![text]));
    let to = match find_arrow_type(oid) {
        // Arrow would take the interval `1` for a month.
        DataType::Utf8 | DataType::Interval(_) => return Ok(texts),
        DataType::Decimal128(..) if text.contains(['e', 'E']) => return Ok(texts),
        DataType::Timestamp(_, label) => return Ok(read_timestamp(text, label.map(|_| zone)).unwrap_or(texts)),
        // Arrow would go by the day in UTC.
        DataType::Date32 if text.len() > 10 && read_timestamp(text, None).is_some() => {
            return from_text(&text[..10], oid, zone);
        }
        DataType::Binary if !text.contains('\\') => return Ok(Arc::new(BinaryArray::from(vec![text.as_bytes()]))),
        DataType::Binary => {
            let digits = text.strip_prefix("\\x").unwrap_or(text);
            let bytes = hex::decode(digits)
                .map_err(|_| MeshError::invalid_parameters("it is not written as `\\x` and digits"))?;
            return Ok(Arc::new(BinaryArray::from(vec![bytes.as_slice()])));
        }
        DataType::Decimal128(..) => {
            let fraction = text.split_once('.').map_or(0, |(_, fraction)| fraction.trim_end().len());
            match i8::try_from(fraction) {
                Ok(scale) if fraction < usize::from(DIGITS_MAX) => DataType::Decimal128(DIGITS_MAX, scale),
                _ => return Ok(texts),
            }
        }
        other => other,
    };
    Ok(cast(&texts, &to).ok().filter(|value| value.null_count() == 0).unwrap_or(texts))
}

/// An instant if `session_zone` is given, which applies to a text without an offset. Otherwise an offset is ignored.
fn read_timestamp(text: &str, session_zone: Option<Zone>) -> Option<ArrayRef> {
    let suffix = text.get(10..)?.find(['+', '-', 'Z']).map_or(text.len(), |at| at + 10);
    let (local, offset) = text.split_at(suffix);
    if local.contains(|letter: char| letter.is_alphabetic() && letter != 'T') {
        return None;
    }
    let local =
        cast(&StringArray::from(vec![local.trim_end()]), &DataType::Timestamp(TimeUnit::Microsecond, None)).ok()?;
    let moment = local.is_valid(0).then(|| moment_at(&local, 0))??;
    let written = if offset.is_empty() { session_zone } else { Some(Zone::parse_suffix(offset)?) };
    let Some(zone) = session_zone.and(written) else { return Some(local) };
    let instant = zone.to_instant(moment);
    let micros = instant.day * DAY_MICROS + instant.nanos / 1_000;
    Some(Arc::new(TimestampMicrosecondArray::from(vec![micros]).with_timezone("UTC")))
}

fn from_binary(mut bytes: Bytes, kind: &PgType) -> Result<ArrayRef> {
    if kind.size > 0 && kind.name != "name" && bytes.len() != usize::from(kind.size.unsigned_abs()) {
        return Err(MeshError::invalid_parameters(format!(
            "{} bytes are not a binary `{}`",
            bytes.len(),
            kind.sql_name
        )));
    }
    Ok(match kind.name {
        "bool" => Arc::new(BooleanArray::from(vec![bytes.get_u8() != 0])),
        "int2" => Arc::new(Int16Array::from(vec![bytes.get_i16()])),
        "int4" => Arc::new(Int32Array::from(vec![bytes.get_i32()])),
        "oid" => Arc::new(Int64Array::from(vec![i64::from(bytes.get_u32())])),
        "int8" => Arc::new(Int64Array::from(vec![bytes.get_i64()])),
        "float4" => Arc::new(Float32Array::from(vec![bytes.get_f32()])),
        "float8" => Arc::new(Float64Array::from(vec![bytes.get_f64()])),
        "bytea" => Arc::new(BinaryArray::from(vec![bytes.as_ref()])),
        "date" => Arc::new(Date32Array::from(vec![read_days(bytes.get_i32())])),
        "time" => Arc::new(Time64MicrosecondArray::from(vec![bytes.get_i64()])),
        "timestamp" => Arc::new(TimestampMicrosecondArray::from(vec![read_micros(bytes.get_i64())])),
        "timestamptz" => {
            let micros = read_micros(bytes.get_i64());
            Arc::new(TimestampMicrosecondArray::from(vec![micros]).with_timezone("UTC"))
        }
        "interval" => {
            let (micros, days, months) = (bytes.get_i64(), bytes.get_i32(), bytes.get_i32());
            let value = IntervalMonthDayNano::new(months, days, micros.saturating_mul(1_000));
            Arc::new(IntervalMonthDayNanoArray::from(vec![value]))
        }
        "numeric" => return from_text(&numeric(bytes)?, kind.oid, Zone::UTC),
        "uuid" => Arc::new(StringArray::from(vec![uuid::Uuid::from_u128(bytes.get_u128()).to_string()])),
        "jsonb" => Arc::new(StringArray::from(vec![text(bytes.get(1..).unwrap_or_default())?])),
        _ => return from_text(text(&bytes)?, kind.oid, Zone::UTC),
    })
}

/// The ends of the range are the infinities, in both formats.
fn read_days(days: i32) -> i32 {
    if days == i32::MIN { days } else { days.saturating_add(EPOCH_DAYS) }
}

fn read_micros(micros: i64) -> i64 {
    if micros == i64::MIN { micros } else { micros.saturating_add(EPOCH_MICROS) }
}

fn numeric(mut bytes: Bytes) -> Result<String> {
    let invalid = || MeshError::invalid_parameters("it is not a binary `numeric`");
    if bytes.len() < 8 {
        return Err(invalid());
    }
    let (count, weight, sign, scale) =
        (usize::from(bytes.get_u16()), i64::from(bytes.get_i16()), bytes.get_u16(), usize::from(bytes.get_u16()));
    if bytes.len() != 2 * count || !matches!(sign, 0 | 0x4000) || scale > usize::from(DIGITS_MAX) || weight > 10 {
        return Err(invalid());
    }
    let groups: Vec<u16> = (0..count).map(|_| bytes.get_u16()).collect();
    let group = |at: i64| usize::try_from(weight - at).ok().and_then(|at| groups.get(at)).copied().unwrap_or(0);
    let whole: String = (0..=weight.max(0)).rev().map(|at| format!("{:04}", group(at))).collect();
    let fraction: String = (1..=scale.div_ceil(4) as i64).map(|at| format!("{:04}", group(-at))).collect();
    let (whole, sign) = (whole.trim_start_matches('0'), if sign == 0 { "" } else { "-" });
    let whole = if whole.is_empty() { "0" } else { whole };
    Ok(if scale == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{}", &fraction[..scale]) })
}

/// A list of these elements; `None` is NULL.
fn list<T>(elements: Vec<Option<T>>, kind: &PgType, read: impl Fn(T) -> Result<ArrayRef>) -> Result<ArrayRef> {
    let elements: Vec<ArrayRef> = elements
        .into_iter()
        .map(|element| element.map_or_else(|| Ok(new_null_array(&find_arrow_type(kind.oid), 1)), &read))
        .collect::<Result<_>>()?;
    let mut types = elements.iter().filter(|element| element.null_count() == 0).map(|element| element.data_type());
    let to = match types.next() {
        None => find_arrow_type(kind.oid),
        Some(first) if types.all(|other| other == first) => first.clone(),
        // Decimals with different places, or values in different notations, are left to the engine.
        Some(_) => DataType::Utf8,
    };
    let unreadable = |e| MeshError::invalid_parameters(format!("its elements differ in type: {e}"));
    let elements: Vec<ArrayRef> =
        elements.iter().map(|element| cast(element, &to)).collect::<Result<_, _>>().map_err(unreadable)?;
    let all: Vec<&dyn Array> = elements.iter().map(|element| element.as_ref()).collect();
    let values = if all.is_empty() { new_null_array(&to, 0) } else { concat(&all).map_err(unreadable)? };
    let offsets = OffsetBuffer::from_lengths([values.len()]);
    Ok(Arc::new(ListArray::new(Arc::new(Field::new("item", to, true)), offsets, values, None)))
}

/// The elements of an array in binary format.
fn binaries(mut bytes: Bytes) -> Result<Vec<Option<Bytes>>> {
    let invalid = || MeshError::invalid_parameters("it is not a binary array");
    if bytes.len() < 12 {
        return Err(invalid());
    }
    let (dimensions, _has_nulls, _of) = (bytes.get_i32(), bytes.get_i32(), bytes.get_u32());
    match dimensions {
        0 => return Ok(Vec::new()),
        1 if bytes.len() >= 8 => {}
        1 => return Err(invalid()),
        _ => return Err(MeshError::invalid_parameters("arrays of arrays are not supported")),
    }
    let (count, _begin) = (bytes.get_i32(), bytes.get_i32());
    let mut elements = Vec::new();
    for _ in 0..count {
        if bytes.len() < 4 {
            return Err(invalid());
        }
        elements.push(match usize::try_from(bytes.get_i32()) {
            Err(_) => None,
            Ok(length) if length <= bytes.len() => Some(bytes.split_to(length)),
            Ok(_) => return Err(invalid()),
        });
    }
    Ok(elements)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::util::display::array_value_to_string;
    use bytes::{BufMut, BytesMut};

    use greylag_protocol::ErrorCode;

    use super::*;

    fn shown(value: ArrayRef) -> String {
        array_value_to_string(&value, 0).unwrap()
    }

    #[test]
    fn texts_take_their_type_or_stay_texts() {
        let of = |text: &'static str, oid| value_of(Some(&Bytes::from(text)), oid, Format::Text, Zone::UTC).unwrap();
        assert_eq!(of("42", 0).data_type(), &DataType::Utf8);
        assert_eq!(of("42", 20).data_type(), &DataType::Int64);
        assert_eq!(
            (of("1.50", 1700).data_type(), shown(of("1.50", 1700))),
            (&DataType::Decimal128(38, 2), "1.50".into())
        );
        assert_eq!(shown(of("t", 16)), "true");
        assert_eq!(shown(of("\\xff00", 17)), "ff00");
        assert_eq!(of("today", 1082).data_type(), &DataType::Utf8);
        assert_eq!(shown(of("{1,NULL,3}", 1007)), "[1, , 3]");
        assert_eq!(shown(of("{a,\"b, \\\"c\",NULL,\"NULL\",\"\"}", 1009)), "[a, b, \"c, , NULL, ]");
        assert_eq!(shown(of("{}", 1009)), "[]");
        assert!(value_of(Some(&Bytes::from("1,2")), 1007, Format::Text, Zone::UTC).is_err());
    }

    #[test]
    fn offsets_count_only_for_instants_and_the_session_supplies_a_missing_one() {
        let madrid = Zone::parse_setting("Europe/Madrid").unwrap();
        for (text, oid, expected) in [
            ("2025-05-01 00:30:00", 1184, "2025-04-30T22:30:00Z"),
            ("2025-05-01T00:30:00.000-05:00", 1184, "2025-05-01T05:30:00Z"),
            ("2025-05-01T23:30:00.000-05:00", 1114, "2025-05-01T23:30:00"),
            ("2025-05-01T23:30:00.000-05:00", 1082, "2025-05-01"),
            ("2025-05-01", 1184, "2025-04-30T22:00:00Z"),
        ] {
            assert_eq!(shown(from_text(text, oid, madrid).unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn binary_values_are_read_or_refused() {
        let of = |bytes: &[u8], oid| value_of(Some(&Bytes::copy_from_slice(bytes)), oid, Format::Binary, Zone::UTC);
        assert_eq!(shown(of(&7_i32.to_be_bytes(), 23).unwrap()), "7");
        assert_eq!(shown(of(&0_i32.to_be_bytes(), 1082).unwrap()), "2000-01-01");
        let mut number = BytesMut::new();
        [3, 1, 0x4000, 3, 1, 2345, 6780].iter().for_each(|part: &i16| number.put_i16(*part));
        assert_eq!(shown(of(&number, 1700).unwrap()), "-12345.678");
        for (bytes, oid) in
            [(&[0_u8; 3][..], 23), (&[0; 7], 1700), (&[0xff], 25), (&[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 23], 1007)]
        {
            assert_eq!(of(bytes, oid).unwrap_err().code, ErrorCode::Parameters, "{oid}");
        }
    }
}
