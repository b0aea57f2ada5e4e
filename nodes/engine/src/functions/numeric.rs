//! Roots, logarithms and powers of `numeric` values, and angles in degrees. They are computed with doubles and rounded to
//! the 15 digits that a double always has right; whole powers are exact.

use std::sync::Arc;

use arrow::{
    array::ArrayRef,
    compute::cast,
    datatypes::{DataType, Decimal128Type, Decimal256Type, i256},
};
use datafusion::common::Result;
use greylag_protocol::decimal::UNCONSTRAINED;
use num_bigint::BigInt;

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Decimal, Double, Integer},
        Scalar, failed, form, out_of_range, scalar, unsupported,
    },
    growth::Growth::Fixed,
    quotients::raise_ten,
};
use crate::floats::round_to_even;

const NUMERIC: Gives = Gives::Always(UNCONSTRAINED);
const DOUBLE: Gives = Gives::Always(DataType::Float64);
/// Digits of such a number before its point, and after it.
const PLACES: i64 = 38;
/// Significant digits that a double always has right.
pub(crate) const DOUBLE_DIGITS: usize = 15;
/// Rounding to that many digits changes a value by less than this part of it.
const DIGITS_ERROR_MAX: f64 = 1e-14;
/// The stored exponent of a double whose mantissa is its value as an integer.
const WHOLE_EXPONENT: u64 = 1_075;
/// Largest exponent whose power is computed exactly.
const EXACT_EXPONENT_MAX: i128 = 256;
/// All factorials that have up to 38 digits.
const FACTORIALS: [i128; 34] = {
    let mut factorials = [1; 34];
    let mut number = 1;
    while number < factorials.len() {
        factorials[number] = factorials[number - 1] * number as i128;
        number += 1;
    }
    factorials
};

macro_rules! of_one {
    ($name:literal, $compute:expr) => {
        scalar!(Fixed, $name => form(&[Decimal], NUMERIC, |args| round_results(args, |row| read_double(args, 0, row).map($compute))))
    };
}

macro_rules! in_degrees {
    ($name:literal, $compute:expr) => {
        scalar!(Fixed, $name => form(&[Double], DOUBLE, |args| compute_degrees(args, |row| args.double(0, row).map($compute))))
    };
}

pub(super) static SQRT: Scalar = of_one!("sqrt", f64::sqrt);
pub(super) static EXP: Scalar = of_one!("exp", f64::exp);
pub(super) static LN: Scalar =
    scalar!(Fixed, "ln" => form(&[Decimal], NUMERIC, |args| round_results(args, |row| take_logarithm(args, 0, row))));
pub(super) static LOG10: Scalar = scalar!(Fixed, "log10" => form(&[Decimal], NUMERIC, take_common_logarithms));
pub(super) static LOG: Scalar = scalar!(Fixed, "log" =>
form(&[Decimal], NUMERIC, take_common_logarithms),
form(&[Decimal, Decimal], NUMERIC, |args| round_results(args, |row| {
    Some(take_logarithm(args, 1, row)? / take_logarithm(args, 0, row)?)
})));
pub(super) static POWER: Scalar = scalar!(Fixed, "power" => form(&[Decimal, Decimal], NUMERIC, raise_to_powers));
pub(super) static FACTORIAL: Scalar = scalar!(Fixed, "factorial" =>
form(&[Integer], Gives::Always(DataType::Decimal128(38, 0)), |args| args.decimals((38, 0), |row| {
    Some(match args.integer(0, row)? {
        ..0 => failed("a negative number has no factorial"),
        last => FACTORIALS.get(last as usize).copied().map_or_else(out_of_range, Ok),
    })
})));

pub(super) static FUNCTIONS: [Scalar; 11] = [
    scalar!(Fixed, "scale" => form(&[Decimal], Gives::Always(DataType::Int32), |args| args.counts(|row| {
        let (_, shortest) = args.decimal(0, row)?;
        let scale = match args.field(0)?.data_type() {
            DataType::Decimal256(_, declared) if *args.field(0)?.data_type() != UNCONSTRAINED => *declared,
            _ => shortest,
        };
        Some(Ok(scale.max(0).unsigned_abs().into()))
    }))),
    scalar!(Fixed, "trim_scale" => form(&[Decimal], NUMERIC, |args| Ok(cast(args.column(0)?, &UNCONSTRAINED)?))),
    scalar!(Fixed, "min_scale" => form(&[Decimal], Gives::Always(DataType::Int32), |args| args.counts(|row| {
        let (digits, scale) = args.decimal(0, row)?;
        let zeros = (1..=scale.max(0) as u32).take_while(|places| digits % 10_i128.pow(*places) == 0).count();
        Some(Ok(scale.max(0) as usize - zeros))
    }))),
    in_degrees!("sind", sine),
    in_degrees!("cosd", cosine),
    in_degrees!("tand", |angle| sine(angle) / cosine(angle)),
    in_degrees!("cotd", |angle| cosine(angle) / sine(angle)),
    in_degrees!("asind", |value| value.asin().to_degrees()),
    in_degrees!("acosd", |value| value.acos().to_degrees()),
    in_degrees!("atand", |value| value.atan().to_degrees()),
    scalar!(Fixed, "atan2d" => form(&[Double, Double], DOUBLE, |args| {
        compute_degrees(args, |row| Some(args.double(0, row)?.atan2(args.double(1, row)?).to_degrees()))
    })),
];

pub(crate) static ROUND_TO_SCALE: &Scalar = &INTERNAL[0];
pub(super) static INTERNAL: [Scalar; 2] = [
    // A cast to `numeric(p, s)`. The second argument is a NULL of that scale.
    scalar!(Fixed, "round_to_scale" => form(&[Double, Decimal], Gives::Computed(|types| Ok(types[1].clone())), round_to_scale)),
    // For the results of aggregates such as `stddev`.
    scalar!(Fixed, "round_to_numeric" => form(&[Double], NUMERIC, |args| round_results(args, |row| args.double(0, row)))),
];

/// The natural logarithm. Near 1 it depends on digits that a double of the value lacks, so 1 is subtracted first.
fn take_logarithm(args: &Arguments, arg: usize, row: usize) -> Option<f64> {
    let value = read_double(args, arg, row)?;
    let (digits, scale) = args.decimal(arg, row)?;
    Some(match 10_i128.checked_pow(scale.unsigned_abs().into()) {
        Some(one) if (0.5..2.0).contains(&value) => ((digits - one) as f64 / one as f64).ln_1p(),
        _ if value > 0.0 => value.ln(),
        _ => f64::NAN,
    })
}

fn take_common_logarithms(args: &Arguments) -> Result<ArrayRef> {
    round_results(args, |row| Some(take_logarithm(args, 0, row)? / std::f64::consts::LN_10))
}

/// Exactly 0 at multiples of 180.
fn sine(degrees: f64) -> f64 {
    if degrees % 180.0 == 0.0 { 0.0 } else { (degrees % 360.0).to_radians().sin() }
}

fn cosine(degrees: f64) -> f64 {
    sine(degrees % 360.0 + 90.0)
}

fn compute_degrees(args: &Arguments, compute: impl Fn(usize) -> Option<f64>) -> Result<ArrayRef> {
    args.doubles(|row| {
        let (result, is_given) =
            (compute(row)?, (0..args.len()).any(|arg| args.double(arg, row).is_some_and(f64::is_nan)));
        Some(if result.is_nan() && !is_given {
            reject_argument()
        } else {
            Ok(format!("{result:.14e}").parse().unwrap_or(result) + 0.0)
        })
    })
}

fn reject_argument<T>() -> Result<T> {
    failed("a function is not defined for one of its arguments")
}

fn read_double(args: &Arguments, arg: usize, row: usize) -> Option<f64> {
    let (digits, scale) = args.decimal(arg, row)?;
    let short = i64::try_from(digits).ok().filter(|digits| digits.unsigned_abs() >> f64::MANTISSA_DIGITS == 0);
    let power = u32::try_from(scale).ok().and_then(|scale| 10_i64.checked_pow(scale));
    match short.zip(power) {
        // Both numbers are exact as doubles, so their quotient is the nearest double.
        Some((digits, power)) => Some(digits as f64 / power as f64),
        None => format!("{digits}e{}", -i16::from(scale)).parse().ok(),
    }
}

fn round_results(args: &Arguments, compute: impl Fn(usize) -> Option<f64>) -> Result<ArrayRef> {
    collect_numbers(args, |row| compute(row).map(round_double))
}

fn collect_numbers(args: &Arguments, compute: impl Fn(usize) -> Option<Result<i256>>) -> Result<ArrayRef> {
    Ok(Arc::new(args.collect_numbers::<Decimal256Type>(compute)?.with_data_type(UNCONSTRAINED)))
}

/// Rounds to 15 digits, and then half away from zero to the places of the result. The first rounding can change the
/// second only next to a tie, so other values skip it.
fn round_to_scale(args: &Arguments) -> Result<ArrayRef> {
    let DataType::Decimal128(precision, scale) = *args.column(1)?.data_type() else { return out_of_range() };
    let factor = 10_f64.powi(scale.into());
    let unit = raise_ten(PLACES as i8 - scale);
    let decimals = args.collect_numbers::<Decimal128Type>(|row| {
        let value = args.double(0, row)?;
        let scaled = value * factor;
        let nearest = round_to_even(scaled);
        if 0.5 - (scaled - nearest).abs() > scaled.abs() * DIGITS_ERROR_MAX {
            return Some(Ok(i128::from(nearest as i64)));
        }
        if !value.is_finite() {
            return Some(unsupported("NaN or infinity as a `numeric`"));
        }
        Some(round_double(value).and_then(|digits| {
            let rounded = (digits + unit / i256::from_i128(2) * digits.signum()) / unit;
            rounded.to_i128().map_or_else(out_of_range, Ok)
        }))
    })?;
    Ok(Arc::new(decimals.with_precision_and_scale(precision, scale)?))
}

fn round_double(value: f64) -> Result<i256> {
    round_to_digits(value, DOUBLE_DIGITS)
}

/// Rounds to so many significant digits. The result is a value of an unconstrained `numeric`, as it is stored.
pub(crate) fn round_to_digits(value: f64, significant: usize) -> Result<i256> {
    round_in_integers(value, significant).map_or_else(|| round_through_text(value, significant), Ok)
}

/// Rounds a value whose digits fit into 128 bits while they are shifted, which most do. Ties go to the even digit.
fn round_in_integers(value: f64, significant: usize) -> Option<i256> {
    if !value.is_normal() {
        return (value == 0.0).then_some(i256::ZERO);
    }
    // The value's size is `mantissa / 2^shift`.
    let fraction_bits = f64::MANTISSA_DIGITS - 1;
    let bits = value.abs().to_bits();
    let mantissa = u128::from(bits & ((1 << fraction_bits) - 1) | 1 << fraction_bits);
    let shift = WHOLE_EXPONENT.checked_sub(bits >> fraction_bits).filter(|shift| (1..128).contains(shift))?;
    let first_place = u32::try_from(significant - 1).ok()?;
    let places = first_place.checked_add_signed(-(value.abs().log10().floor() as i32))?;
    let scaled = mantissa.checked_mul(10_u128.checked_pow(places)?)?;
    let digits = scaled >> shift;
    // The logarithm may be rounded to the wrong side of a power of ten.
    if digits.checked_ilog10()? != first_place {
        return None;
    }
    let rest = scaled - (digits << shift);
    let rounded = digits + u128::from(rest + digits % 2 > 1 << (shift - 1));
    let stored = i256::from_parts(rounded, 0).wrapping_mul(raise_ten(i8::try_from(PLACES - i64::from(places)).ok()?));
    Some(if value < 0.0 { stored.wrapping_neg() } else { stored })
}

fn round_through_text(value: f64, significant: usize) -> Result<i256> {
    let places = significant - 1;
    let text = format!("{value:.places$e}").replace('.', "");
    match text
        .split_once('e')
        .and_then(|(digits, exponent)| Some((digits.parse::<i64>().ok()?, exponent.parse::<i64>().ok()?)))
    {
        Some((digits, exponent)) => rescale(digits.into(), places as i64 - exponent),
        None if value.is_nan() => reject_argument(),
        None => out_of_range(),
    }
}

/// Digits with this many decimal places, as they are stored.
fn rescale(digits: BigInt, scale: i64) -> Result<i256> {
    let power = |exponent: i64| BigInt::from(10).pow(exponent.unsigned_abs() as u32);
    let stored = match PLACES - scale {
        more @ 0.. => digits * power(more),
        fewer => {
            let half = power(fewer) / 2;
            (if digits < BigInt::ZERO { digits - half } else { digits + half }) / power(fewer)
        }
    };
    let fitting = i256::from_string(&stored.to_string()).filter(|_| stored.magnitude() < power(2 * PLACES).magnitude());
    fitting
        .map_or_else(|| unsupported("a `numeric` result of more than 38 digits, unlike a `double precision` one,"), Ok)
}

fn raise_to_powers(args: &Arguments) -> Result<ArrayRef> {
    collect_numbers(args, |row| {
        let ((base, scale), exponent) = (args.decimal(0, row)?, read_double(args, 1, row)?);
        Some(match exponent as i128 {
            whole @ 0..=EXACT_EXPONENT_MAX if exponent.fract() == 0.0 => {
                rescale(BigInt::from(base).pow(whole as u32), i64::from(scale) * whole as i64)
            }
            _ if base == 0 && exponent < 0.0 => reject_argument(),
            _ => round_double(match find_distance_from_one(base, scale) {
                Some(distance) if distance.abs() < 0.5 => (exponent * distance.ln_1p()).exp(),
                _ => read_double(args, 0, row)?.powf(exponent),
            }),
        })
    })
}

/// A double near 1 has lost most digits of this distance, and a large exponent would show that.
fn find_distance_from_one(digits: i128, scale: i8) -> Option<f64> {
    let distance = digits.checked_sub(10_i128.checked_pow(u32::try_from(scale).ok()?)?)?;
    format!("{distance}e-{scale}").parse().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 20_000,
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn integers_round_a_double_as_its_text_does(
            value in prop_oneof![
                any::<f64>(),
                // These have ties, and the next ones lie beside a power of ten.
                (any::<i64>(), 10..64, 0..12).prop_map(|(bits, cut, halves)| (bits >> cut) as f64 / 2_f64.powi(halves)),
                (-12..18, -9..9).prop_map(|(power, steps)| 10_f64.powi(power) * (1.0 + f64::from(steps) * 1e-16)),
                (-1.0..1.0, -12..18).prop_map(|(digits, power): (f64, i32)| digits * 10_f64.powi(power)),
            ],
            significant in prop::sample::select(vec![6, DOUBLE_DIGITS]),
        ) {
            prop_assert_eq!(round_to_digits(value, significant).ok(), round_through_text(value, significant).ok());
        }
    }
}
