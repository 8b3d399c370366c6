//! A YAML document that remembers which keys were read, so that all others can be reported.

use crate::MAX_FILE_BYTES;
use crate::verbatim::Verbatim;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_saphyr::{NonFiniteFloatPolicy, Options};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

pub type Result<T> = std::result::Result<T, String>;

pub struct Document {
    pub value: Value,
    /// The paths that were asked for, whether or not they exist.
    read: RefCell<BTreeSet<String>>,
    /// The mappings whose keys were asked for by name.
    opened: RefCell<BTreeSet<String>>,
    warnings: RefCell<Vec<String>>,
}

/// A value, which is null if it is missing.
#[derive(Clone)]
pub struct Item<'a> {
    document: &'a Document,
    pub value: &'a Value,
    pub path: String,
}

fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

fn options() -> Options {
    serde_saphyr::options! {
        // Large projects use a few anchors many times. The other limits bound the expanded document.
        budget: serde_saphyr::budget! {
            max_depth: 32, max_nodes: 50_000, max_total_scalar_bytes: 4 << 20, enforce_alias_anchor_ratio: false
        },
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        reject_unsupported_tags: true,
        // The source line could hold a secret.
        with_snippet: false,
    }
}

impl Document {
    pub fn parse(text: &str) -> Result<Self> {
        let mut options = options();
        if !text.contains("!override") && !text.contains("!reset") {
            return Self::from_yaml(text, options);
        }
        options.reject_unsupported_tags = false;
        let mut document = Self::from_yaml(text, options.clone())?;
        options.local_tags_as_maps = true;
        crate::tags::mark(&mut document.value, &Self::from_yaml(text, options)?.value)?;
        Ok(document)
    }

    /// Keeps the spelling of values that look like numbers, such as the version `3.10` or the commit `12e4567`.
    pub fn parse_verbatim(text: &str) -> Result<Self> {
        let mut lenient = options();
        lenient.non_finite_float_policy = NonFiniteFloatPolicy::AsString;
        let mut document = Self::from_yaml(text, lenient.clone())?;
        serde_saphyr::with_deserializer_from_str_with_options(stead_text::strip_bom(text), lenient, |yaml| {
            Verbatim(&mut document.value).deserialize(yaml)
        })
        .map_err(|error| format!("invalid YAML: {error}"))?;
        Ok(document)
    }

    fn from_yaml(text: &str, options: Options) -> Result<Self> {
        if text.len() > MAX_FILE_BYTES {
            return Err(format!("the file exceeds {} KiB", MAX_FILE_BYTES >> 10));
        }
        let value: Value = serde_saphyr::from_str_with_options(stead_text::strip_bom(text), options)
            .map_err(|error| match error.to_string() {
                text if text.contains("from_str_multiple") => {
                    "the file has several YAML documents; keep one".to_owned()
                }
                text => format!(
                    "invalid YAML: {}",
                    text.replace(", set DuplicateKeyPolicy in Options if acceptable", "")
                ),
            })?;
        match value.is_object() {
            true => Ok(Self::from_value(value)),
            false => Err("the file must be a YAML mapping".into()),
        }
    }

    pub fn from_value(value: Value) -> Self {
        Self { value, read: RefCell::default(), opened: RefCell::default(), warnings: RefCell::default() }
    }

    pub fn root(&self) -> Item<'_> {
        Item { document: self, value: &self.value, path: String::new() }
    }

    /// The paths of the keys that nothing has read, except the extensions of other programs.
    pub fn unread(&self) -> Vec<String> {
        let (read, opened) = (self.read.borrow(), self.opened.borrow());
        let (mut found, mut pending) = (Vec::new(), vec![self.root()]);
        while let Some(item) = pending.pop() {
            pending.extend(item.value.as_array().into_iter().flat_map(|_| item.items()));
            for (key, value) in item.value.as_object().into_iter().flatten() {
                let child = item.child(key, value);
                if read.contains(&child.path) || !opened.contains(&item.path) {
                    pending.push(child);
                } else if !key.starts_with("x-") || strsim::damerau_levenshtein(key, "x-stead") <= 1 {
                    found.push(child.path);
                }
            }
        }
        found.sort();
        found
    }

    /// A known key that resembles the last one of `path`, as a hint.
    pub fn suggest(&self, path: &str) -> String {
        let parent = |path: &str| path.rsplit_once('.').map(|(parent, _)| parent.to_owned());
        let read = self.read.borrow();
        let similar = read
            .iter()
            .find(|known| parent(known) == parent(path) && strsim::damerau_levenshtein(known, path) <= 2);
        similar
            .and_then(|known| known.rsplit('.').next())
            .map(|key| format!(" (did you mean {key}?)"))
            .unwrap_or_default()
    }

    pub fn warnings(&self) -> Vec<String> {
        self.warnings.take()
    }
}

impl<'a> Item<'a> {
    fn child(&self, key: &str, value: &'a Value) -> Self {
        Self { document: self.document, value, path: join(&self.path, key) }
    }

    pub fn get(&self, key: &str) -> Self {
        let child = self.child(key, &self.value[key]);
        self.document.opened.borrow_mut().insert(self.path.clone());
        self.document.read.borrow_mut().insert(child.path.clone());
        child
    }

    /// A value that must be a mapping, if it exists.
    pub fn section(&self, key: &str) -> Result<Self> {
        let child = self.get(key);
        child.entries().map(|_| child)
    }

    /// This value, or the other if this one is missing.
    pub fn or(self, other: Self) -> Self {
        if self.exists() { self } else { other }
    }

    pub fn exists(&self) -> bool {
        !self.value.is_null()
    }

    pub fn error<T>(&self, problem: impl std::fmt::Display) -> Result<T> {
        Err(format!("{}: {problem}", self.path))
    }

    pub fn warn(&self, problem: &str) {
        self.document.warnings.borrow_mut().push(format!("{}: {problem}", self.path));
    }

    /// Any scalar, as text.
    pub fn text(&self) -> Result<Option<String>> {
        match self.value {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text.clone())),
            Value::Array(_) | Value::Object(_) => self.error("expected a single value"),
            other => Ok(Some(other.to_string())),
        }
    }

    pub fn required(&self) -> Result<String> {
        self.text()?.filter(|text| !text.is_empty()).map_or_else(|| self.error("a value is required"), Ok)
    }

    pub fn parse<T>(&self, parse: impl Fn(&str) -> Result<T>) -> Result<Option<T>> {
        self.text()?.map(|text| parse(&text).or_else(|problem| self.error(problem))).transpose()
    }

    pub fn number<T: std::str::FromStr>(&self) -> Result<Option<T>> {
        self.parse(|text| text.parse().map_err(|_| "expected a whole number within range".into()))
    }

    pub fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Result<Option<T>> {
        let names = || choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        self.parse(|text| {
            choices
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(text))
                .map(|(_, value)| *value)
                .ok_or_else(|| format!("expected one of {}", names()))
        })
    }

    pub fn flag(&self) -> Result<bool> {
        Ok(self.choice(&[("true", true), ("false", false), ("yes", true), ("no", false)])?.unwrap_or(false))
    }

    /// The elements of a list. Any other value is a list of one.
    pub fn items(&self) -> Vec<Self> {
        match self.value {
            Value::Null => Vec::new(),
            Value::Array(items) => {
                items.iter().enumerate().map(|(index, value)| self.child(&index.to_string(), value)).collect()
            }
            _ => vec![self.clone()],
        }
    }

    pub fn texts(&self) -> Result<Vec<String>> {
        self.items().iter().map(|item| Ok(item.text()?.unwrap_or_default())).collect()
    }

    /// The entries of a mapping whose keys the user chooses.
    pub fn entries(&self) -> Result<Vec<(String, Self)>> {
        match self.value {
            Value::Null => Ok(Vec::new()),
            Value::Object(entries) => {
                Ok(entries.iter().map(|(key, value)| (key.clone(), self.child(key, value))).collect())
            }
            _ => self.error("expected a mapping"),
        }
    }

    /// A mapping, or a list of `KEY=VALUE`.
    pub fn pairs(&self) -> Result<BTreeMap<String, Option<String>>> {
        if self.value.is_object() {
            return self.entries()?.into_iter().map(|(key, item)| Ok((key, item.text()?))).collect();
        }
        let split = |text: String| {
            text.split_once('=')
                .map_or((text.clone(), None), |(key, value)| (key.to_owned(), Some(value.to_owned())))
        };
        Ok(self.texts()?.into_iter().map(split).collect())
    }

    /// A list of arguments, or a text that is split as a shell would.
    pub fn command(&self) -> Result<Option<Vec<String>>> {
        match self.value {
            Value::Array(_) => self.texts().map(Some),
            _ => self.parse(|text| shlex::split(text).ok_or_else(|| "a quote is not closed".into())),
        }
    }
}

/// Replaces every text value. An error is prefixed with the value's path.
pub fn rewrite(value: &mut Value, path: &str, replace: &mut dyn FnMut(&str) -> Result<String>) -> Result<()> {
    match value {
        Value::String(text) => *text = replace(text).map_err(|problem| format!("{path}: {problem}"))?,
        Value::Array(items) => items
            .iter_mut()
            .enumerate()
            .try_for_each(|(index, item)| rewrite(item, &join(path, &index.to_string()), replace))?,
        Value::Object(entries) => {
            entries.iter_mut().try_for_each(|(key, item)| rewrite(item, &join(path, key), replace))?
        }
        _ => {}
    }
    Ok(())
}

/// The keys of the mapping `steps` in the order of the file, which a [`Value`] does not keep.
pub fn step_order(text: &str) -> Vec<String> {
    struct Keys(Vec<String>);
    impl<'de> Visitor<'de> for Keys {
        type Value = Vec<String>;

        fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            formatter.write_str("a mapping")
        }

        fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> std::result::Result<Vec<String>, A::Error> {
            while let Some((key, IgnoredAny)) = map.next_entry()? {
                self.0.push(key);
            }
            Ok(self.0)
        }
    }
    fn keys<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Vec<String>, D::Error> {
        deserializer.deserialize_map(Keys(Vec::new()))
    }
    #[derive(Deserialize)]
    struct Steps {
        #[serde(deserialize_with = "keys")]
        steps: Vec<String>,
    }
    serde_saphyr::from_str::<Steps>(stead_text::strip_bom(text)).map(|file| file.steps).unwrap_or_default()
}
