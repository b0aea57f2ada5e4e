//! Finds the files of a version that may have rows with certain values, by their partitions and their statistics.
//!
//! INVARIANT: a file about which the log says nothing may have any row.

use std::{cmp::Ordering, collections::HashMap};

use arrow::{
    array::{Array, ArrayRef, RecordBatch, StructArray},
    datatypes::Field,
};
use datafusion::common::ScalarValue;
use greylag_connectors_base::threads::blocking;
use greylag_protocol::Result;

use super::{
    data_file::DataFile,
    log::{TableLog, TableVersion},
    statistics::{End, find_extreme},
};
use crate::{delta_log::bounds::read_bounds, parquet_files::ColumnBounds};

/// The values that are sought in one column. An end that is `None` is open.
#[derive(Clone, Default)]
pub(super) struct SoughtValues {
    pub least: Option<ScalarValue>,
    pub greatest: Option<ScalarValue>,
    /// Whether any values other than NULL are sought.
    pub has_values: bool,
    pub has_null: bool,
}

impl SoughtValues {
    /// Widens each of the ranges, so that it has the values of its column in the batch.
    pub(super) fn widen_all(ranges: &mut Vec<Self>, batch: &RecordBatch) {
        ranges.resize_with(batch.num_columns(), Self::default);
        ranges.iter_mut().zip(batch.columns()).for_each(|(range, values)| range.widen(values));
    }

    fn widen(&mut self, values: &ArrayRef) {
        self.has_null |= values.null_count() > 0;
        self.has_values |= values.null_count() < values.len();
        if values.data_type().is_nested() {
            return;
        }
        let lows = self.least.take().into_iter().chain(find_extreme(values, End::Least));
        self.least = lows.reduce(|one, other| if other < one { other } else { one });
        let highs = self.greatest.take().into_iter().chain(find_extreme(values, End::Greatest));
        self.greatest = highs.reduce(|one, other| if other > one { other } else { one });
    }
}

/// The statistics of the files of one version.
pub(super) struct FileBounds {
    /// The row of each file in the statistics, by its path.
    positions: HashMap<String, usize>,
    statistics: Option<StructArray>,
}

impl FileBounds {
    pub(super) async fn read(log: &TableLog, version: &TableVersion) -> Result<Self> {
        let kernel_log = log.open_kernel_log()?;
        let snapshot = version.snapshot.clone();
        let files_max = log.folder.context.settings.files_max;
        let (files, statistics) = blocking(move || kernel_log.list_files_with_statistics(&snapshot, files_max)).await?;
        Ok(Self { positions: files.into_iter().map(|file| file.path).zip(0..).collect(), statistics })
    }

    /// Keeps those of the files that may have one of the sought values in a column.
    pub(super) fn narrow(&self, files: &mut Vec<&DataFile>, column: &Field, sought: &SoughtValues) {
        let bounds = self.read_column(column);
        files.retain(|file| {
            let known = match file.read_partition_value(column, 1) {
                Ok(Some(value)) => KnownValues::of_constant(&value),
                _ => KnownValues::of_file(&bounds, self.positions.get(&file.path).copied(), file.rows),
            };
            known.may_have(sought)
        });
    }

    /// Keeps those of the files whose range in a column has one of these values, which are sorted and not NULL.
    pub(super) fn narrow_to_values(&self, files: &mut Vec<&DataFile>, column: &Field, sorted: &ArrayRef) {
        let bounds = self.read_column(column);
        let positions: Vec<usize> = (0..sorted.len()).collect();
        let read_sought = |position: usize| ScalarValue::try_from_array(sorted, position).ok();
        files.retain(|file| {
            let known = KnownValues::of_file(&bounds, self.positions.get(&file.path).copied(), file.rows);
            let first = positions.partition_point(|position| is_below(&read_sought(*position), &known.least));
            first < sorted.len() && !is_below(&known.greatest, &read_sought(first))
        });
    }

    /// Returns whether the log says anything about a column of a file.
    pub(super) fn describes(&self, file: &DataFile, column: &Field) -> bool {
        let position = self.positions.get(&file.path).copied();
        file.partition.contains_key(column.name()) || read_value(&self.read_column(column).nulls, position).is_some()
    }

    fn read_column(&self, column: &Field) -> ColumnBounds {
        match &self.statistics {
            Some(statistics) if !column.data_type().is_nested() => read_bounds(statistics, column.name()),
            _ => ColumnBounds::default(),
        }
    }
}

/// What is known about one column of one file.
struct KnownValues {
    least: Option<ScalarValue>,
    greatest: Option<ScalarValue>,
    may_have_values: bool,
    may_have_null: bool,
}

impl KnownValues {
    fn of_constant(value: &ArrayRef) -> Self {
        let constant = find_extreme(value, End::Least);
        let is_null = constant.is_none();
        Self { least: constant.clone(), greatest: constant, may_have_values: !is_null, may_have_null: is_null }
    }

    fn of_file(bounds: &ColumnBounds, position: Option<usize>, rows: u64) -> Self {
        let nulls = match read_value(&bounds.nulls, position) {
            Some(ScalarValue::Int64(count)) => count.map(i64::unsigned_abs),
            _ => None,
        };
        Self {
            least: read_value(&bounds.least, position),
            greatest: read_value(&bounds.greatest, position),
            may_have_values: rows == 0 || nulls != Some(rows),
            may_have_null: nulls != Some(0),
        }
    }

    fn may_have(&self, sought: &SoughtValues) -> bool {
        let is_apart = is_below(&self.greatest, &sought.least) || is_below(&sought.greatest, &self.least);
        (self.may_have_null && sought.has_null) || (self.may_have_values && sought.has_values && !is_apart)
    }
}

fn read_value(values: &Option<ArrayRef>, position: Option<usize>) -> Option<ScalarValue> {
    ScalarValue::try_from_array(values.as_ref()?, position?).ok().filter(|value| !value.is_null())
}

fn is_below(one: &Option<ScalarValue>, other: &Option<ScalarValue>) -> bool {
    one.as_ref().zip(other.as_ref()).is_some_and(|(one, other)| one.partial_cmp(other) == Some(Ordering::Less))
}
