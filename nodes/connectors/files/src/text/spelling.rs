//! Rewrites the usual spellings of numbers and dates into the one that the module `exact` reads.

use std::{borrow::Cow, ops::RangeInclusive};

use crate::settings::DateOrder;

/// The marks in a column's numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Marks {
    /// `1200.5`
    #[default]
    Point,
    /// `1,200.5`
    Grouped,
    /// `1200,5` and `1.200,5`
    Comma,
}

/// How the values of one column are written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Spelling {
    pub marks: Marks,
    pub order: Option<DateOrder>,
    /// Only a declared order applies to dates with dots or with years of two digits.
    pub is_order_declared: bool,
    /// A plus before a number is its sign.
    pub has_signs: bool,
}

/// Returns whether an amount has the format of a report: a currency, a percent sign, brackets, a minus that is
/// typographic or comes last, or rare groups of digits. It is `None` if the text is no amount.
pub(super) fn has_report_format(text: &[u8]) -> Option<bool> {
    const SYMBOLS: &str = "$€£¥₹%\u{2212}";
    let text = std::str::from_utf8(text).ok()?;
    let digits = text.trim_matches(|c: char| SYMBOLS.contains(c) || "()+-".contains(c) || c.is_whitespace());
    if has_rare_groups(digits) {
        return Some(true);
    }
    let is_amount = digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.chars().all(|c| c.is_ascii_digit() || c == '.' || c == ',');
    let is_bracketed = text.starts_with('(') && text.ends_with(')');
    is_amount.then(|| is_bracketed || text.ends_with('-') || text.contains(|c| SYMBOLS.contains(c)))
}

/// Returns whether thousands are separated by blanks or apostrophes, or by commas as in India: `1,00,000`.
fn has_rare_groups(number: &str) -> bool {
    let has_digits = |text: &str, counts: RangeInclusive<usize>| {
        counts.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit())
    };
    let is_grouped = |separator: char, inner_digits: usize, points: &[char]| {
        let (whole, fraction) = number.split_once(points).unwrap_or((number, ""));
        let groups: Vec<&str> = whole.split(separator).collect();
        let [first, inner @ .., last] = groups.as_slice() else { return false };
        has_digits(first, 1..=3)
            && !first.starts_with('0')
            && inner.iter().all(|group| has_digits(group, inner_digits..=inner_digits))
            && has_digits(last, 3..=3)
            && has_digits(fraction, 0..=usize::MAX)
    };
    let is_indian = number.matches(',').count() > 1 && is_grouped(',', 2, &['.']);
    is_indian || [' ', '\''].into_iter().any(|blank| number.contains(blank) && is_grouped(blank, 3, &['.', ',']))
}

/// Returns whether hours and minutes have another order as text, as `9:30` and `10:30 PM` do. It is `None` if the text is
/// no such clock.
pub(super) fn misleads_as_clock(text: &[u8]) -> Option<bool> {
    let text = std::str::from_utf8(text).ok()?;
    let respelled = respell_clock(text)?;
    let is_clock = matches!(respelled.as_bytes(), [_, _, b':', b'0'..=b'5', b'0'..=b'9']);
    is_clock.then(|| respelled != text)
}

/// The number with a decimal point and without groups. `None` if its marks are not where they belong.
pub(super) fn respell_number(text: &[u8], marks: Marks) -> Option<Cow<'_, [u8]>> {
    if !text.is_ascii() {
        return Some(respell_number(&replace_typography(text)?, marks)?.into_owned().into());
    }
    let (group, point) = match marks {
        Marks::Grouped if text.contains(&b',') => (b',', b'.'),
        Marks::Comma if text.iter().any(|byte| matches!(byte, b',' | b'.')) => (b'.', b','),
        _ => return Some(text.into()),
    };
    let (whole, fraction) = text.split_at(text.iter().position(|byte| *byte == point).unwrap_or(text.len()));
    let unsigned = whole.strip_prefix(b"-").or_else(|| whole.strip_prefix(b"+")).unwrap_or(whole);
    let mut groups = unsigned.split(|byte| *byte == group);
    let is_grouped =
        matches!(groups.next()?, [b'1'..=b'9', rest @ ..] if rest.len() < 3) && groups.all(|digits| digits.len() == 3);
    let is_valid = (is_grouped || !whole.contains(&group)) && !fraction.contains(&group) && fraction != b",";
    let respelled = text.iter().filter(|byte| **byte != group).map(|byte| if *byte == point { b'.' } else { *byte });
    is_valid.then(|| respelled.collect::<Vec<u8>>().into())
}

/// French and Nordic spreadsheets separate thousands by blanks that do not break, and some write a typographic minus.
fn replace_typography(text: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(text).ok()?.replacen('\u{2212}', "-", 1);
    let (whole, fraction) = text.split_at(text.find(['.', ',']).unwrap_or(text.len()));
    let groups: Vec<&str> = whole.split(['\u{a0}', '\u{202f}']).collect();
    let is_grouped = groups.len() == 1
        || ((1..=3).contains(&groups[0].trim_start_matches('-').len())
            && groups[1..].iter().all(|group| group.len() == 3));
    Some(groups.concat() + fraction).filter(|plain| is_grouped && plain.is_ascii()).map(String::into_bytes)
}

const MONTHS: &str = "january february march april may june july august september october november december";

pub(super) fn is_iso(text: &[u8]) -> bool {
    matches!(text, [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, b'0'..=b'9', ..])
}

/// A date, with or without a time, in ISO notation, and whether the order of day and month has decided about it. The
/// date need not exist.
pub(super) fn respell_moment(text: &[u8], spelling: Spelling) -> Option<(Cow<'_, [u8]>, bool)> {
    if is_iso(text) {
        return Some((text.strip_suffix(b" UTC").map_or(text.into(), |local| [local, b"Z"].concat().into()), false));
    }
    let (first, mark, rest) = split_part(std::str::from_utf8(text).ok().filter(|text| text.len() <= 64)?);
    let (second, other_mark, rest) = split_part(rest);
    let (third, gap, clock) = split_part(rest);
    let number = |text: &str| if text.len() <= 2 { text.parse::<usize>().ok() } else { None };
    let month =
        |name: &str| MONTHS.split(' ').position(|full| [full, &full[..3]].iter().any(|m| name.eq_ignore_ascii_case(m)));
    let is_numeric = mark == other_mark && ["/", ".", "-"].contains(&mark);
    let (year, month, day, needs_order) = match (month(first), month(second)) {
        (Some(month), _) if mark == " " && [" ", ", "].contains(&other_mark) => {
            (third, month + 1, number(second)?, false)
        }
        (_, Some(month)) if is_numeric || (mark == " " && other_mark == " ") => {
            (third, month + 1, number(first)?, false)
        }
        // `2024.1.2` is rather a version.
        _ if is_numeric && first.len() == 4 && (mark != "." || second.len() + third.len() == 4) => {
            (first, number(second)?, number(third)?, false)
        }
        _ if is_numeric && mark == "." && !spelling.is_order_declared => {
            (third, number(second)?, number(first)?, false)
        }
        _ if is_numeric && spelling.order? == DateOrder::DayFirst => (third, number(second)?, number(first)?, true),
        _ if is_numeric => (third, number(first)?, number(second)?, true),
        _ => return None,
    };
    let year = match (year.len(), year.parse::<u32>().ok()?) {
        (4, year) => year,
        // As in PostgreSQL, the year nearest to 2020.
        (2, year) if spelling.is_order_declared => year + if year < 70 { 2000 } else { 1900 },
        _ => return None,
    };
    let clock = match (gap, clock) {
        ("", "") => String::new(),
        (" " | ", ", clock) => format!(" {}", respell_clock(clock)?),
        _ => return None,
    };
    Some((format!("{year:04}-{month:02}-{day:02}{clock}").into_bytes().into(), needs_order))
}

/// The letters or digits at the beginning, the marks after them, and the rest.
fn split_part(text: &str) -> (&str, &str, &str) {
    let (part, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(text.len()));
    let (marks, rest) = rest.split_at(rest.find(|c: char| c.is_ascii_alphanumeric()).unwrap_or(rest.len()));
    (part, marks, rest)
}

/// A time of day with 24 hours of two digits.
pub(super) fn respell_clock(text: &str) -> Option<String> {
    let (hour, rest) = text.split_once(':')?;
    if hour.len() > 2 || hour.starts_with('+') {
        return None;
    }
    let hour = hour.parse::<u32>().ok()?;
    let lower = rest.to_ascii_lowercase();
    Some(match (lower.strip_suffix("am"), lower.strip_suffix("pm")) {
        (None, None) => format!("{hour:02}:{rest}"),
        _ if !(1..=12).contains(&hour) => return None,
        (Some(rest), _) => format!("{:02}:{}", hour % 12, rest.trim_end()),
        (_, Some(rest)) => format!("{:02}:{}", hour % 12 + 12, rest.trim_end()),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use chrono::NaiveDate;
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn marks_count_only_where_they_belong() {
        for (text, grouped, comma) in [
            ("1,200", Some("1200"), Some("1.200")),
            ("-1,200,000.5", Some("-1200000.5"), None),
            ("1.200,50", None, Some("1200.50")),
            ("0,500", None, Some("0.500")),
            ("1.5", Some("1.5"), None),
            ("1,", None, None),
            ("\u{2212}1\u{a0}200,50", None, Some("-1200.50")),
            ("1\u{202f}200", Some("1200"), Some("1200")),
            ("12\u{a0}34", None, None),
        ] {
            let respell =
                |marks| respell_number(text.as_bytes(), marks).map(|bytes| String::from_utf8(bytes.into()).unwrap());
            assert_eq!(
                (respell(Marks::Grouped).as_deref(), respell(Marks::Comma).as_deref()),
                (grouped, comma),
                "{text}"
            );
        }
    }

    #[test]
    fn what_chrono_prints_is_read_back() {
        let mut random = StdRng::seed_from_u64(26);
        let day_first = Some(DateOrder::DayFirst);
        let month_first = Some(DateOrder::MonthFirst);
        for _ in 0..500 {
            let day = NaiveDate::from_epoch_days(random.random_range(-20_000..40_000)).unwrap();
            let moment = day.and_hms_opt(random.random_range(0..24), random.random_range(0..60), 7).unwrap();
            for (format, order) in [
                ("%Y/%m/%d %H:%M:%S", None),
                ("%d.%m.%Y %-H:%M:%S", month_first),
                ("%-d %B %Y %H:%M:%S", None),
                ("%d-%b-%Y %H:%M:%S", None),
                ("%b %-d, %Y %I:%M:%S%P", None),
                ("%-m/%-d/%Y %-I:%M:%S %p", month_first),
                ("%d-%m-%Y %H:%M:%S", day_first),
            ] {
                let text = moment.format(format).to_string();
                let (read, _) =
                    respell_moment(text.as_bytes(), Spelling { order, ..Spelling::default() }).expect(&text);
                assert_eq!(*read, *moment.to_string().as_bytes(), "{text}");
            }
        }
    }
}
