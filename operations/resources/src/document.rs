//! The TOML file of `dump` and `apply`: a table `[KIND.NAME]` for each resource.
//!
//! A secret is written as `{ env = "VARIABLE" }`, and its value travels separately.

use serde_json::Map;
use std::collections::BTreeMap;
use stead_module::api::ApiError;
use stead_module::resources::{Result, Value, json};

/// Leaves room for escapes within the limit on a request.
pub const MAX_BYTES: usize = 768 << 10;

/// Definitions by kind and name.
pub type Document = BTreeMap<String, BTreeMap<String, Map<String, Value>>>;

/// The error never quotes the line, which could hold a secret.
pub fn parse_toml(text: &str) -> Result<Map<String, Value>> {
    let text = stead_text::strip_bom(text).replace("\r\n", "\n");
    toml::from_str(&text).map_err(|error| {
        let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
        let number = before.split('\n').count();
        let odd = text
            .split('\n')
            .nth(number - 1)
            .into_iter()
            .flat_map(str::chars)
            .find_map(stead_module::codes::characters::describe);
        let hint = odd.map(|odd| format!("; the line has {odd}")).unwrap_or_default();
        ApiError::invalid(format!("invalid TOML in line {number}: {}{hint}", error.message()))
            .next("correct the file")
    })
}

pub fn parse(text: &str) -> Result<Document> {
    let table = |path: &str, value| match value {
        Value::Object(table) => Ok(table),
        _ => Err(ApiError::invalid(format!("`{path}` must be a table"))
            .next("write each resource as [KIND.NAME], as `stead dump` does")),
    };
    let kinds = parse_toml(text)?.into_iter().map(|(kind, items)| {
        let items = table(&kind, items)?
            .into_iter()
            .map(|(name, item)| table(&format!("{kind}.{name}"), item).map(|item| (name, item)));
        items.collect::<Result<_>>().map(|items| (kind, items))
    });
    kinds.collect()
}

/// Starts the line that names a dump's tenant. It is a comment, so that other parsers ignore it.
pub const TENANT_COMMENT: &str = "# stead dump of tenant ";

/// The tenant that the comments at the start of a file name.
pub fn tenant(text: &str) -> Option<&str> {
    let lines = stead_text::strip_bom(text).lines().map(str::trim);
    let mut comments = lines.take_while(|line| line.is_empty() || line.starts_with('#'));
    comments.find_map(|line| line.strip_prefix(TENANT_COMMENT))
}

/// The name in `{ env = "NAME" }`.
pub fn variable(value: &Value) -> Option<&str> {
    value.as_object().filter(|table| table.len() == 1)?.get("env")?.as_str()
}

pub fn is_empty(value: &Value) -> bool {
    [json!(false), json!(0), json!(""), json!([]), json!({})].contains(value)
}

fn children(value: &Value) -> Vec<(String, &Value)> {
    match value {
        Value::Object(table) => table.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Value::Array(items) => {
            items.iter().enumerate().map(|(index, value)| (index.to_string(), value)).collect()
        }
        _ => Vec::new(),
    }
}

/// The keys that lead to a value.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path(pub Vec<String>);

impl Path {
    pub fn pointer(&self) -> String {
        self.0.iter().flat_map(|key| ["/".to_owned(), key.replace('~', "~0").replace('/', "~1")]).collect()
    }

    /// Replaces the value at this path, which must exist.
    pub fn set(&self, root: &mut Value, value: Value) {
        if let Some(own) = root.pointer_mut(&self.pointer()) {
            *own = value;
        }
    }

    /// Removes the key at this path from its table.
    pub fn remove(&self, root: &mut Value) {
        if let Some((key, parent)) = self.0.split_last()
            && let Some(Value::Object(table)) = root.pointer_mut(&Self(parent.to_vec()).pointer())
        {
            table.retain(|other, _| other != key);
        }
    }

    /// Whether one of the dotted patterns matches.
    pub fn matches(&self, patterns: &[&str]) -> bool {
        patterns.iter().any(|pattern| {
            pattern.split('.').count() == self.0.len()
                && pattern.split('.').zip(&self.0).all(|(part, key)| part == "*" || part == key)
        })
    }
}

/// The plain values and the empty lists and tables within a value. It does not descend into the paths that match `whole`.
pub fn leaves<'a>(value: &'a Value, whole: &[&str]) -> BTreeMap<Path, &'a Value> {
    let (mut found, mut stack) = (BTreeMap::new(), vec![(Path::default(), value)]);
    while let Some((path, value)) = stack.pop() {
        let children = children(value);
        if children.is_empty() || path.matches(whole) {
            found.insert(path, value);
        } else {
            stack.extend(
                children.into_iter().map(|(key, child)| (Path([&path.0[..], &[key]].concat()), child)),
            );
        }
    }
    found
}

fn inline(value: &Value) -> toml_edit::Value {
    match value {
        Value::Object(table) => {
            toml_edit::InlineTable::from_iter(table.iter().map(|(key, value)| (key, inline(value)))).into()
        }
        Value::Array(items) => items.iter().map(inline).collect(),
        Value::Bool(flag) => (*flag).into(),
        Value::Number(number) => {
            number.as_i64().map_or_else(|| number.as_f64().unwrap_or_default().into(), Into::into)
        }
        _ => value.as_str().unwrap_or_default().into(),
    }
}

/// Short tables stay on one line.
fn table(fields: &Map<String, Value>) -> toml_edit::Table {
    let item = |value: &Value| match value {
        _ if variable(value).is_some() || value.to_string().len() <= 70 => inline(value).into(),
        Value::Object(fields) => {
            let mut nested = table(fields);
            nested.set_implicit(true);
            toml_edit::Item::Table(nested)
        }
        Value::Array(items) if items.iter().all(|item| item.is_object() && variable(item).is_none()) => {
            toml_edit::Item::ArrayOfTables(items.iter().filter_map(Value::as_object).map(table).collect())
        }
        _ => inline(value).into(),
    };
    fields.iter().map(|(key, value)| (key, item(value))).collect()
}

/// The text of one resource.
pub fn render(kind: &str, name: &str, definition: &Map<String, Value>) -> String {
    let mut parent = toml_edit::Table::from_iter([(name, table(definition))]);
    parent.set_implicit(true);
    toml_edit::DocumentMut::from(toml_edit::Table::from_iter([(kind, parent)])).to_string()
}
