//! The types of a schema, and the rules that make it well formed.

use crate::{Ipld, Result, fail};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::LazyLock;

/// A set of named types.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    pub(crate) types: BTreeMap<String, Type>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    Any,
    /// One of [`SCALARS`].
    Scalar(&'static str),
    Named(String),
    Link(Option<String>),
    List(Box<Item>),
    Map {
        key: String,
        value: Box<Item>,
        pairs: bool,
    },
    Struct(Vec<Field>, Layout),
    Enum(Vec<Member>),
    /// Each member has a discriminant: a key, kind or prefix.
    Union(Vec<(String, Type)>, Tagging),
    /// The value that a migration adds. It exists only while compatibility is checked.
    Constant(Ipld),
    /// A field that a migration fills: each origin of its value, with a name for messages. It exists as briefly.
    Filled(Vec<(String, Item)>),
}

pub const SCALARS: [&str; 6] = ["bool", "bytes", "float", "int", "null", "string"];

#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    pub of: Type,
    pub nullable: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    pub name: String,
    /// Its name in the data.
    pub key: String,
    pub item: Item,
    pub optional: bool,
    pub implicit: Option<Ipld>,
}

impl Field {
    pub fn required(name: &str, of: Type) -> Self {
        Self {
            name: name.to_owned(),
            key: name.to_owned(),
            item: Item { of, nullable: false },
            optional: false,
            implicit: None,
        }
    }

    pub fn is_required(&self) -> bool {
        !self.optional && self.implicit.is_none()
    }
}

/// The representation of a struct.
#[derive(Clone, Debug, PartialEq)]
pub enum Layout {
    Map,
    Pairs,
    Tuple,
    Join(String),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub name: String,
    /// A string or an integer.
    pub value: Ipld,
}

/// The representation of a union.
#[derive(Clone, Debug, PartialEq)]
pub enum Tagging {
    Keyed,
    Kinded,
    Prefix,
    Inline { tag: String },
    Envelope { tag: String, content: String },
}

static BUILT_IN: LazyLock<BTreeMap<String, Type>> = LazyLock::new(|| {
    let any = || Box::new(Item { of: Type::Any, nullable: true });
    let others = [
        ("Any", Type::Any),
        ("Link", Type::Link(None)),
        ("List", Type::List(any())),
        ("Map", Type::Map { key: "String".into(), value: any(), pairs: false }),
    ];
    let scalars = SCALARS.map(|kind| (kind[..1].to_uppercase() + &kind[1..], Type::Scalar(kind)));
    others.map(|(name, own)| (name.to_owned(), own)).into_iter().chain(scalars).collect()
});

impl Type {
    /// The types that it refers to directly.
    pub fn children(&self) -> Vec<&Self> {
        match self {
            Self::List(item) | Self::Map { value: item, .. } => vec![&item.of],
            Self::Struct(fields, _) => fields.iter().map(|field| &field.item.of).collect(),
            Self::Union(members, _) => members.iter().map(|(_, member)| member).collect(),
            Self::Filled(origins) => origins.iter().map(|(_, item)| &item.of).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether it, or a type written inside it, satisfies `test`.
    fn any(&self, test: &impl Fn(&Self) -> bool) -> bool {
        test(self) || self.children().into_iter().any(|child| child.any(test))
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => f.write_str(name),
            Self::Scalar(kind) => f.write_str(kind),
            Self::Link(target) => write!(f, "&{}", target.as_deref().unwrap_or("Any")),
            Self::List(item) => write!(f, "[{}]", item.of),
            Self::Map { key, value, .. } => write!(f, "{{{key}:{}}}", value.of),
            Self::Any => f.write_str("any"),
            Self::Struct(..) => f.write_str("struct"),
            Self::Enum(_) => f.write_str("enum"),
            Self::Union(..) => f.write_str("union"),
            Self::Constant(_) => f.write_str("the added value"),
            Self::Filled(_) => f.write_str("the filled value"),
        }
    }
}

impl Schema {
    /// The names of its types, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.types.keys().map(String::as_str)
    }

    /// Fails unless it defines this type.
    pub fn require(&self, name: &str) -> Result<()> {
        match self.types.contains_key(name) {
            true => Ok(()),
            false => fail(format!(
                "the schema has no type {name:.80}; it defines {}",
                Vec::from_iter(self.names()).join(", ")
            )),
        }
    }

    /// The keys of a keyed union.
    pub fn keys(&self, name: &str) -> Option<Vec<&str>> {
        match self.resolve(self.types.get(name)?) {
            Type::Union(members, Tagging::Keyed) => {
                Some(members.iter().map(|(key, _)| key.as_str()).collect())
            }
            _ => None,
        }
    }

    /// Whether any type has a link to this one.
    pub fn is_link_target(&self, name: &str) -> bool {
        let links = |own: &Type| matches!(own, Type::Link(Some(target)) if target == name);
        self.types.values().any(|own| own.any(&links))
    }

    /// Whether any type has a link.
    pub fn has_links(&self) -> bool {
        let is_link = |own: &Type| matches!(self.resolve(own), Type::Link(_));
        self.types.values().any(|own| own.any(&is_link))
    }

    pub(crate) fn lookup(&self, name: &str) -> Option<&Type> {
        self.types.get(name).or_else(|| BUILT_IN.get(name))
    }

    /// Follows names to a definition. A cycle ends at a name.
    pub(crate) fn resolve<'a>(&'a self, mut own: &'a Type) -> &'a Type {
        for _ in 0..=self.types.len() {
            let Type::Named(name) = own else { break };
            own = self.lookup(name).unwrap_or(own);
        }
        own
    }

    pub(crate) fn check(&self) -> Result<()> {
        self.types.iter().try_for_each(|(name, own)| {
            let problem = match BUILT_IN.contains_key(name) {
                true => fail("the name is built in"),
                false => self.check_type(own),
            };
            problem.or_else(|error| fail(format!("type {name}: {error}")))
        })
    }

    fn check_type(&self, own: &Type) -> Result<()> {
        if let Type::Named(name) | Type::Link(Some(name)) | Type::Map { key: name, .. } = own
            && self.lookup(name).is_none()
        {
            return fail(format!("type {name} is not defined"));
        }
        own.children().into_iter().try_for_each(|child| self.check_type(child))?;
        match own {
            Type::Named(name) if matches!(self.resolve(own), Type::Named(_)) => {
                fail(format!("{name} is a copy of itself"))
            }
            Type::Map { key, .. } if !self.has_kind(&Type::Named(key.clone()), "string") => {
                fail(format!("the map key {key} is not a string"))
            }
            Type::Struct(fields, layout) => self.check_struct(fields, layout),
            Type::Enum(members) => {
                unique(members.iter().map(|member| member.name.clone()))?;
                unique(members.iter().map(|member| crate::validate::show(&member.value)))
            }
            Type::Union(members, tagging) => {
                unique(members.iter().map(|(tag, _)| tag.clone()))?;
                members.iter().try_for_each(|(tag, member)| self.check_member(tag, member, tagging))
            }
            _ => Ok(()),
        }
    }

    fn check_struct(&self, fields: &[Field], layout: &Layout) -> Result<()> {
        unique(fields.iter().map(|field| field.name.clone()))?;
        unique(fields.iter().map(|field| field.key.clone()))?;
        for field in fields {
            let name = &field.name;
            if *layout != Layout::Map && (!field.is_required() || field.key != *name) {
                return fail(format!("{name}: optional, implicit and rename require the map representation"));
            }
            if matches!(layout, Layout::Join(_)) && !self.has_kind(&field.item.of, "string") {
                return fail(format!("{name} must be a string, because the representation is stringjoin"));
            }
            if let Some(value) = &field.implicit {
                self.validate_as(&field.item.of, value)
                    .or_else(|error| fail(format!("the implicit value of {name}: {error}")))?;
            }
        }
        Ok(())
    }

    fn check_member(&self, tag: &str, member: &Type, tagging: &Tagging) -> Result<()> {
        match (tagging, self.resolve(member)) {
            (Tagging::Kinded, _) if !self.has_kind(member, tag) => {
                fail(format!("{member} is not represented as {tag}"))
            }
            (Tagging::Prefix, _) if tag.is_empty() || !self.has_kind(member, "string") => {
                fail(format!("{member} must be a string with a prefix"))
            }
            (Tagging::Inline { tag }, Type::Struct(fields, Layout::Map))
                if fields.iter().all(|field| field.key != *tag) =>
            {
                Ok(())
            }
            (Tagging::Inline { tag }, _) => {
                fail(format!("{member} must be a struct without the field {tag}"))
            }
            _ => Ok(()),
        }
    }

    /// Whether all values of a type have this data model kind.
    fn has_kind(&self, own: &Type, kind: &str) -> bool {
        kind == match self.resolve(own) {
            Type::Scalar(kind) => kind,
            Type::Link(_) => "link",
            Type::List(_)
            | Type::Map { pairs: true, .. }
            | Type::Struct(_, Layout::Pairs | Layout::Tuple) => "list",
            Type::Struct(_, Layout::Join(_)) | Type::Union(_, Tagging::Prefix) => "string",
            Type::Enum(members) => {
                members.first().map_or("string", |member| crate::validate::kind(&member.value))
            }
            Type::Any
            | Type::Named(_)
            | Type::Constant(_)
            | Type::Filled(_)
            | Type::Union(_, Tagging::Kinded) => return false,
            Type::Map { .. } | Type::Struct(..) | Type::Union(..) => "map",
        }
    }
}

fn unique(mut names: impl Iterator<Item = String>) -> Result<()> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(name.clone())).map_or(Ok(()), |name| fail(format!("{name} appears twice")))
}
