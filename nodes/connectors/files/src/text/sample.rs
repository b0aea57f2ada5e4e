//! Infers the type of a column from a sample: the narrowest that preserves every value, else text. Blanks around a value
//! do not count, and neither does an empty text.

use arrow::datatypes::{DataType, TimeUnit};
use greylag_connectors_base::exact;

use super::{
    Kind, Value,
    column::{Reading, has_offset, parse_boolean, parse_time},
    number::Numbers,
    spelling::{Marks, Spelling, is_iso, respell_moment, respell_number},
};
use crate::{
    settings::{DateOrder, TextOptions},
    table::Meaning,
};

/// Time zone of timestamps whose texts have one. Their own offsets are not kept, as in PostgreSQL's `timestamptz`.
const ZONE: &str = "UTC";
const MARKS: [Marks; 3] = [Marks::Point, Marks::Grouped, Marks::Comma];
const ORDERS: [DateOrder; 2] = [DateOrder::DayFirst, DateOrder::MonthFirst];
const UNCLEAR_NUMBER: &str =
    "a mark before three digits may be a decimal mark or separate thousands; set option `decimal_mark` to `.` or `,`";
const UNCLEAR_DATE: &str = "its dates do not show which part is the day; set option `date_order` to `dmy` or `mdy`";

/// The readings that fit every value of a sample.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sampled {
    pub is_seen: bool,
    is_boolean: bool,
    is_time: bool,
    has_json: bool,
    /// By [`MARKS`].
    numbers: [Option<Numbers>; 3],
    /// By [`ORDERS`].
    moments: [Option<Moments>; 2],
    /// Each value is a date with slashes in one of the orders, if its year may have two digits.
    is_like_dates: bool,
}

/// Each flag is true if it applies to at least one value.
#[derive(Debug, Clone, Copy, Default)]
struct Moments {
    has_time: bool,
    has_offset: bool,
    lacks_offset: bool,
    needs_order: bool,
}

impl Moments {
    fn read(text: &[u8], order: DateOrder, is_order_declared: bool) -> Option<Self> {
        let (text, needs_order) =
            respell_moment(text, Spelling { order: Some(order), is_order_declared, marks: Marks::Point })?;
        exact::timestamp(&text, TimeUnit::Microsecond)?;
        Some(Self {
            has_time: text.len() > 10,
            has_offset: has_offset(&text),
            lacks_offset: !has_offset(&text),
            needs_order,
        })
    }

    fn merge(self, other: Self) -> Option<Self> {
        let has_offset = self.has_offset | other.has_offset;
        let lacks_offset = self.lacks_offset | other.lacks_offset;
        let has_time = self.has_time | other.has_time;
        let needs_order = self.needs_order | other.needs_order;
        (!(has_offset && lacks_offset)).then_some(Self { has_time, has_offset, lacks_offset, needs_order })
    }

    fn choose_type(self) -> DataType {
        match self.has_time {
            true => DataType::Timestamp(TimeUnit::Microsecond, self.has_offset.then(|| ZONE.into())),
            false => DataType::Date32,
        }
    }
}

impl Default for Sampled {
    fn default() -> Self {
        let numbers = [Some(Numbers::default()); 3];
        let moments = [Some(Moments::default()); 2];
        Self { is_seen: false, is_boolean: true, is_time: true, has_json: false, numbers, moments, is_like_dates: true }
    }
}

impl Sampled {
    pub(super) fn add(&mut self, value: &Value<'_>, options: &TextOptions) {
        self.has_json |= value.kind == Kind::Json;
        if matches!(value.kind, Kind::Null | Kind::Error) || !(self.is_typed() || self.is_like_dates) {
            return;
        }
        let text = value.decode().unwrap_or(value.bytes.as_ref().into());
        let text = text.trim_ascii();
        if text.is_empty() {
            return;
        }
        let is_bare = value.kind == Kind::Bare;
        let is_scalar = value.kind == Kind::Scalar;
        self.is_seen = true;
        self.is_boolean = self.is_boolean && (is_bare || is_scalar) && parse_boolean(text).is_some();
        self.is_time = self.is_time && is_bare && parse_time(text).is_some();
        for (numbers, marks) in self.numbers.iter_mut().zip(MARKS) {
            let is_allowed = is_bare && options.has_decimal_comma.is_none_or(|comma| comma == (marks == Marks::Comma));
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
            *moments = moments.and_then(|known| if is_bare || is_iso(text) { known.merge(read()?) } else { None });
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
            return;
        }
        let mut trial = *self;
        trial.add(value, options);
        if trial.is_typed() || !self.is_seen || !self.is_typed() {
            *self = trial;
        }
    }

    /// A quick look that settles most values of large files.
    fn has_room_for(&self, text: &[u8]) -> bool {
        match (&self.numbers[0], &self.moments[0]) {
            _ if !self.is_seen => false,
            (Some(numbers), _) => numbers.has_room_for(text),
            (_, Some(moments)) => is_iso(text) && (moments.has_time || text.len() == 10),
            _ => false,
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.is_seen |= other.is_seen;
        self.is_boolean &= other.is_boolean;
        self.is_time &= other.is_time;
        self.has_json |= other.has_json;
        self.is_like_dates &= other.is_like_dates;
        for (numbers, more) in self.numbers.iter_mut().zip(&other.numbers) {
            numbers.take_if(|numbers| more.map(|more| numbers.merge(&more)).is_none());
        }
        for (moments, more) in self.moments.iter_mut().zip(other.moments) {
            *moments = moments.zip(more).and_then(|(moments, more)| moments.merge(more));
        }
    }

    fn is_typed(&self) -> bool {
        self.is_boolean
            || self.is_time
            || self.numbers.iter().any(Option::is_some)
            || self.moments.iter().any(Option::is_some)
    }

    fn list_number_types(&self) -> [Option<DataType>; 3] {
        self.numbers.map(|numbers| numbers?.data_type())
    }

    /// Whether its numbers have a decimal comma, if they leave no doubt.
    pub(super) fn find_decimal_comma(&self) -> Option<bool> {
        let [_, grouped, comma] = self.list_number_types();
        (grouped.is_some() != comma.is_some()).then_some(comma.is_some())
    }

    /// `has_comma` is what the other columns say about the decimal mark.
    pub(super) fn choose_reading(&self, name: &str, has_comma: Option<bool>, options: &TextOptions) -> Reading {
        let is_order_declared = options.date_order.is_some();
        let marks =
            options.has_decimal_comma.map_or(Marks::Point, |comma| if comma { Marks::Comma } else { Marks::Grouped });
        let usual = Spelling { marks, order: options.date_order, is_order_declared };
        let typed = |data_type, spelling| Reading { data_type, spelling, meaning: Meaning::Plain, is_inferred: true };
        let text = |meaning| Reading { meaning, ..typed(DataType::Utf8, usual) };
        let unclear = |cause: &str| text(Meaning::Ambiguous(format!("column `{name}` is ambiguous: {cause}")));
        match (self.list_number_types(), self.moments) {
            _ if self.has_json => text(Meaning::Json),
            _ if !self.is_seen => text(Meaning::Plain),
            _ if self.is_boolean => typed(DataType::Boolean, usual),
            _ if self.is_time => typed(DataType::Time64(TimeUnit::Microsecond), usual),
            ([Some(point), _, Some(comma)], _) if point != comma && has_comma == Some(true) => unclear(UNCLEAR_NUMBER),
            ([Some(point), ..], _) => typed(point, usual),
            ([_, Some(_), Some(_)], _) if has_comma.is_none() => unclear(UNCLEAR_NUMBER),
            ([_, Some(grouped), comma], _) if comma.is_none() || has_comma == Some(false) => {
                typed(grouped, Spelling { marks: Marks::Grouped, ..usual })
            }
            ([_, _, Some(comma)], _) => typed(comma, Spelling { marks: Marks::Comma, ..usual }),
            (_, [Some(both), Some(_)]) if both.needs_order && !is_order_declared => unclear(UNCLEAR_DATE),
            (_, [Some(both), Some(_)]) => typed(both.choose_type(), usual),
            (_, [Some(only), None]) => typed(only.choose_type(), Spelling { order: Some(ORDERS[0]), ..usual }),
            (_, [None, Some(only)]) => typed(only.choose_type(), Spelling { order: Some(ORDERS[1]), ..usual }),
            _ if self.is_like_dates => unclear(UNCLEAR_DATE),
            _ => text(Meaning::Plain),
        }
    }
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
            (&["1995-03-15 10:00:00.1234567"], Some(Utf8)),
            (&["1995-03-15T10:00:00Z", "1995-03-15 12:00:00+02:00"], timestamps(Some("UTC"))),
            (&["1995-03-15 10:00:00", "1995-03-15 10:00:00Z"], Some(Utf8)),
            (&["1", "x"], Some(Utf8)),
            (&[], Some(Utf8)),
        ] {
            // The same result if each value comes from another file.
            let mut merged = Sampled::default();
            texts.iter().for_each(|text| merged.merge(&sample(&[*text])));
            for sampled in [sample(texts), merged] {
                let reading = sampled.choose_reading("c", None, &TextOptions::default());
                assert_eq!((reading.meaning == Meaning::Plain).then_some(reading.data_type), expected, "{texts:?}");
            }
        }
    }
}
