//! Reads the fleet file strictly, and locates each problem by line.

use crate::error::{INVALID_FLEET, unknown};
use crate::options::{Options, merge};
use crate::{Error, Fleet, validate};
use serde::Deserialize;
use serde_json::Value;
use std::sync::LazyLock;
use toml::de::{DeTable, Deserializer};

/// The size limit of a fleet file. It leaves room for JSON escapes within the API's body limit.
pub const MAX_FILE_BYTES: usize = 512 << 10;

/// Checks stop after this many problems, which bounds the work on a malformed file.
pub(crate) const MAX_PROBLEMS: usize = 100;

/// The known keys. The types cannot deny unknown fields, because edges must accept assignments from a newer release.
static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let settings =
        schemars::generate::SchemaSettings::default().with(|settings| settings.inline_subschemas = true);
    let mut generator = settings.into_generator();
    let mut schema = generator.root_schema_for::<Fleet>().to_value();
    merge(&mut schema, generator.root_schema_for::<Options>().to_value());
    schema
});

impl Fleet {
    /// Parses and validates a fleet file. [`Fleet::check_budgets`] is a separate step.
    pub fn parse(text: &str) -> Result<(Self, Options), Error> {
        if text.len() > MAX_FILE_BYTES {
            return Err(Error::new(INVALID_FLEET, "the fleet file exceeds the limit of 512 KiB"));
        }
        let text = stead_text::strip_bom(text).replace("\r\n", "\n");
        let locate = |offset: usize, message: &str| {
            format!("line {}: {message}", 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count())
        };
        let offset = |error: &toml::de::Error| error.span().map_or(0, |span| span.start);
        let table = DeTable::parse(&text).map_err(|error| {
            let message = format!("{}{}", error.message(), character_hint(&text, offset(&error)));
            Error::new(INVALID_FLEET, locate(offset(&error), &message))
        })?;
        // A failed shell redirection leaves an empty file, which must not remove every project.
        if table.get_ref().is_empty() {
            let message =
                "the fleet file is empty; to remove all projects, apply the single line `[project]`";
            return Err(Error::new(INVALID_FLEET, message));
        }
        let report = |mut problems: Vec<(usize, String)>| {
            problems.sort();
            Error::check(
                INVALID_FLEET,
                problems.iter().map(|(offset, message)| locate(*offset, message)).collect(),
            )
        };

        let mut problems = Vec::new();
        check_keys(table.get_ref(), &SCHEMA, &mut problems);
        report(problems)?;
        let invalid = |error| Error::new(INVALID_FLEET, locate(offset(&error), error.message()));
        let fleet = Self::deserialize(Deserializer::from(table.clone())).map_err(invalid)?;
        let options = Options::deserialize(Deserializer::from(table.clone())).map_err(invalid)?;
        report(
            validate::problems(&fleet, &options)
                .into_iter()
                .map(|(path, message)| {
                    (
                        key_offset(table.get_ref(), &path).unwrap_or(0),
                        format!("{}: {message}", path.join(".").escape_debug()),
                    )
                })
                .collect(),
        )?;
        Ok((fleet, options))
    }
}

/// Names a typographic or invisible character on the line of a syntax error.
fn character_hint(text: &str, offset: usize) -> String {
    let start = text.get(..offset).and_then(|before| before.rfind('\n')).map_or(0, |newline| newline + 1);
    let mut line = text[start..].chars().take_while(|c| *c != '\n');
    line.find_map(stead_codes::characters::describe)
        .map(|hint| format!("; the line has {hint}"))
        .unwrap_or_default()
}

fn check_keys(table: &DeTable, schema: &Value, problems: &mut Vec<(usize, String)>) {
    for (key, value) in table {
        if problems.len() >= MAX_PROBLEMS {
            return;
        }
        let name: &str = key.get_ref();
        let schema = match schema["properties"].as_object() {
            Some(known) if !known.contains_key(name) => {
                problems.push((key.span().start, unknown("key", name, known.keys())));
                continue;
            }
            Some(known) => &known[name],
            None => &schema["additionalProperties"],
        };
        if let Some(table) = value.get_ref().as_table() {
            check_keys(table, schema, problems);
        } else if let Some(known) = schema["properties"].as_object() {
            let keys: Vec<_> = known.keys().map(String::as_str).collect();
            problems.push((
                key.span().start,
                format!("{name:?} must be a table; its keys are: {}", keys.join(", ")),
            ));
        }
    }
}

/// The position of the deepest key of `path` that the file contains.
fn key_offset(table: &DeTable, path: &[String]) -> Option<usize> {
    let (first, rest) = path.split_first()?;
    let (key, value) = table.iter().find(|(key, _)| key.get_ref() == first)?;
    value.get_ref().as_table().and_then(|table| key_offset(table, rest)).or(Some(key.span().start))
}
