//! PostgreSQL's `infinity` and `-infinity` in Arrow's dates and timestamps: the ends of their ranges, so that they
//! compare and sort as they should.

use arrow::{
    array::{Array, AsArray},
    datatypes::{
        DataType, Date32Type, TimeUnit, TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType,
        TimestampSecondType,
    },
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Infinity {
    Past,
    Future,
}

impl Infinity {
    pub const BOTH: [Self; 2] = [Self::Past, Self::Future];

    pub fn parse(text: &str) -> Option<Self> {
        Self::BOTH.into_iter().find(|known| text.trim().eq_ignore_ascii_case(known.text()))
    }

    pub fn text(self) -> &'static str {
        self.choose("-infinity", "infinity")
    }

    pub fn choose<T>(self, past: T, future: T) -> T {
        if self == Self::Past { past } else { future }
    }

    /// The number that stands for it in a date or timestamp. `None` for other types.
    pub fn encode(self, data_type: &DataType) -> Option<i64> {
        match data_type {
            DataType::Date32 => Some(self.choose(i32::MIN, i32::MAX).into()),
            // The very ends are in 1677 and 2262, and files of pandas use them as such.
            DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(self.choose(i64::MIN + 2, i64::MAX - 1)),
            DataType::Timestamp(..) => Some(self.choose(i64::MIN, i64::MAX)),
            _ => None,
        }
    }

    /// The value of a row, if it is infinite.
    pub fn find(array: &dyn Array, row: usize) -> Option<Self> {
        let number = match array.data_type() {
            DataType::Date32 => array.as_primitive::<Date32Type>().value(row).into(),
            DataType::Timestamp(unit, _) => match unit {
                TimeUnit::Second => array.as_primitive::<TimestampSecondType>().value(row),
                TimeUnit::Millisecond => array.as_primitive::<TimestampMillisecondType>().value(row),
                TimeUnit::Microsecond => array.as_primitive::<TimestampMicrosecondType>().value(row),
                TimeUnit::Nanosecond => array.as_primitive::<TimestampNanosecondType>().value(row),
            },
            _ => return None,
        };
        let infinity = if number < 0 { Self::Past } else { Self::Future };
        (infinity.encode(array.data_type()) == Some(number) && array.is_valid(row)).then_some(infinity)
    }
}
