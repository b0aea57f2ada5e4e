//! Writes the statistics of a file for the Delta log, from those in its Parquet footer.
//!
//! Floating-point columns get no bounds: Parquet leaves `NaN` out of them, while readers of Delta sort it last.

use arrow::{
    array::{Array, ArrayRef},
    compute::{SortOptions, sort_to_indices, sum},
    datatypes::{Decimal128Type, DecimalType, Field, Schema},
    temporal_conversions::{date32_to_datetime, timestamp_ms_to_datetime},
};
use chrono::Datelike;
use datafusion::common::ScalarValue;
use greylag_protocol::text::json::quoted;
use parquet::{arrow::arrow_reader::statistics::StatisticsConverter, file::metadata::ParquetMetaData};

/// Readers of Delta use the statistics of so many columns, unless a table says otherwise.
const COLUMNS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Least,
    Greatest,
}

/// Returns the JSON for the columns that `is_described` selects.
pub(super) fn write_statistics(footer: &ParquetMetaData, columns: &Schema, is_described: fn(&Field) -> bool) -> String {
    let groups = footer.row_groups();
    let mut least = Vec::new();
    let mut greatest = Vec::new();
    let mut nulls = Vec::new();
    for column in columns.fields().iter().take(COLUMNS_MAX) {
        if column.data_type().is_nested() || !is_described(column) {
            continue;
        }
        let Ok(converter) = StatisticsConverter::try_new(column.name(), columns, footer.file_metadata().schema_descr())
        else {
            continue;
        };
        let name = quoted(column.name());
        let low = converter.row_group_mins(groups).ok().and_then(|values| write_bound(&values, End::Least));
        let high = converter.row_group_maxes(groups).ok().and_then(|values| write_bound(&values, End::Greatest));
        if let Some((low, high)) = low.zip(high) {
            least.push(format!("{name}:{low}"));
            greatest.push(format!("{name}:{high}"));
        }
        let count = converter.row_group_null_counts(groups).ok().and_then(|counts| sum(&counts));
        nulls.extend(count.map(|count| format!("{name}:{count}")));
    }
    // The JSON is put together here, because a decimal must not pass through a double.
    format!(
        r#"{{"numRecords":{},"minValues":{{{}}},"maxValues":{{{}}},"nullCount":{{{}}}}}"#,
        footer.file_metadata().num_rows(),
        least.join(","),
        greatest.join(","),
        nulls.join(","),
    )
}

/// Returns the least or greatest value that is not NULL.
pub(super) fn find_extreme(values: &ArrayRef, end: End) -> Option<ScalarValue> {
    let order = SortOptions { descending: end == End::Greatest, nulls_first: false };
    let position = *sort_to_indices(values, Some(order), Some(1)).ok()?.values().first()? as usize;
    if values.is_null(position) { None } else { ScalarValue::try_from_array(values, position).ok() }
}

fn write_bound(values: &ArrayRef, end: End) -> Option<String> {
    Some(match find_extreme(values, end)? {
        number if number.data_type().is_integer() => number.to_string(),
        ScalarValue::Decimal128(Some(digits), precision, scale) => {
            Decimal128Type::format_decimal(digits, precision, scale)
        }
        ScalarValue::Utf8(Some(text)) => quoted(&text),
        ScalarValue::Date32(Some(days)) => quoted(&date32_to_datetime(days)?.date().to_string()),
        ScalarValue::TimestampMicrosecond(Some(micros), zone) => {
            // Delta states milliseconds, so the bound is rounded away from the values.
            let rounding = if end == End::Greatest { 999 } else { 0 };
            let time = timestamp_ms_to_datetime(micros.checked_add(rounding)?.div_euclid(1_000))?;
            if time.year() > 9_999 {
                return None;
            }
            format!("\"{}{}\"", time.format("%Y-%m-%dT%H:%M:%S%.3f"), if zone.is_some() { "Z" } else { "" })
        }
        _ => return None,
    })
}
