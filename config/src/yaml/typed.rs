//! Reads a type from a YAML tree, and notes the path to the value that does not fit.
//!
//! INVARIANT: a value of the wrong type is not repeated, because it may be a credential in the wrong place.

use std::fmt;

use serde::{
    Deserializer,
    de::{self, DeserializeSeed, Expected, MapAccess, SeqAccess, Unexpected, Visitor, value::StrDeserializer},
    forward_to_deserialize_any,
};

use super::{Node, Value};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// What is wrong in a document, and where.
#[derive(Debug)]
pub struct Fault {
    pub(super) path: Vec<Step>,
    pub(super) message: String,
}

impl Fault {
    pub(crate) fn new(field: &str, message: impl fmt::Display) -> Self {
        <Self as de::Error>::custom(message).prepend_step(Step::Key(field.to_owned()))
    }

    fn prepend_step(mut self, step: Step) -> Self {
        self.path.insert(0, step);
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Fault {}

impl de::Error for Fault {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self { path: Vec::new(), message: message.to_string() }
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let expected = expected.to_string();
        let expected = match expected.as_str() {
            "u32" | "u64" => "a whole number without quotes",
            "f64" => "a number without quotes",
            "a string" => "a text",
            "a sequence" => "a list",
            name if name.starts_with("struct ") => "a map",
            other => other,
        };
        let (found, is_plain) = match found {
            Unexpected::Unit => ("no value", true),
            Unexpected::Bool(_) => ("a boolean", true),
            Unexpected::Signed(_) | Unexpected::Unsigned(_) => ("a number", true),
            Unexpected::Float(_) => ("a decimal number", true),
            Unexpected::Seq => ("a list", false),
            Unexpected::Map => ("a map", false),
            _ => ("a text", false),
        };
        let advice = if is_plain && expected.starts_with("a text") { "; write the text in quotes" } else { "" };
        Self::custom(format!("expected {expected}, found {found}{advice}"))
    }
}

impl Node {
    /// Reads an enum whose variant is named by the field `tag`, beside the variant's own fields.
    pub(crate) fn read_tagged<T: de::DeserializeOwned>(&self, tag: &str) -> Result<T, Fault> {
        let Value::Map(fields) = &self.value else {
            return Err(de::Error::custom(format!("expected a map with the field `{tag}`")));
        };
        let variant = self.find_child(&Step::Key(tag.to_owned()));
        let variant = variant.ok_or_else(|| de::Error::custom(format!("missing field `{tag}`")))?;
        T::deserialize(de::value::EnumAccessDeserializer::new(Tagged { tag, variant, fields }))
    }
}

impl<'de> Deserializer<'de> for &Node {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match &self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Signed(value) => visitor.visit_i64(*value),
            Value::Unsigned(value) => visitor.visit_u64(*value),
            Value::Float(value) => visitor.visit_f64(*value),
            Value::Text(value) => visitor.visit_str(value),
            Value::List(items) => visitor.visit_seq(Items(items.iter().enumerate())),
            Value::Map(fields) => visitor.visit_map(Fields { rest: fields.iter(), current: None }),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        if matches!(self.value, Value::Null) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, variants: &[&str], visitor: V) -> Result<V::Value, Fault> {
        match &self.value {
            Value::Text(name) => visitor.visit_enum(StrDeserializer::new(name)),
            _ => Err(de::Error::custom(format!("expected one of `{}`", variants.join("`, `")))),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

struct Items<I>(I);

impl<'de, 'a, I: Iterator<Item = (usize, &'a Node)>> SeqAccess<'de> for Items<I> {
    type Error = Fault;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        let Some((index, item)) = self.0.next() else { return Ok(None) };
        seed.deserialize(item).map(Some).map_err(|fault| fault.prepend_step(Step::Index(index)))
    }
}

struct Fields<'a, I> {
    rest: I,
    current: Option<&'a (String, Node)>,
}

impl<'de, 'a, I: Iterator<Item = &'a (String, Node)>> MapAccess<'de> for Fields<'a, I> {
    type Error = Fault;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Fault> {
        self.current = self.rest.next();
        let Some((key, _)) = self.current else { return Ok(None) };
        let read = seed.deserialize(StrDeserializer::<Fault>::new(key));
        read.map(Some).map_err(|fault| fault.prepend_step(Step::Key(key.clone())))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Fault> {
        let Some((key, field)) = self.current else { return Err(de::Error::custom("a value has no key")) };
        seed.deserialize(field).map_err(|fault| fault.prepend_step(Step::Key(key.clone())))
    }
}

/// A map as a variant of an enum.
struct Tagged<'a> {
    tag: &'a str,
    variant: &'a Node,
    fields: &'a [(String, Node)],
}

impl<'de> de::EnumAccess<'de> for Tagged<'_> {
    type Error = Fault;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Fault> {
        let name = <String as de::Deserialize>::deserialize(self.variant);
        let variant = name.and_then(|name| seed.deserialize(StrDeserializer::new(&name)));
        Ok((variant.map_err(|fault| Fault::new(self.tag, fault))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Tagged<'_> {
    type Error = Fault;

    fn unit_variant(self) -> Result<(), Fault> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Fault> {
        let fields = Fields { rest: self.fields.iter().filter(|(key, _)| key != self.tag), current: None };
        seed.deserialize(de::value::MapAccessDeserializer::new(fields))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        self.struct_variant(&[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_map(Fields { rest: self.fields.iter().filter(|(key, _)| key != self.tag), current: None })
    }
}
