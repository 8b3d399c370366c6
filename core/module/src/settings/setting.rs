//! The declaration of one setting.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Where a setting may be set, and when a change applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// Only in a node's `stead.toml`. Applies after a restart.
    Local,
    /// Also in the shared document. Applies after a restart.
    Shared,
    /// Also in the shared document, where a change applies immediately.
    Live,
}

/// One setting.
#[derive(Clone, Debug, Serialize)]
pub struct Setting {
    /// The full name, such as `gc.retention_days`.
    pub name: String,
    /// The kind of value, in words.
    #[serde(rename = "type")]
    pub format: &'static str,
    /// The value when it is not set.
    pub default: Value,
    /// The inclusive limits of an integer.
    pub range: Option<(i64, i64)>,
    /// Where it may be set.
    pub scope: Scope,
    /// Whether its value is never shown.
    pub secret: bool,
    /// Its entry in the reference, in Markdown.
    pub description: String,
    #[serde(skip)]
    normalize: fn(&Value) -> serde_json::Result<Value>,
}

impl Setting {
    /// A setting of type `T`.
    pub fn new<T: Serialize + DeserializeOwned>(
        table: &str,
        key: &str,
        scope: Scope,
        default: &T,
        description: &str,
    ) -> Self {
        let default = serde_json::to_value(default).unwrap_or_default();
        let accepts = |value: Value| T::deserialize(&value).is_ok();
        Self {
            name: full_name(table, key),
            format: match &default {
                Value::Bool(_) => "boolean",
                Value::Number(number) if number.is_f64() => "number",
                Value::Number(_) => "integer",
                Value::Array(_) => "list",
                Value::Object(_) => "table",
                // An optional setting has no default to show its type.
                Value::Null if accepts(0.5.into()) && !accepts("1".into()) => "number",
                Value::Null if accepts(1.into()) && !accepts("1".into()) => "integer",
                Value::String(_) | Value::Null => "string",
            },
            default,
            range: None,
            scope,
            secret: false,
            description: description.trim().to_owned(),
            normalize: |value| serde_json::to_value(T::deserialize(value)?),
        }
    }

    /// Limits an integer to `min..=max`.
    #[must_use]
    pub fn range(mut self, min: i64, max: i64) -> Self {
        self.range = Some((min, max));
        self.format("integer")
    }

    /// Describes the kind of value. Without this, it is inferred from the default.
    #[must_use]
    pub fn format(mut self, format: &'static str) -> Self {
        self.format = format;
        self
    }

    /// Hides the value. A secret must be [local](Scope::Local), because the shared document stays in the log forever.
    #[must_use]
    pub fn secret(mut self) -> Self {
        self.secret = true;
        self
    }

    /// Checks a value's type and range, and returns its canonical form.
    pub fn parse(&self, value: &Value) -> Result<Value, String> {
        let name = &self.name;
        let invalid = || format!("{name}: invalid type or value, expected {}", self.format);
        // TOML has no null. It results from `nan` and `inf`.
        if value.is_null() {
            return Err(invalid());
        }
        let value = (self.normalize)(value).map_err(|error| match error.to_string() {
            // Other serde errors quote the value.
            why if !self.secret || why.starts_with("unknown field") => format!("{name}: {why}"),
            _ => invalid(),
        })?;
        match self.range {
            Some((min, max)) if !value.as_i64().is_some_and(|number| (min..=max).contains(&number)) => {
                Err(format!("{name} is {}, and must be from {min} to {max}", self.redact(&value)))
            }
            _ => Ok(value),
        }
    }

    /// The value as it may be shown.
    pub fn redact(&self, value: &Value) -> Value {
        match self.secret && *value != self.default {
            true => "(set; not shown)".into(),
            false => value.clone(),
        }
    }
}

pub(super) fn full_name(table: &str, key: &str) -> String {
    match table {
        "" => key.to_owned(),
        _ => format!("{table}.{key}"),
    }
}
