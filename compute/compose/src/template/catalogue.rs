//! The catalogue file: a JSON object that has one entry for each template.

use super::{plain, url_variables};
use crate::document::Result;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The size limit of a catalogue.
pub const MAX_CATALOGUE_BYTES: usize = 16 << 20;
/// The limit on the entries of a catalogue.
pub const MAX_TEMPLATES: usize = 5000;
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// An installation stores a copy of its entry in a record of at most twice this size.
const MAX_COMPOSE_BYTES: usize = 256 << 10;
const MAX_NAME_BYTES: usize = 64;
const MAX_URL_BYTES: usize = 300;
const MAX_TAGS: usize = 20;

/// An entry of a catalogue. Except for `compose`, its texts are short, and have no control characters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// The name in the catalogue.
    pub name: String,
    /// A one-line description.
    pub summary: String,
    /// An HTTP or HTTPS address.
    pub documentation: Option<String>,
    /// The category.
    pub category: Option<String>,
    /// Search words.
    pub tags: Vec<String>,
    /// The catalogue marks it as outdated.
    pub is_outdated: bool,
    /// The HTTP port of an address that names none.
    pub port: Option<u16>,
    /// Its images run only on amd64.
    pub is_amd64_only: bool,
    /// The catalogue has one kind of variable for both host names and URLs.
    #[serde(rename = "is_legacy")]
    pub lacks_url_variables: bool,
    /// The Compose file.
    pub compose: String,
    /// The reason that the entry is unusable.
    pub problem: Option<String>,
}

/// Parses a catalogue, but not its Compose files. A broken entry is returned with its problem.
pub fn parse_catalogue(json: &[u8]) -> Result<Vec<Entry>> {
    if json.len() > MAX_CATALOGUE_BYTES {
        return Err(format!("the catalogue exceeds {} MiB", MAX_CATALOGUE_BYTES >> 20));
    }

    // Entries are parsed one by one, so that one that is too large or too deep affects no other.
    let all: BTreeMap<String, &RawValue> = serde_json::from_slice(stead_text::strip_bom_bytes(json))
        .map_err(|error| plain(&format!("the catalogue is not a JSON object of templates: {error}"), 200))?;
    if all.len() > MAX_TEMPLATES {
        return Err(format!("the catalogue has more than {MAX_TEMPLATES} templates"));
    }

    let mut entries = Vec::from_iter(all.iter().map(|(name, json)| entry(name, json.get())));
    let lacks_url_variables = !entries.iter().any(|entry| url_variables::has_url_variable(&entry.compose));
    entries.iter_mut().for_each(|entry| entry.lacks_url_variables = lacks_url_variables);
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

fn entry(name: &str, json: &str) -> Entry {
    let parsed: Result<Value> = match json.len() <= MAX_ENTRY_BYTES {
        true => serde_json::from_str(json).map_err(|error| format!("its JSON is invalid: {error}")),
        false => Err(format!("it exceeds {} MiB", MAX_ENTRY_BYTES >> 20)),
    };
    let fields = parsed.as_ref().unwrap_or(&Value::Null);

    let text = |value: &Value, limit| value.as_str().map(|text| plain(text, limit));
    let tags = fields["tags"].as_array().into_iter().flatten();
    let compose = check_name(name).and_then(|()| decode(&parsed.as_ref().map_err(String::clone)?["compose"]));

    // Escaping keeps an invalid name from passing for a valid one.
    let mut shown = plain(&name.escape_default().to_string(), MAX_NAME_BYTES);
    if shown.is_empty() || name.contains(' ') {
        shown = format!("\"{shown}\"");
    }

    Entry {
        name: shown,
        summary: text(&fields["slogan"], 300).unwrap_or_default(),
        documentation: fields["documentation"].as_str().filter(|url| is_web_address(url)).map(str::to_owned),
        category: text(&fields["category"], 40),
        tags: tags.filter_map(|tag| text(tag, 40)).take(MAX_TAGS).collect(),
        is_outdated: fields["outdated"] == true,
        port: port(&fields["port"]),
        is_amd64_only: fields["amd_only"] == true,
        lacks_url_variables: false,
        problem: compose.as_ref().err().cloned(),
        compose: compose.unwrap_or_default(),
    }
}

fn check_name(name: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "._-".contains(c));
    match is_valid {
        true => Ok(()),
        false => Err(format!(
            "its name must have 1 to {MAX_NAME_BYTES} lowercase letters, digits, dots, hyphens and underscores"
        )),
    }
}

fn decode(compose: &Value) -> Result<String> {
    let encoded = compose.as_str().ok_or("it has no `compose` text")?;
    let bytes = BASE64_STANDARD.decode(encoded.trim()).map_err(|_| "its `compose` is not base64")?;
    if bytes.len() > MAX_COMPOSE_BYTES {
        return Err(format!("its Compose file exceeds {} KiB", MAX_COMPOSE_BYTES >> 10));
    }

    String::from_utf8(bytes).map_err(|_| "its Compose file is not UTF-8".into())
}

fn is_web_address(url: &str) -> bool {
    (url.starts_with("https://") || url.starts_with("http://"))
        && url.len() <= MAX_URL_BYTES
        && url.chars().all(|c| c.is_ascii_graphic() && !"\"<>".contains(c))
}

/// The first port of a number, or of a text such as `80, 8443`.
fn port(value: &Value) -> Option<u16> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    text.split(',').next()?.trim().parse().ok().filter(|port| *port > 0)
}
