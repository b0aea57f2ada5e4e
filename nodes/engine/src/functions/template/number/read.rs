//! Parses numbers with a template, as leniently as PostgreSQL: each position of the template takes one character of the
//! text, and skips it if it is not what the position stands for.

use datafusion::common::Result;

use super::{Item, Numeral};
use crate::functions::call::{failed, unsupported};

/// Fractional digits of a parsed number.
pub(in crate::functions) const SCALE: u32 = 10;
/// Most digits of a parsed number before its decimal point.
const WHOLE_DIGITS_MAX: usize = 28;

impl Numeral {
    /// Parses a number; the result has `SCALE` fractional digits.
    pub(in crate::functions) fn read(&self, text: &str) -> Result<i128> {
        if self.is_roman() || self.has(Item::Exponent) {
            return unsupported("`RN` or `EEEE` in a template for parsing");
        }
        let mut reader = Reader {
            numeral: self,
            rest: text,
            sign: None,
            digits: String::new(),
            places: None,
            is_plain: self.has(Item::Plain),
            has_point: self.has(Item::Point),
        };
        for item in &self.items {
            reader.read_item(*item);
        }
        let places = reader.places.unwrap_or(0);
        let significant = reader.digits.trim_start_matches('0');
        if reader.digits.is_empty() || significant.len() > self.whole + self.fraction {
            return failed("a text does not match its template");
        }
        let kept = significant.trim_end_matches('0');
        if kept.is_empty() {
            return Ok(0);
        }
        let zeros = (significant.len() - kept.len() + SCALE as usize).checked_sub(places + self.shift);
        match (kept.parse::<i128>(), zeros) {
            (Ok(digits), Some(zeros)) if kept.len() + zeros <= WHOLE_DIGITS_MAX + SCALE as usize => {
                Ok(digits * 10_i128.pow(zeros as u32) * if reader.sign == Some('-') { -1 } else { 1 })
            }
            _ => unsupported(format_args!("`to_number` with over {WHOLE_DIGITS_MAX} digits or {SCALE} decimal places")),
        }
    }
}

struct Reader<'a> {
    numeral: &'a Numeral,
    rest: &'a str,
    sign: Option<char>,
    digits: String,
    /// How many of the digits follow the decimal point, once it has been read.
    places: Option<usize>,
    /// Whether the template has `FM`.
    is_plain: bool,
    /// Whether the template has a decimal point.
    has_point: bool,
}

impl Reader<'_> {
    /// Takes the next character if it is wanted.
    fn take(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|next| is_wanted(*next))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Skips a character unless it may be part of the number.
    fn skip_symbol(&mut self) {
        self.take(|next| !next.is_ascii_digit() && !matches!(next, '.' | ',' | '+' | '-'));
    }

    fn read_item(&mut self, item: Item) {
        match item {
            Item::Digit | Item::Zero | Item::Point => self.read_position(item),
            Item::Group if !self.is_plain => _ = self.take(|next| next == ','),
            Item::Currency => self.skip_symbol(),
            Item::Ordinal(_) if !self.has_point => {
                self.skip_symbol();
                self.skip_symbol();
            }
            Item::Minus | Item::Plus | Item::PlusOrMinus => {
                match self.take(|next| next == '-' && item != Item::Plus || next == '+' && item != Item::Minus) {
                    Some(sign) => self.sign = Some(sign),
                    None => self.skip_symbol(),
                }
            }
            Item::Text(_) => _ = self.take(|_| true),
            _ => {}
        }
    }

    /// A position may also take one blank and a sign before its character, and the sign of `S` after it.
    fn read_position(&mut self, item: Item) {
        let numeral = self.numeral;
        self.take(|next| next == ' ');
        if self.sign.is_none() && self.digits.is_empty() && item.is_digit() {
            let sign = self.take(|next| is_sign(next) || next == '<' && numeral.has(Item::Brackets));
            self.sign = sign.map(|sign| if sign == '<' { '-' } else { sign });
        }
        let Some(next) = self.take(|_| true) else { return };
        let is_read = match next {
            '0'..='9' if self.places == Some(numeral.fraction) => return,
            '0'..='9' => {
                self.digits.push(next);
                self.places = self.places.map(|places| places + 1);
                true
            }
            '.' if self.places.is_none() && self.has_point => {
                self.places = Some(0);
                true
            }
            _ => false,
        };
        if self.sign.is_some() || self.digits.is_empty() {
            return;
        }
        if is_read && numeral.has(Item::Sign) {
            self.sign = self.take(is_sign);
        } else if is_sign(next) && numeral.items.iter().any(|item| item.is_positioned_sign()) {
            self.sign = Some(next);
        }
    }
}

fn is_sign(character: char) -> bool {
    matches!(character, '+' | '-')
}
