//! Infers the type of a column from a sample: the narrowest that preserves every value, else text. Blanks around a value
//! do not count, and neither do an empty text and the marks for a missing value.

use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use greylag_connectors_base::exact;

use super::{
    Kind, Value,
    column::{Reading, find_day_zero, has_offset, parse_boolean, parse_duration, parse_time},
    missing::{is_missing, may_be_missing},
    number::{Numbers, double},
    spelling::{Marks, Spelling, has_report_format, is_iso, misleads_as_clock, respell_moment, respell_number},
};
use crate::{
    settings::{DateOrder, TextOptions},
    table::Meaning,
};

/// Time zone of timestamps whose texts have one. Their own offsets are not kept, as in PostgreSQL's `timestamptz`.
const ZONE: &str = "UTC";
const MARKS: [Marks; 3] = [Marks::Point, Marks::Grouped, Marks::Comma];
const ORDERS: [DateOrder; 2] = [DateOrder::DayFirst, DateOrder::MonthFirst];
/// A column is text once it has so many more remarks than other values, and the rest is not looked at.
const REMARKS_LEAD_MAX: u64 = 100;
const UNCLEAR_NUMBER: &str =
    "a mark before three digits may be a decimal mark or separate thousands; set option `decimal_mark` to `.` or `,`";
const UNCLEAR_DATE: &str = "its dates do not show which part is the day; set option `date_order` to `dmy` or `mdy`";
const UNCLEAR_MARK: &str =
    "a mark such as `-` or `?` among its values may stand for a missing one; name that mark in option `null`";
const UNCLEAR_WORD: &str = "a few of its values are words or bounds such as `<5`; name the one for a missing value in \
    option `null`, or declare `text` in option `types`";
const UNCLEAR_CLOCK: &str =
    "values such as `9:30` may be times of day or scores; cast them to `time`, or declare `text` in option `types`";
const UNCLEAR_PLUS: &str = "a plus may be a sign or belong to a code; declare `bigint` or `text` in option `types`";
const UNCLEAR_FORMAT: &str = "its amounts have a format such as `$5`, `5%`, `(5)` or `1 000`; remove that with `replace` and cast \
    the rest, or declare `text` in option `types`";
const UNCLEAR_TIME: &str = "no type holds all its times, since only some have a time zone or nanoseconds; declare \
    `text` in option `types`, and cast it";

/// What a table says about the decimal mark of a column that leaves it open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DecimalMark {
    Unknown,
    /// No column shows it, but fields are separated by semicolons, as they are where the mark is a comma.
    PerhapsComma,
    Comma,
    Point,
}

/// The readings that fit every value of a sample.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sampled {
    /// The number of values that are neither marks nor remarks.
    values: u64,
    /// The number of values for which [`is_remark`] holds.
    remarks: u64,
    pub has_missing: bool,
    has_doubtful_mark: bool,
    /// A value is not marked as text by its file. Strings that look like numbers are numbers only beside such a value.
    has_unquoted: bool,
    is_boolean: bool,
    is_time: bool,
    is_duration: bool,
    has_json: bool,
    /// By [`MARKS`].
    numbers: [Option<Numbers>; 3],
    /// By [`ORDERS`].
    moments: [Option<Moments>; 2],
    /// Each value is a date with slashes in one of the orders, if its year may have two digits.
    is_like_dates: bool,
    /// This says whether any amount has the format of a report. It is `None` if a value is no amount.
    has_report_format: Option<bool>,
    /// This says whether any clock sorts wrongly as text. It is `None` if a value is no clock.
    has_misleading_clock: Option<bool>,
}

/// Each flag is true if it applies to at least one value.
#[derive(Debug, Clone, Copy, Default)]
struct Moments {
    has_time: bool,
    has_offset: bool,
    lacks_offset: bool,
    needs_order: bool,
    needs_nanoseconds: bool,
    /// The value lies before 1677 or after 2262.
    exceeds_nanoseconds: bool,
}

impl Moments {
    fn read(text: &[u8], order: DateOrder, is_order_declared: bool) -> Option<Self> {
        let spelling = Spelling { order: Some(order), is_order_declared, ..Spelling::default() };
        let (text, needs_order) = respell_moment(text, spelling)?;
        let needs_nanoseconds = exact::timestamp(&text, TimeUnit::Microsecond).is_none();
        let exceeds_nanoseconds = exact::timestamp(&text, TimeUnit::Nanosecond).is_none();
        if needs_nanoseconds && exceeds_nanoseconds {
            return None;
        }
        Some(Self {
            has_time: text.len() > 10,
            has_offset: has_offset(&text),
            lacks_offset: !has_offset(&text),
            needs_order,
            needs_nanoseconds,
            exceeds_nanoseconds,
        })
    }

    fn merge(self, other: Self) -> Self {
        Self {
            has_time: self.has_time | other.has_time,
            has_offset: self.has_offset | other.has_offset,
            lacks_offset: self.lacks_offset | other.lacks_offset,
            needs_order: self.needs_order | other.needs_order,
            needs_nanoseconds: self.needs_nanoseconds | other.needs_nanoseconds,
            exceeds_nanoseconds: self.exceeds_nanoseconds | other.exceeds_nanoseconds,
        }
    }

    /// Returns `None` if no type holds all values.
    fn choose_type(self) -> Option<DataType> {
        if (self.has_offset && self.lacks_offset) || (self.needs_nanoseconds && self.exceeds_nanoseconds) {
            return None;
        }
        let unit = if self.needs_nanoseconds { TimeUnit::Nanosecond } else { TimeUnit::Microsecond };
        let zone = self.has_offset.then(|| ZONE.into());
        Some(if self.has_time { DataType::Timestamp(unit, zone) } else { DataType::Date32 })
    }
}

impl Default for Sampled {
    fn default() -> Self {
        Self {
            values: 0,
            remarks: 0,
            has_missing: false,
            has_doubtful_mark: false,
            has_unquoted: false,
            is_boolean: true,
            is_time: true,
            is_duration: true,
            has_json: false,
            numbers: [Some(Numbers::default()); 3],
            moments: [Some(Moments::default()); 2],
            is_like_dates: true,
            has_report_format: Some(false),
            has_misleading_clock: Some(false),
        }
    }
}

impl Sampled {
    pub(super) fn add(&mut self, value: &Value<'_>, options: &TextOptions) {
        self.has_json |= value.kind == Kind::Json;
        if matches!(value.kind, Kind::Null | Kind::Error) || self.is_text() {
            return;
        }
        let text = value.decode().unwrap_or(value.bytes.as_ref().into());
        let text = text.trim_ascii();
        match text {
            [] => {}
            _ if is_missing(text) => self.has_missing = true,
            _ if may_be_missing(text) => self.has_doubtful_mark = true,
            _ if is_remark(text) && self.remarks < self.values + REMARKS_LEAD_MAX => self.remarks += 1,
            _ => self.add_text(value.kind, text, options),
        }
    }

    fn add_text(&mut self, kind: Kind, text: &[u8], options: &TextOptions) {
        let is_bare = kind == Kind::Bare;
        let is_scalar = kind == Kind::Scalar;
        let is_clock = is_bare || kind == Kind::Duration;
        self.values += 1;
        self.has_unquoted |= is_clock || is_scalar;
        self.is_boolean = self.is_boolean && (is_bare || is_scalar) && parse_boolean(text).is_some();
        self.has_report_format = self.has_report_format.and_then(|known| Some(known | has_report_format(text)?));
        self.has_misleading_clock = self.has_misleading_clock.and_then(|known| Some(known | misleads_as_clock(text)?));
        self.is_time = self.is_time && is_bare && parse_time(text).is_some();
        self.is_duration =
            self.is_duration && (is_clock || find_day_zero(text).is_some()) && parse_duration(text).is_some();
        for (numbers, marks) in self.numbers.iter_mut().zip(MARKS) {
            let is_allowed = options.has_decimal_comma.is_none_or(|comma| comma == (marks == Marks::Comma));
            let respell = || {
                if is_scalar {
                    Some(text.into())
                } else if is_allowed {
                    respell_number(text, marks)
                } else {
                    None
                }
            };
            numbers.take_if(|numbers| !respell().is_some_and(|text| numbers.add(&text)));
        }
        for (moments, order) in self.moments.iter_mut().zip(ORDERS) {
            let read = || Moments::read(text, options.date_order.unwrap_or(order), options.date_order.is_some());
            *moments =
                moments.and_then(|known| if is_bare || is_iso(text) { Some(known.merge(read()?)) } else { None });
        }
        // Without slashes, such values may as well be versions or part numbers.
        self.is_like_dates = self.is_like_dates
            && is_bare
            && text.contains(&b'/')
            && options.date_order.is_none()
            && ORDERS.into_iter().any(|order| Moments::read(text, order, true).is_some());
    }

    /// Adds a value from beyond the sample if it only widens the type. Any other is reported when it is read.
    pub(super) fn widen(&mut self, value: &Value<'_>, options: &TextOptions) {
        if self.has_room_for(&value.bytes) {
            self.values += 1;
            return;
        }
        let mut trial = *self;
        trial.add(value, options);
        if trial.is_typed() || self.values == 0 || !self.is_typed() {
            *self = trial;
        }
    }

    /// A quick look that settles most values of large files.
    fn has_room_for(&self, text: &[u8]) -> bool {
        match (&self.numbers[0], &self.moments[0]) {
            _ if self.values == 0 => false,
            (Some(numbers), _) => self.has_unquoted && numbers.has_room_for(text),
            (_, Some(moments)) => is_iso(text) && (moments.has_time || text.len() == 10),
            _ => false,
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.values += other.values;
        self.remarks += other.remarks;
        self.has_missing |= other.has_missing;
        self.has_doubtful_mark |= other.has_doubtful_mark;
        self.has_unquoted |= other.has_unquoted;
        self.has_report_format = self.has_report_format.zip(other.has_report_format).map(|(own, more)| own | more);
        self.has_misleading_clock =
            self.has_misleading_clock.zip(other.has_misleading_clock).map(|(own, more)| own | more);
        self.is_duration &= other.is_duration;
        self.is_boolean &= other.is_boolean;
        self.is_time &= other.is_time;
        self.has_json |= other.has_json;
        self.is_like_dates &= other.is_like_dates;
        for (numbers, more) in self.numbers.iter_mut().zip(&other.numbers) {
            numbers.take_if(|numbers| more.map(|more| numbers.merge(&more)).is_none());
        }
        for (moments, more) in self.moments.iter_mut().zip(other.moments) {
            *moments = moments.zip(more).map(|(moments, more)| moments.merge(more));
        }
    }

    /// Returns whether any field was neither NULL nor blank.
    pub(super) fn has_values(&self) -> bool {
        self.values + self.remarks > 0 || self.has_missing || self.has_doubtful_mark
    }

    fn is_typed(&self) -> bool {
        self.is_boolean
            || self.is_duration
            || self.is_time
            || (self.has_unquoted && self.numbers.iter().any(Option::is_some))
            || self.moments.iter().any(Option::is_some)
    }

    /// Returns whether no further value can give the column another type than text.
    fn is_text(&self) -> bool {
        let is_like_numbers = self.has_report_format.is_some() || self.numbers.iter().any(Option::is_some);
        !self.is_typed() && !self.is_like_dates && !is_like_numbers && self.has_misleading_clock.is_none()
    }

    /// Returns whether the column has words that are values, since they are no minority or stand beside booleans.
    fn has_plain_words(&self) -> bool {
        self.remarks > 0 && (self.remarks >= self.values || self.is_boolean)
    }

    fn list_number_types(&self) -> [Option<DataType>; 3] {
        self.numbers.map(|numbers| if self.has_unquoted { numbers?.data_type() } else { None })
    }

    /// Whether its numbers have a decimal comma, if they leave no doubt.
    pub(super) fn find_decimal_comma(&self) -> Option<bool> {
        if self.has_plain_words() {
            return None;
        }
        let [_, grouped, comma] = self.list_number_types();
        (grouped.is_some() != comma.is_some()).then_some(comma.is_some())
    }

    pub(super) fn choose_reading(&self, name: &str, mark: DecimalMark, options: &TextOptions) -> Reading {
        let marks =
            options.has_decimal_comma.map_or(Marks::Point, |comma| if comma { Marks::Comma } else { Marks::Grouped });
        let usual = Spelling {
            marks,
            order: options.date_order,
            is_order_declared: options.date_order.is_some(),
            has_signs: self.numbers.iter().flatten().any(|numbers| numbers.has_plus),
        };
        let unclear = |cause: &str| Meaning::Ambiguous(format!("column `{name}` is ambiguous: {cause}"));
        let (data_type, spelling, meaning) = match self.choose_type(mark, usual) {
            _ if self.has_json => (DataType::Utf8, usual, Meaning::Json),
            _ if self.has_plain_words() => (DataType::Utf8, usual, Meaning::Plain),
            Choice::Text => (DataType::Utf8, usual, Meaning::Plain),
            Choice::Unclear(cause) => (DataType::Utf8, usual, unclear(cause)),
            Choice::Typed(_, spelling) if self.has_doubtful_mark => (DataType::Utf8, spelling, unclear(UNCLEAR_MARK)),
            Choice::Typed(_, spelling) if self.remarks > 0 => (DataType::Utf8, spelling, unclear(UNCLEAR_WORD)),
            Choice::Typed(data_type, spelling) => (data_type, spelling, Meaning::Plain),
        };
        Reading { data_type, spelling, meaning, is_inferred: true }
    }

    fn choose_type(&self, mark: DecimalMark, usual: Spelling) -> Choice {
        use Choice::{Text, Typed, Unclear};
        use DecimalMark::{Comma, PerhapsComma, Point, Unknown};
        let of_moments = |moments: Moments, order: Option<DateOrder>| match moments.choose_type() {
            Some(data_type) => Typed(data_type, Spelling { order, ..usual }),
            None => Unclear(UNCLEAR_TIME),
        };
        match (self.list_number_types(), self.moments) {
            _ if self.values == 0 => Text,
            _ if self.is_boolean => Typed(DataType::Boolean, usual),
            _ if self.is_time => Typed(DataType::Time64(TimeUnit::Microsecond), usual),
            ([Some(point), _, Some(comma)], _) if point != comma && matches!(mark, Comma | PerhapsComma) => {
                Unclear(UNCLEAR_NUMBER)
            }
            ([Some(point), ..], _) => Typed(point, usual),
            ([_, Some(_), Some(_)], _) if matches!(mark, Unknown | PerhapsComma) => Unclear(UNCLEAR_NUMBER),
            ([_, Some(grouped), comma], _) if comma.is_none() || mark == Point => {
                Typed(grouped, Spelling { marks: Marks::Grouped, ..usual })
            }
            ([_, _, Some(comma)], _) => Typed(comma, Spelling { marks: Marks::Comma, ..usual }),
            (_, [Some(both), Some(_)]) if both.needs_order && !usual.is_order_declared => Unclear(UNCLEAR_DATE),
            (_, [Some(both), Some(_)]) => of_moments(both, usual.order),
            (_, [Some(only), None]) => of_moments(only, Some(ORDERS[0])),
            (_, [None, Some(only)]) => of_moments(only, Some(ORDERS[1])),
            _ if self.is_duration => Typed(DataType::Interval(IntervalUnit::MonthDayNano), usual),
            _ if self.is_like_dates => Unclear(UNCLEAR_DATE),
            _ if self.has_unquoted && self.numbers.iter().flatten().any(Numbers::has_doubtful_plus) => {
                Unclear(UNCLEAR_PLUS)
            }
            _ if self.has_unquoted && self.has_report_format == Some(true) => Unclear(UNCLEAR_FORMAT),
            _ if self.has_unquoted && self.has_misleading_clock == Some(true) => Unclear(UNCLEAR_CLOCK),
            _ => Text,
        }
    }
}

/// Returns whether a text could be a remark in place of a value: a word such as `TBD`, or a bound such as `<5`.
fn is_remark(text: &[u8]) -> bool {
    match text {
        [b'<' | b'>', bound @ ..] if bound.iter().all(|byte| b"0123456789.,= ".contains(byte)) => true,
        _ => !text.iter().any(u8::is_ascii_digit) && parse_boolean(text).is_none() && double(text).is_none(),
    }
}

enum Choice {
    Text,
    /// The values have a type, but it is in doubt for this cause.
    Unclear(&'static str),
    Typed(DataType, Spelling),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(texts: &[&str]) -> Sampled {
        let mut sample = Sampled::default();
        texts.iter().for_each(|text| sample.add(&Value::new(Kind::Bare, text.as_bytes()), &TextOptions::default()));
        sample
    }

    #[test]
    fn a_sample_has_the_narrowest_type_that_loses_nothing() {
        use DataType::{Boolean, Date32, Decimal128, Float64, Int64, Utf8};
        let timestamps = |zone: Option<&str>| Some(DataType::Timestamp(TimeUnit::Microsecond, zone.map(Into::into)));
        // `None`: ambiguous.
        for (texts, expected) in [
            (&["1", "-2", " 3 ", ""][..], Some(Int64)),
            (&["9223372036854775808"], Some(Decimal128(38, 0))),
            (&["1", "2.5"], Some(Decimal128(38, 1))),
            (&["9,5", "1.100,25"], Some(Decimal128(38, 2))),
            (&["1,200", "1,000,000"], Some(Int64)),
            (&["950", "1,200"], None),
            (&["1.5", "1,5"], Some(Utf8)),
            (&["1e3"], Some(Float64)),
            (&["007", "8"], Some(Utf8)),
            (&["+4915112345678"], Some(Utf8)),
            (&["10.1.2.3", "192.168.100.200"], Some(Utf8)),
            (&["inf"], Some(Utf8)),
            (&["true", " FALSE"], Some(Boolean)),
            (&["true", "1"], Some(Utf8)),
            (&["1995-03-15", "1995-3-15"], Some(Date32)),
            (&["2024-02-29", "2024-02-30"], Some(Utf8)),
            (&["12/31/2023", "03/04/2024"], Some(Date32)),
            (&["03.04.2024"], Some(Date32)),
            (&["03/04/2024"], None),
            (&["12/31/2023", "31/12/2023"], None),
            (&["31/12/23"], None),
            (&["1.2.10"], Some(Utf8)),
            (&["12:12:12"], Some(DataType::Time64(TimeUnit::Microsecond))),
            (&["12:12"], Some(Utf8)),
            (&["1995-03-15", "1995-03-15 10:00:00.123456"], timestamps(None)),
            (&["1995-03-15 24:00:00"], Some(Utf8)),
            (&["1995-03-15 10:00:00.1234567"], Some(DataType::Timestamp(TimeUnit::Nanosecond, None))),
            (&["1995-03-15 10:00:00.1234567", "0001-01-01"], None),
            (&["9.5", "NA", "#N/A", "null"], Some(Decimal128(38, 1))),
            (&["2024-02-29", "NULL"], Some(Date32)),
            (&["NA", "EU"], Some(Utf8)),
            (&["NA"], Some(Utf8)),
            (&["9", "-"], None),
            (&["9", "#DIV/0!"], None),
            (&["$9.50", "1,200 €"], None),
            (&["9", "(100)", "3-", "5%"], None),
            (&["$9", "a"], Some(Utf8)),
            (&["(030) 1234"], Some(Utf8)),
            (&["2024-02-29", "Unknown"], None),
            (&["a", "-"], Some(Utf8)),
            (&["+5", "-3"], Some(Int64)),
            (&["+0.5"], Some(Decimal128(38, 1))),
            (&["+49", "1"], None),
            (&["09:00:00", "100:00:00"], Some(DataType::Interval(IntervalUnit::MonthDayNano))),
            (&["1995-03-15T10:00:00Z", "1995-03-15 12:00:00+02:00"], timestamps(Some("UTC"))),
            (&["1995-03-15 10:00:00", "1995-03-15 10:00:00Z"], None),
            (&["1", "x"], Some(Utf8)),
            (&["9", "TBD", "100"], None),
            (&["9", "<=5", "100"], None),
            (&["12/25/2024", "00/00/0000"], None),
            (&["true", "maybe", "false"], Some(Utf8)),
            (&["1", "NaN"], Some(Float64)),
            (&["9:30", "14:00"], None),
            (&["10:30 AM", "11:00 PM"], None),
            (&["950", "1 000"], None),
            (&["950", "1'000.5"], None),
            (&["1,00,000"], None),
            (&["030 1234", "12 34"], Some(Utf8)),
            (&[], Some(Utf8)),
        ] {
            // The same result if each value comes from another file.
            let mut merged = Sampled::default();
            texts.iter().for_each(|text| merged.merge(&sample(&[*text])));
            for sampled in [sample(texts), merged] {
                let reading = sampled.choose_reading("c", DecimalMark::Unknown, &TextOptions::default());
                assert_eq!((reading.meaning == Meaning::Plain).then_some(reading.data_type), expected, "{texts:?}");
            }
        }
    }
}
