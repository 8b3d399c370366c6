//! Reads Ansible variable files, and converts a host's sponsor and location.

use super::context::{Context, Place, Text};
use super::document::Document;
use super::template::Variables;
use crate::Error;
use crate::validate::CONTINENTS;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml_edit::InlineTable;

/// The variables that are converted even if no template reads them.
pub const CONVERTED: &[&str] = &[
    "hostedprojects",
    "site_sponsor",
    "site_sponsor_url",
    "tls_setup",
    "geolocation",
    "continent",
    "country",
    "region",
    "state_province",
    "city",
];

/// Typed fields keep `country: no` a string.
#[derive(Default, Deserialize)]
pub struct Fields {
    pub hostedprojects: Option<Vec<String>>,
    pub tls_setup: Option<bool>,
    site_sponsor: Option<String>,
    site_sponsor_url: Option<String>,
    geolocation: Option<Box<Fields>>,
    continent: Option<String>,
    country: Option<String>,
    #[serde(alias = "state_province")]
    region: Option<String>,
    city: Option<String>,
}

pub struct VariableFile {
    text: Text,
    pub fields: Fields,
    pub values: Variables,
}

impl VariableFile {
    pub fn parse(file: &str, content: &str) -> Result<Self, Error> {
        let text = Text::new(file, content)?;
        Ok(Self { fields: deserialize(&text)?, values: deserialize(&text)?, text })
    }

    pub fn place(&self, key: &str) -> Place {
        let index = self.text.content.lines().position(|line| line.trim_start().starts_with(key));
        self.text.place(index.unwrap_or(0))
    }
}

fn deserialize<T: DeserializeOwned + Default>(text: &Text) -> Result<T, Error> {
    let parsed: Result<Option<T>, _> = serde_saphyr::from_str(&text.content);
    parsed.map(Option::unwrap_or_default).map_err(|error| {
        let hint = text.content.lines().flat_map(str::chars).find_map(stead_codes::characters::describe);
        let hint = hint.map(|hint| format!("; the file has {hint}")).unwrap_or_default();
        // Snippets could quote a neighbouring secret.
        Error::new(crate::error::IMPORT, format!("{}: {}{hint}", text.file, error.without_snippet()))
    })
}

/// Writes the sponsor and location of a node. Earlier `files` take precedence.
pub fn describe(context: &mut Context, document: &mut Document, node: &str, files: &[&VariableFile]) {
    let find = |key: &str, field: fn(&Fields) -> &Option<String>| {
        files.iter().find_map(|file| {
            let mut sources = file.fields.geolocation.as_deref().into_iter().chain([&file.fields]);
            let text = sources
                .find_map(|fields| field(fields).as_deref().map(str::trim).filter(|text| !text.is_empty()))?;
            Some((file.place(key), text.to_owned()))
        })
    };
    for (key, found) in [
        ("sponsor", find("site_sponsor:", |fields| &fields.site_sponsor)),
        ("sponsor_url", find("site_sponsor_url", |fields| &fields.site_sponsor_url)),
    ] {
        if let Some((place, text)) = found {
            document.offer(context, &place, &["node", node, key], text);
        }
    }
    let mut location = InlineTable::new();
    for (key, found) in [
        ("continent", find("continent", |fields| &fields.continent)),
        ("country", find("country", |fields| &fields.country)),
        ("region", find("region", |fields| &fields.region)),
        ("city", find("city", |fields| &fields.city)),
    ] {
        let Some((place, text)) = found else { continue };
        match location_value(key, &text) {
            Some(text) => _ = location.insert(key, text.into()),
            None => context
                .report(&place, format_args!("{key} {text:?} not imported: expected a two-letter code")),
        }
    }
    if !location.is_empty() {
        document.offer(context, &files[0].place("geolocation"), &["node", node, "location"], location);
    }
    for file in files {
        let nested = file.values.get("geolocation").and_then(|value| value.try_iter().ok());
        for key in nested.into_iter().flatten().map(|key| key.to_string()) {
            if !CONVERTED.contains(&key.as_str()) {
                context.report(&file.place(&key), format_args!("geolocation.{key} not imported"));
            }
        }
    }
}

fn location_value<'a>(key: &str, text: &'a str) -> Option<&'a str> {
    let is = |other: &str| text.eq_ignore_ascii_case(other);
    match key {
        "continent" if is("Australia") => Some("OC"),
        "continent" if CONTINENTS.iter().any(|(code, _)| is(code)) => Some(text),
        "continent" => CONTINENTS.iter().find(|(_, name)| is(name)).map(|(code, _)| *code),
        // Inventories often use the top-level domain, but mmdb files use the ISO code.
        "country" if is("uk") => Some("gb"),
        "country" => (text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_alphabetic())).then_some(text),
        _ => Some(text),
    }
}
