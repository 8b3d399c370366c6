//! A second pass over a YAML document, which restores the spelling that the first lost by reading text as numbers.

use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A value from the first pass.
pub struct Verbatim<'a>(pub &'a mut Value);

impl<'de> DeserializeSeed<'de> for Verbatim<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, yaml: D) -> Result<(), D::Error> {
        let parsed = match &*self.0 {
            Value::Object(_) => return yaml.deserialize_map(self),
            Value::Array(_) => return yaml.deserialize_seq(self),
            Value::Number(number) => number.to_string(),
            // A number that is too large.
            Value::String(text) if text.ends_with(".inf") => text.clone(),
            _ => return IgnoredAny::deserialize(yaml).map(drop),
        };
        let written = String::deserialize(yaml)?;
        if written != parsed {
            *self.0 = written.into();
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for Verbatim<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a mapping or a list")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            map.next_value_seed(Verbatim(self.0.get_mut(&key).unwrap_or(&mut Value::Null)))?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        for item in self.0.as_array_mut().into_iter().flatten() {
            list.next_element_seed(Verbatim(item))?;
        }
        list.next_element::<IgnoredAny>().map(drop)
    }
}
