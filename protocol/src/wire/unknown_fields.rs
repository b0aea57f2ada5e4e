//! For structs that both people and nodes write. In a person's file an unknown field is a typing error; in a node's
//! message it comes from a later release, and is skipped.

use std::{cell::Cell, fmt};

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, IntoDeserializer, MapAccess, Visitor};

thread_local! {
    /// Whether the text being read is a node's. serde has no way to pass that to nested values.
    pub(crate) static FROM_NODE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read`, which deserializes JSON that a node has sent, from a slice.
pub fn skip_unknown_fields<T>(read: impl FnOnce() -> T) -> T {
    let before = FROM_NODE.replace(true);
    let value = read();
    FROM_NODE.set(before);
    value
}

/// Implements serde's traits for structs with `#[serde(remote = "Self", deny_unknown_fields)]`.
macro_rules! skip_unknown_fields_of_nodes {
    ($($name:ty),*) => {$(
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
                Self::serialize(self, serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
                match deserializer.is_human_readable() && !$crate::wire::unknown_fields::FROM_NODE.get() {
                    true => Self::deserialize(deserializer),
                    false => Self::deserialize($crate::wire::unknown_fields::SkipUnknown(deserializer)),
                }
            }
        }
    )*};
}
pub(crate) use skip_unknown_fields_of_nodes;

/// Shows a struct only the fields that it has.
pub(crate) struct SkipUnknown<D>(pub D);

struct KnownFields<T> {
    inner: T,
    fields: &'static [&'static str],
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for SkipUnknown<D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        inner: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, KnownFields { inner, fields })
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for KnownFields<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(KnownFields { inner, fields: self.fields })
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for KnownFields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(name) = self.inner.next_key::<&str>()? {
            if self.fields.contains(&name) {
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            self.inner.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(seed)
    }
}
