//! Reads the keys of a join that a task has received from other tasks.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array},
    compute::cast,
    datatypes::{DataType, Int64Type},
};
use datafusion::common::{Result, ScalarValue};
use futures::future::BoxFuture;

use super::{
    build_keys::{Collected, is_integer},
    required::{Required, distinct},
};
use crate::{
    functions::key_set::KeySet,
    pushdown::source_query::Keys,
    thresholds::{KEYS_MAX, STAGE_KEYS_MAX},
};

/// Brings the sub-queries of a task the keys of joins in later stages.
pub(crate) trait RemoteKeys: Send + Sync {
    /// Returns whether the sub-query with this ordinal gets any.
    fn has_keys(&self, ordinal: u32) -> bool;

    /// Waits until the build sides of these joins are complete.
    fn await_keys(&self, ordinal: u32) -> BoxFuture<'_, Result<Required>>;
}

/// Describes all keys of a build side, which may repeat and be NULL. Returns `None` if no row can match them.
pub(crate) fn summarize_keys(columns: &[ArrayRef]) -> Result<Option<Keys>> {
    let Some(first) = columns.iter().find(|column| column.logical_null_count() < column.len()) else { return Ok(None) };
    if is_integer(first.data_type()) {
        return summarize_integers(columns, first.data_type()).map(Some);
    }
    let values = list_values(columns)?;
    let least = values.first().cloned();
    let greatest = values.last().cloned();
    Ok(Some(Keys { values: (values.len() <= KEYS_MAX).then_some(values), least, greatest, ..Keys::default() }))
}

fn summarize_integers(columns: &[ArrayRef], data_type: &DataType) -> Result<Keys> {
    let mut collected = Some(Collected::default());
    let mut least = i64::MAX;
    let mut greatest = i64::MIN;
    for column in columns {
        for key in cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().iter().flatten() {
            least = least.min(key);
            greatest = greatest.max(key);
            collected.take_if(|collected| !collected.add(key));
        }
    }
    let restore = |keys: Vec<i64>| list_values(&[cast(&Int64Array::from(keys), data_type)?]);
    let range = restore(vec![least, greatest])?;
    let mut keys = Keys { least: range.first().cloned(), greatest: range.last().cloned(), ..Keys::default() };
    let Some(collected) = collected else { return Ok(Keys { set: sort_far_keys(columns)?, ..keys }) };
    let listed: Vec<i64> = collected.list_keys().take(KEYS_MAX + 1).collect();
    if listed.len() <= KEYS_MAX {
        keys.values = Some(restore(listed)?);
    } else {
        keys.set = match collected.make_set() {
            Some(set) => Some(Arc::new(set)),
            None => sort_far_keys(columns)?,
        };
    }
    Ok(keys)
}

/// Makes the set of integers that are too far apart to be collected as bits. Returns `None` if there are too many.
fn sort_far_keys(columns: &[ArrayRef]) -> Result<Option<Arc<KeySet>>> {
    let count: usize = columns.iter().map(Array::len).sum();
    if count > STAGE_KEYS_MAX {
        return Ok(None);
    }
    let mut keys = Vec::with_capacity(count);
    for column in columns {
        keys.extend(cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().iter().flatten());
    }
    keys.sort_unstable();
    keys.dedup();
    Ok(Some(Arc::new(KeySet::of(&keys))))
}

/// Lists the values in ascending order, each once.
fn list_values(columns: &[ArrayRef]) -> Result<Vec<ScalarValue>> {
    let values =
        columns.iter().flat_map(|column| (0..column.len()).map(|row| ScalarValue::try_from_array(column, row)));
    Ok(distinct(values.collect::<Result<_>>()?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use arrow::array::{Date32Array, StringArray};

    use super::*;

    #[test]
    fn few_keys_become_a_list_of_their_own_type() {
        let dates = |days: Vec<Option<i32>>| Arc::new(Date32Array::from(days)) as ArrayRef;
        let keys = summarize_keys(&[dates(vec![None]), dates(vec![Some(7), Some(-2), Some(7)])]).unwrap().unwrap();
        assert_eq!(keys.values.unwrap(), [ScalarValue::Date32(Some(-2)), ScalarValue::Date32(Some(7))]);
        assert_eq!(keys.least, Some(ScalarValue::Date32(Some(-2))));
        assert_eq!(summarize_keys(&[dates(vec![None, None])]).unwrap(), None);
        let texts = Arc::new(StringArray::from(vec![Some("b"), None, Some("a"), Some("b")]));
        assert_eq!(summarize_keys(&[texts]).unwrap().unwrap().values.unwrap(), ["a".into(), "b".into()]);
    }

    #[test]
    fn many_keys_become_a_set_and_too_many_only_a_range() {
        let summarize = |count: i64, step: i64| {
            let keys = Int64Array::from_iter_values((0..count).map(|key| key * step));
            summarize_keys(&[Arc::new(keys)]).unwrap().unwrap()
        };
        let near = summarize(20_000, 3);
        assert!(near.values.is_none());
        assert_eq!(near.set.unwrap().len(), 20_000);
        assert_eq!(summarize(200_000, 1 << 30).set.unwrap().len(), 200_000);
        let too_many = summarize(STAGE_KEYS_MAX as i64 + 1, 1 << 30);
        assert!(too_many.values.is_none() && too_many.set.is_none());
        assert_eq!(too_many.range(), Some((0, (STAGE_KEYS_MAX as i64) << 30)));
    }
}
