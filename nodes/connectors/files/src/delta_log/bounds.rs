//! Turns the statistics of a Delta log into bounds that hold for every value. Writers state some of them too tightly:
//!
//! | type | what writers do | the bound |
//! |---|---|---|
//! | timestamp | cut it to milliseconds, and its offset to minutes | is a minute wider |
//! | string | cut it to a prefix, and may add U+FFFD, which is less than an emoji | includes all strings with that prefix |
//! | decimal | pass it through a double | is wider by what a double loses |
//! | floating point | leave out `NaN` | is not used |

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, StringArray, StructArray},
    compute::{is_null, nullif},
    datatypes::{DataType, Decimal128Type, TimeUnit, TimestampMicrosecondType},
};

use crate::parquet_files::{ColumnBounds, follow_prefix};

/// A double keeps a decimal to within this fraction of its value, with a digit to spare.
const DOUBLE_PRECISION: i128 = 10_i128.pow(14);
const MINUTE_MICROS: i64 = 60_000_000;

/// `statistics` has a row for each file, and `column` is the physical name of a column of a primitive type.
pub(crate) fn read_bounds(statistics: &StructArray, column: &str) -> ColumnBounds {
    let read = |kind: &str| read_field(read_field(statistics, kind)?.as_struct_opt()?, column);
    ColumnBounds {
        least: read("minValues").and_then(|values| widen(values, -1)),
        greatest: read("maxValues").and_then(|values| widen(values, 1)),
        nulls: read("nullCount"),
    }
}

/// Returns a field of a struct, which is NULL wherever the struct is.
fn read_field(parent: &StructArray, name: &str) -> Option<ArrayRef> {
    nullif(parent.column_by_name(name)?, &is_null(parent).ok()?).ok()
}

/// `direction` is -1 for the least values and 1 for the greatest.
fn widen(values: ArrayRef, direction: i8) -> Option<ArrayRef> {
    let data_type = values.data_type().clone();
    Some(match data_type {
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            let step = MINUTE_MICROS * i64::from(direction);
            let moments = values.as_primitive::<TimestampMicrosecondType>();
            let wider = moments.unary::<_, TimestampMicrosecondType>(|moment| moment.saturating_add(step));
            Arc::new(wider.with_data_type(data_type))
        }
        DataType::Decimal128(..) => {
            let move_out = |digits: i128| {
                let lost = digits.saturating_abs() / DOUBLE_PRECISION + 1;
                digits.saturating_add(lost * i128::from(direction))
            };
            let wider = values.as_primitive::<Decimal128Type>().unary::<_, Decimal128Type>(move_out);
            Arc::new(wider.with_data_type(data_type))
        }
        DataType::Utf8 if direction > 0 => {
            let follow = |stated: &str| follow_prefix(stated.trim_end_matches(char::REPLACEMENT_CHARACTER));
            Arc::new(values.as_string::<i32>().iter().map(|stated| follow(stated?)).collect::<StringArray>())
        }
        DataType::Utf8 | DataType::Date32 => values,
        _ if data_type.is_integer() => values,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::TimestampMicrosecondArray;

    use super::*;

    #[test]
    fn a_bound_covers_what_its_writer_has_cut_off() {
        let greatest = widen(Arc::new(StringArray::from(vec!["goose\u{fffd}"])), 1).unwrap();
        assert!(greatest.as_string::<i32>().value(0) > "goose\u{1fabf}");
        // Berlin was 53 minutes and 28 seconds ahead of UTC until 1893.
        let least = widen(Arc::new(TimestampMicrosecondArray::from(vec![28_000_000])), -1).unwrap();
        assert!(least.as_primitive::<TimestampMicrosecondType>().value(0) <= 0);
    }
}
