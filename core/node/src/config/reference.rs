//! Formats settings and their values for users.

use super::Schema;
use serde_json::Value;
use stead_module::settings::{Scope, Setting};
use stead_module::text::count;

impl Schema {
    /// All settings as a Markdown table.
    pub fn reference(&self) -> String {
        let rows: String = self.settings().map(row).collect();
        format!("| Setting | Default | Values | Scope | Description |\n|---|---|---|---|---|\n{rows}")
    }
}

fn row(setting: &Setting) -> String {
    let values = setting.range.map_or(setting.format.to_owned(), |(min, max)| format!("{min} to {max}"));
    let scope = match setting.scope {
        Scope::Local if setting.secret => "local, secret",
        Scope::Local => "local",
        Scope::Shared => "shared",
        Scope::Live => "shared, live",
    };
    let (default, description) = (text(&setting.default), setting.description.replace('|', "\\|"));
    format!("| `{}` | `{default}` | {values} | {scope} | {description} |\n", setting.name)
}

/// A value that fits in a table cell.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(all) if all.iter().any(Value::is_object) => count(all.len() as u64, "table"),
        value => value.to_string(),
    }
}
