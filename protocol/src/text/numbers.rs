//! Writes numbers as PostgreSQL does. Only very large and very small floating-point numbers allocate.

use std::{
    fmt::{self, LowerExp, Write},
    str::FromStr,
};

pub(super) fn write_integer(out: &mut impl Write, value: impl itoa::Integer) -> fmt::Result {
    out.write_str(itoa::Buffer::new().format(value))
}

/// Writes a decimal with `scale` places, which is given without its point.
pub(super) fn write_decimal(out: &mut impl Write, value: i128, scale: usize) -> fmt::Result {
    if value < 0 {
        out.write_char('-')?;
    }
    let mut buffer = itoa::Buffer::new();
    let digits = match u64::try_from(value.unsigned_abs()) {
        Ok(short) => buffer.format(short),
        Err(_) => buffer.format(value.unsigned_abs()),
    };
    if scale == 0 {
        return out.write_str(digits);
    }
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
    out.write_str(if whole.is_empty() { "0" } else { whole })?;
    out.write_char('.')?;
    (fraction.len()..scale).try_for_each(|_| out.write_char('0'))?;
    out.write_str(fraction)
}

/// Writes the fewest digits that identify a double.
pub(super) fn write_double(out: &mut impl Write, value: f64) -> fmt::Result {
    let is_usual = value == 0.0 || (1e-4..1e15).contains(&value.abs());
    if is_usual { write_usual(out, value) } else { write_scientific(out, value, f64::MANTISSA_DIGITS) }
}

/// Writes the fewest digits that identify a real.
pub(super) fn write_single(out: &mut impl Write, value: f32) -> fmt::Result {
    let is_usual = value == 0.0 || (1e-4..1e6).contains(&value.abs());
    if is_usual { write_usual(out, value) } else { write_scientific(out, value, f32::MANTISSA_DIGITS) }
}

/// Writes a finite number that neither PostgreSQL nor `zmij` gives an exponent.
fn write_usual(out: &mut impl Write, value: impl zmij::Float) -> fmt::Result {
    let mut buffer = zmij::Buffer::new();
    let text = buffer.format_finite(value);
    out.write_str(text.strip_suffix(".0").unwrap_or(text))
}

/// Writes a number with an exponent of at least two digits, or one that is not finite. Its type has `bits` of precision.
fn write_scientific<F>(out: &mut impl Write, value: F, bits: u32) -> fmt::Result
where
    F: zmij::Float + Copy + LowerExp + FromStr + PartialEq,
{
    let mut buffer = zmij::Buffer::new();
    let shortest = buffer.format(value);
    let Some(mut number) = Digits::parse(shortest) else {
        return out.write_str(&shortest.replace("inf", "Infinity"));
    };
    // PostgreSQL writes more digits instead of a tie, although a reader would round that to the same value.
    let mut places = number.count_places();
    while number.is_tie(bits) {
        places += 1;
        let longer = format!("{value:.places$e}");
        if longer.parse::<F>().is_ok_and(|read| read == value) {
            number = Digits::parse(&longer).ok_or(fmt::Error)?;
        }
    }
    let sign = if shortest.starts_with('-') { "-" } else { "" };
    let digits = number.integer.to_string();
    let (first, others) = digits.split_at(1);
    let point = if others.is_empty() { "" } else { "." };
    write!(out, "{sign}{first}{point}{others}e{:+03}", number.exponent + others.len() as i32)
}

/// A positive number as an integer that does not end in zero, times a power of ten.
struct Digits {
    integer: u64,
    exponent: i32,
}

impl Digits {
    /// Ignores the sign. Returns `None` for zero, and for what is not finite.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim_start_matches('-');
        let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}");
        let significant = digits.trim_end_matches('0');
        let exponent = exponent.parse::<i32>().ok()? + whole.len() as i32 - significant.len() as i32;
        Some(Self { integer: significant.parse().ok()?, exponent })
    }

    /// Counts the digits after the first.
    fn count_places(&self) -> usize {
        self.integer.ilog10() as usize
    }

    /// Whether the number is an integer midway between two floating-point numbers: it needs one bit more than they have.
    fn is_tie(&self, bits: u32) -> bool {
        let odd = self.integer >> self.integer.trailing_zeros();
        let fives = u32::try_from(self.exponent).ok().and_then(|exponent| 5_u64.checked_pow(exponent));
        fives.and_then(|fives| fives.checked_mul(odd)).is_some_and(|significant| significant.ilog2() == bits)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    fn spell(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
        let mut text = String::new();
        write(&mut text).unwrap();
        text
    }

    /// Checks a text against Rust's two notations of the same number.
    fn check_notation(text: &str, plain: &str, scientific: &str, whole_digits_max: i32) {
        let exponent: i32 = scientific.split_once('e').unwrap().1.parse().unwrap();
        assert_eq!(text.contains('e'), !(-4..whole_digits_max).contains(&exponent), "{text}");
        assert!(text.contains('e') || text.len() == plain.len(), "{text} and {plain}");
    }

    #[test]
    fn the_exponent_begins_where_postgresqls_does() {
        for value in [1e-4, 1e15].into_iter().flat_map(|limit: f64| [limit.next_down(), limit]) {
            check_notation(&spell(|out| write_double(out, value)), &value.to_string(), &format!("{value:e}"), 15);
        }
        for value in [1e-4, 1e6].into_iter().flat_map(|limit: f32| [limit.next_down(), limit]) {
            check_notation(&spell(|out| write_single(out, value)), &value.to_string(), &format!("{value:e}"), 6);
        }
    }

    proptest! {
        #[test]
        fn a_double_is_read_back_and_is_as_short_as_rusts(mantissa in -10.0..10.0_f64, exponent in -7..18) {
            let value = mantissa * 10_f64.powi(exponent);
            let text = spell(|out| write_double(out, value));
            prop_assert_eq!(text.parse::<f64>().unwrap(), value);
            check_notation(&text, &value.to_string(), &format!("{value:e}"), 15);
        }

        #[test]
        fn a_real_is_read_back_and_is_as_short_as_rusts(mantissa in -10.0..10.0_f32, exponent in -7..9) {
            let value = mantissa * 10_f32.powi(exponent);
            let text = spell(|out| write_single(out, value));
            prop_assert_eq!(text.parse::<f32>().unwrap(), value);
            check_notation(&text, &value.to_string(), &format!("{value:e}"), 6);
        }

        #[test]
        fn a_decimal_is_written_as_arrow_writes_it(value: i128, shift in 2..127, scale in 0..=38_i8) {
            use arrow::datatypes::{Decimal128Type, DecimalType};
            let text = spell(|out| write_decimal(out, value >> shift, scale as usize));
            prop_assert_eq!(text, Decimal128Type::format_decimal(value >> shift, 38, scale));
        }
    }
}
