//! SQLite: strings have no escapes, dates are `YYYY-MM-DD` texts, numbers are integers or doubles. Floating-point
//! literals are limited to those for which every decimal parser returns the correct double.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;

use super::{
    Grammar,
    capabilities::{Capabilities, LikeForm, SumForm},
    values,
};
use crate::pushdown::{
    capability::{Agreement, Kind},
    ir::Select,
};

/// Up to this many significant digits and this power of ten, the product or quotient of two exact doubles is exact.
const EXACT_DIGITS_MAX: usize = 15;
const EXACT_EXPONENT_MAX: i32 = 22;
/// Most digits of a decimal that binary floating point preserves.
const DECIMAL_DIGITS_MAX: u8 = 15;

pub(super) struct Sqlite;

/// No text counts as collated: a column may have a declared collation or a type affinity that does not constrain its
/// values, and the schema does not say which.
impl Capabilities for Sqlite {
    fn compares_type(&self, data_type: &DataType) -> bool {
        match data_type {
            DataType::Decimal128(precision, _) => *precision <= DECIMAL_DIGITS_MAX,
            // They are stored as numbers, as text, or as anything else.
            DataType::Boolean | DataType::Timestamp(..) => false,
            _ => true,
        }
    }

    fn reads_every_label(&self) -> bool {
        true
    }

    /// Its own LIKE ignores case.
    fn choose_like(&self, agreement: Agreement) -> Option<LikeForm> {
        (agreement == Agreement::Native).then_some(LikeForm::Pieces)
    }

    /// It returns an integer, or fails on overflow.
    fn choose_sum(&self, column: &DataType, kind: Kind, result: &DataType) -> Option<SumForm> {
        match (column, result) {
            (DataType::Int64, DataType::Decimal128(..)) => Some(SumForm::Integer),
            (_, DataType::Int64) if kind == Kind::Signed => Some(SumForm::Cast),
            _ => None,
        }
    }
}

impl Grammar for Sqlite {
    fn write_select(&self, select: &Select) -> Option<String> {
        super::select::write(self, select)
    }

    fn literal(&self, value: &ScalarValue) -> Option<String> {
        if let Some(text) = values::text(value) {
            return Some(text_literal(text));
        }
        if let Some(bytes) = values::bytes(value) {
            return Some(format!("X'{}'", hex::encode_upper(bytes)));
        }
        if let ScalarValue::UInt64(Some(v)) = value
            && i64::try_from(*v).is_err()
        {
            return None;
        }
        values::integer(value)
            .or_else(|| values::decimal(value).filter(|text| digits(text) <= EXACT_DIGITS_MAX))
            .or_else(|| values::date(value).map(|day| values::quoted(&day, '\'')))
            .or_else(|| values::double(value).and_then(exact_double))
    }

    fn cast(&self, scalar: &str, to: &DataType) -> Option<String> {
        match to {
            // Sums of integers are integers, or fail on overflow.
            DataType::Int64 => Some(scalar.to_owned()),
            _ => None,
        }
    }

    fn bytewise(&self, text: &str) -> Option<String> {
        Some(format!("({text} COLLATE BINARY)"))
    }

    fn writes_functions(&self) -> bool {
        true
    }

    fn like_text(&self, _: &str) -> Option<String> {
        None
    }

    fn contains(&self, text: &str, needle: &str) -> Option<String> {
        Some(format!("instr({text}, {}) > 0", text_literal(needle)))
    }
}

fn text_literal(text: &str) -> String {
    if text.contains('\0') {
        format!("CAST(X'{}' AS TEXT)", hex::encode_upper(text.as_bytes()))
    } else {
        values::quoted(text, '\'')
    }
}

fn digits(text: &str) -> usize {
    text.trim_start_matches(['-', '0', '.']).chars().filter(char::is_ascii_digit).count()
}

fn exact_double(value: f64) -> Option<String> {
    let text = format!("{value:e}");
    let (mantissa, exponent) = text.split_once('e')?;
    let count = digits(mantissa);
    // The number is an integer of `count` digits times a power of ten.
    let power = exponent.parse::<i32>().ok()? - i32::try_from(count.saturating_sub(1)).ok()?;
    (count <= EXACT_DIGITS_MAX && power.abs() <= EXACT_EXPONENT_MAX)
        .then(|| if mantissa.contains('.') { text.clone() } else { format!("{mantissa}.0e{exponent}") })
}
