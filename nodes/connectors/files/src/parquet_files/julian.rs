//! Converts the dates and instants of Spark's legacy calendar, which is Julian before 1582-10-15 and gives a zone its
//! standard time of today before 1900. Like Spark, the conversion keeps the date and the time of day that a value shows.
//!
//! Spark says in the footer that it has used this calendar. The repaired footer marks each column that may have such an
//! old value, and the scan converts only those columns.
//!
//! INVARIANT: a marked leaf has no statistics, since they would describe the values before their conversion.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, make_array},
    compute::cast,
    datatypes::{DataType, Date32Type, Field, Int64Type, Schema, TimeUnit},
};
use datafusion::error::{DataFusionError, Result};
use greylag_connectors_base::conversion::count_tick_nanos;
use greylag_protocol::{
    MeshError,
    text::{
        calendar::{Civil, DAY_NANOS, Moment},
        zone::Zone,
    },
};
use parquet::{
    arrow::{ARROW_SCHEMA_META_KEY, encode_arrow_schema, parquet_to_arrow_schema},
    basic::{ConvertedType, LogicalType, Type as PhysicalType},
    errors::Result as ParquetResult,
    file::{
        metadata::{FileMetaData, KeyValue, ParquetMetaData},
        statistics::Statistics,
    },
    schema::types::ColumnDescriptor,
};
use serde::{Deserialize, Serialize};

use super::rebuild::{describe_file, drop_statistics, replace_file_metadata};
use crate::fault::external;

/// The key of the mark in the metadata of an Arrow field. DataFusion does not keep the metadata of a whole schema.
const MARK_KEY: &str = "greylag.julian";
/// The day 1582-10-15, counted from 1970.
const FIRST_GREGORIAN_DAY: i64 = -141_427;
/// The day 1900-01-01, from which on both calendars agree about zones too.
const FIRST_COMMON_DAY: i64 = -25_567;
/// The days from 1 March of the Julian year 0 to 1970.
const JULIAN_DAYS_TO_EPOCH: i64 = 719_470;

/// Says how to convert one column of a file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct JulianColumn {
    /// Each leaf of the column has a flag, which is set if it may have old values.
    leaves: Vec<bool>,
    /// The name of the writer's time zone.
    zone: String,
}

/// What a footer says about the calendars of its file.
struct Calendars<'a> {
    are_dates_julian: bool,
    is_int96_julian: bool,
    zone: &'a str,
}

impl<'a> Calendars<'a> {
    /// Returns `None` unless Spark has written the file. Its releases before 3.2 do not name their zone.
    fn read(file: &'a FileMetaData) -> Option<Self> {
        let pairs = file.key_value_metadata()?;
        let find = |name: &str| pairs.iter().find(|pair| pair.key.strip_prefix("org.apache.spark.") == Some(name));
        let mut numbers = find("version")?.value.as_deref()?.split('.').map(str::parse::<u32>);
        let release = (numbers.next()?.ok()?, numbers.next()?.ok()?);
        Some(Self {
            are_dates_julian: release < (3, 0) || find("legacyDateTime").is_some(),
            is_int96_julian: release < (3, 1) || find("legacyINT96").is_some(),
            zone: find("timeZone").and_then(|pair| pair.value.as_deref()).unwrap_or("UTC"),
        })
    }

    /// Returns the stored number below which a leaf's values have to be converted, or `None` if none has to be.
    fn find_threshold(&self, leaf: &ColumnDescriptor) -> Option<i64> {
        let count_ticks = |unit: TimeUnit| FIRST_COMMON_DAY * (DAY_NANOS / count_tick_nanos(unit));
        match (leaf.converted_type(), leaf.logical_type_ref()) {
            _ if leaf.physical_type() == PhysicalType::INT96 => self.is_int96_julian.then_some(i64::MAX),
            _ if !self.are_dates_julian => None,
            // Timestamps without a zone are always Gregorian.
            (_, Some(LogicalType::Timestamp(timestamp))) if !timestamp.is_adjusted_to_u_t_c => None,
            (ConvertedType::DATE, _) => Some(FIRST_GREGORIAN_DAY),
            (ConvertedType::TIMESTAMP_MILLIS, _) => Some(count_ticks(TimeUnit::Millisecond)),
            (ConvertedType::TIMESTAMP_MICROS, _) => Some(count_ticks(TimeUnit::Microsecond)),
            _ => None,
        }
    }
}

/// Returns the footer with a mark on each column that has to be converted. It is the same one if there is none.
pub(super) fn mark_julian(footer: Arc<ParquetMetaData>) -> ParquetResult<Arc<ParquetMetaData>> {
    let file = footer.file_metadata();
    let Some(calendars) = Calendars::read(file) else { return Ok(footer) };
    let leaves = file.schema_descr();
    let may_be_old = |leaf: usize| {
        let Some(threshold) = calendars.find_threshold(&leaves.column(leaf)) else { return false };
        footer.row_groups().iter().any(|group| read_least(group.column(leaf).statistics()) < Some(threshold))
    };
    let flags: Vec<bool> = (0..leaves.num_columns()).map(may_be_old).collect();
    if !flags.contains(&true) {
        return Ok(footer);
    }
    let mut flags_by_column = vec![Vec::new(); leaves.root_schema().get_fields().len()];
    for (leaf, flag) in flags.iter().enumerate() {
        flags_by_column[leaves.get_column_root_idx(leaf)].push(*flag);
    }
    // Arrow leaves out a column without leaves.
    flags_by_column.retain(|flags| !flags.is_empty());
    let schema = parquet_to_arrow_schema(leaves, file.key_value_metadata())?;
    let columns = schema.fields().iter().zip(flags_by_column);
    let marked = columns.map(|(field, leaves)| JulianColumn { leaves, zone: calendars.zone.to_owned() }.mark(field));
    let described = encode_arrow_schema(&Schema::new(marked.collect::<Vec<Field>>()));
    let pairs = vec![KeyValue::new(ARROW_SCHEMA_META_KEY.to_owned(), described)];
    let bare = drop_statistics(&footer, |leaf, _| flags[leaf])?;
    let file = describe_file(file, file.num_rows(), Some(pairs), file.schema_descr_ptr());
    Ok(Arc::new(replace_file_metadata(bare, file)))
}

fn read_least(statistics: Option<&Statistics>) -> Option<i64> {
    match statistics? {
        Statistics::Int32(days) => days.min_opt().copied().map(i64::from),
        Statistics::Int64(ticks) => ticks.min_opt().copied(),
        _ => None,
    }
}

impl JulianColumn {
    fn mark(&self, field: &Field) -> Field {
        let mut marked = field.clone();
        if self.leaves.contains(&true) {
            marked.metadata_mut().insert(MARK_KEY.to_owned(), serde_json::json!(self).to_string());
        }
        marked
    }

    /// Returns the mark of a column of a file, if it has one.
    pub(super) fn find_in(field: &Field) -> Option<Self> {
        serde_json::from_str(field.metadata().get(MARK_KEY)?).ok()
    }

    /// Returns the column's values in the Gregorian calendar.
    pub(super) fn convert(&self, values: &ArrayRef) -> Result<ArrayRef> {
        self.convert_leaves(values, &mut self.leaves.iter())
    }

    /// The parser of the footer bounds the recursion.
    fn convert_leaves(&self, values: &ArrayRef, flags: &mut std::slice::Iter<'_, bool>) -> Result<ArrayRef> {
        let data = values.to_data();
        if !data.child_data().is_empty() {
            let mut children = Vec::new();
            for child in data.child_data() {
                children.push(self.convert_leaves(&make_array(child.clone()), flags)?.to_data());
            }
            return Ok(make_array(data.into_builder().child_data(children).build()?));
        }
        Ok(match (flags.next(), values.data_type()) {
            (Some(true), DataType::Date32) => {
                // Only days after the year 300 become earlier ones, so none overflows.
                let convert = |day: i32| convert_day(day.into()) as i32;
                Arc::new(values.as_primitive::<Date32Type>().unary::<_, Date32Type>(convert))
            }
            (Some(true), DataType::Timestamp(unit, _)) => self.convert_instants(values, *unit)?,
            _ => values.clone(),
        })
    }

    fn convert_instants(&self, values: &ArrayRef, unit: TimeUnit) -> Result<ArrayRef> {
        let tick_nanos = count_tick_nanos(unit);
        let day_ticks = DAY_NANOS / tick_nanos;
        let zone = parse_zone(&self.zone).map(|zone| (zone, find_standard_time(zone)));
        let convert = |ticks: i64| {
            let stored = Moment { day: ticks.div_euclid(day_ticks), nanos: ticks.rem_euclid(day_ticks) * tick_nanos };
            if stored.day >= FIRST_COMMON_DAY {
                return Ok(ticks);
            }
            let (zone, standard) = zone.ok_or_else(|| self.refuse_zone())?;
            let shown = standard.to_local(stored);
            let instant = zone.to_instant(Moment { day: convert_day(shown.day), ..shown });
            Result::<i64>::Ok(instant.day.saturating_mul(day_ticks).saturating_add(instant.nanos / tick_nanos))
        };
        let ticks = cast(values, &DataType::Int64)?;
        let converted = ticks.as_primitive::<Int64Type>().try_unary::<_, Int64Type, _>(convert)?;
        Ok(make_array(converted.into_data().into_builder().data_type(values.data_type().clone()).build()?))
    }

    fn refuse_zone(&self) -> DataFusionError {
        external(MeshError::source_refused(format!(
            "a file has a time before 1900 in Spark's legacy calendar, and the unknown time zone `{}`; write it again \
             with Spark's rebase mode `CORRECTED`",
            self.zone.escape_debug()
        )))
    }
}

/// Returns the Gregorian day that has the year, month and day of a legacy one. A 29 February that only the Julian
/// calendar has becomes 1 March.
fn convert_day(day: i64) -> i64 {
    if day >= FIRST_GREGORIAN_DAY {
        return day;
    }
    // Years begin in March here, so that the leap day is the last.
    let year = (4 * (day + JULIAN_DAYS_TO_EPOCH) + 3).div_euclid(4 * 365 + 1);
    let omitted_leap_days = year.div_euclid(100) - year.div_euclid(400);
    day + 2 - omitted_leap_days
}

/// Java counts the offset in `GMT+8` east, unlike POSIX. It takes an offset without those letters for UTC.
fn parse_zone(name: &str) -> Option<Zone> {
    match Zone::parse_label(name) {
        Some(Zone::Fixed(_)) => Some(Zone::UTC),
        Some(named) => Some(named),
        None => Zone::parse_label(name.strip_prefix("GMT")?),
    }
}

/// Returns the offset that a zone has outside of summer time, by its latest rules.
fn find_standard_time(zone: Zone) -> Zone {
    let find_offset = |month| zone.find_offset(Moment { day: Civil { year: 2090, month, day: 1 }.days(), nanos: 0 });
    Zone::Fixed(find_offset(1).min(find_offset(7)))
}

#[cfg(test)]
mod tests {
    use greylag_protocol::text::calendar::month_days;

    use super::*;

    #[test]
    fn a_zone_is_the_one_that_java_knows_by_its_name() {
        assert_eq!(parse_zone("GMT+8"), Some(Zone::Fixed(8 * 3_600)));
        assert_eq!(parse_zone("+08:00"), Some(Zone::UTC));
        assert_eq!(parse_zone("Mars/Olympus"), None);
    }

    #[test]
    fn each_julian_day_keeps_its_name() {
        let mut date = Civil { year: 1582, month: 10, day: 4 };
        for day in (-1_000_000..FIRST_GREGORIAN_DAY).rev() {
            assert_eq!(convert_day(day), date.days(), "{date:?}");
            date = match date {
                Civil { year, month: 1, day: 1 } => Civil { year: year - 1, month: 12, day: 31 },
                Civil { year, month: 3, day: 1 } => Civil { year, month: 2, day: 28 + i64::from(year % 4 == 0) },
                Civil { year, month, day: 1 } => Civil { year, month: month - 1, day: month_days(year, month - 1) },
                _ => Civil { day: date.day - 1, ..date },
            };
        }
        assert_eq!(convert_day(FIRST_GREGORIAN_DAY), Civil { year: 1582, month: 10, day: 15 }.days());
    }
}
