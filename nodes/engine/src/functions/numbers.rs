//! Numeric functions that DataFusion lacks. Decimals are computed exactly, and overflow is an error.

use arrow::{
    array::{Array, ArrayRef},
    compute::SortOptions,
    datatypes::DataType,
};
use datafusion::common::Result;

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Any, Decimal, Double, Element, Elements, Integer},
        Scalar, failed, form, out_of_range, repeating, scalar,
    },
    growth::Growth::{Constants, Fixed},
};
use crate::floats::make_comparator;

/// Most digits of a decimal.
const DIGITS_MAX: u8 = 38;

pub(super) static FUNCTIONS: [Scalar; 6] = [
    scalar!(Fixed, "sign" =>
        form(&[Double], Gives::Always(DataType::Float64), sign),
        form(&[Integer], Gives::Always(DataType::Float64), integer_sign),
        form(&[Decimal], Gives::Always(DataType::Decimal128(1, 0)), sign_of)),
    scalar!(Fixed, "mod" =>
        form(&[Integer, Integer], Gives::Always(DataType::Int64), rest),
        form(&[Decimal, Decimal], Gives::Computed(rest_type), rest_of),
        form(&[Double, Double], Gives::Always(DataType::Float64), rest_near)),
    scalar!(Fixed, "div" => form(&[Decimal, Decimal], Gives::Always(DataType::Decimal128(DIGITS_MAX, 0)), quotient)),
    scalar!(Constants, "width_bucket" =>
        form(&[Decimal, Decimal, Decimal, Integer], Gives::Always(DataType::Int64), exact_bucket),
        form(&[Double, Double, Double, Integer], Gives::Always(DataType::Int64), bucket),
        form(&[Element, Elements], Gives::Always(DataType::Int64), count_thresholds)),
    scalar!(Fixed, "num_nulls" => repeating(&[Any], Gives::Always(DataType::Int64), nulls)),
    scalar!(Fixed, "num_nonnulls" => repeating(&[Any], Gives::Always(DataType::Int64), values)),
];

/// NaN has no sign, so the result is 0.
fn sign(args: &Arguments) -> Result<ArrayRef> {
    args.doubles(|row| {
        let value = args.double(0, row)?;
        Some(Ok(if value > 0.0 { 1.0 } else { -f64::from(u8::from(value < 0.0)) + 0.0 }))
    })
}

fn integer_sign(args: &Arguments) -> Result<ArrayRef> {
    args.doubles(|row| Some(Ok(args.integer(0, row)?.signum() as f64)))
}

fn sign_of(args: &Arguments) -> Result<ArrayRef> {
    args.decimals((1, 0), |row| Some(Ok(args.decimal(0, row)?.0.signum())))
}

fn rest(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| {
        let (left, right) = (args.integer(0, row)?, args.integer(1, row)?);
        Some(if right == 0 { failed("division by zero") } else { Ok(left.wrapping_rem(right)) })
    })
}

fn rest_near(args: &Arguments) -> Result<ArrayRef> {
    args.doubles(|row| {
        let (left, right) = (args.double(0, row)?, args.double(1, row)?);
        Some(if right == 0.0 { failed("division by zero") } else { Ok(left % right) })
    })
}

/// As many integer digits and as many fractional digits as the operand with more of them.
fn rest_type(types: &[DataType]) -> Result<DataType> {
    // The analyzer replaces such a call.
    if let Some(wide) = types.iter().find(|operand| is_wide(operand)) {
        return Ok(wide.clone());
    }
    let [DataType::Decimal128(left, left_scale), DataType::Decimal128(right, right_scale)] = types else {
        return failed("`mod` takes two numbers");
    };
    let scale = *left_scale.max(right_scale);
    let whole = (*left as i8 - left_scale).max(*right as i8 - right_scale);
    let digits = u8::try_from(whole.saturating_add(scale)).unwrap_or(1).clamp(1, DIGITS_MAX);
    Ok(DataType::Decimal128(digits, scale))
}

fn rest_of(args: &Arguments) -> Result<ArrayRef> {
    let types: Vec<DataType> = (0..2).filter_map(|arg| Some(args.field(arg)?.data_type().clone())).collect();
    let DataType::Decimal128(precision, scale) = rest_type(&types)? else { return failed("`mod` takes two numbers") };
    args.decimals((precision, scale), |row| {
        Some(match aligned([args.decimal(0, row)?, args.decimal(1, row)?]) {
            None => out_of_range(),
            Some([_, 0]) => failed("division by zero"),
            Some([left, right]) => Ok(left.wrapping_rem(right)),
        })
    })
}

fn quotient(args: &Arguments) -> Result<ArrayRef> {
    args.decimals((DIGITS_MAX, 0), |row| {
        Some(match aligned([args.decimal(0, row)?, args.decimal(1, row)?]) {
            None => out_of_range(),
            Some([_, 0]) => failed("division by zero"),
            Some([left, right]) => Ok(left.wrapping_div(right)),
        })
    })
}

/// Scales the numbers to the same number of fractional digits. `None` if one does not fit.
fn aligned<const N: usize>(numbers: [(i128, i8); N]) -> Option<[i128; N]> {
    let scale = numbers.iter().map(|(_, scale)| *scale).max()?;
    let mut aligned = [0; N];
    for (aligned, (digits, own)) in aligned.iter_mut().zip(numbers) {
        let more = u32::try_from(i16::from(scale) - i16::from(own)).ok()?;
        *aligned = digits.checked_mul(10_i128.checked_pow(more)?)?;
    }
    Some(aligned)
}

/// The number of the equal-width bucket of a range that a value falls into: 0 below the range, count + 1 above it. The
/// range may be descending.
fn exact_bucket(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| {
        let count = args.integer(3, row)?;
        let numbers = [args.decimal(0, row)?, args.decimal(1, row)?, args.decimal(2, row)?];
        Some(match aligned(numbers) {
            _ if count <= 0 => failed("`width_bucket` requires a count above 0"),
            None => out_of_range(),
            Some([_, low, high]) if low == high => failed("the bounds of `width_bucket` are equal"),
            Some([value, low, high]) => {
                let (value, width) = if low < high { (value - low, high - low) } else { (low - value, low - high) };
                match value {
                    ..0 => Ok(0),
                    value if value >= width => Ok(count.saturating_add(1)),
                    value => match value.checked_mul(count.into()).map(|parts| parts / width) {
                        Some(part) => Ok(part as i64 + 1),
                        None => out_of_range(),
                    },
                }
            }
        })
    })
}

fn bucket(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| {
        let (value, low, high) = (args.double(0, row)?, args.double(1, row)?, args.double(2, row)?);
        let count = args.integer(3, row)?;
        if count <= 0 {
            return Some(failed("`width_bucket` requires a count above 0"));
        }
        if value.is_nan() || !low.is_finite() || !high.is_finite() {
            return Some(failed("`width_bucket` requires a number and finite bounds"));
        }
        if low == high {
            return Some(failed("the bounds of `width_bucket` are equal"));
        }
        // The distance of two doubles may be no double, but half of it is.
        let factor = if (high - low).is_finite() { 1.0 } else { 0.5 };
        let [value, low, high] = [value, low, high].map(|number| number * factor);
        let (value, width) = if low < high { (value - low, high - low) } else { (low - value, low - high) };
        Some(Ok(if value < 0.0 {
            0
        } else if value >= width {
            count.saturating_add(1)
        } else {
            let scaled = count as f64 * value;
            let buckets = if scaled.is_finite() { scaled / width } else { count as f64 * (value / width) };
            (buckets.floor() as i64).min(count - 1) + 1
        }))
    })
}

/// `width_bucket(value, thresholds)`: how many of the sorted thresholds the value has reached.
fn count_thresholds(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| {
        let (values, place) = args.place(0, row)?;
        let thresholds = args.list(1, row)?;
        if thresholds.null_count() > 0 {
            return Some(failed("a threshold of `width_bucket` is NULL"));
        }
        let compare = make_comparator(&thresholds, values, SortOptions::default());
        let reached = compare.map(|compare| count_leading(thresholds.len(), |at| compare(at, place).is_le()));
        Some(reached.map(|count| count as i64).map_err(Into::into))
    })
}

/// Finds the first position at which a test fails, by bisection.
fn count_leading(length: usize, holds: impl Fn(usize) -> bool) -> usize {
    let mut open = 0..length;
    while !open.is_empty() {
        let middle = open.start.midpoint(open.end);
        open = if holds(middle) { middle + 1..open.end } else { open.start..middle };
    }
    open.start
}

fn nulls(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| Some(Ok((0..args.len()).filter(|arg| args.place(*arg, row).is_none()).count() as i64)))
}

fn values(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| Some(Ok((0..args.len()).filter(|arg| args.place(*arg, row).is_some()).count() as i64)))
}

pub(crate) fn is_wide(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Decimal256(..))
}
