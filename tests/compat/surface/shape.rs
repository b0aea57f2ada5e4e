//! Lists the fields, variants and types that a type's `Deserialize` asks for, without building a value: each probe
//! follows one path into the type, notes what is requested there, and fails.

use std::{cell::Cell, collections::BTreeMap, iter::once};

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, VariantAccess, Visitor,
    value::{Error, MapDeserializer, SeqDeserializer, StrDeserializer},
};

/// Longest path; ends recursive types.
const DEPTH_MAX: usize = 12;

/// The name of a type, and the steps that lead into it.
type Shape = (&'static str, &'static [&'static str]);

/// The type at each dotted path. `*` stands for the items of a list or a map.
pub fn trace_type<T: DeserializeOwned>() -> BTreeMap<String, String> {
    let (mut types, mut paths) = (BTreeMap::new(), vec![vec![]]);
    while let Some(path) = paths.pop() {
        let (shape, optional) = (Cell::new(("any", &[][..])), Cell::new(false));
        let _ = T::deserialize(Probe { path: &path, shape: &shape, optional: &optional });
        let (name, steps) = shape.get();
        if path.len() < DEPTH_MAX {
            paths.extend(steps.iter().map(|step| [&path[..], &[*step]].concat()));
        }
        types.insert(path.join("."), format!("{}{name}", if optional.get() { "optional " } else { "" }));
    }
    types.remove("");
    types
}

#[derive(Clone, Copy)]
struct Probe<'a> {
    path: &'a [&'static str],
    shape: &'a Cell<Shape>,
    optional: &'a Cell<bool>,
}

impl Probe<'_> {
    fn report_shape(self, shape: Shape) -> Error {
        self.shape.set(shape);
        Error::custom("the path ends here")
    }

    fn take_step(self, shape: Shape) -> Result<(&'static str, Self), Error> {
        let (step, path) = self.path.split_first().ok_or_else(|| self.report_shape(shape))?;
        Ok((step, Self { path, ..self }))
    }
}

impl IntoDeserializer<'_> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! scalars {
    ($($method:ident $name:literal)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
            Err(self.report_shape(($name, &[])))
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    scalars! {
        deserialize_any "any" deserialize_bool "bool" deserialize_str "text" deserialize_string "text"
        deserialize_u8 "u8" deserialize_u16 "u16" deserialize_u32 "u32" deserialize_u64 "u64"
        deserialize_i8 "i8" deserialize_i16 "i16" deserialize_i32 "i32" deserialize_i64 "i64"
        deserialize_f32 "f32" deserialize_f64 "f64"
    }

    serde::forward_to_deserialize_any! { char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.optional.set(self.path.is_empty());
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(SeqDeserializer::new(once(self.take_step(("list", &["*"]))?.1)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(once(self.take_step(("map", &["*"]))?)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(once(self.take_step(("object", fields))?)))
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, names: &'static [&str], visitor: V) -> Result<V::Value, Error> {
        let (name, content) = self.take_step(("choice", names))?;
        visitor.visit_enum(Variant(name, content))
    }
}

struct Variant<'a>(&'static str, Probe<'a>);

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Probe<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Probe<'a>), Error> {
        Ok((seed.deserialize(StrDeserializer::<Error>::new(self.0))?, self.1))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Err(self.report_shape(("name", &[])))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&str], visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct("", fields, visitor)
    }
}
