//! A deserializer that matches field names in any case, as Go does: `hostconfig` is `HostConfig`. The keys of maps keep
//! their case.

use std::vec::IntoIter;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{self, Deserializer, Expected, IntoDeserializer, Unexpected, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::{Error, Map, Value};

/// A JSON value whose field names match in any case.
pub(super) struct AnyCase(pub(super) Value);

impl<'de> IntoDeserializer<'de, Error> for AnyCase {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

fn items(items: Vec<Value>) -> SeqDeserializer<IntoIter<AnyCase>, Error> {
    SeqDeserializer::new(items.into_iter().map(AnyCase).collect::<Vec<_>>().into_iter())
}

fn entries<'de>(entries: Map<String, Value>) -> MapDeserializer<'de, IntoIter<(String, AnyCase)>, Error> {
    let entries: Vec<_> = entries.into_iter().map(|(key, value)| (key, AnyCase(value))).collect();
    MapDeserializer::new(entries.into_iter())
}

/// The members of an object, with those that match one of `fields` renamed to it.
fn members(value: Value, fields: &[&str], expected: &dyn Expected) -> Result<Map<String, Value>, Error> {
    let members = match value {
        Value::Object(members) => members,
        // PHP and Lua write an empty object as an empty array.
        Value::Array(items) if items.is_empty() => Map::new(),
        other => return Err(invalid_type(&other, expected)),
    };
    let mut renamed = Map::new();
    for (key, value) in members {
        let field = fields.iter().find(|field| field.eq_ignore_ascii_case(&key));
        // Of two spellings the exact one counts.
        let is_exact = field.is_none_or(|field| **field == key);
        let name = field.map_or(key, |field| (*field).to_owned());
        if is_exact || !renamed.contains_key(&name) {
            renamed.insert(name, value);
        }
    }
    Ok(renamed)
}

fn invalid_type(value: &Value, expected: &dyn Expected) -> Error {
    let found = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    de::Error::invalid_type(Unexpected::Other(found), expected)
}

/// Leaves the types that contain no struct to `Value`.
macro_rules! delegate {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.0.$method(visitor)
        }
    )*};
}

// Each method calls its visitor in one way only. Every further way, such as a fallback to `deserialize_any`, compiles
// the derived code of every request struct once more.
impl<'de> Deserializer<'de> for AnyCase {
    type Error = Error;

    delegate! {
        deserialize_bool deserialize_i32 deserialize_i64 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f64
        deserialize_string deserialize_ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(array) => visitor.visit_seq(items(array)),
            Value::Object(object) => visitor.visit_map(entries(object)),
            plain => plain.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(array) => visitor.visit_seq(items(array)),
            other => Err(invalid_type(&other, &visitor)),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Object(object) => visitor.visit_map(entries(object)),
            other => Err(invalid_type(&other, &visitor)),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let members = members(self.0, fields, &visitor)?;
        visitor.visit_map(entries(members))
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
        i8 i16 i128 u8 u128 f32 char str bytes byte_buf unit unit_struct tuple tuple_struct identifier
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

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
