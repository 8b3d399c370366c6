//! Checks a value against a type, in one pass without backtracking.

use crate::entries::Entries;
use crate::model::{Field, Item, Layout, Tagging, Type};
use crate::{Ipld, Result, Schema, fail};
use ipld_core::cid::Cid;
use std::fmt;

/// Limit on the nesting of typed values.
pub const MAX_DEPTH: usize = 64;
const MAX_LINKS: usize = 500;

/// A link in a valid value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The path of the field, such as `lines[0].product`.
    pub field: String,
    /// The target.
    pub cid: Cid,
    /// The type that the target must have, if any.
    pub expected: Option<String>,
}

#[derive(Clone, Copy)]
pub enum Segment<'a> {
    Key(&'a str),
    Index(usize),
    /// The same value as its parent, as a member of a union.
    Member,
}

/// The location of a value. It is a list on the stack, so a valid document allocates no paths.
pub struct Path<'a> {
    parent: Option<&'a Path<'a>>,
    segment: Segment<'a>,
    pub depth: usize,
}

pub const ROOT: Path<'static> = Path { parent: None, segment: Segment::Member, depth: 0 };

impl<'a> Path<'a> {
    pub fn join(&'a self, segment: Segment<'a>) -> Self {
        Self { parent: Some(self), segment, depth: self.depth + 1 }
    }

    /// Keys and list indexes, as [`Ipld::get`] takes them.
    fn steps(&self) -> Vec<String> {
        let mut steps = self.parent.map(Self::steps).unwrap_or_default();
        match self.segment {
            Segment::Key(key) => steps.push(key.to_owned()),
            Segment::Index(index) => steps.push(index.to_string()),
            Segment::Member => {}
        }
        steps
    }

    fn error<T>(&self, message: impl fmt::Display) -> Result<T> {
        match self.to_string() {
            path if path.is_empty() => fail(message.to_string()),
            path => fail(format!("field {path:.300}: {message}")),
        }
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parent = self.parent.map(Self::to_string).unwrap_or_default();
        match self.segment {
            Segment::Key(key) if parent.is_empty() => write!(f, "{key:.64}"),
            Segment::Key(key) => write!(f, "{parent}.{key:.64}"),
            Segment::Index(index) => write!(f, "{parent}[{index}]"),
            Segment::Member => f.write_str(&parent),
        }
    }
}

pub fn kind(value: &Ipld) -> &'static str {
    match value {
        Ipld::Null => "null",
        Ipld::Bool(_) => "bool",
        Ipld::Integer(_) => "int",
        Ipld::Float(_) => "float",
        Ipld::String(_) => "string",
        Ipld::Bytes(_) => "bytes",
        Ipld::List(_) => "list",
        Ipld::Map(_) => "map",
        Ipld::Link(_) => "link",
    }
}

/// An enum's value, for messages.
pub fn show(value: &Ipld) -> String {
    match value {
        Ipld::String(text) => format!("{text:?}"),
        Ipld::Integer(number) => number.to_string(),
        other => kind(other).to_owned(),
    }
}

/// The type and the path of a value.
pub type Site<'a> = (&'a str, Vec<String>);

impl Schema {
    /// Checks a value against a named type, and returns its links.
    pub fn validate(&self, name: &str, value: &Ipld) -> Result<Vec<Link>> {
        self.require(name)?;
        self.validate_as(&Type::Named(name.to_owned()), value)
    }

    pub(crate) fn validate_as(&self, own: &Type, value: &Ipld) -> Result<Vec<Link>> {
        let mut walk = Walk::new(self, &[]);
        walk.value(own, value, &ROOT).map(|()| walk.links)
    }

    /// Locates the values of the `wanted` types in a valid value, children before their parents.
    pub(crate) fn sites<'a>(
        &'a self,
        name: &str,
        value: &Ipld,
        wanted: &'a [&'a str],
    ) -> Result<Vec<Site<'a>>> {
        self.require(name)?;
        let mut walk = Walk::new(self, wanted);
        walk.value(&Type::Named(name.to_owned()), value, &ROOT).map(|()| walk.sites)
    }
}

pub struct Walk<'a> {
    pub schema: &'a Schema,
    wanted: &'a [&'a str],
    pub links: Vec<Link>,
    sites: Vec<Site<'a>>,
}

impl<'a> Walk<'a> {
    pub fn new(schema: &'a Schema, wanted: &'a [&'a str]) -> Self {
        Self { schema, wanted, links: Vec::new(), sites: Vec::new() }
    }

    fn item(&mut self, item: &Item, value: &Ipld, path: &Path<'_>) -> Result<()> {
        match value {
            Ipld::Null if item.nullable => Ok(()),
            _ => self.value(&item.of, value, path),
        }
    }

    pub fn value(&mut self, declared: &Type, value: &Ipld, path: &Path<'_>) -> Result<()> {
        if path.depth > MAX_DEPTH {
            return fail(format!("limit exceeded: at most {MAX_DEPTH} levels of nesting"));
        }
        let definition = self.schema.resolve(declared);
        let mismatch = || path.error(format_args!("expected {declared}, found {}", kind(value)));
        match (definition, value) {
            (Type::Any, _) | (Type::Scalar("float"), Ipld::Integer(_)) => {}
            (Type::Scalar(expected), _) if *expected == kind(value) => {}
            (Type::Link(target), Ipld::Link(cid)) => self.link(target.as_deref(), *cid, path)?,
            (Type::List(item), Ipld::List(values)) => {
                for (index, value) in values.iter().enumerate() {
                    self.item(item, value, &path.join(Segment::Index(index)))?;
                }
            }
            (Type::Map { key, value: item, pairs }, _) => {
                let Some(entries) = Entries::of(value, *pairs) else {
                    return mismatch();
                };
                let key_type = Type::Named(key.clone());
                for (name, (index, value)) in entries.all() {
                    if key != "String" {
                        self.value(&key_type, &name.into(), &path.join(Segment::Key(name)))?;
                    }
                    self.entry(item, (name, index), value, path)?;
                }
            }
            (Type::Struct(fields, layout), _) => {
                self.structure(fields, layout, value, path).unwrap_or_else(mismatch)?
            }
            (Type::Enum(members), _) if members.iter().any(|member| member.value == *value) => {}
            (Type::Enum(members), _) => {
                let values = Vec::from_iter(members.iter().map(|member| show(&member.value))).join(", ");
                return path.error(format_args!("expected {declared}, one of {values:.300}"));
            }
            (Type::Union(members, tagging), _) => self.union(declared, (members, tagging), value, path)?,
            _ => return mismatch(),
        }
        self.record(definition, path);
        Ok(())
    }

    fn record(&mut self, definition: &Type, path: &Path<'_>) {
        let is_own = |name: &&&str| self.schema.lookup(name).is_some_and(|own| std::ptr::eq(own, definition));
        self.sites.extend(self.wanted.iter().find(is_own).map(|name| (*name, path.steps())));
    }

    fn link(&mut self, target: Option<&str>, cid: Cid, path: &Path<'_>) -> Result<()> {
        if self.links.len() == MAX_LINKS {
            return fail(format!("limit exceeded: at most {MAX_LINKS} links"));
        }
        let expected = target.filter(|target| self.schema.types.contains_key(*target)).map(str::to_owned);
        self.links.push(Link { field: format!("{:.200}", path.to_string()), cid, expected });
        Ok(())
    }

    /// Checks the value of a map entry, or of the pair at `index`.
    fn entry(
        &mut self,
        item: &Item,
        (key, index): (&str, Option<usize>),
        value: &Ipld,
        path: &Path<'_>,
    ) -> Result<()> {
        match index {
            None => self.item(item, value, &path.join(Segment::Key(key))),
            Some(index) => self.item(item, value, &path.join(Segment::Index(index)).join(Segment::Index(1))),
        }
    }

    /// `None` if the value has the wrong shape.
    fn structure(
        &mut self,
        fields: &[Field],
        layout: &Layout,
        value: &Ipld,
        path: &Path<'_>,
    ) -> Option<Result<()>> {
        let parts: Vec<Ipld>;
        let values = match (layout, value) {
            (Layout::Tuple, Ipld::List(values)) => values,
            (Layout::Join(join), Ipld::String(text)) => {
                parts = text.splitn(fields.len() + 1, join.as_str()).map(Ipld::from).collect();
                &parts
            }
            (Layout::Map | Layout::Pairs, _) => {
                return Some(self.fields(fields, &Entries::of(value, *layout == Layout::Pairs)?, None, path));
            }
            _ => return None,
        };
        if values.len() != fields.len() {
            return Some(path.error(format_args!(
                "expected {} elements, found {}",
                fields.len(),
                values.len()
            )));
        }
        let mut all = fields.iter().zip(values).enumerate();
        Some(all.try_for_each(|(index, (field, value))| {
            self.item(&field.item, value, &path.join(Segment::Index(index)))
        }))
    }

    /// `tag` is the key of an inline union's discriminant, which is no field.
    fn fields(
        &mut self,
        fields: &[Field],
        entries: &Entries<'_>,
        tag: Option<&str>,
        path: &Path<'_>,
    ) -> Result<()> {
        let mut known = usize::from(tag.is_some());
        for field in fields {
            match entries.get(&field.key) {
                Some((index, value)) => {
                    known += 1;
                    self.entry(&field.item, (&field.key, index), value, path)?;
                }
                None if field.is_required() => {
                    return path
                        .join(Segment::Key(&field.key))
                        .error(format_args!("expected {}, but it is missing", field.item.of));
                }
                None => {}
            }
        }
        if known == entries.len() {
            return Ok(());
        }
        let is_unknown = |key: &&str| Some(*key) != tag && fields.iter().all(|field| field.key != *key);
        let unknown = entries.all().map(|(key, _)| key).find(is_unknown).unwrap_or_default();
        let keys = Vec::from_iter(fields.iter().map(|field| field.key.as_str())).join(", ");
        path.join(Segment::Key(unknown)).error(format_args!("unknown field; the fields are {keys:.300}"))
    }

    fn union(
        &mut self,
        declared: &Type,
        (members, tagging): (&[(String, Type)], &Tagging),
        value: &Ipld,
        path: &Path<'_>,
    ) -> Result<()> {
        let find = |tag: Option<&Ipld>| {
            members.iter().find(|(own, _)| matches!(tag, Some(Ipld::String(tag)) if tag == own))
        };
        let named = |tag: &str| members.iter().find(|(own, _)| own == tag);
        let same = path.join(Segment::Member);
        let checked = match (tagging, value) {
            (Tagging::Kinded, _) => {
                let member = named(kind(value)).or_else(|| named("float").filter(|_| kind(value) == "int"));
                member.map(|(_, member)| self.value(member, value, &same))
            }
            (Tagging::Keyed, Ipld::Map(map)) if map.len() == 1 => {
                map.first_key_value().and_then(|(key, value)| {
                    Some(self.value(&named(key)?.1, value, &path.join(Segment::Key(key))))
                })
            }
            (Tagging::Prefix, Ipld::String(text)) => members.iter().find_map(|(prefix, member)| {
                Some(self.value(member, &text.strip_prefix(prefix.as_str())?.into(), &same))
            }),
            (Tagging::Envelope { tag, content }, Ipld::Map(map)) if map.len() == 2 => find(map.get(tag))
                .zip(map.get(content))
                .map(|((_, member), value)| self.value(member, value, &path.join(Segment::Key(content)))),
            (Tagging::Inline { tag }, Ipld::Map(map)) => find(map.get(tag)).and_then(|(_, member)| {
                let definition @ Type::Struct(fields, _) = self.schema.resolve(member) else {
                    return None;
                };
                Some(
                    self.fields(fields, &Entries::Map(map), Some(tag), path)
                        .map(|()| self.record(definition, path)),
                )
            }),
            _ => None,
        };
        checked.unwrap_or_else(|| {
            let tags = Vec::from_iter(members.iter().map(|(tag, _)| tag.as_str())).join(", ");
            path.error(format_args!("expected {declared}, one of {tags:.300}"))
        })
    }
}
