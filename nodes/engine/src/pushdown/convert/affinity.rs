//! Converts conditions on SQLite's ordinary columns, which may hold a value of any storage class.
//!
//! ```text
//! WHERE n = 5
//! WHERE (n COLLATE BINARY) = 5 OR unlikely((n COLLATE BINARY) >= '')
//! ```
//!
//! SQLite sorts numbers before texts, and these before blobs. So an index finds the values of the other classes too.
//!
//! INVARIANT: SQLite judges only values in the usual form of their column. It returns all others, which the edge then
//! converts or refuses as it does without a condition. DataFusion checks each row again.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use greylag_protocol::schema::Dialect;

use super::{BaseColumn, PARTS_MAX, Pushable};
use crate::pushdown::{
    capability::{Agreement, Kind, kind},
    charset::Charset,
    dialects::{literal, text_of},
    ir::{BinaryOp, Scalar},
};

/// A date or timestamp in its usual form matches this pattern of `glob`.
const ISO_DAY: &str = "[0-9][0-9][0-9][0-9]-[01][0-9]-[0-3][0-9]*";
/// The day in a timestamp's text differs from its day in UTC by less than this, whatever its offset is.
const OFFSET_DAYS: i32 = 2;

pub(super) fn applies_to(dialect: Dialect, column: &BaseColumn) -> bool {
    dialect == Dialect::Sqlite && column.traits.agreement == Agreement::Unknown && column.traits.kind != Kind::Other
}

pub(super) fn compare(column: &BaseColumn, op: BinaryOp, value: &ScalarValue) -> Option<Pushable> {
    if let Some(stored) = find_stored_form(column, op, value) {
        return admit_other_forms(column, test(column, op, stored));
    }
    let [least, beyond] = find_stored_range(column, value)?;
    literal(Dialect::Sqlite, &least)?;
    literal(Dialect::Sqlite, &beyond)?;
    let from = test(column, BinaryOp::GtEq, least);
    let until = test(column, BinaryOp::Lt, beyond);
    match op {
        BinaryOp::Gt | BinaryOp::GtEq => admit_other_forms(column, from),
        BinaryOp::Lt | BinaryOp::LtEq => admit_other_forms(column, until),
        BinaryOp::Eq => admit_other_forms(column, Scalar::And(vec![from, until])),
        _ => None,
    }
}

pub(super) fn find_among(column: &BaseColumn, values: &[&ScalarValue]) -> Option<Pushable> {
    let stored = values.iter().map(|value| find_stored_form(column, BinaryOp::Eq, value).map(Scalar::Literal));
    let needle = Box::new(column.scalar.clone().bytewise());
    admit_other_forms(column, Scalar::InList { needle, list: stored.collect::<Option<_>>()?, negated: false })
}

/// Asks for the texts that contain all these parts.
pub(super) fn contain<'a>(column: &BaseColumn, parts: impl Iterator<Item = &'a str>) -> Option<Pushable> {
    let test = |part: &str| Scalar::Contains { text: Box::new(column.scalar.clone()), needle: part.to_owned() };
    let tests = parts.filter(|part| !part.is_empty()).take(PARTS_MAX).map(test);
    admit_other_forms(column, Scalar::all(tests.collect())?)
}

/// Returns the one usual form of the value, if SQLite compares that as DataFusion compares the value.
fn find_stored_form(column: &BaseColumn, op: BinaryOp, value: &ScalarValue) -> Option<ScalarValue> {
    let stored = match column.traits.kind {
        own if own != kind(&value.data_type()) => return None,
        Kind::Boolean => value.cast_to(&DataType::Int64).ok()?,
        Kind::Signed | Kind::Float | Kind::Binary => value.clone(),
        Kind::Text if compares_bytes(column, op, text_of(value)?) => value.clone(),
        _ => return None,
    };
    literal(Dialect::Sqlite, &stored)?;
    Some(stored)
}

/// UTF-16 has another order, and a column with a numeric affinity makes a number of a literal that looks like one.
fn compares_bytes(column: &BaseColumn, op: BinaryOp, text: &str) -> bool {
    let keeps_order = column.traits.charset == Charset::Utf8 && text.trim().parse::<f64>().is_err();
    !text.contains('\0') && (op == BinaryOp::Eq || keeps_order)
}

/// Returns bounds for all usual forms of a value that has several. The second bound is excluded.
fn find_stored_range(column: &BaseColumn, value: &ScalarValue) -> Option<[ScalarValue; 2]> {
    let surround_day = |margin: i32| {
        let ScalarValue::Date32(Some(day)) = value.cast_to(&DataType::Date32).ok()? else { return None };
        Some([-margin, margin + 1].map(|days| ScalarValue::Date32(day.checked_add(days))))
    };
    match (column.field.data_type(), value) {
        (DataType::Date32, ScalarValue::Date32(_)) => surround_day(0),
        (DataType::Timestamp(..), ScalarValue::TimestampMicrosecond(..)) => surround_day(OFFSET_DAYS),
        // A stored number is rounded to the places of its column.
        (DataType::Decimal128(_, places), ScalarValue::Decimal128(Some(digits), precision, scale)) => {
            let unit = 10_i128.checked_pow(u32::try_from(scale.checked_sub(*places)?).ok()?)?;
            let precision = precision.saturating_add(1);
            Some([-unit, unit].map(|step| ScalarValue::Decimal128(digits.checked_add(step), precision, *scale)))
        }
        _ => None,
    }
}

fn test(column: &BaseColumn, op: BinaryOp, value: ScalarValue) -> Scalar {
    Scalar::binary(op, column.scalar.clone().bytewise(), Scalar::Literal(value))
}

fn admit_other_forms(column: &BaseColumn, condition: Scalar) -> Option<Pushable> {
    let call = |name: &str, arguments| Scalar::Function { name: name.to_owned(), arguments };
    let least_text = ScalarValue::from("");
    let least_blob = ScalarValue::Binary(Some(Vec::new()));
    let others = match column.traits.kind {
        Kind::Text => vec![test(column, BinaryOp::Lt, least_text), test(column, BinaryOp::GtEq, least_blob)],
        Kind::Binary => vec![test(column, BinaryOp::Lt, least_blob)],
        Kind::Boolean => vec![test(column, BinaryOp::Lt, 0_i64.into()), test(column, BinaryOp::Gt, 1_i64.into())],
        Kind::Date | Kind::Timestamp => {
            vec![Scalar::Not(Box::new(call("glob", vec![Scalar::Literal(ISO_DAY.into()), column.scalar.clone()])))]
        }
        _ => vec![test(column, BinaryOp::GtEq, least_text)],
    };
    // Without the hint, SQLite would expect so many rows that it might not use an index.
    let others = others.into_iter().map(|other| call("unlikely", vec![other]));
    Some(Pushable { loose: Scalar::any([condition].into_iter().chain(others).collect())?, exact: None })
}
