//! Reads the partitions of Iceberg's data files. A column that is partitioned by identity has one value in a whole file,
//! and the file need not store it.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::Schema;
use datafusion::common::ScalarValue;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{NestedFieldRef, PartitionField, PrimitiveType, Transform, Type};

use super::{
    manifest::Entry,
    schema::fit_value,
    values::{decode_number, decode_value},
};
use crate::partitions::Partitions;

/// Returns the value of each of `columns` that the entry's spec partitions by identity, with the column's position.
/// `schema` has the types of the columns.
pub(super) fn list_identities(
    entry: &Entry,
    keys: &[PartitionField],
    columns: &[NestedFieldRef],
    schema: &Schema,
) -> Result<Vec<(usize, ScalarValue)>> {
    let mut identities = Vec::new();
    for (key, bytes) in keys.iter().zip(&entry.partition.values) {
        if key.transform == Transform::Identity
            && let Some(at) = columns.iter().position(|column| column.id == key.source_id)
            && let Some(primitive) = columns[at].field_type.as_primitive_type()
        {
            let value = bytes.as_ref().map_or(Some(ScalarValue::Null), |bytes| decode_value(bytes, primitive));
            let value = value.and_then(|value| fit_value(&value, schema.field(at).data_type()));
            let invalid = || MeshError::source_refused(format!("`{}` has an invalid partition value", entry.path));
            identities.push((at, value.ok_or_else(invalid)?));
        }
    }
    Ok(identities)
}

/// Returns the ids of the fields inside of structs whose value only the entry's partition may have: it is not NULL,
/// and the entry has no metrics to show that the file stores the field.
pub(super) fn list_doubtful_fields(entry: &Entry, keys: &[PartitionField], columns: &[NestedFieldRef]) -> Vec<i32> {
    let is_doubtful = |(key, value): &(&PartitionField, &Option<Box<[u8]>>)| {
        key.transform == Transform::Identity
            && value.is_some()
            && entry.find_metric(key.source_id).is_none()
            && columns.iter().all(|column| column.id != key.source_id)
    };
    keys.iter().zip(&entry.partition.values).filter(is_doubtful).map(|(key, _)| key.source_id).collect()
}

/// Describes the partitions of files that have one spec.
pub(super) fn describe_partitions(
    entries: &[&Arc<Entry>],
    keys: &[PartitionField],
    columns: &[NestedFieldRef],
    schema: &Schema,
) -> Result<Partitions> {
    let mut partitions = Partitions::default();
    let mut known = BTreeMap::new();
    for entry in entries {
        let next = known.len();
        partitions.of_file.push(*known.entry(&entry.partition).or_insert(next));
        if known.len() > next {
            let identities = list_identities(entry, keys, columns, schema)?;
            partitions.columns = identities.iter().map(|(column, _)| *column).collect();
            partitions.constants.push(identities.into_iter().map(|(_, value)| Some(value)).collect());
        }
    }
    Ok(partitions)
}

/// Returns which of `keys` have decimals as their values. `find_type` returns the type of the field with an id.
pub(super) fn find_decimals<'a>(keys: &[PartitionField], find_type: impl Fn(i32) -> Option<&'a Type>) -> Vec<bool> {
    let is_decimal = |key: &PartitionField| {
        matches!(key.transform, Transform::Identity | Transform::Truncate(_))
            && matches!(find_type(key.source_id), Some(Type::Primitive(PrimitiveType::Decimal { .. })))
    };
    keys.iter().map(is_decimal).collect()
}

/// Gives the decimals of an entry's partition 16 bytes. Their length follows the precision that they were written with,
/// and a partition has to stay the same when its column is widened.
pub(super) fn widen_decimals(entry: &mut Entry, is_decimal: &[bool]) {
    let widest = PrimitiveType::Decimal { precision: 38, scale: 0 };
    for (value, _) in entry.partition.values.iter_mut().zip(is_decimal).filter(|(_, is_decimal)| **is_decimal) {
        if let Some(digits) = value.as_ref().and_then(|bytes| decode_number(bytes, &widest)) {
            *value = Some(digits.to_be_bytes().into());
        }
    }
}
