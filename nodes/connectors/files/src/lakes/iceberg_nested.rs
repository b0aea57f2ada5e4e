//! Describes a nested column of Iceberg as one file has it. The crate matches the fields of structs by position, so it
//! is asked only for those of the file, in their order. They get today's names, by which they are then united.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use iceberg::spec::{ListType, MapType, NestedField, NestedFieldRef, StructType, Type};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

/// `None` if the file lacks a field that has a default.
pub(super) fn reshape_field(field: &NestedFieldRef, stored: &Field) -> Option<NestedFieldRef> {
    let shape = match (&*field.field_type, stored.data_type()) {
        (Type::Struct(stated), DataType::Struct(children)) => {
            let kept =
                children.iter().filter_map(|child| Some(reshape_field(stated.field_by_id(read_id(child)?)?, child)));
            let kept = StructType::new(kept.collect::<Option<_>>()?);
            let mut absent = stated.fields().iter().filter(|field| kept.field_by_id(field.id).is_none());
            absent.all(|field| field.initial_default.is_none()).then_some(Type::Struct(kept))?
        }
        (Type::List(list), DataType::List(item)) => {
            Type::List(ListType::new(reshape_field(&list.element_field, item)?))
        }
        (Type::Map(map), DataType::Map(entries, _)) => {
            let DataType::Struct(pair) = entries.data_type() else { return None };
            let key = pair.first()?;
            let value = pair.get(1)?;
            Type::Map(MapType::new(reshape_field(&map.key_field, key)?, reshape_field(&map.value_field, value)?))
        }
        _ => return Some(field.clone()),
    };
    Some(Arc::new(NestedField { field_type: Box::new(shape), ..NestedField::clone(field) }))
}

fn read_id(field: &Field) -> Option<i32> {
    field.metadata().get(PARQUET_FIELD_ID_META_KEY)?.parse().ok()
}
