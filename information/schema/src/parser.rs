//! Parses the schema language.

use crate::lexer::Tokens;
use crate::model::{Field, Item, Layout, Member, SCALARS, Tagging, Type};
use crate::{Ipld, MAX_SOURCE_BYTES, Result, Schema, decode, fail};
use std::collections::BTreeMap;

const MAX_TYPES: usize = 500;
/// Limit on the fields of a struct, and on the members of an enum or union.
const MAX_MEMBERS: usize = 500;
const MAX_NESTING: usize = 16;

impl Schema {
    /// Parses a schema, and checks that it is well formed.
    pub fn parse(source: &str) -> Result<Self> {
        if source.len() > MAX_SOURCE_BYTES {
            return fail("the schema exceeds the limit of 64 KiB");
        }
        let (mut parser, mut types) = (Parser(Tokens::new(source)?), BTreeMap::new());
        while types.is_empty() || !parser.0.peek().is_empty() {
            parser.0.expect("type")?;
            if types.contains_key(parser.0.peek()) {
                return parser.0.error(&format!("type {} is defined twice", parser.0.peek()));
            }
            if types.len() == MAX_TYPES {
                return parser.0.error(&format!("limit exceeded: at most {MAX_TYPES} types"));
            }
            types.insert(parser.0.name("a type name")?, parser.definition()?);
        }
        let schema = Self { types };
        schema.check().map(|()| schema)
    }
}

struct Parser<'a>(Tokens<'a>);

impl Parser<'_> {
    fn definition(&mut self) -> Result<Type> {
        if let Some(kind) = SCALARS.into_iter().find(|kind| self.0.accept(kind)) {
            return Ok(Type::Scalar(kind));
        }
        match self.0.peek() {
            "&" | "[" | "{" => match self.reference(0)? {
                Type::Map { key, value, .. } => {
                    let pairs = self.representation(&["map", "listpairs"])? == "listpairs";
                    Ok(Type::Map { key, value, pairs })
                }
                other => Ok(other),
            },
            _ if self.0.accept("any") => Ok(Type::Any),
            _ if self.0.accept("link") => Ok(Type::Link(None)),
            _ if self.0.accept("=") => self.0.name("a type name").map(Type::Named),
            _ if self.0.accept("struct") => self.structure(),
            _ if self.0.accept("enum") => self.enumeration(),
            _ if self.0.accept("union") => self.union(),
            _ => self.0.expected("struct, enum, union, a list, a map, a link, a scalar kind or `=`"),
        }
    }

    fn reference(&mut self, depth: usize) -> Result<Type> {
        if depth > MAX_NESTING {
            return self.0.error(&format!("limit exceeded: at most {MAX_NESTING} levels of nesting"));
        }
        if self.0.accept("&") {
            Ok(Type::Link(Some(self.0.name("a type name")?)))
        } else if self.0.accept("[") {
            let item = Box::new(self.item(depth + 1)?);
            self.0.expect("]").map(|()| Type::List(item))
        } else if self.0.accept("{") {
            let key = self.0.name("a type name")?;
            self.0.expect(":")?;
            let value = Box::new(self.item(depth + 1)?);
            self.0.expect("}").map(|()| Type::Map { key, value, pairs: false })
        } else {
            self.0.name("a type name").map(Type::Named)
        }
    }

    fn item(&mut self, depth: usize) -> Result<Item> {
        Ok(Item { nullable: self.0.accept("nullable"), of: self.reference(depth)? })
    }

    /// Parses the entries between braces.
    fn block<T>(&mut self, entry: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut entries = Vec::new();
        self.0.expect("{")?;
        while !self.0.accept("}") {
            if entries.len() == MAX_MEMBERS {
                return self.0.error(&format!("limit exceeded: at most {MAX_MEMBERS} fields or members"));
            }
            entries.push(entry(self)?);
        }
        Ok(entries)
    }

    /// The first of `supported` is the default.
    fn representation(&mut self, supported: &[&'static str]) -> Result<&'static str> {
        if !self.0.accept("representation") {
            return Ok(supported[0]);
        }
        match supported.iter().find(|name| self.0.accept(name)) {
            Some(name) => Ok(name),
            None => self.0.expected(&format!("a supported representation ({})", supported.join(", "))),
        }
    }

    /// Parses `{ NAME "value" .. }` with exactly these names, in any order.
    fn parameters<const N: usize>(&mut self, names: [&str; N]) -> Result<[String; N]> {
        let given = self.block(|parser| Ok((parser.0.name("a parameter")?, parser.0.string()?)))?;
        let values =
            names.map(|name| given.iter().find(|(own, _)| own == name).map(|(_, value)| value.clone()));
        match given.len() == N
            && values.iter().all(|value| value.as_ref().is_some_and(|value| !value.is_empty()))
        {
            true => Ok(values.map(Option::unwrap_or_default)),
            false => self.0.error(&format!("the representation requires exactly {}", names.join(" and "))),
        }
    }

    fn field(&mut self) -> Result<Field> {
        let name = self.0.name("a field name or `}`")?;
        let (nullable, optional) = (self.0.accept("nullable"), self.0.accept("optional"));
        let mut item = self.item(0)?;
        item.nullable |= nullable;
        let mut field = Field { key: name.clone(), name, item, optional, implicit: None };
        while self.0.accept("(") {
            while !self.0.accept(")") {
                if self.0.accept("rename") {
                    field.key = self.0.string()?;
                } else if self.0.accept("implicit") {
                    field.implicit = Some(self.literal()?);
                } else {
                    return self.0.expected("rename, implicit or `)`");
                }
            }
        }
        Ok(field)
    }

    fn literal(&mut self) -> Result<Ipld> {
        match decode(self.0.peek().as_bytes()) {
            _ if self.0.peek().starts_with('"') => self.0.string().map(Ipld::String),
            Ok(value) => {
                self.0.take();
                Ok(value)
            }
            Err(_) => self.0.expected("a string, a number, true or false"),
        }
    }

    fn structure(&mut self) -> Result<Type> {
        let mut fields = self.block(Self::field)?;
        let layout = match self.representation(&["map", "tuple", "listpairs", "stringjoin"])? {
            "tuple" => Layout::Tuple,
            "listpairs" => Layout::Pairs,
            "stringjoin" => self.parameters(["join"]).map(|[join]| Layout::Join(join))?,
            _ => Layout::Map,
        };
        if layout == Layout::Tuple && self.0.accept("{") {
            ["fieldOrder", "["].into_iter().try_for_each(|token| self.0.expect(token))?;
            for place in 0..fields.len() {
                let name = self.0.string()?;
                let Some(found) = fields[place..].iter().position(|field| field.name == name) else {
                    return self.0.error("fieldOrder must name each field once");
                };
                fields.swap(place, place + found);
                self.0.accept(",");
            }
            ["]", "}"].into_iter().try_for_each(|token| self.0.expect(token))?;
        }
        Ok(Type::Struct(fields, layout))
    }

    fn enumeration(&mut self) -> Result<Type> {
        let members = self.block(|parser| {
            parser.0.expect("|")?;
            let name = parser.0.name("a member name")?;
            if !parser.0.accept("(") {
                return Ok((name.clone(), name));
            }
            let value = parser.0.string()?;
            parser.0.expect(")").map(|()| (name, value))
        })?;
        let integers = self.representation(&["string", "int"])? == "int";
        let members = members.into_iter().map(|(name, text)| match text.parse::<i64>() {
            _ if !integers => Ok(Member { name, value: Ipld::String(text) }),
            Ok(number) => Ok(Member { name, value: number.into() }),
            Err(_) => self.0.error(&format!("member {name} needs an integer value, such as (\"1\")")),
        });
        members.collect::<Result<_>>().map(Type::Enum)
    }

    fn union(&mut self) -> Result<Type> {
        let members = self.block(|parser| {
            parser.0.expect("|")?;
            let member = parser.reference(MAX_NESTING)?;
            let tag = parser.0.string().or_else(|_| parser.0.name("a discriminant"))?;
            Ok((tag, member))
        })?;
        if self.0.peek() != "representation" {
            return self.0.expected("the union's representation");
        }
        let tagging = match self.representation(&["keyed", "kinded", "inline", "envelope", "stringprefix"])? {
            "keyed" => Tagging::Keyed,
            "kinded" => Tagging::Kinded,
            "inline" => self.parameters(["discriminantKey"]).map(|[tag]| Tagging::Inline { tag })?,
            "envelope" => self
                .parameters(["discriminantKey", "contentKey"])
                .map(|[tag, content]| Tagging::Envelope { tag, content })?,
            _ => Tagging::Prefix,
        };
        Ok(Type::Union(members, tagging))
    }
}
