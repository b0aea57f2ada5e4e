//! Conversions between texts and other values. PostgreSQL writes the double 1 as `1` and separates date and time with a
//! blank, where DataFusion writes `1.0` and `2024-01-05T10:00:00`. It also accepts `2024-1-5`, `12:30`, `1 day 04:05`,
//! `1e3` and `\x00ff`, which DataFusion does not parse as a date, a time, an interval, a decimal and two bytes.

use std::{
    borrow::Cow,
    sync::{Arc, LazyLock},
};

use arrow::{
    array::{Array, ArrayRef, AsArray, BinaryArray, ListBuilder, StringArray, StringBuilder},
    compute::{self, kernels::length::length},
    datatypes::{DataType, Field, IntervalUnit, TimeUnit},
};
use datafusion::{
    common::{DFSchema, Result, exec_err},
    functions::datetime::now::NowFunc,
    logical_expr::{Expr, ExprSchemable, ScalarUDF, cast, lit},
    scalar::ScalarValue,
};
use greylag_protocol::text::{list::elements, text_at, zone::Zone};

use super::{dates::choose_text_type, decimal_casts::SIGNIFICANT, time_zone::is_instant, wide};
use crate::{
    analyzer::infinity::find_infinity,
    error::external,
    functions::{
        self, WRITE_TEXT,
        nesting::find_element_type,
        numbers::is_wide,
        parse_time::is_relative,
        readable,
        records::has_records,
        scalar_function,
        time_casts::{INTERVAL_AS_TIME, READ_MOMENT, TIME_AS_INTERVAL, is_moment, read_moment},
        unary::{Unary, call},
    },
};

/// Converts a value to text the way PostgreSQL does, before it is cast.
pub(super) fn written(value: &mut Expr, schema: &DFSchema) -> bool {
    let differs = value.get_type(schema).is_ok_and(|data_type| {
        data_type.is_floating()
            || data_type.is_binary()
            || has_records(&data_type)
            || data_type.is_temporal() && data_type != DataType::Date64
            || matches!(data_type, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..))
    });
    if differs {
        *value = call(&WRITTEN, std::mem::take(value));
    }
    differs
}

/// Converts both sides of `||` to text, unless it concatenates lists or bytes.
pub(super) fn joined(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> bool {
    let joins = |side: &&mut Expr| side.get_type(schema).is_ok_and(|found| found.is_list() || found.is_binary());
    !sides.iter().any(joins) && sides.iter_mut().fold(false, |changed, side| written(side, schema) | changed)
}

static WRITTEN: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| Arc::new(WRITE_TEXT.function()));

/// The operand and the type of a function that stands for a cast to text or to a double.
pub(crate) fn find_conversion(expr: &Expr) -> Option<(&Expr, DataType)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let mut known = [(&WRITTEN, DataType::Utf8), (&wide::DOUBLE, DataType::Float64)].into_iter();
    call.args.first().zip(known.find_map(|(function, to)| (**function == call.func).then_some(to)))
}

/// Rewrites the operand of a cast so that Arrow converts it correctly. Bytes are parsed immediately. `is_safe` says
/// that an invalid text gives NULL.
pub(super) fn read(text: &Expr, from: &DataType, to: &DataType, is_safe: bool) -> Option<Expr> {
    match (from, to) {
        (DataType::Time32(_) | DataType::Time64(_), DataType::Interval(_)) => {
            return Some(
                TIME_AS_INTERVAL.function().call(vec![cast(text.clone(), DataType::Time64(TimeUnit::Nanosecond))]),
            );
        }
        (DataType::Interval(_) | DataType::Duration(_), DataType::Time32(_) | DataType::Time64(_)) => {
            let span = cast(text.clone(), DataType::Interval(IntervalUnit::MonthDayNano));
            return Some(INTERVAL_AS_TIME.function().call(vec![span]));
        }
        (DataType::List(_), DataType::List(_)) => return convert_elements(text, from, to, is_safe),
        _ => {}
    }
    if is_wide(from) && (to.is_string() || to.is_floating()) {
        return Some(call(if to.is_string() { &WRITTEN } else { &wide::DOUBLE }, text.clone()));
    }
    if !from.is_string() || to.is_string() {
        return None;
    }
    if to.is_list() {
        let texts = call(&ELEMENTS, text.clone());
        return read(&texts, &DataType::new_list(DataType::Utf8, true), to, is_safe).or(Some(texts));
    }
    if is_moment(to) {
        return read_moments(text, to, is_safe);
    }
    if let Expr::Literal(value, metadata) = text {
        let value = value.try_as_str().flatten()?;
        return match to {
            DataType::Binary => {
                functions::read_bytes(value).map(|bytes| Expr::Literal(ScalarValue::Binary(Some(bytes)), None))
            }
            to => readable(value, to).map(|text| Expr::Literal(ScalarValue::Utf8(Some(text)), metadata.clone())),
        };
    }
    Some(call(find_reader(to)?, text.clone()))
}

/// Finds the function that prepares texts for a cast to this type.
fn find_reader(to: &DataType) -> Option<&'static Arc<ScalarUDF>> {
    match to {
        DataType::Interval(_) => Some(&INTERVAL),
        DataType::Decimal128(..) | DataType::Decimal256(..) => Some(&DECIMAL),
        DataType::Binary => Some(&BYTES),
        _ => None,
    }
}

/// Whether Arrow writes an element of this type as PostgreSQL does.
pub(crate) fn is_written_alike(element: &DataType) -> bool {
    element.is_string() || element.is_integer() || element.is_null()
}

/// Prepares the elements of an array for a cast, where Arrow would lack a notation or the session's zone.
fn convert_elements(array: &Expr, from: &DataType, to: &DataType, is_safe: bool) -> Option<Expr> {
    let write = || Some(scalar_function("write_elements").ok()?.call(vec![array.clone()]));
    let read =
        |texts| Some(scalar_function("read_moments").ok()?.call(vec![texts, lit(ScalarValue::try_from(to).ok()?)]));
    match (find_element_type(from), find_element_type(to)) {
        // A cast writes `true` where an array has `t`.
        (DataType::Boolean, _) => None,
        (own, wanted) if wanted.is_string() && !is_written_alike(own) => write(),
        _ if is_safe => None,
        (own, wanted) if own.is_string() && is_moment(wanted) => read(array.clone()),
        (own, wanted) if own.is_string() => Some(call(find_reader(wanted)?, array.clone())),
        (own, wanted) if own.is_floating() && wanted.is_decimal() => Some(call(&SIGNIFICANT, array.clone())),
        (own, wanted) if is_moment(own) && is_moment(wanted) && is_instant(own) != is_instant(wanted) => read(write()?),
        _ => None,
    }
}

/// Reads a literal at once, unless it needs the session's zone or the clock.
fn read_moments(text: &Expr, to: &DataType, is_safe: bool) -> Option<Expr> {
    let literal = text.as_literal().and_then(|value| value.try_as_str().flatten());
    if let Some(value) = literal.and_then(|literal| read_moment(literal, to, Zone::UTC))
        && (!matches!(to, DataType::Timestamp(_, Some(_))) || find_infinity(&value).is_some())
    {
        return Some(lit(value));
    }
    let mut args = vec![text.clone(), lit(ScalarValue::try_from(to).ok()?), lit(is_safe)];
    if literal.is_some_and(is_relative) {
        args.push(ScalarUDF::from(NowFunc::default()).call(Vec::new()));
    }
    Some(READ_MOMENT.function().call(args))
}

/// Reads text literals as the type of the other values, if `adopts` holds for it.
pub(super) fn adopt_literals(values: &mut [&mut Expr], schema: &DFSchema, adopts: fn(&DataType) -> bool) -> bool {
    let is_text = |value: &Expr| matches!(value, Expr::Literal(ScalarValue::Utf8(Some(_)), _));
    if !values.iter().any(|value| is_text(value)) {
        return false;
    }
    let first =
        values.iter().find(|value| !matches!(value, Expr::Literal(ScalarValue::Utf8(_) | ScalarValue::Null, _)));
    let Some(to) = first.and_then(|value| value.get_type(schema).ok()).filter(adopts) else { return false };
    for value in values.iter_mut().filter(|value| is_text(value)) {
        let to = value.as_literal().map_or_else(|| to.clone(), |text| choose_text_type(text, &to));
        **value = cast(read(value, &DataType::Utf8, &to, false).unwrap_or_else(|| value.clone()), to);
    }
    true
}

/// Converts a literal that is compared or joined with bytes to bytes.
pub(super) fn same_bytes(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> bool {
    let is_binary = [&sides[0], &sides[1]].map(|side| side.get_type(schema).is_ok_and(|found| found.is_binary()));
    let at = match is_binary {
        [true, false] => 1,
        [false, true] => 0,
        _ => return false,
    };
    if !matches!(sides[at], Expr::Literal(ScalarValue::Utf8(Some(_)), _)) {
        return false;
    }
    *sides[at] = cast(std::mem::take(sides[at]), DataType::Binary);
    true
}

/// A function that rewrites texts into the form that a cast to the type accepts.
macro_rules! readable {
    ($name:expr, $to:expr) => {
        LazyLock::new(|| {
            Unary::of_elements($name, |_| DataType::Utf8, |texts| Ok(each(texts, |text| readable(text, &$to))))
        })
    };
}

static INTERVAL: LazyLock<Arc<ScalarUDF>> = readable!("interval_text", DataType::Interval(IntervalUnit::MonthDayNano));
static DECIMAL: LazyLock<Arc<ScalarUDF>> = readable!("decimal_text", DataType::Decimal128(38, 0));

fn each(texts: &ArrayRef, read: fn(&str) -> Option<String>) -> ArrayRef {
    let texts = (0..texts.len()).map(|row| {
        let text = text_at(texts, row).filter(|_| !texts.is_null(row))?;
        Some(read(text).map_or(Cow::Borrowed(text), Cow::Owned))
    });
    Arc::new(texts.collect::<StringArray>())
}

/// `length` for bytes.
pub(super) fn byte_length() -> Arc<ScalarUDF> {
    static LENGTH: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
        Unary::function(
            "byte_length",
            |_| DataType::Int32,
            |bytes| Ok(compute::cast(&length(bytes)?, &DataType::Int32)?),
        )
    });
    Arc::clone(&LENGTH)
}

static BYTES: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Unary::of_elements("text_bytes", |_| DataType::Binary, read_byte_strings));

/// Texts without a backslash are their own bytes, and need no copy.
fn read_byte_strings(texts: &ArrayRef) -> Result<ArrayRef> {
    let plain = compute::cast(texts, &DataType::Binary)?;
    if !plain.as_binary::<i32>().iter().flatten().any(|bytes| bytes.contains(&b'\\')) {
        return Ok(plain);
    }
    let read = |text| functions::read_bytes(text).map_or_else(|| exec_err!("a text is not a valid byte string"), Ok);
    let bytes = (0..texts.len()).map(|row| {
        if texts.is_null(row) {
            return Ok(None);
        }
        text_at(texts, row).map(read).transpose()
    });
    Ok(Arc::new(bytes.collect::<Result<BinaryArray>>()?))
}

/// `{a,b}` as a list of texts.
static ELEMENTS: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    Unary::function(
        "text_elements",
        |_| DataType::List(Arc::new(Field::new_list_field(DataType::Utf8, true))),
        |texts| {
            let mut lists = ListBuilder::new(StringBuilder::new());
            for row in 0..texts.len() {
                match text_at(texts, row).filter(|_| !texts.is_null(row)) {
                    Some(text) => lists.append_value(elements(text).map_err(external)?),
                    None => lists.append_null(),
                }
            }
            Ok(Arc::new(lists.finish()))
        },
    )
});

pub(crate) fn list_functions() -> Vec<Arc<ScalarUDF>> {
    let named = [&INTERVAL, &DECIMAL, &BYTES, &ELEMENTS];
    named.into_iter().map(|function| Arc::clone(function)).chain([byte_length()]).collect()
}
