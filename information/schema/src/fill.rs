//! The migration step that gives a field a value wherever it has none, so that it can become required.

use crate::migration::ipld;
use crate::model::{Field, Item, Type};
use crate::{Ipld, Result, Schema, fail};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Sets a field that is missing or null. The field may be new.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MigrationFill")]
#[non_exhaustive]
pub struct Fill {
    /// The struct.
    pub r#type: String,
    /// The field to set.
    pub field: String,
    /// Another field of the struct, whose value is copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The value to use without `from`, or if that field is missing or null too. The default is null.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub value: Value,
}

impl Fill {
    /// Makes the field required, with a type that covers every origin of its value.
    pub(crate) fn change_fields(&self, schema: &Schema, fields: &mut Vec<Field>) -> Result<()> {
        let (name, constant) = (&self.field, ipld(&self.value)?);
        let mut origins = Vec::new();
        if let Some(old) = fields.iter().find(|field| field.key == *name) {
            if old.is_required() && !old.item.nullable {
                return fail(format!("field {name} is already required"));
            }
            if old.implicit.is_some() && (self.from.is_some() || old.implicit.as_ref() != Some(&constant)) {
                return fail(format!("field {name} has an implicit value; fill it with that value"));
            }
            origins.push(("its stored values".to_owned(), old.item.of.clone()));
        }
        let source = self.from.as_ref().map(|from| self.source(schema, fields, from));
        let source = source.transpose()?;
        origins.extend(source.map(|own| (format!("the fill from {}", own.key), own.item.of.clone())));
        match source.filter(|_| self.value.is_null()) {
            None => origins.push(("the fill value".to_owned(), Type::Constant(constant))),
            Some(own) if own.optional || own.item.nullable => {
                let origin = format!("{} can be missing or null, and the fill has no `value`", own.key);
                origins.push((origin, Type::Constant(constant)));
            }
            Some(_) => {}
        }
        let item = |(origin, of)| (origin, Item { of, nullable: false });
        fields.retain(|field| field.key != *name);
        fields.push(Field::required(name, Type::Filled(origins.into_iter().map(item).collect())));
        Ok(())
    }

    /// The field `from`, if its values can be copied.
    fn source<'a>(&self, schema: &Schema, fields: &'a [Field], from: &str) -> Result<&'a Field> {
        let Some(source) = fields.iter().find(|field| field.key == from) else {
            return fail(format!("it has no field {from}"));
        };
        let problem = if from == self.field {
            "is the field to fill"
        } else if source.implicit.is_some() {
            "has an implicit value; fill it with that value in an earlier step"
        } else if schema.contains(&source.item.of, &self.r#type) {
            // A copy at every level would double the value at every level.
            "contains the type itself, and cannot be copied"
        } else {
            return Ok(source);
        };
        fail(format!("field {from} {problem}"))
    }

    pub(crate) fn change_value(&self, map: &mut BTreeMap<String, Ipld>) -> Result<()> {
        let present = |key: &String| map.get(key).filter(|value| **value != Ipld::Null);
        if present(&self.field).is_none() {
            let value = match self.from.as_ref().and_then(present) {
                Some(copied) => copied.clone(),
                None => ipld(&self.value)?,
            };
            map.insert(self.field.clone(), value);
        }
        Ok(())
    }
}

impl Schema {
    /// Whether a value of `outer` can contain a value of the type `name`.
    fn contains(&self, outer: &Type, name: &str) -> bool {
        let (mut pending, mut seen) = (vec![outer], BTreeSet::new());
        while let Some(own) = pending.pop() {
            match own {
                Type::Named(other) if seen.insert(other.as_str()) => pending.extend(self.types.get(other)),
                _ => pending.extend(own.children()),
            }
        }
        seen.contains(name)
    }
}
