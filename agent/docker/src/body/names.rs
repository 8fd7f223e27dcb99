//! Names of fields in any case, as Go reads them: `hostconfig` is `HostConfig`. Keys of what is a map stay as they are.

use std::collections::BTreeMap;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::{Error, Value};

/// A value whose fields are found so.
pub(super) struct AnyCase(pub(super) Value);

impl<'de> IntoDeserializer<'de, Error> for AnyCase {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for AnyCase {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(items.into_iter().map(AnyCase))),
            Value::Object(entries) => {
                let entries = entries.into_iter().map(|(key, value)| (key, AnyCase(value)));
                visitor.visit_map(MapDeserializer::new(entries))
            }
            plain => plain.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Value::Object(entries) = self.0 else { return self.deserialize_any(visitor) };
        let mut named = BTreeMap::new();
        for (key, value) in entries {
            let field = fields.iter().find(|field| field.eq_ignore_ascii_case(&key));
            // Of two spellings the exact one counts.
            let is_exact = field.is_none_or(|field| **field == key);
            let name = field.map_or(key, |field| (*field).to_owned());
            if is_exact || !named.contains_key(&name) {
                named.insert(name, AnyCase(value));
            }
        }
        visitor.visit_map(MapDeserializer::new(named.into_iter()))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Thing {
        names: Vec<Thing>,
        labels: BTreeMap<String, String>,
        size: Option<u16>,
        #[serde(rename = "EnableIPv6")]
        ipv6: bool,
    }

    fn read(text: &str) -> Thing {
        Thing::deserialize(AnyCase(serde_json::from_str(text).unwrap())).unwrap()
    }

    #[test]
    fn fields_are_found_in_any_case_and_keys_stay() {
        let thing =
            read(r#"{"NAMES":[{"size":5}],"labels":{"Names":"x","a":"b"},"enableipv6":true,"other":[1,{}]}"#);
        assert_eq!((thing.names[0].size, thing.ipv6), (Some(5), true));
        assert_eq!(thing.labels.keys().collect::<Vec<_>>(), ["Names", "a"]);
    }

    #[test]
    fn of_two_spellings_the_exact_one_counts() {
        for text in [r#"{"Size":1,"size":2}"#, r#"{"SIZE":2,"Size":1}"#] {
            assert_eq!(read(text).size, Some(1), "{text}");
        }
    }
}
