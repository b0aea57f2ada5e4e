//! Reads the column mapping of a Delta table from its schema.

use delta_kernel::{
    Snapshot,
    schema::{DataType, StructType},
    table_features::ColumnMappingMode,
};

use crate::parquet_files::{Fallback, MappedField, Mapping, Shape};

/// Returns `None` if the files have the table's own names.
pub(super) fn map_columns(snapshot: &Snapshot) -> Option<Mapping> {
    let mode = snapshot.table_configuration().column_mapping_mode();
    if mode == ColumnMappingMode::None {
        return None;
    }
    Some(Mapping::new(map_fields(&snapshot.schema(), mode), Fallback::NamesInAnyCase))
}

/// Returns each column with its physical name, which a rename does not change. Without a mapping there are none.
pub(super) fn list_identities(snapshot: &Snapshot) -> Vec<[String; 2]> {
    let mode = snapshot.table_configuration().column_mapping_mode();
    if mode == ColumnMappingMode::None {
        return Vec::new();
    }
    snapshot.schema().fields().map(|field| [field.name().clone(), field.physical_name(mode).to_owned()]).collect()
}

fn map_fields(fields: &StructType, mode: ColumnMappingMode) -> Vec<MappedField> {
    let mapped = fields.fields().map(|field| {
        let id = if mode == ColumnMappingMode::Id { field.column_mapping_id() } else { None };
        MappedField {
            name: field.name().clone(),
            id: id.and_then(|id| i32::try_from(id).ok()),
            stored_names: vec![field.physical_name(mode).to_owned()],
            default: None,
            shape: map_type(field.data_type(), mode),
        }
    });
    mapped.collect()
}

fn map_type(data_type: &DataType, mode: ColumnMappingMode) -> Shape {
    let inner = |data_type: &DataType| Box::new(map_type(data_type, mode));
    match data_type {
        DataType::Struct(fields) => Shape::Struct(map_fields(fields, mode)),
        DataType::Array(array) => Shape::List(inner(&array.element_type)),
        DataType::Map(map) => Shape::Map(inner(&map.key_type), inner(&map.value_type)),
        DataType::Primitive(_) | DataType::Variant(_) => Shape::Leaf,
    }
}
