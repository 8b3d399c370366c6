//! Parses TOML against the schema, with line numbers in errors.

use super::{ENABLE, Schema};
use serde_json::Value;
use stead_hardware::nearest;
use stead_module::settings::{Scope, Setting, Values};
use toml::de::{DeTable, DeValue};

/// Maximum size of the shared document.
pub const DOCUMENT_BYTES: usize = 64 * 1024;

/// A parsed document.
#[derive(Default)]
pub(super) struct Document {
    pub values: Values,
    pub unknown: Vec<Unknown>,
}

/// A setting, or a name in `modules.enable`, that this program lacks.
pub(super) struct Unknown {
    pub name: String,
    value: Value,
    error: String,
}

/// An assignment, or an empty table.
pub(super) struct Entry {
    pub name: String,
    value: Value,
    offset: usize,
    /// The offsets of an array's elements.
    elements: Vec<usize>,
}

impl Document {
    /// Rejects unknown entries, except those that another member has already accepted into `previous`.
    pub fn reject_unknown(self, previous: &Self) -> Result<Values, String> {
        let is_new = |new: &Unknown| {
            !previous.unknown.iter().any(|old| old.name == new.name && old.value == new.value)
        };
        self.unknown.into_iter().find(is_new).map_or(Ok(self.values), |unknown| Err(unknown.error))
    }
}

impl Schema {
    /// Parses and validates the text of a `stead.toml`.
    pub fn parse_local(&self, text: &str) -> Result<Values, String> {
        self.parse(text, Scope::Local)?.reject_unknown(&Document::default())
    }

    /// Parses and validates a shared document.
    pub fn parse_shared(&self, text: &str) -> Result<Values, String> {
        self.parse(text, Scope::Shared)?.reject_unknown(&Document::default())
    }

    /// Validates the known settings, and sets the others aside.
    pub(super) fn parse(&self, text: &str, scope: Scope) -> Result<Document, String> {
        let shared = scope != Scope::Local;
        if shared && text.len() > DOCUMENT_BYTES {
            return Err(format!("the document has more than {DOCUMENT_BYTES} bytes"));
        }
        let entries = self.entries(text)?;
        let mut document = Document::default();
        for entry in &entries {
            let name = &entry.name;
            let mut unknown = |value: &Value, why: String| {
                document.unknown.push(Unknown {
                    name: name.clone(),
                    value: value.clone(),
                    error: at(text, entry.offset, &why),
                });
            };
            let Some(setting) = self.get(name) else {
                if !(entry.value.is_object() && self.settings().any(|setting| in_table(&setting.name, name)))
                {
                    unknown(&entry.value, self.no_such_setting(name));
                }
                continue;
            };
            if shared && setting.scope == Scope::Local {
                let why = format!("{name} cannot be shared; set it in each node's own stead.toml");
                return Err(at(text, entry.offset, &why));
            }
            let value =
                setting.parse(&entry.value).map_err(|why| at(text, entry.error_offset(setting), &why))?;
            for module in value.as_array().filter(|_| name == ENABLE).into_iter().flatten() {
                if !self.modules.iter().any(|known| module == known) {
                    unknown(
                        module,
                        format!("{name}: unknown module {module}; choose from: {}", self.modules.join(", ")),
                    );
                }
            }
            document.values.0.insert(name.clone(), value);
        }
        self.validate(&document.values).map_err(|why| {
            let subject = why.split([' ', ':']).next();
            let entry = entries.iter().find(|entry| Some(entry.name.as_str()) == subject);
            entry.map(|entry| at(text, entry.offset, &why)).unwrap_or(why)
        })?;
        Ok(document)
    }

    fn no_such_setting(&self, name: &str) -> String {
        let names = || self.settings().map(|setting| setting.name.as_str());
        let table = name.split_once('.').map_or(name, |(table, _)| table);
        let siblings: Vec<_> = names().filter(|known| in_table(known, table)).collect();
        match nearest(name, names()) {
            Some(near) => format!("unknown setting {name}; did you mean {near}?"),
            None if siblings.is_empty() => format!("unknown setting {name}"),
            None => format!("unknown setting {name}; choose from: {}", siblings.join(", ")),
        }
    }

    /// The entries of a document, in the order of the text.
    pub(super) fn entries(&self, text: &str) -> Result<Vec<Entry>, String> {
        let syntax = |error| stead_hardware::toml_error::describe(text, &error);
        let spans = DeTable::parse(text).map_err(syntax)?;
        let values: Value = toml::from_str(text).map_err(syntax)?;
        let mut entries = Vec::new();
        for (key, item) in spans.get_ref() {
            let name: &str = key.get_ref();
            match item.get_ref() {
                DeValue::Table(table) if !table.is_empty() && self.get(name).is_none() => {
                    entries.extend(table.iter().map(|(key, item)| {
                        let field: &str = key.get_ref();
                        Entry::new(
                            format!("{name}.{field}"),
                            &values[name][field],
                            key.span().start,
                            item.get_ref(),
                        )
                    }));
                }
                // The quoted key "gc.every_hours" is not a key of the table gc.
                item if name.contains('.') => {
                    entries.push(Entry::new(format!("{name:?}"), &values[name], key.span().start, item))
                }
                item => entries.push(Entry::new(name.to_owned(), &values[name], key.span().start, item)),
            }
        }
        entries.sort_by_key(|entry| entry.offset);
        Ok(entries)
    }
}

impl Entry {
    fn new(name: String, value: &Value, offset: usize, item: &DeValue<'_>) -> Self {
        let elements = item.as_array().into_iter().flatten().map(|element| element.span().start).collect();
        Self { name, value: value.clone(), offset, elements }
    }

    /// The offset of the first invalid array element, or else of the key.
    fn error_offset(&self, setting: &Setting) -> usize {
        let mut elements = self.value.as_array().into_iter().flatten().zip(&self.elements);
        let invalid = elements.find(|(element, _)| setting.parse(&serde_json::json!([element])).is_err());
        invalid.map_or(self.offset, |(_, offset)| *offset)
    }
}

/// Whether `name` is a key of `table`.
pub(super) fn in_table(name: &str, table: &str) -> bool {
    name.split_once('.').is_some_and(|(own, _)| own == table)
}

fn at(text: &str, offset: usize, message: &str) -> String {
    let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
    format!("line {line}: {message}")
}
