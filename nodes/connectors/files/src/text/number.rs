//! Numbers in text files, and the type for a column of them: the narrowest that preserves every digit.
//!
//! A text that would change when converted to a number and back (`007`, `+49`, `12e4`) is not a number here: it
//! may be a telephone number, a postcode or a part number. A plus counts as a sign only in a column that also has a minus
//! or a fraction.
//!
//! | numbers | type |
//! |---|---|
//! | whole, and each fits | `Int64` |
//! | longer, or with a fraction; up to 38 digits together | `Decimal128(38, s)`, `s` being the longest fraction |
//! | some with an exponent, `NaN` or an infinity, and a double keeps every digit | `Float64` |
//! | like printed doubles: no trailing zeros, and some with 16 digits or more, 10 after the point | `Float64` |
//! | anything else | text |

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use greylag_connectors_base::exact::{self, DOUBLE_DIGITS};

/// Digits that a decimal holds.
const DECIMAL_DIGITS: usize = DECIMAL128_MAX_PRECISION as usize;
/// A number with this many fraction digits, and more than [`DOUBLE_DIGITS`] digits in total, counts as a printed double
/// and not as an amount. A decimal type would have the scale of the sample, and a later, smaller double has more
/// digits.
const PRINTED_FRACTION_DIGITS: usize = 10;
/// Whole numbers with a plus and so many digits are telephone numbers.
const TELEPHONE_DIGITS_MIN: usize = 7;

/// A number by its notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Number<'a> {
    /// Digits before the point, and after it if there is one.
    Plain(&'a [u8], Option<&'a [u8]>),
    /// A number with an exponent.
    Scientific,
    /// `NaN` or an infinity.
    Word,
}

impl<'a> Number<'a> {
    fn read(text: &'a [u8]) -> Option<Self> {
        let digits = text.strip_prefix(b"-").unwrap_or(text);
        if is_word(digits) {
            return Some(Self::Word);
        }
        let (mantissa, exponent) = split_at(digits, is_exponent_mark);
        let (whole, fraction) = split_at(mantissa, |byte| byte == b'.');
        let is_number = is_digits(whole)
            && fraction.is_none_or(is_digits)
            && whole.len() + fraction.map_or(0, <[u8]>::len) > 0
            && !has_leading_zero(whole);
        match exponent {
            None => is_number.then_some(Self::Plain(whole, fraction)),
            Some(exponent) => {
                let digits = exponent.strip_prefix(b"-").or_else(|| exponent.strip_prefix(b"+")).unwrap_or(exponent);
                // Printed doubles have one digit before the point, so `12e4` is text.
                let is_printed = whole.len() == 1 && !digits.is_empty() && is_digits(digits);
                (is_number && is_printed).then_some(Self::Scientific)
            }
        }
    }
}

/// Properties of all numbers in a sample.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Numbers {
    /// Maximum number of digits before the point, and after it.
    whole: usize,
    fraction: usize,
    /// Each flag is true if it applies to at least one number.
    has_digits: bool,
    has_point: bool,
    pub has_plus: bool,
    has_minus: bool,
    /// Does not fit an `Int64`.
    is_long: bool,
    /// Has an exponent, or is `NaN` or an infinity.
    needs_double: bool,
    /// A double would change its digits.
    breaks_double: bool,
    /// Has a zero at the end of its fraction, which a printed double never has.
    is_padded: bool,
    /// Has so many digits that it must be a printed double.
    is_printed: bool,
}

impl Numbers {
    /// False if the text is not a number, or would change when converted to one and back.
    #[must_use]
    pub(super) fn add(&mut self, text: &[u8]) -> bool {
        self.has_plus |= strip_plus(text) != text;
        self.has_minus |= text.starts_with(b"-");
        let text = strip_plus(text);
        let Some(number) = Number::read(text) else { return false };
        let Some(value) = double(text) else {
            // Too large or too small for a double, but a decimal may hold it.
            self.breaks_double = true;
            return matches!(number, Number::Plain(..)) && self.add_plain(text, number);
        };
        self.breaks_double |= !survives(text, value);
        match number {
            Number::Plain(..) => return self.add_plain(text, number),
            Number::Scientific => (self.needs_double, self.has_digits) = (true, true),
            Number::Word => self.needs_double = true,
        }
        true
    }

    /// Whether the text is a short number that needs no wider type.
    pub(super) fn has_room_for(&self, text: &[u8]) -> bool {
        let Some(Number::Plain(_, fraction)) = Number::read(text) else { return false };
        self.has_digits
            && !self.has_bare_plus()
            && text.len() <= usize::from(DOUBLE_DIGITS)
            && fraction.is_none_or(|digits| self.has_point && digits.len() <= self.fraction)
    }

    fn add_plain(&mut self, text: &[u8], number: Number<'_>) -> bool {
        let Number::Plain(whole, fraction) = number else { return false };
        let digits = fraction.unwrap_or_default();
        self.has_digits = true;
        self.has_point |= fraction.is_some();
        self.whole = self.whole.max(if whole == b"0" { 0 } else { whole.len() });
        self.fraction = self.fraction.max(digits.len());
        self.is_long |= fraction.is_none() && parsed::<i64>(text).is_none();
        self.is_padded |= digits.len() > 1 && digits.ends_with(b"0");
        self.is_printed |=
            digits.len() >= PRINTED_FRACTION_DIGITS && significant(text).count() > usize::from(DOUBLE_DIGITS);
        true
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.whole = self.whole.max(other.whole);
        self.fraction = self.fraction.max(other.fraction);
        self.has_digits |= other.has_digits;
        self.has_point |= other.has_point;
        self.has_plus |= other.has_plus;
        self.has_minus |= other.has_minus;
        self.is_long |= other.is_long;
        self.needs_double |= other.needs_double;
        self.breaks_double |= other.breaks_double;
        self.is_padded |= other.is_padded;
        self.is_printed |= other.is_printed;
    }

    /// Returns whether a plus occurs, and nothing shows that it is a sign.
    fn has_bare_plus(&self) -> bool {
        self.has_plus && !self.has_minus && !self.has_point && !self.needs_double
    }

    /// Returns whether the values may as well be signed numbers as calling codes.
    pub(super) fn has_doubtful_plus(&self) -> bool {
        self.has_bare_plus() && self.whole < TELEPHONE_DIGITS_MIN
    }

    /// `None` if only text preserves all of them.
    pub(super) fn data_type(&self) -> Option<DataType> {
        let printed = self.is_printed && !self.is_padded && !self.breaks_double;
        let fits_decimal = self.whole + self.fraction <= DECIMAL_DIGITS;
        if !self.has_digits {
            // `NaN` and infinities alone may be ordinary words.
            return None;
        }
        if self.has_bare_plus() {
            return None;
        }
        if !self.needs_double && !self.has_point && !self.is_long {
            return Some(DataType::Int64);
        }
        if !self.needs_double && fits_decimal && !printed {
            let scale = i8::try_from(self.fraction).ok()?;
            return Some(DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale));
        }
        ((self.needs_double || self.has_point) && !self.breaks_double).then_some(DataType::Float64)
    }
}

/// Removes a plus that stands before a digit.
pub(super) fn strip_plus(text: &[u8]) -> &[u8] {
    if let [b'+', b'0'..=b'9', ..] = text { &text[1..] } else { text }
}

/// Whether this text stays the same as an integer or decimal, apart from zeros at its end.
pub(super) fn comes_back(text: &[u8]) -> bool {
    !text.starts_with(b"+") && !has_leading_zero(text.strip_prefix(b"-").unwrap_or(text))
}

/// Unscaled value of a decimal, which may have an exponent. `None` if a digit would be lost.
pub(super) fn decimal(text: &[u8], precision: u8, scale: i8) -> Option<i128> {
    exact::decimal(text, precision, scale).or_else(|| shift_decimal(text, precision, scale))
}

/// The same for a text with an exponent.
fn shift_decimal(text: &[u8], precision: u8, scale: i8) -> Option<i128> {
    let (mantissa, Some(exponent)) = split_at(text, is_exponent_mark) else { return None };
    let (sign, digits) = match mantissa {
        [sign @ (b'-' | b'+'), digits @ ..] => (std::slice::from_ref(sign), digits),
        _ => (&b""[..], mantissa),
    };
    let (whole, fraction) = split_at(digits, |byte| byte == b'.');
    // A larger shift leaves nothing but zero within a decimal.
    let shift = parsed::<isize>(exponent).filter(|shift| shift.unsigned_abs() <= 2 * DECIMAL_DIGITS)?;
    let written = [whole, fraction.unwrap_or_default()].concat();
    if written.is_empty() {
        return None;
    }
    let point = whole.len().checked_add_signed(shift);
    let zeros = if point.is_none() { shift.unsigned_abs() - whole.len() } else { 0 };
    let mut digits = [vec![b'0'; zeros], written].concat();
    let point = point.unwrap_or_default();
    digits.resize(digits.len().max(point), b'0');
    exact::decimal(&[sign, &digits[..point], b".", &digits[point..]].concat(), precision, scale)
}

/// The double for a text, if the text is written like a double and no digit is lost.
pub(super) fn exact_double(text: &[u8]) -> Option<f64> {
    Number::read(text)?;
    double(text).filter(|value| survives(text, *value))
}

/// The double nearest to a text. `None` if it would overflow, or underflow to zero.
pub(super) fn double(text: &[u8]) -> Option<f64> {
    let value: f64 = parsed(text)?;
    let has_digits = text.iter().any(u8::is_ascii_digit);
    (!has_digits || is_in_range(text, value.is_finite(), value == 0.0)).then_some(value)
}

/// The same in single precision.
pub(super) fn single(text: &[u8]) -> Option<f32> {
    let value: f32 = parsed(text)?;
    let has_digits = text.iter().any(u8::is_ascii_digit);
    (!has_digits || is_in_range(text, value.is_finite(), value == 0.0)).then_some(value)
}

fn is_in_range(text: &[u8], is_finite: bool, is_zero: bool) -> bool {
    is_finite && (!is_zero || significant(text).next().is_none())
}

pub(super) fn parsed<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Whether the printed double has the digits of the text that it was parsed from.
fn survives(text: &[u8], value: f64) -> bool {
    if text.len() <= usize::from(DOUBLE_DIGITS) || !value.is_finite() {
        return true;
    }
    let digits = significant(text).count();
    let is_printed_as = |printed: String| significant(text).eq(significant(printed.as_bytes()));
    digits <= usize::from(DOUBLE_DIGITS)
        || is_printed_as(format!("{value:e}"))
        || is_printed_as(format!("{value:.*e}", digits - 1))
}

/// The significant digits of a number, without leading and trailing zeros and exponent.
fn significant(text: &[u8]) -> impl Iterator<Item = u8> {
    let (mantissa, _) = split_at(text, is_exponent_mark);
    let end = mantissa.iter().rposition(|byte| matches!(byte, b'1'..=b'9')).map_or(0, |at| at + 1);
    mantissa[..end].iter().copied().filter(u8::is_ascii_digit).skip_while(|byte| *byte == b'0')
}

fn split_at(text: &[u8], is_mark: impl Fn(u8) -> bool) -> (&[u8], Option<&[u8]>) {
    match text.iter().position(|byte| is_mark(*byte)) {
        Some(at) => (&text[..at], Some(&text[at + 1..])),
        None => (text, None),
    }
}

fn is_exponent_mark(byte: u8) -> bool {
    matches!(byte, b'e' | b'E')
}

fn is_digits(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_digit)
}

fn has_leading_zero(digits: &[u8]) -> bool {
    matches!(digits, [b'0', b'0'..=b'9', ..])
}

fn is_word(text: &[u8]) -> bool {
    [&b"nan"[..], b"inf", b"infinity"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn type_of(texts: &[&str]) -> Option<DataType> {
        let mut numbers = Numbers::default();
        texts.iter().all(|text| numbers.add(text.as_bytes())).then(|| numbers.data_type())?
    }

    fn amounts(scale: i8) -> Option<DataType> {
        Some(DataType::Decimal128(38, scale))
    }

    #[test]
    fn numbers_have_the_narrowest_type_that_keeps_every_digit() {
        let long = "9".repeat(38);
        let longer = "9".repeat(39);
        for (texts, expected) in [
            (&["1", "-2", "0"][..], Some(DataType::Int64)),
            (&["9223372036854775807", "-9223372036854775808"], Some(DataType::Int64)),
            (&["9223372036854775808"], amounts(0)),
            (&["12345678901234567890", "1"], amounts(0)),
            (&[&long], amounts(0)),
            (&[&longer], None),
            (&["12.50", "3"], amounts(2)),
            (&["0.1", "12.505"], amounts(3)),
            (&[".5", "-5."], amounts(1)),
            (&["99999999999999999999.99"], amounts(2)),
            (&["123456789012345.67"], amounts(2)),
            (&["1.000000000000000001"], amounts(18)),
            // 30 digits before the point in one row and 10 after it in another are more than a decimal has.
            (&["123456789012345678901234567890", "0.1234567891"], None),
            (&["1e3", "0.5"], Some(DataType::Float64)),
            (&["1.5E-10", "-2.5e+7"], Some(DataType::Float64)),
            (&["NaN", "1"], Some(DataType::Float64)),
            (&["-Infinity", "inf", "0.1"], Some(DataType::Float64)),
            (&["1e3", "12345678901234567891"], None),
            (&["1e3", "0.12345678901234567891"], None),
            (&["0.30000000000000004", "0.1"], Some(DataType::Float64)),
            (&["0.30000000000000004", "0.10"], amounts(17)),
            // A double to its last digit, longer than any decimal.
            (&["0.1000000000000000055511151231257827021181583404541015625"], Some(DataType::Float64)),
            (&["0.1000000000000000055511151231257827021181583404541015626"], None),
            (&["NaN"], None),
        ] {
            assert_eq!(type_of(texts), expected, "{texts:?}");
        }
    }

    #[test]
    fn what_a_number_would_not_give_back_is_none() {
        let texts = "|-|.|007|-01|00.5|+1|+4915112345678| 1|1 |1,5|1_000|0x1f|12e4|1e|1e+|e5|1.2.3|--1|1e400|1e-400|١";
        for text in texts.split('|') {
            assert_eq!(type_of(&[text]), None, "{text:?}");
        }
        for text in ["007", "-01", "+1"] {
            assert!(!comes_back(text.as_bytes()), "{text}");
        }
        assert!(comes_back(b"0.50") && comes_back(b"-7") && comes_back(b"0"));
    }

    #[test]
    fn decimals_may_have_an_exponent() {
        let d = |text: &str| decimal(text.as_bytes(), 10, 4);
        for (text, expected) in [
            ("12.50", Some(125_000)),
            ("1.25e1", Some(125_000)),
            ("-1.5E-3", Some(-15)),
            ("+125e-4", Some(125)),
            ("1.5e+5", Some(1_500_000_000)),
            (".5e1", Some(50_000)),
            ("1.5e-4", None),
            ("1e6", None),
            ("1e99999", None),
            ("e5", None),
            ("1e", None),
            ("1e-2e3", None),
        ] {
            assert_eq!(d(text), expected, "{text}");
        }
    }

    #[test]
    fn a_double_is_exact_if_its_digits_come_back() {
        for text in ["0.1", "0.30000000000000004", "0.10000000000000001", "1.7976931348623157e308", "5e-324", "1e21"] {
            assert_eq!(exact_double(text.as_bytes()), text.parse().ok(), "{text}");
        }
        for text in ["12345678901234567891", "0.12345678901234567891", "007.5", "1e400", "1e-400"] {
            assert_eq!(exact_double(text.as_bytes()), None, "{text}");
        }
        assert!(exact_double(b"NaN").unwrap().is_nan());
        assert_eq!((single(b"1e39"), single(b"1e-50"), single(b"0.5")), (None, None, Some(0.5)));
        assert_eq!((double(b"0e0"), double(b"-0.0")), (Some(0.0), Some(-0.0)));
    }
}
