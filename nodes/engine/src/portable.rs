//! Lets serde write values of Arrow and DataFusion, for stages that travel to workers:
//! `#[serde(with = "crate::portable")]`. The bytes are valid only for the same build.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use base64::{Engine, prelude::BASE64_STANDARD};
use datafusion::{
    common::{Column, Result, ScalarValue, internal_datafusion_err},
    logical_expr::Operator,
};
use datafusion_proto::protobuf;
use prost::Message;
use serde::{Deserialize, Deserializer, Serializer, de, ser};

pub(crate) trait Portable: Sized {
    fn write_bytes(&self) -> Result<Vec<u8>>;
    fn read_bytes(bytes: &[u8]) -> Result<Self>;
}

pub(crate) fn serialize<T: Portable, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(value.write_bytes().map_err(ser::Error::custom)?))
}

pub(crate) fn deserialize<'de, T: Portable, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    let bytes = BASE64_STANDARD.decode(String::deserialize(deserializer)?).map_err(de::Error::custom)?;
    T::read_bytes(&bytes).map_err(de::Error::custom)
}

pub(crate) fn write_json(value: &impl serde::Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| internal_datafusion_err!("a stage cannot be encoded: {error}"))
}

pub(crate) fn read_json<T: de::DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|error| internal_datafusion_err!("a stage cannot be decoded: {error}"))
}

pub(crate) fn read_message<M: Message + Default>(bytes: &[u8]) -> Result<M> {
    M::decode(bytes).map_err(|error| internal_datafusion_err!("a stage cannot be decoded: {error}"))
}

impl Portable for Vec<u8> {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        Ok(self.clone())
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(bytes.to_vec())
    }
}

impl Portable for ScalarValue {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        Ok(protobuf::ScalarValue::try_from(self)?.encode_to_vec())
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(Self::try_from(&read_message::<protobuf::ScalarValue>(bytes)?)?)
    }
}

impl Portable for DataType {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        Ok(protobuf::ArrowType::try_from(self)?.encode_to_vec())
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(Self::try_from(&read_message::<protobuf::ArrowType>(bytes)?)?)
    }
}

impl Portable for FieldRef {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        Ok(protobuf::Field::try_from(self.as_ref())?.encode_to_vec())
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(Arc::new(Field::try_from(&read_message::<protobuf::Field>(bytes)?)?))
    }
}

impl Portable for SchemaRef {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        Ok(protobuf::Schema::try_from(self.as_ref())?.encode_to_vec())
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(Arc::new(Schema::try_from(&read_message::<protobuf::Schema>(bytes)?)?))
    }
}

/// Only columns of sub-queries travel, whose tables have names of one part.
impl Portable for Column {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        write_json(&(self.relation.as_ref().map(|relation| relation.table()), &self.name))
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        let (table, name): (Option<String>, String) = read_json(bytes)?;
        Ok(Self::new(table.map(datafusion::common::TableReference::bare), name))
    }
}

impl Portable for Operator {
    fn write_bytes(&self) -> Result<Vec<u8>> {
        Ok(format!("{self:?}").into_bytes())
    }

    fn read_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(datafusion_proto::logical_plan::from_proto::from_proto_binary_op(&String::from_utf8_lossy(bytes))?)
    }
}
