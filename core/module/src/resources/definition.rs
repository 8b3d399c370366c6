//! The changes that `apply` passes to a kind.

use super::{Result, Scope};
use crate::api::ApiError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Reads a definition as its type.
pub fn decode<T: DeserializeOwned>(definition: &Value) -> Result<T> {
    T::deserialize(definition).map_err(|error| ApiError::invalid(error.to_string()))
}

/// Checks a definition's type, and fills in its defaults.
pub fn normalize<T: Serialize + DeserializeOwned>(definition: Value) -> Result<Value> {
    Ok(json!(decode::<T>(&definition)?))
}

/// Drops the fields that are null, which TOML cannot express.
pub fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(key, value)| (key, without_nulls(value)))
            .collect(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        value => value,
    }
}

/// A new or changed definition. It has no `Debug` form because it holds secrets.
#[non_exhaustive]
pub struct Change {
    /// The resource's name.
    pub name: String,
    /// `None` if the resource is new.
    pub current: Option<Value>,
    /// The normalized definition.
    pub wanted: Value,
    /// Whether the user accepts that data loses its mount.
    pub allow_unmounted: bool,
}

impl Change {
    /// A change from `current` to `wanted`.
    pub fn new(name: &str, current: Option<Value>, wanted: Value) -> Self {
        Self { name: name.to_owned(), current, wanted, allow_unmounted: false }
    }

    /// Whether it creates the resource.
    pub fn is_new(&self) -> bool {
        self.current.is_none()
    }

    /// The wanted definition as its type.
    pub fn wanted<T: DeserializeOwned>(&self) -> Result<T> {
        decode(&self.wanted)
    }

    /// The current definition as its type.
    pub fn current<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        self.current.as_ref().map(decode).transpose()
    }

    /// Fails if it changes one of these keys in an existing resource.
    pub fn require_unchanged(&self, keys: &[&str]) -> Result {
        let is_changed =
            |key: &&&str| self.current.as_ref().is_some_and(|current| current[**key] != self.wanted[**key]);
        keys.iter()
            .find(is_changed)
            .map_or(Ok(()), |key| Err(ApiError::invalid(format!("`{key}` cannot be changed"))))
    }
}

/// The tenant's resources as they will be after a set of changes.
pub struct Plan {
    scope: Scope,
    /// By kind and name. `None` is a deletion.
    changes: BTreeMap<(&'static str, String), Option<Value>>,
}

impl Plan {
    /// A plan that changes nothing.
    pub fn new(scope: &Scope) -> Self {
        Self { scope: scope.clone(), changes: BTreeMap::new() }
    }

    /// Adds a definition, or with `None` a deletion.
    pub fn insert(&mut self, kind: &'static str, name: &str, definition: Option<Value>) {
        self.changes.insert((kind, name.to_owned()), definition);
    }

    /// The changes to a kind, by name.
    pub fn changes<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = (&'a str, Option<&'a Value>)> {
        let own = self.changes.iter().filter(move |((other, _), _)| *other == kind);
        own.map(|((_, name), definition)| (name.as_str(), definition.as_ref()))
    }

    /// The definition that a resource or part will have, which is null if a file cannot declare it. It may block.
    pub fn find(&self, kind: &str, name: &str) -> Result<Option<Value>> {
        if let Some((_, definition)) = self.changes(kind).find(|(other, _)| *other == name) {
            return Ok(definition.cloned());
        }
        let Some(kind) = self.scope.kinds().into_iter().find(|other| other.name == kind) else {
            return Ok(None);
        };
        let items = tokio::task::block_in_place(|| kind.resource.list(&self.scope.of(&kind).view()))?;
        Ok(items.into_iter().find(|item| item.name == name).map(|item| item.definition.unwrap_or_default()))
    }

    /// Like [`Self::find`], for a resource that must exist.
    pub fn require(&self, kind: &str, name: &str) -> Result<Value> {
        let missing = || {
            ApiError::invalid(format!("it needs {kind}/{name}, which does not exist"))
                .next("create or restore that first")
        };
        self.find(kind, name)?.ok_or_else(missing)
    }
}
