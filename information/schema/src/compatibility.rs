//! Decides whether a new schema accepts every value of an old one.

use crate::model::{Field, Item, Layout, Tagging, Type};
use crate::validate::show;
use crate::{Result, Schema, fail};
use std::collections::BTreeSet;

const MAX_DEPTH: usize = 100;

pub fn check(old: &Schema, new: &Schema) -> Result<()> {
    let mut comparison = Comparison { old, new, assumed: BTreeSet::new(), depth: 0 };
    old.types.iter().try_for_each(|(name, own)| match new.types.get(name) {
        Some(successor) => {
            comparison.types(own, successor).or_else(|error| fail(format!("type {name}: {error}")))
        }
        None => fail(format!("type {name} was removed, but stored values may have it")),
    })
}

struct Comparison<'a> {
    old: &'a Schema,
    new: &'a Schema,
    /// Pairs of names whose comparison has started, so that recursive types end.
    assumed: BTreeSet<(&'a str, &'a str)>,
    depth: usize,
}

impl<'a> Comparison<'a> {
    fn types(&mut self, old: &'a Type, new: &'a Type) -> Result<()> {
        if let (Type::Named(old), Type::Named(new)) = (old, new)
            && (old == new || !self.assumed.insert((old, new)))
        {
            return Ok(());
        }
        if self.depth == MAX_DEPTH {
            return fail(format!("limit exceeded: at most {MAX_DEPTH} levels of renamed types"));
        }
        self.depth += 1;
        let result = self.definitions(self.old.resolve(old), self.new.resolve(new));
        self.depth -= 1;
        result.unwrap_or_else(|| fail(format!("{new} does not accept every value of {old}")))
    }

    /// `None` if they differ in kind or representation.
    fn definitions(&mut self, old: &'a Type, new: &'a Type) -> Option<Result<()>> {
        Some(match (old, new) {
            (_, Type::Any) | (Type::Scalar("int"), Type::Scalar("float")) => Ok(()),
            (Type::Constant(value), _) => self.new.validate_as(new, value).map(drop),
            (Type::Scalar(old), Type::Scalar(new)) if old == new => Ok(()),
            (Type::Link(old), Type::Link(new))
                if old == new || new.as_deref().is_none_or(|new| new == "Any") =>
            {
                Ok(())
            }
            (Type::List(old), Type::List(new)) => self.items(old, new),
            (
                Type::Map { key, value, pairs },
                Type::Map { key: new_key, value: new_value, pairs: new_pairs },
            ) if pairs == new_pairs && (key == new_key || new_key == "String") => {
                self.items(value, new_value)
            }
            (Type::Struct(old, layout), Type::Struct(new, new_layout)) if layout == new_layout => {
                self.fields(old, new, layout)
            }
            (Type::Enum(members), _) => members.iter().try_for_each(|member| {
                let valid = self.new.validate_as(new, &member.value);
                valid.map(drop).or_else(|_| {
                    fail(format!("the value {} was removed; declare a replace step", show(&member.value)))
                })
            }),
            (Type::Union(old, tagging), Type::Union(new, new_tagging)) if tagging == new_tagging => {
                self.members(old, new, tagging)
            }
            _ => return None,
        })
    }

    fn items(&mut self, old: &'a Item, new: &'a Item) -> Result<()> {
        match &old.of {
            Type::Filled(origins) => origins.iter().try_for_each(|(origin, item)| {
                self.items(item, new).or_else(|error| fail(format!("{origin}: {error}")))
            }),
            Type::Constant(crate::Ipld::Null) if new.nullable => Ok(()),
            _ if old.nullable && !new.nullable && *self.new.resolve(&new.of) != Type::Any => {
                fail("null is no longer allowed")
            }
            _ => self.types(&old.of, &new.of),
        }
    }

    fn fields(&mut self, old: &'a [Field], new: &'a [Field], layout: &Layout) -> Result<()> {
        let keys = |fields: &'a [Field]| fields.iter().map(|field| &field.key);
        if matches!(layout, Layout::Tuple | Layout::Join(_)) && !keys(old).eq(keys(new)) {
            return fail("the fields of this representation cannot change");
        }
        for field in old {
            let result = match new.iter().find(|own| own.key == field.key) {
                None => fail("it was removed; declare a remove or rename step"),
                Some(own) if own.is_required() && !field.is_required() => {
                    fail("it became required; declare a fill step")
                }
                Some(own) if field.implicit.is_some() && own.implicit != field.implicit => {
                    fail("its implicit value changed")
                }
                Some(own) => self.items(&field.item, &own.item),
            };
            result.or_else(|error| fail(format!("field {}: {error}", field.key)))?;
        }
        match new.iter().find(|own| own.is_required() && keys(old).all(|key| *key != own.key)) {
            Some(own) => fail(format!(
                "field {} is new and required; make it optional, or declare an add or fill step",
                own.key
            )),
            None => Ok(()),
        }
    }

    fn members(
        &mut self,
        old: &'a [(String, Type)],
        new: &'a [(String, Type)],
        tagging: &Tagging,
    ) -> Result<()> {
        // The first matching prefix wins, so a new one must not precede the old ones.
        if *tagging == Tagging::Prefix && old.iter().zip(new).any(|(old, new)| old.0 != new.0) {
            return fail("new prefixes must follow the existing ones");
        }
        old.iter().try_for_each(|(tag, member)| match new.iter().find(|(own, _)| own == tag) {
            Some((_, successor)) => {
                self.types(member, successor).or_else(|error| fail(format!("member {tag}: {error}")))
            }
            None => fail(format!("member {tag} was removed")),
        })
    }
}
