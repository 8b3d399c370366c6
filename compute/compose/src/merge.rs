//! Compose's rules for applying one file or service on top of another.

use crate::document::Result;
use crate::tags::MARKER;
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Applies an override file.
pub fn file(base: &mut Value, top: Value) {
    mappings(base, top, |section, base, top| match section {
        "services" => mappings(base, top, |_, base, top| service(base, top)),
        _ => nested(section, base, top),
    });
}

/// Adds an included project to the earlier ones. Two unrelated services named `db` must not become one.
pub fn included(earlier: &mut Value, project: Value) -> Result<()> {
    for section in ["configs", "secrets", "services", "volumes"] {
        for (name, own) in project[section].as_object().into_iter().flatten() {
            if earlier[section].get(name).is_some_and(|other| other != own) {
                return Err(format!("two files define {section}.{name} differently"));
            }
        }
    }
    file(earlier, project);
    Ok(())
}

/// Applies one definition of a service.
pub fn service(base: &mut Value, top: Value) {
    mappings(base, top, |key, base, top| match key {
        "command" | "entrypoint" => *base = top,
        "environment" | "extra_hosts" | "labels" | "sysctls" | "ulimits" => {
            *base = to_mapping(key, base.take());
            mappings(base, to_mapping(key, top), |_, base, top| *base = top);
        }
        "depends_on" | "networks" => {
            *base = to_mapping(key, base.take());
            mappings(base, to_mapping(key, top), nested);
        }
        "build" => {
            *base = crate::build::to_mapping(base.take());
            mappings(base, crate::build::to_mapping(top), nested);
        }
        "env_file" | "tmpfs" => lists(key, base, top),
        _ => nested(key, base, top),
    });
}

/// Merges two mappings, and calls `shared` for the keys that both have. A value of another kind replaces `base`.
fn mappings(base: &mut Value, top: Value, shared: fn(&str, &mut Value, Value)) {
    match (base, top) {
        (Value::Object(base), Value::Object(top)) => {
            base.retain(|key, _| !top.contains_key(&format!("{MARKER}{key}")));
            for (key, value) in top {
                match base.get_mut(&key) {
                    Some(old) => shared(&key, old, value),
                    None => _ = base.insert(key, value),
                }
            }
        }
        (_, Value::Null) => {}
        (base, top) => *base = top,
    }
}

fn nested(key: &str, base: &mut Value, top: Value) {
    // A health check's `test` is a command.
    if (base.is_array() || top.is_array()) && key != "test" {
        lists(key, base, top);
    } else {
        mappings(base, top, nested);
    }
}

/// Appends to a list. An entry replaces an earlier one with the same [`identity`].
fn lists(key: &str, base: &mut Value, top: Value) {
    let (mut merged, mut positions) = (Vec::new(), HashMap::new());
    for entry in to_list(base.take()).into_iter().chain(to_list(top)) {
        let position = *positions.entry(identity(key, &entry)).or_insert(merged.len());
        match merged.get_mut(position) {
            // Changing a host's port must not drop its sign-in.
            Some(old) if key == "ingress" => mappings(old, entry, nested),
            Some(old) => *old = entry,
            None => merged.push(entry),
        }
    }
    *base = merged.into();
}

fn identity(key: &str, entry: &Value) -> String {
    let target = entry["target"].as_str().or(entry["source"].as_str());
    let name = target.or(entry.as_str());
    let path = entry["path"].as_str().unwrap_or_default();
    let location = entry["host"].as_str().map(|host| format!("{host}{path}"));
    let identity = match key {
        "devices" if target.is_some() => target,
        "devices" | "volumes" => name.and_then(|text| text.rsplit(':').find(|part| part.starts_with('/'))),
        "secrets" => name.map(|name| name.trim_start_matches("/run/secrets/")),
        "configs" => name.map(|name| name.trim_start_matches('/')),
        "ingress" => location.as_deref(),
        _ => None,
    };
    identity
        .map_or_else(|| entry.to_string(), |name| PathBuf::from_iter(Path::new(name)).display().to_string())
}

/// The elements of a list. Any other value is a list of one.
pub fn to_list(value: Value) -> Vec<Value> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(entries) => entries,
        other => vec![other],
    }
}

/// Converts the list form of a service's `key` to its mapping form. An invalid list is left for the parser to report.
pub fn to_mapping(key: &str, value: Value) -> Value {
    let entry = |entry: &Value| {
        let text = entry.as_str()?;
        let (name, value) = match text.split_once(|c| c == '=' || (c == ':' && key == "extra_hosts")) {
            _ if key == "depends_on" => (text, json!({ "condition": "service_started" })),
            Some((name, value)) => (name, value.into()),
            None => (text, Value::Null),
        };
        Some((name.to_owned(), value))
    };
    let entries: Option<Map<_, _>> = value.as_array().and_then(|list| list.iter().map(entry).collect());
    entries.map_or(value, Value::Object)
}
