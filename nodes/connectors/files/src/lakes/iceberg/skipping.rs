//! Finds the manifests and data files that may have rows for a scan, by the metrics of files and by their partitions. A
//! partition bounds the column that it is computed from: the day 2024-03-31 bounds a timestamp to its 24 hours.
//!
//! INVARIANT: a bound holds for every value of its column that is not NULL.

use std::{collections::BTreeSet, sync::Arc};

use arrow::array::{ArrayRef, UInt64Array};
use chrono::{DateTime, Months};
use datafusion::common::ScalarValue;
use greylag_engine::number;
use iceberg::{
    spec::{Datum, ManifestFile, NestedFieldRef, PartitionField, PrimitiveLiteral, PrimitiveType, Transform},
    transform::create_transform_function,
};

use super::{
    manifest::Entry,
    schema::convert_primitive,
    values::{count_ticks_of_day, decode_integer, decode_number, decode_value, make_number},
};
use crate::parquet_files::{ColumnBounds, FileFilter, follow_prefix};

/// The most values of a condition for which buckets are computed.
const BUCKETED_VALUES_MAX: usize = 10_000;

/// Skips the manifests and files of one partition spec.
pub(super) struct Skipper<'a> {
    filter: &'a FileFilter,
    columns: &'a [NestedFieldRef],
    keys: &'a [PartitionField],
    /// The buckets that can have matching rows, by the position of their key in `keys`.
    buckets: Vec<(usize, BTreeSet<i64>)>,
}

/// What is known about one column in one file or manifest.
#[derive(Default)]
struct Known {
    least: Option<ScalarValue>,
    greatest: Option<ScalarValue>,
    nulls: Option<u64>,
}

impl<'a> Skipper<'a> {
    pub(super) fn new(filter: &'a FileFilter, columns: &'a [NestedFieldRef], keys: &'a [PartitionField]) -> Self {
        let buckets = keys.iter().enumerate().filter_map(|(at, key)| Some((at, list_buckets(filter, columns, key)?)));
        Self { filter, columns, keys, buckets: buckets.collect() }
    }

    /// Returns whether each manifest may list a file with matching rows.
    pub(super) fn select_manifests(&self, manifests: &[&ManifestFile]) -> Vec<bool> {
        let find_summary = |manifest: &ManifestFile, key: usize| {
            let summary = manifest.partitions.as_ref()?.get(key)?;
            Some((summary.lower_bound.clone()?, summary.upper_bound.clone()?, summary.contains_null))
        };
        let mut is_kept = self.filter.select(UInt64Array::new_null(manifests.len()), |column| {
            self.collect_bounds(column, manifests, |manifest, primitive| {
                let known = self.list_keys_of(column).find_map(|(at, key)| {
                    let (least, greatest, has_null) = find_summary(manifest, at)?;
                    let (least, greatest) = cover_partitions(key.transform, primitive, &least, &greatest)?;
                    Some(Known { least: Some(least), greatest: Some(greatest), nulls: (!has_null).then_some(0) })
                });
                known.unwrap_or_default()
            })
        });
        for (manifest, is_kept) in manifests.iter().zip(&mut is_kept) {
            *is_kept &= self.has_bucket(|key| {
                let (least, greatest, _) = find_summary(manifest, key)?;
                decode_integer(&least).zip(decode_integer(&greatest))
            });
        }
        is_kept
    }

    /// Returns whether each data file may have matching rows.
    pub(super) fn select_entries(&self, entries: &[Arc<Entry>]) -> Vec<bool> {
        let rows = entries.iter().map(|entry| entry.rows).collect();
        let mut is_kept = self.filter.select(rows, |column| {
            self.collect_bounds(column, entries, |entry, primitive| self.describe_entry(entry, column, primitive))
        });
        for (entry, is_kept) in entries.iter().zip(&mut is_kept) {
            *is_kept &= self.has_bucket(|key| {
                let bucket = decode_integer(entry.partition.values.get(key)?.as_ref()?)?;
                Some((bucket, bucket))
            });
        }
        is_kept
    }

    fn describe_entry(&self, entry: &Entry, column: usize, primitive: &PrimitiveType) -> Known {
        let metric = entry.find_metric(self.columns[column].id);
        let of_metric = || {
            let least = decode_value(metric?.least.as_ref()?, primitive)?;
            Some((least, decode_value(metric?.greatest.as_ref()?, primitive)?))
        };
        let of_partition = || {
            self.list_keys_of(column).find_map(|(at, key)| {
                let value = entry.partition.values.get(at)?.as_ref()?;
                cover_partitions(key.transform, primitive, value, value)
            })
        };
        let (least, greatest) = of_metric().or_else(of_partition).unzip();
        Known { least, greatest, nulls: metric.and_then(|metric| metric.nulls) }
    }

    /// Returns the fields of the spec that are computed from a column, with their positions.
    fn list_keys_of(&self, column: usize) -> impl Iterator<Item = (usize, &PartitionField)> {
        let id = self.columns[column].id;
        self.keys.iter().enumerate().filter(move |(_, key)| key.source_id == id)
    }

    /// `find_range` returns the least and greatest bucket of the key at a position.
    fn has_bucket(&self, find_range: impl Fn(usize) -> Option<(i64, i64)>) -> bool {
        self.buckets.iter().all(|(key, wanted)| match find_range(*key) {
            Some((least, greatest)) if least <= greatest => wanted.range(least..=greatest).next().is_some(),
            _ => true,
        })
    }

    fn collect_bounds<T>(
        &self,
        column: usize,
        items: &[T],
        describe: impl Fn(&T, &PrimitiveType) -> Known,
    ) -> ColumnBounds {
        let Some(primitive) = self.columns[column].field_type.as_primitive_type() else { return Default::default() };
        let known: Vec<Known> = items.iter().map(|item| describe(item, primitive)).collect();
        let collect = |pick: fn(&Known) -> &Option<ScalarValue>| -> Option<ArrayRef> {
            // Bounds leave out `NaN`, writers disagree about the order of UUIDs, and fixed bytes may be cut short.
            use PrimitiveType::{Double, Fixed, Float, Uuid};
            if matches!(primitive, Float | Double | Uuid | Fixed(_)) {
                return None;
            }
            let unknown = ScalarValue::try_new_null(&convert_primitive(primitive)?).ok()?;
            ScalarValue::iter_to_array(known.iter().map(|one| pick(one).as_ref().unwrap_or(&unknown).clone())).ok()
        };
        ColumnBounds {
            least: collect(|known| &known.least),
            greatest: collect(|known| &known.greatest),
            nulls: Some(Arc::new(known.iter().map(|known| known.nulls).collect::<UInt64Array>())),
        }
    }
}

/// Returns the least and greatest value that a column can have in the partitions from `least` to `greatest`.
fn cover_partitions(
    transform: Transform,
    primitive: &PrimitiveType,
    least: &[u8],
    greatest: &[u8],
) -> Option<(ScalarValue, ScalarValue)> {
    let (first, last) = match (transform, primitive) {
        (Transform::Identity, _) => return decode_value(least, primitive).zip(decode_value(greatest, primitive)),
        (Transform::Truncate(_), PrimitiveType::String) => {
            let after = follow_prefix(std::str::from_utf8(greatest).ok()?)?;
            return Some((decode_value(least, primitive)?, ScalarValue::from(after)));
        }
        (Transform::Truncate(width), _) => {
            cover_truncated(decode_number(least, primitive)?, decode_number(greatest, primitive)?, width.into())?
        }
        _ => {
            // Early writers put a time before 1970 into the following period.
            let period = decode_integer(least)?;
            let first = find_start(transform, primitive, if period <= 0 { period.checked_sub(1)? } else { period })?;
            (first, find_start(transform, primitive, decode_integer(greatest)?.checked_add(1)?)? - 1)
        }
    };
    make_number(first, primitive).zip(make_number(last, primitive))
}

/// Returns the least and greatest number in the truncated partitions from `least` to `greatest`.
///
/// Truncating the least integers overflows, so writers put them into a partition just below the greatest integer. That
/// of an `int` stays when its column becomes a `long`.
fn cover_truncated(least: i128, greatest: i128, width: i128) -> Option<(i128, i128)> {
    let last = greatest.checked_add(width - 1)?;
    let may_have_overflowed = |limit: i128| least <= limit && limit < last;
    if may_have_overflowed(i32::MAX.into()) || may_have_overflowed(i64::MAX.into()) {
        return None;
    }
    Some((least, last))
}

/// Returns when a year, month, day or hour begins, in the units of the type. Periods are counted from 1970.
fn find_start(transform: Transform, primitive: &PrimitiveType, period: i64) -> Option<i128> {
    let ticks_of_day = i128::from(count_ticks_of_day(primitive)?);
    let months = match transform {
        Transform::Hour => return Some(i128::from(period) * ticks_of_day / 24),
        Transform::Day => return Some(i128::from(period) * ticks_of_day),
        Transform::Month => period,
        Transform::Year => period.checked_mul(12)?,
        _ => return None,
    };
    let epoch = DateTime::UNIX_EPOCH.date_naive();
    let distance = Months::new(months.unsigned_abs().try_into().ok()?);
    let day = if months < 0 { epoch.checked_sub_months(distance) } else { epoch.checked_add_months(distance) }?;
    Some(i128::from((day - epoch).num_days()) * ticks_of_day)
}

/// Returns the buckets of the values that the conditions allow. It is `None` for another transform, or for any value.
fn list_buckets(filter: &FileFilter, columns: &[NestedFieldRef], key: &PartitionField) -> Option<BTreeSet<i64>> {
    let Transform::Bucket(1..) = key.transform else { return None };
    let column = columns.iter().find(|column| column.id == key.source_id)?;
    let primitive = column.field_type.as_primitive_type()?;
    let values = filter.list_values(&column.name).filter(|values| values.len() <= BUCKETED_VALUES_MAX)?;
    let function = create_transform_function(&key.transform).ok()?;
    let buckets =
        values.iter().map(|value| match function.transform_literal(&make_hashed(value, primitive)?).ok()??.literal() {
            PrimitiveLiteral::Int(bucket) => Some(i64::from(*bucket)),
            _ => None,
        });
    buckets.collect()
}

/// Returns a value that has the same hash. Integers, dates and microseconds are all hashed as a `long`.
fn make_hashed(value: &ScalarValue, primitive: &PrimitiveType) -> Option<Datum> {
    match (value, primitive) {
        (ScalarValue::TimestampMicrosecond(micros, _) | ScalarValue::Time64Microsecond(micros), _) => {
            micros.map(Datum::long)
        }
        (ScalarValue::Decimal128(digits, ..), _) => {
            Datum::try_from_bytes(&(*digits)?.to_be_bytes(), primitive.clone()).ok()
        }
        (_, PrimitiveType::String) => Some(Datum::string(value.try_as_str()??)),
        (_, PrimitiveType::Uuid) => Datum::uuid_from_str(value.try_as_str()??).ok(),
        _ => number(value).map(Datum::long),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;
    use crate::lakes::iceberg::values::convert_literal;

    #[test]
    fn a_truncation_that_has_overflowed_gives_no_bounds() {
        let cover = |least: i32, greatest: i32| {
            let [least, greatest] = [least, greatest].map(i32::to_le_bytes);
            cover_partitions(Transform::Truncate(10), &PrimitiveType::Long, &least, &greatest)
        };
        let overflowed = i32::MIN.wrapping_sub(i32::MIN.rem_euclid(10));
        assert_eq!(cover(overflowed, overflowed), None);
        assert_eq!(cover(0, overflowed), None);
        assert_eq!(cover(0, 2_147_483_630), Some((0_i64.into(), 2_147_483_639_i64.into())));
    }

    #[test]
    fn a_partition_covers_each_value_that_the_library_puts_into_it() {
        let mut random = StdRng::seed_from_u64(57);
        for _ in 0..2_000 {
            let micros = random.random_range(-4_000_000_000_000_000..4_000_000_000_000_000_i64);
            let day = Datum::date((micros / 86_400_000_000) as i32);
            let text: String = (0..4).map(|_| ['a', 'é', '\u{d7ff}', char::MAX][random.random_range(0..4)]).collect();
            let periods = [Transform::Year, Transform::Month, Transform::Day];
            let mut cases = Vec::from(periods.map(|transform| (transform, day.clone())));
            cases.extend(periods.map(|transform| (transform, Datum::timestamp_micros(micros))));
            cases.push((Transform::Hour, Datum::timestamptz_micros(micros)));
            cases.push((Transform::Truncate(1_000), Datum::long(micros)));
            cases.push((Transform::Truncate(2), Datum::string(format!("a{text}"))));
            for (transform, datum) in cases {
                let partition = create_transform_function(&transform).unwrap().transform_literal(&datum);
                let bytes = partition.unwrap().unwrap().to_bytes().unwrap();
                let (least, greatest) = cover_partitions(transform, datum.data_type(), &bytes, &bytes).unwrap();
                let value = convert_literal(datum.literal(), datum.data_type()).unwrap();
                assert!(least <= value && value <= greatest, "{transform} of {value}: {least} to {greatest}");
            }
        }
    }
}
