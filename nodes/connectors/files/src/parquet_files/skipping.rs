//! Data skipping: decides from the least and greatest values that a lake's log states which files a scan can leave out.
//!
//! INVARIANT: whatever the log says nothing about is read.

use std::{
    collections::{BTreeMap, HashSet},
    ops::RangeInclusive,
    sync::Arc,
};

use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, UInt64Array},
    compute::cast,
    datatypes::{DataType, Int64Type, SchemaRef},
};
use datafusion::{
    catalog::Session,
    common::{Column, DFSchema, ScalarValue, pruning::PruningStatistics},
    error::Result,
    logical_expr::Expr,
    physical_expr::{PhysicalExpr, conjunction, create_physical_expr, utils::Guarantee},
    physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder},
};
use greylag_engine::SearchedKeys;

/// The longest `IN` list that is compared with the bounds of each file.
const LIST_VALUES_MAX: usize = 100;

/// What is known about one column. Each array has a value for each file, which is NULL where it is not known.
#[derive(Debug, Clone, Default)]
pub(crate) struct ColumnBounds {
    pub least: Option<ArrayRef>,
    pub greatest: Option<ArrayRef>,
    pub nulls: Option<ArrayRef>,
}

/// Returns a string that is greater than all strings with this prefix, unless there is none.
pub(crate) fn follow_prefix(prefix: &str) -> Option<String> {
    let (at, next) = prefix.char_indices().rev().find_map(|(at, last)| Some((at, (last..=char::MAX).nth(1)?)))?;
    Some(format!("{}{next}", &prefix[..at]))
}

/// The conditions of a scan, prepared for comparisons with bounds.
pub(crate) struct FileFilter {
    predicate: Option<Arc<PruningPredicate>>,
    /// The keys that a column must have, by the name of the column.
    keys: Vec<(String, Arc<SearchedKeys>)>,
    /// The positions of the columns that the conditions read, by name.
    columns: BTreeMap<String, usize>,
}

/// Conditions with sub-queries cannot be converted here, and are left to the filter above the scan.
pub(super) fn join_conditions(
    state: &dyn Session,
    schema: &SchemaRef,
    conditions: &[Expr],
) -> Result<Arc<dyn PhysicalExpr>> {
    let columns = DFSchema::try_from(schema.clone())?;
    let convert = |condition| create_physical_expr(condition, &columns, state.execution_props(), &Default::default());
    Ok(conjunction(conditions.iter().filter_map(|condition| convert(condition).ok())))
}

/// Returns the conditions that ask for keys, each with the position of its column in `schema`.
pub(super) fn list_keys(schema: &SchemaRef, conditions: &[Expr]) -> Vec<(usize, Arc<SearchedKeys>)> {
    let keys = conditions.iter().filter_map(SearchedKeys::of_condition).filter_map(|(column, keys)| {
        let (at, field) = schema.column_with_name(&column.name)?;
        (field.data_type().is_integer() || *field.data_type() == DataType::Date32).then_some((at, keys))
    });
    keys.collect()
}

/// Returns the range from each least to its greatest value. It has all numbers where one of the two is not known.
pub(super) fn list_ranges(least: &ArrayRef, greatest: &ArrayRef) -> Result<Vec<RangeInclusive<i64>>> {
    let least = cast(least, &DataType::Int64)?;
    let greatest = cast(greatest, &DataType::Int64)?;
    let pairs = least.as_primitive::<Int64Type>().iter().zip(greatest.as_primitive::<Int64Type>());
    let range = |pair| match pair {
        (Some(least), Some(greatest)) if least <= greatest => least..=greatest,
        _ => i64::MIN..=i64::MAX,
    };
    Ok(pairs.map(range).collect())
}

impl FileFilter {
    pub(crate) fn new(state: &dyn Session, schema: &SchemaRef, conditions: &[Expr]) -> Self {
        let builder =
            PruningPredicateBuilder::new().with_file_schema(schema.clone()).with_max_in_list_size(LIST_VALUES_MAX);
        let joined = if conditions.is_empty() { None } else { join_conditions(state, schema, conditions).ok() };
        let keys = list_keys(schema, conditions).into_iter().map(|(at, keys)| (schema.field(at).name().clone(), keys));
        let names = conditions.iter().flat_map(Expr::column_refs).map(|column| &column.name);
        Self {
            predicate: joined.and_then(|condition| builder.build(condition)),
            keys: keys.collect(),
            columns: names.filter_map(|name| Some((name.clone(), schema.index_of(name).ok()?))).collect(),
        }
    }

    /// Returns whether each file may have a row that meets the conditions. `rows` has the number of rows of each file,
    /// and `find_bounds` gets the position of a column.
    pub(crate) fn select(&self, rows: UInt64Array, find_bounds: impl Fn(usize) -> ColumnBounds) -> Vec<bool> {
        let mut is_kept = vec![true; rows.len()];
        if self.predicate.is_none() && self.keys.is_empty() {
            return is_kept;
        }
        let columns = self.columns.iter().map(|(name, at)| (name.as_str(), find_bounds(*at))).collect();
        let known = Bounds { rows: Arc::new(rows), columns };
        if let Some(Ok(verdicts)) = self.predicate.as_ref().map(|predicate| predicate.prune(&known)) {
            is_kept = verdicts;
        }
        for (name, keys) in &self.keys {
            if let Some(ColumnBounds { least: Some(least), greatest: Some(greatest), .. }) = known.find(name) {
                let ranges = list_ranges(least, greatest).unwrap_or_default();
                is_kept.iter_mut().zip(ranges).for_each(|(is_kept, range)| *is_kept &= keys.overlaps(&range));
            }
        }
        is_kept
    }

    /// Returns the values among which a column must be, if the conditions name them.
    pub(crate) fn list_values(&self, column: &str) -> Option<Vec<ScalarValue>> {
        let mut guarantees = self.predicate.iter().flat_map(|predicate| predicate.literal_guarantees());
        if let Some(listed) = guarantees.find(|known| known.guarantee == Guarantee::In && known.column.name == column) {
            return Some(listed.literals.iter().cloned().collect());
        }
        let (_, keys) = self.keys.iter().find(|(name, _)| name == column)?;
        Some(keys.within(&(i64::MIN..=i64::MAX))?.iter().copied().map(ScalarValue::from).collect())
    }
}

struct Bounds<'a> {
    rows: ArrayRef,
    columns: BTreeMap<&'a str, ColumnBounds>,
}

impl Bounds<'_> {
    fn find(&self, column: &str) -> Option<&ColumnBounds> {
        self.columns.get(column)
    }
}

impl PruningStatistics for Bounds<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.find(&column.name)?.least.clone()
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.find(&column.name)?.greatest.clone()
    }

    fn num_containers(&self) -> usize {
        self.rows.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        self.find(&column.name)?.nulls.clone()
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(self.rows.clone())
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
