//! Applies a function of single values to the elements of arrays, in any number of dimensions.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, ListArray},
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::common::Result;

/// Converts the innermost elements of a column of arrays, or else the column itself.
pub(crate) fn map_elements(values: &ArrayRef, convert: impl FnOnce(&ArrayRef) -> Result<ArrayRef>) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>() else { return convert(values) };
    let (item, offsets, elements, nulls) = lists.clone().into_parts();
    let elements = map_elements(&elements, convert)?;
    let item = change_type(&item, elements.data_type().clone());
    Ok(Arc::new(ListArray::try_new(item, offsets, elements, nulls)?))
}

/// Derives the type that [`map_elements`] returns.
pub(crate) fn map_element_type(data_type: &DataType, convert: impl FnOnce(&DataType) -> DataType) -> DataType {
    match data_type {
        DataType::List(item) => DataType::List(change_type(item, map_element_type(item.data_type(), convert))),
        element => convert(element),
    }
}

/// Finds the type of the values that [`map_elements`] converts.
pub(crate) fn find_element_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::List(item) => find_element_type(item.data_type()),
        element => element,
    }
}

fn change_type(item: &Field, data_type: DataType) -> FieldRef {
    Arc::new(item.clone().with_data_type(data_type))
}
