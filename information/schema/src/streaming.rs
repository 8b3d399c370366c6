//! Validates JSON while it is parsed, without building the tree of its structs, lists and scalars.
//!
//! This path only accepts documents. The tree validator checks all other types, and explains every failure.

use crate::model::{Field, Item, Layout, Type};
use crate::validate::{MAX_DEPTH, Path, ROOT, Segment, Walk};
use crate::{Ipld, Link, MAX_DOCUMENT_BYTES, Schema, decode};
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// One bit for each field of a struct.
type FieldSet = u128;

impl Schema {
    /// Like [`decode`] followed by [`Self::validate`], but faster. The links may be in another order.
    pub fn validate_json(&self, name: &str, json: &[u8]) -> crate::Result<Vec<Link>> {
        match self.accept(name, json) {
            Some(links) => Ok(links),
            None => self.validate(name, &decode(json)?),
        }
    }

    fn accept(&self, name: &str, json: &[u8]) -> Option<Vec<Link>> {
        if json.len() > MAX_DOCUMENT_BYTES {
            return None;
        }
        let mut parser = serde_json::Deserializer::from_str(str::from_utf8(json).ok()?);
        let mut walk = Walk::new(self, &[]);
        let root = Expected {
            walk: &mut walk,
            definition: self.resolve(self.types.get(name)?),
            nullable: false,
            path: &ROOT,
        };
        root.deserialize(&mut parser).and_then(|()| parser.end()).ok()?;
        Some(walk.links)
    }
}

/// The type of the parser's next value.
struct Expected<'a, 'schema> {
    walk: &'a mut Walk<'schema>,
    definition: &'schema Type,
    nullable: bool,
    path: &'a Path<'a>,
}

fn mismatch<E: Error>() -> E {
    E::custom("not accepted")
}

fn require<E: Error>(condition: bool) -> Result<(), E> {
    condition.then_some(()).ok_or_else(mismatch)
}

impl<'schema> Expected<'_, 'schema> {
    fn child<'a>(&'a mut self, item: &'schema Item, path: &'a Path<'a>) -> Expected<'a, 'schema> {
        Expected {
            definition: self.walk.schema.resolve(&item.of),
            walk: self.walk,
            nullable: item.nullable,
            path,
        }
    }

    fn check_tree<E: Error>(self, value: &Ipld) -> Result<(), E> {
        let is_allowed_null = self.nullable && matches!(value, Ipld::Null);
        require(is_allowed_null || self.walk.value(self.definition, value, self.path).is_ok())
    }
}

impl<'de> DeserializeSeed<'de> for Expected<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        require::<D::Error>(self.path.depth <= MAX_DEPTH)?;
        match self.definition {
            Type::Scalar("bool" | "float" | "int" | "string") | Type::List(_) => parser.deserialize_any(self),
            Type::Struct(fields, Layout::Map) if fields.len() <= FieldSet::BITS as usize => {
                parser.deserialize_any(self)
            }
            _ => self.check_tree(&Ipld::deserialize(serde_ipld_dagjson::Deserializer::new(parser))?),
        }
    }
}

impl<'de> Visitor<'de> for Expected<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.definition)
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        require(self.nullable)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        require(matches!(self.definition, Type::Scalar("bool")))
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        require(matches!(self.definition, Type::Scalar("int" | "float")))
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        require(matches!(self.definition, Type::Scalar("int" | "float")))
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        require(matches!(self.definition, Type::Scalar("float")))
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        require(matches!(self.definition, Type::Scalar("string")))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        let Type::List(item) = self.definition else {
            return Err(mismatch());
        };
        for index in 0.. {
            let path = self.path.join(Segment::Index(index));
            if list.next_element_seed(self.child(item, &path))?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        let Type::Struct(fields, _) = self.definition else {
            return Err(mismatch());
        };
        let mut seen: FieldSet = 0;
        // A key with escapes cannot be borrowed, and "/" can start a link. Both are left to the tree validator.
        while let Some(key) = map.next_key::<&str>()? {
            let index = fields.iter().position(|field| field.key == key);
            let Some(index) = index.filter(|index| seen & (1 << index) == 0 && key != "/") else {
                return Err(mismatch());
            };
            seen |= 1 << index;
            let path = self.path.join(Segment::Key(key));
            map.next_value_seed(self.child(&fields[index].item, &path))?;
        }
        let is_missing = |(index, field): (usize, &Field)| field.is_required() && seen & (1 << index) == 0;
        require(!fields.iter().enumerate().any(is_missing))
    }
}
