//! Adds the default values of struct fields that a file lacks, because they were added to its table later.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray, MapArray, StructArray},
    compute::cast,
    datatypes::{DataType, Field},
};
use datafusion::error::Result;

use super::mapping::{MappedField, Shape};

pub(super) fn has_defaults(shape: &Shape) -> bool {
    match shape {
        Shape::Leaf => false,
        Shape::Struct(fields) => fields.iter().any(|field| field.default.is_some() || has_defaults(&field.shape)),
        Shape::List(element) => has_defaults(element),
        Shape::Map(key, value) => has_defaults(key) || has_defaults(value),
    }
}

/// The fields of `values` must have the table's names. The result still has to be converted to the table's type.
pub(super) fn add_defaults(values: &ArrayRef, shape: &Shape) -> Result<ArrayRef> {
    let describe = |name: &str, values: &dyn Array, is_nullable: bool| {
        Arc::new(Field::new(name, values.data_type().clone(), is_nullable))
    };
    Ok(match (shape, values.data_type()) {
        _ if !has_defaults(shape) => values.clone(),
        (Shape::Struct(fields), DataType::Struct(_)) => Arc::new(complete_struct(values.as_struct(), fields)?),
        (Shape::List(_), DataType::LargeList(item)) => {
            add_defaults(&cast(values, &DataType::List(item.clone()))?, shape)?
        }
        (Shape::List(element), DataType::List(_)) => {
            let (_, offsets, elements, nulls) = values.as_list::<i32>().clone().into_parts();
            let elements = add_defaults(&elements, element)?;
            Arc::new(ListArray::try_new(describe("element", &elements, true), offsets, elements, nulls)?)
        }
        (Shape::Map(key, value), DataType::Map(..)) => {
            let map = values.as_map();
            let keys = add_defaults(map.keys(), key)?;
            let items = add_defaults(map.values(), value)?;
            let parts = vec![describe("key", &keys, false), describe("value", &items, true)];
            let pairs = StructArray::try_new(parts.into(), vec![keys, items], None)?;
            let entries = describe("entries", &pairs, false);
            Arc::new(MapArray::try_new(entries, map.offsets().clone(), pairs, map.nulls().cloned(), false)?)
        }
        _ => values.clone(),
    })
}

fn complete_struct(stored: &StructArray, wanted: &[MappedField]) -> Result<StructArray> {
    let mut fields = Vec::new();
    let mut columns = Vec::new();
    for field in wanted {
        let column = match (stored.column_by_name(&field.name), &field.default) {
            (Some(column), _) => add_defaults(column, &field.shape)?,
            (None, Some(default)) => default.to_array_of_size(stored.len())?,
            (None, None) => continue,
        };
        fields.push(Field::new(&field.name, column.data_type().clone(), true));
        columns.push(column);
    }
    Ok(StructArray::try_new_with_length(fields.into(), columns, stored.nulls().cloned(), stored.len())?)
}
