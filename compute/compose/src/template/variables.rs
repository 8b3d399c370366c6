//! The variables of a template, and their values.
//!
//! Compose gives each reference its own default. Coolify also keeps one set of variables for the whole app, which every
//! reference sees, and which every service gets in its environment.

use super::addresses::is_address;
use super::generator::{Generator, SIGNING_KEY};
use super::{Variables, plain};
use crate::document::{Result, rewrite};
use crate::environment::interpolate;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const MAX_VARIABLES: usize = 1000;
const MAX_GENERATED: usize = 100;
const MAX_NAME_BYTES: usize = 100;
const MAX_VALUES_BYTES: usize = 256 << 10;
const MAX_EXPANDED_BYTES: usize = 2 << 20;
/// The limit on defaults that are nested in each other, or that refer to each other.
const MAX_DEPTH: usize = 4;

/// A variable that the user can set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Setting {
    /// The default as the template spells it, for display.
    pub default: String,
    /// The app cannot be installed without a value.
    pub is_required: bool,
}

/// The ways in which a template uses its variables. The texts are not expanded.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub names: BTreeSet<String>,
    /// The names in references of the form `${NAME:?}`.
    required: BTreeSet<String>,
    /// The first `${NAME:-TEXT}` of each name. It also applies to a plain `${NAME}`.
    defaults: Variables,
    /// Each `${NAME:?TEXT}`, whose text Coolify takes as the initial value.
    initial: Variables,
    /// Each `NAME=$SERVICE_...` in an environment, which defines `NAME` for the whole app.
    aliases: Variables,
}

/// The values of an installation.
pub struct Values {
    /// The variables that all services get.
    pub shared: Variables,
    defaults: Variables,
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.split_at(if text.starts_with(|c: char| c.is_ascii_digit()) { 0 } else { end })
}

/// Splits a text at the brace that closes an open one.
fn split_braces(text: &str) -> Option<(&str, &str)> {
    let mut open = 1;
    let end = text.find(|c| {
        open += i32::from(c == '{') - i32::from(c == '}');
        open == 0
    })?;
    Some((&text[..end], &text[end + 1..]))
}

/// Whether the text in `${NAME:?TEXT}` is an error message, as in Compose, rather than a value.
fn is_message(name: &str, text: &str) -> bool {
    let lowercase = text.to_lowercase();
    let has_word = |word| lowercase.split(' ').any(|own| own == word);
    let is_sentence = text.contains(' ')
        && (text.contains(name) || ["set", "required", "must", "missing"].into_iter().any(has_word));
    text.is_empty() || is_sentence
}

fn is_magic(name: &str) -> bool {
    is_address(name) || Generator::of(name).is_some()
}

impl Usage {
    /// `file` has its environments as mappings. It is not changed.
    pub fn of(file: &mut Value) -> Result<Self> {
        let mut usage = Self::default();
        rewrite(file, "", &mut |text| {
            usage.scan(text, 0);
            Ok(text.to_owned())
        })?;

        for (name, value) in super::services::all(file).flat_map(|(_, one)| super::services::environment(one))
        {
            let text = value.as_str().unwrap_or_default();
            let first = text.strip_prefix("${").or(text.strip_prefix('$')).map(|rest| split_name(rest).0);
            if value.is_null() || is_magic(name) {
                usage.names.insert(name.clone());
            } else if first.is_some_and(is_magic) {
                usage.aliases.entry(name.clone()).or_insert_with(|| text.to_owned());
            }
        }

        usage.names.retain(|name| !name.is_empty() && split_name(name).1.is_empty());
        if usage.names.len() + usage.aliases.len() > MAX_VARIABLES || usage.generated().len() > MAX_GENERATED
        {
            return Err(format!(
                "it has more than {MAX_VARIABLES} variables or {MAX_GENERATED} generated values"
            ));
        }
        if usage.names.iter().any(|name| name.len() > MAX_NAME_BYTES) {
            return Err(format!("the name of a variable exceeds {MAX_NAME_BYTES} bytes"));
        }
        Ok(usage)
    }

    /// Records the references in a text. Its expansion reports the invalid ones.
    fn scan(&mut self, mut text: &str, depth: usize) {
        while let Some((_, after)) = text.split_once('$') {
            if let Some(inner) = after.strip_prefix('{') {
                let Some((expression, rest)) = split_braces(inner) else { return };
                self.record(expression, depth);
                text = rest;
            } else if let Some(rest) = after.strip_prefix('$') {
                text = rest;
            } else {
                let (name, rest) = split_name(after);
                self.names.insert(name.to_owned());
                text = rest;
            }
        }
    }

    fn record(&mut self, expression: &str, depth: usize) {
        let (name, rest) = split_name(expression);
        self.names.insert(name.to_owned());

        let operation = rest.strip_prefix(':').unwrap_or(rest).split_at_checked(1);
        let Some((operator, text)) = operation else { return };
        match operator {
            "?" if is_message(name, text) => _ = self.required.insert(name.to_owned()),
            "?" => _ = self.initial.entry(name.to_owned()).or_insert_with(|| text.to_owned()),
            "-" if !text.is_empty() => {
                _ = self.defaults.entry(name.to_owned()).or_insert_with(|| text.to_owned())
            }
            _ => {}
        }

        if depth < 2 * MAX_DEPTH {
            self.scan(text, depth + 1);
        }
    }

    pub fn generated(&self) -> BTreeMap<String, Generator> {
        let with_generator = |name: &String| Some((name.clone(), Generator::of(name)?));
        let mut generated = BTreeMap::from_iter(self.names.iter().filter_map(with_generator));
        if generated.values().any(|generator| generator.is_token()) {
            generated.extend(with_generator(&SIGNING_KEY.to_owned()));
        }
        generated
    }

    /// The variables that are neither magic nor `provided`.
    pub fn settings(&self, provided: &Variables) -> BTreeMap<String, Setting> {
        let setting = |name: &String| {
            let value = self.aliases.get(name).or(self.initial.get(name));
            let default = value.or(self.defaults.get(name)).map(|text| plain(text, 200));
            let is_required = self.required.contains(name) && value.is_none();
            (name.clone(), Setting { default: default.unwrap_or_default(), is_required })
        };
        self.names
            .iter()
            .filter(|name| !is_magic(name) && !provided.contains_key(*name))
            .map(setting)
            .collect()
    }

    /// Adds the template's own values to the `fixed` ones.
    pub fn values(&self, fixed: &Variables) -> Result<Values> {
        let mut values = Values { shared: fixed.clone(), defaults: Variables::new() };
        let sources = [(&self.defaults, false), (&self.initial, true), (&self.aliases, true)];

        // Each pass resolves one more link in a chain of defaults.
        for _ in 0..MAX_DEPTH {
            let mut next = Values { shared: fixed.clone(), defaults: Variables::new() };
            let mut bytes = 0;
            for (texts, is_shared) in sources {
                for (name, text) in texts.iter().filter(|(name, _)| !fixed.contains_key(*name)) {
                    // The text is also part of the file, whose expansion reports an error that matters.
                    let Ok(value) = values.expand(text, name) else { continue };
                    bytes += value.len();
                    if bytes > MAX_VALUES_BYTES {
                        return Err(format!("its variables exceed {} KiB", MAX_VALUES_BYTES >> 10));
                    }
                    let target = if is_shared { &mut next.shared } else { &mut next.defaults };
                    target.insert(name.clone(), value);
                }
            }
            values = next;
        }
        Ok(values)
    }
}

impl Values {
    /// The variable `hidden` counts as unset.
    fn expand(&self, text: &str, hidden: &str) -> Result<String> {
        interpolate(text, &mut |(name, is_plain)| {
            let default = self.defaults.get(name).filter(|_| is_plain);
            self.shared.get(name).or(default).filter(|_| name != hidden).cloned()
        })
    }

    /// Expands all references in a file. The result is escaped, so that the Compose parser leaves it as it is.
    pub fn apply(&self, file: &mut Value) -> Result<()> {
        let mut bytes = 0;
        rewrite(file, "", &mut |text| {
            let expanded = self.expand(text, "")?;
            bytes += expanded.len();
            match bytes <= MAX_EXPANDED_BYTES {
                true => Ok(expanded.replace('$', "$$")),
                false => Err(format!("the template expands to more than {} MiB", MAX_EXPANDED_BYTES >> 20)),
            }
        })
    }
}
