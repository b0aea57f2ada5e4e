//! Reads decimals, dates and timestamps that a source has returned as text.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray, StringArray},
    compute::{cast, kernels::cast_utils::parse_decimal},
    datatypes::{DataType, Date32Type, Decimal128Type, Decimal256Type, Int64Type, i256},
};
use greylag_connectors_base::exact;
use greylag_protocol::infinity::Infinity;

/// Returns `None` unless each text is exactly a value of the type.
pub(super) fn parse_texts(column: &ArrayRef, to: &DataType) -> Option<ArrayRef> {
    let texts = cast(column, &DataType::Utf8).ok()?;
    let texts = texts.as_string::<i32>();
    let read_infinity = |text: &str| Infinity::parse(text)?.encode(to);
    Some(match to {
        DataType::Decimal128(digits, scale) => {
            let values = parse_each::<Decimal128Type>(texts, |text| exact::decimal(text.as_bytes(), *digits, *scale))?;
            Arc::new(values.with_data_type(to.clone()))
        }
        DataType::Decimal256(digits, scale) => {
            let values = parse_each::<Decimal256Type>(texts, |text| parse_wide_decimal(text, *digits, *scale))?;
            Arc::new(values.with_data_type(to.clone()))
        }
        DataType::Date32 => Arc::new(parse_each::<Date32Type>(texts, |text| {
            exact::date(text.as_bytes()).or_else(|| read_infinity(text)?.try_into().ok())
        })?),
        DataType::Timestamp(unit, _) => {
            let parse = |text: &str| exact::timestamp(text.as_bytes(), *unit).or_else(|| read_infinity(text));
            cast(&parse_each::<Int64Type>(texts, parse)?, to).ok()?
        }
        _ => return None,
    })
}

fn parse_each<T: ArrowPrimitiveType>(
    texts: &StringArray,
    parse: impl Fn(&str) -> Option<T::Native>,
) -> Option<PrimitiveArray<T>> {
    texts.iter().map(|text| text.map_or(Some(None), |text| parse(text).map(Some))).collect()
}

/// Arrow's parser would cut the places that the type lacks.
fn parse_wide_decimal(text: &str, digits: u8, scale: i8) -> Option<i256> {
    let (whole, places) =
        text.strip_prefix('-').unwrap_or(text).split_once('.').unwrap_or((text.trim_start_matches('-'), ""));
    let scale_digits = usize::try_from(scale).ok()?;
    let is_number = !whole.is_empty() && whole.bytes().chain(places.bytes()).all(|byte| byte.is_ascii_digit());
    let fits = places.trim_end_matches('0').len() <= scale_digits
        && whole.trim_start_matches('0').len() + scale_digits <= usize::from(digits);
    if !is_number || !fits {
        return None;
    }
    parse_decimal::<Decimal256Type>(text, digits, scale).ok()
}
