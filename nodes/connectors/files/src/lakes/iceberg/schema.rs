//! Converts the columns of an Iceberg table: to Arrow's types, and to the mapping that finds them in data files.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::StructArray,
    datatypes::{DataType, Field, Schema, TimeUnit},
};
use datafusion::common::ScalarValue;
use greylag_connectors_base::conversion::convert;
use greylag_protocol::Result;
use iceberg::spec::{
    Literal, MappedField as NamedField, NameMapping, NestedField, NestedFieldRef, PrimitiveType, TableMetadata, Type,
};

use super::values::convert_literal;
use crate::{
    fault::translate_lake_error,
    lakes::refuse_feature,
    parquet_files::{Columns, Fallback, MappedField, Mapping, Shape},
    table::Meaning,
};

const NAME_MAPPING: &str = "schema.name-mapping.default";

#[derive(Debug)]
pub(super) struct Converter {
    /// The table's name in error messages.
    table: String,
    /// The names that fields have in files without field ids, by id. This is `None` without a name mapping.
    stored_names: Option<BTreeMap<i32, Vec<String>>>,
}

impl Converter {
    pub(super) fn new(table: &str, metadata: &TableMetadata) -> Result<Self> {
        let stated = metadata.properties().get(NAME_MAPPING).map(|json| serde_json::from_str::<NameMapping>(json));
        let stated = stated.transpose().map_err(|error| translate_lake_error(table, &error))?;
        let stored_names = stated.map(|mapping| {
            let mut names = BTreeMap::new();
            mapping.fields().iter().for_each(|field| collect_names(field, &mut names));
            names
        });
        Ok(Self { table: table.to_owned(), stored_names })
    }

    /// Returns the columns as statements see them, where a UUID is text.
    pub(super) fn describe_table(&self, columns: &[NestedFieldRef]) -> Result<(Schema, Vec<Meaning>, Mapping)> {
        let mut fields = Vec::new();
        let mut meanings = Vec::new();
        for column in columns {
            let is_uuid = *column.field_type == Type::Primitive(PrimitiveType::Uuid);
            let data_type = if is_uuid { DataType::Utf8 } else { self.convert_type(column, &column.name)? };
            fields.push(Field::new(&column.name, data_type, true));
            meanings.push(if is_uuid { Meaning::Uuid } else { Meaning::Plain });
        }
        let schema = Schema::new(fields);
        let mapping = self.map_columns(columns, &schema)?;
        Ok((schema, meanings, mapping))
    }

    /// Returns the columns as files store them.
    pub(super) fn describe_stored(&self, columns: &[NestedFieldRef]) -> Result<Columns> {
        let convert = |column: &NestedFieldRef| Ok(self.convert_field(column, &column.name)?.with_nullable(true));
        let schema = Schema::new(columns.iter().map(convert).collect::<Result<Vec<_>>>()?);
        Ok(Columns { mapping: Arc::new(self.map_columns(columns, &schema)?), schema: Arc::new(schema) })
    }

    fn convert_field(&self, field: &NestedField, path: &str) -> Result<Field> {
        Ok(Field::new(&field.name, self.convert_type(field, path)?, !field.required))
    }

    /// `path` names the field in error messages. The parser of the metadata bounds the recursion.
    fn convert_type(&self, field: &NestedField, path: &str) -> Result<DataType> {
        let inner = |field: &NestedFieldRef| self.convert_field(field, &format!("{path}.{}", field.name));
        let refuse = |name: &str| refuse_feature(&self.table, &format!("the type `{name}` in column `{path}`"));
        Ok(match field.field_type.as_ref() {
            Type::Primitive(primitive) => convert_primitive(primitive).ok_or_else(|| refuse(&primitive.to_string()))?,
            Type::Struct(members) => DataType::Struct(members.fields().iter().map(inner).collect::<Result<_>>()?),
            Type::List(list) => DataType::List(Arc::new(inner(&list.element_field)?)),
            Type::Map(map) => {
                let pair = DataType::Struct(vec![inner(&map.key_field)?, inner(&map.value_field)?].into());
                DataType::Map(Arc::new(Field::new("key_value", pair, false)), false)
            }
            Type::Variant(_) => return Err(refuse("variant")),
        })
    }

    fn map_columns(&self, columns: &[NestedFieldRef], schema: &Schema) -> Result<Mapping> {
        let mut mapped = self.map_fields(columns)?;
        for (column, field) in mapped.iter_mut().zip(schema.fields()) {
            column.default = column.default.take().and_then(|value| fit_value(&value, field.data_type()));
        }
        Ok(Mapping::new(mapped, if self.stored_names.is_some() { Fallback::ExactNames } else { Fallback::Positions }))
    }

    fn map_fields(&self, fields: &[NestedFieldRef]) -> Result<Vec<MappedField>> {
        let mapped = fields.iter().map(|field| {
            let stored_names = self.stored_names.as_ref().and_then(|names| names.get(&field.id));
            Ok(MappedField {
                name: field.name.clone(),
                id: Some(field.id),
                stored_names: stored_names.cloned().unwrap_or_default(),
                default: self.convert_default(field)?,
                shape: self.map_type(&field.field_type)?,
            })
        });
        mapped.collect()
    }

    fn map_type(&self, stated: &Type) -> Result<Shape> {
        let inner = |field: &NestedField| self.map_type(&field.field_type).map(Box::new);
        Ok(match stated {
            Type::Struct(members) => Shape::Struct(self.map_fields(members.fields())?),
            Type::List(list) => Shape::List(inner(&list.element_field)?),
            Type::Map(map) => Shape::Map(inner(&map.key_field)?, inner(&map.value_field)?),
            Type::Primitive(_) | Type::Variant(_) => Shape::Leaf,
        })
    }

    /// The default of a struct consists of the defaults of its fields.
    fn convert_default(&self, field: &NestedField) -> Result<Option<ScalarValue>> {
        let value = match (&field.initial_default, field.field_type.as_ref()) {
            (None, _) => return Ok(None),
            (Some(Literal::Primitive(literal)), Type::Primitive(primitive)) => convert_literal(literal, primitive),
            (Some(Literal::Struct(given)), Type::Struct(members)) if given.iter().all(|value| value.is_none()) => {
                assemble_default(self.map_fields(members.fields())?, &self.convert_type(field, &field.name)?)
            }
            _ => None,
        };
        let refuse = || refuse_feature(&self.table, &format!("a default of this form for `{}`", field.name));
        value.map(Some).ok_or_else(refuse)
    }
}

fn assemble_default(members: Vec<MappedField>, data_type: &DataType) -> Option<ScalarValue> {
    let DataType::Struct(fields) = data_type else { return None };
    let values = members.into_iter().zip(fields).map(|(member, field)| {
        convert(&member.default.unwrap_or(ScalarValue::Null).to_array().ok()?, field.data_type()).ok()
    });
    let row = StructArray::try_new_with_length(fields.clone(), values.collect::<Option<_>>()?, None, 1).ok()?;
    Some(ScalarValue::Struct(Arc::new(row)))
}

/// Converts a value to the type of its column, which spells out a UUID.
pub(super) fn fit_value(value: &ScalarValue, data_type: &DataType) -> Option<ScalarValue> {
    ScalarValue::try_from_array(&convert(&value.to_array().ok()?, data_type).ok()?, 0).ok()
}

fn collect_names(field: &NamedField, names: &mut BTreeMap<i32, Vec<String>>) {
    names.extend(field.field_id().map(|id| (id, field.names().to_vec())));
    field.fields().iter().for_each(|field| collect_names(field, names));
}

pub(super) fn convert_primitive(primitive: &PrimitiveType) -> Option<DataType> {
    let utc = || Some("UTC".into());
    Some(match primitive {
        PrimitiveType::Boolean => DataType::Boolean,
        PrimitiveType::Int => DataType::Int32,
        PrimitiveType::Long => DataType::Int64,
        PrimitiveType::Float => DataType::Float32,
        PrimitiveType::Double => DataType::Float64,
        PrimitiveType::Decimal { precision: precision @ 1..=38, scale } if scale <= precision => {
            DataType::Decimal128(*precision as u8, *scale as i8)
        }
        PrimitiveType::Decimal { .. } => return None,
        PrimitiveType::Date => DataType::Date32,
        PrimitiveType::Time => DataType::Time64(TimeUnit::Microsecond),
        PrimitiveType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        PrimitiveType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, utc()),
        PrimitiveType::TimestampNs => DataType::Timestamp(TimeUnit::Nanosecond, None),
        PrimitiveType::TimestamptzNs => DataType::Timestamp(TimeUnit::Nanosecond, utc()),
        PrimitiveType::String => DataType::Utf8,
        PrimitiveType::Uuid => DataType::FixedSizeBinary(16),
        PrimitiveType::Fixed(length) => DataType::FixedSizeBinary(i32::try_from(*length).ok()?),
        PrimitiveType::Binary => DataType::Binary,
    })
}
