//! Migrations: steps that convert the values of one schema to those of its successor.

use crate::model::{Field, Layout, Tagging, Type};
use crate::{Fill, Ipld, Result, Schema, compatibility, decode, fail};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const MAX_STEPS: usize = 100;

/// One change to every value of a type, wherever it occurs. Fields are named as in the data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MigrationStep {
    /// Renames a field of a struct.
    Rename { r#type: String, field: String, to: String },
    /// Adds a field with a constant value.
    Add { r#type: String, field: String, value: Value },
    /// Sets a field wherever it is missing or null.
    Fill(Fill),
    /// Drops a field.
    Remove { r#type: String, field: String },
    /// Replaces a value of an enum.
    Replace { r#type: String, value: Value, with: Value },
}

pub fn ipld(value: &Value) -> Result<Ipld> {
    decode(value.to_string().as_bytes())
}

impl MigrationStep {
    fn target(&self) -> &str {
        let (Self::Rename { r#type, .. }
        | Self::Add { r#type, .. }
        | Self::Fill(Fill { r#type, .. })
        | Self::Remove { r#type, .. }
        | Self::Replace { r#type, .. }) = self;
        r#type
    }

    /// Changes a type so that it describes the migrated values.
    fn change_type(&self, schema: &Schema, own: &mut Type) -> Result<()> {
        let place = |fields: &[Field], key: &str| fields.iter().position(|field| field.key == key);
        let existing = |fields: &[Field], key: &str| {
            place(fields, key).map_or_else(|| fail(format!("it has no field {key}")), Ok)
        };
        let unused = |fields: &[Field], key: &str| {
            place(fields, key).map_or(Ok(()), |_| fail(format!("it already has the field {key}")))
        };
        match (self, own) {
            (Self::Rename { field, to, .. }, Type::Struct(fields, Layout::Map)) => {
                unused(fields, to)?;
                let place = existing(fields, field)?;
                fields[place].key.clone_from(to);
            }
            (Self::Add { field, value, .. }, Type::Struct(fields, Layout::Map)) => {
                unused(fields, field).or_else(|error| fail(format!("{error}; declare a fill step")))?;
                fields.push(Field::required(field, Type::Constant(ipld(value)?)));
            }
            (Self::Fill(fill), Type::Struct(fields, Layout::Map)) => fill.change_fields(schema, fields)?,
            (Self::Remove { field, .. }, Type::Struct(fields, Layout::Map)) => {
                drop(fields.remove(existing(fields, field)?))
            }
            (Self::Replace { value, with, .. }, Type::Enum(members)) => {
                let (old, new) = (ipld(value)?, ipld(with)?);
                if members.iter().all(|member| member.value != old) {
                    return fail(format!("it has no value {value}"));
                }
                members
                    .iter_mut()
                    .filter(|member| member.value == old)
                    .for_each(|member| member.value = new.clone());
            }
            (Self::Replace { .. }, _) => return fail("it is not an enum"),
            _ => return fail("it is not a struct with the map representation"),
        }
        Ok(())
    }

    fn change_value(&self, own: &mut Ipld) -> Result<()> {
        match (self, own) {
            (Self::Rename { field, to, .. }, Ipld::Map(map)) => {
                let moved = map.remove(field);
                map.extend(moved.map(|value| (to.clone(), value)));
            }
            (Self::Add { field, value, .. }, Ipld::Map(map)) => drop(map.insert(field.clone(), ipld(value)?)),
            (Self::Fill(fill), Ipld::Map(map)) => fill.change_value(map)?,
            (Self::Remove { field, .. }, Ipld::Map(map)) => drop(map.remove(field)),
            (Self::Replace { value, with, .. }, own) if *own == ipld(value)? => *own = ipld(with)?,
            _ => {}
        }
        Ok(())
    }
}

impl Schema {
    /// Fails unless `next` accepts every value of this schema after `steps`.
    pub fn check_migration(&self, steps: &[MigrationStep], next: &Self) -> Result<()> {
        if steps.len() > MAX_STEPS {
            return fail(format!("limit exceeded: at most {MAX_STEPS} migration steps"));
        }
        let mut migrated = self.clone();
        for (step, number) in steps.iter().zip(1..) {
            let name = step.target();
            let changed = match migrated.types.get_mut(name) {
                None => fail("the previous version has no such type"),
                Some(own)
                    if self.types.values().any(|other| self.embeds(other, name))
                        && matches!(own, Type::Enum(_)) =>
                {
                    fail("it is part of a string or a map key")
                }
                Some(own) => step.change_type(self, own),
            };
            changed.or_else(|error| fail(format!("migration step {number}, type {name}: {error}")))?;
        }
        compatibility::check(&migrated, next)
    }

    /// Whether `outer` uses the type `name` where its values have no path of their own.
    fn embeds(&self, outer: &Type, name: &str) -> bool {
        let is_target =
            |own: &Type| self.types.get(name).is_some_and(|target| std::ptr::eq(target, self.resolve(own)));
        let is_text = matches!(outer, Type::Struct(_, Layout::Join(_)) | Type::Union(_, Tagging::Prefix));
        matches!(outer, Type::Map { key, .. } if is_target(&Type::Named(key.clone())))
            || outer
                .children()
                .into_iter()
                .any(|child| (is_text && is_target(child)) || self.embeds(child, name))
    }

    /// Applies the steps to a valid value of the type `name`.
    pub fn apply_migration(&self, steps: &[MigrationStep], name: &str, value: &mut Ipld) -> Result<()> {
        if steps.is_empty() {
            return Ok(());
        }
        let targets = Vec::from_iter(steps.iter().map(MigrationStep::target));
        for (target, path) in self.sites(name, value, &targets)? {
            let site = path.iter().try_fold(&mut *value, |parent, key| match parent {
                Ipld::Map(map) => map.get_mut(key),
                Ipld::List(list) => list.get_mut(key.parse::<usize>().ok()?),
                _ => None,
            });
            let Some(site) = site else {
                return fail(format!("cannot locate a value of type {target}"));
            };
            steps
                .iter()
                .filter(|step| step.target() == target)
                .try_for_each(|step| step.change_value(site))?;
        }
        Ok(())
    }
}
