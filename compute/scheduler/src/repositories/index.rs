//! Checks the templates of a fetched catalogue, and builds the blobs that the cluster stores.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_compose::template::{Entry, Template, parse_catalogue};
use stead_runtime::Clock;

const CHECK_TIMEOUT: Duration = Duration::from_secs(600);

/// The summary of a repository's template. All of its texts are untrusted.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Listing {
    /// `REPOSITORY/NAME`.
    pub name: String,
    /// The repository's name.
    pub repository: String,
    /// The app's purpose.
    pub summary: String,
    /// The app's category.
    pub category: Option<String>,
    /// Search terms.
    pub tags: Vec<String>,
    /// Whether the repository marks the template as outdated.
    pub outdated: bool,
    /// The privileges that it needs with its default settings.
    pub privileges: Vec<String>,
    /// The reason why it cannot be installed.
    pub problem: Option<String>,
}

impl Listing {
    /// Summarizes an entry and the result of parsing it.
    pub fn new(entry: &Entry, parsed: &Result<Template, String>) -> Self {
        Self {
            name: entry.name.clone(),
            repository: String::new(),
            summary: entry.summary.clone(),
            category: entry.category.clone(),
            tags: entry.tags.clone(),
            outdated: entry.is_outdated,
            privileges: parsed.iter().flat_map(|template| template.privileges.clone()).collect(),
            problem: parsed.as_ref().err().cloned(),
        }
    }
}

/// A listing, and the byte range of its entry.
#[derive(Serialize, Deserialize)]
pub struct Row {
    pub listing: Listing,
    pub start: u64,
    pub end: u64,
}

pub struct Checked {
    pub index: Vec<u8>,
    pub entries: Vec<u8>,
    pub templates: usize,
    pub refused: usize,
}

/// Parses every template, so it blocks. A broken template is listed with its problem.
pub fn build(catalogue: &[u8], clock: &Clock) -> Result<Checked, String> {
    // A server's error document can be valid JSON, and must not replace a working copy.
    let found = parse_catalogue(catalogue)?;
    if found.iter().all(|entry| entry.problem.is_some()) {
        return Err("it has no entry with a Compose file and a valid name".to_owned());
    }

    let started = clock.instant();
    let mut rows = Vec::new();
    let mut entries = Vec::new();
    for entry in found {
        if clock.instant().duration_since(started) > CHECK_TIMEOUT {
            return Err(format!("checking its templates takes over {} seconds", CHECK_TIMEOUT.as_secs()));
        }

        let start = entries.len() as u64;
        serde_json::to_writer(&mut entries, &entry).map_err(|error| error.to_string())?;
        let listing = Listing::new(&entry, &Template::parse(&entry));
        rows.push(Row { listing, start, end: entries.len() as u64 });
    }

    let refused = rows.iter().filter(|row| row.listing.problem.is_some()).count();
    let index = serde_json::to_vec(&rows).map_err(|error| error.to_string())?;
    Ok(Checked { index, entries, templates: rows.len(), refused })
}
