//! Prints the templates of app repositories, which a node supplies.

use crate::app::catalogue::fetched;
use crate::app::catalogue::template::Setting;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::{Failure, codes};
use stead_scheduler::repositories::Listing;

const MAX_PURPOSE_CHARACTERS: usize = 60;

/// The printed fields of [`fetched::describe`].
#[derive(Default, Deserialize)]
#[serde(default)]
struct Details {
    #[serde(flatten)]
    listing: Listing,
    documentation: Option<String>,
    amd64_only: bool,
    images: Vec<String>,
    secrets: Vec<String>,
    settings: BTreeMap<String, Setting>,
}

/// Returns `None` if the command names no server, and no node runs here.
pub async fn connect(global: &Global) -> Result<Option<Client>, Failure> {
    match find(global, Needs::Node).await {
        Err(_) if global.server.is_none() && global.context.is_none() => Ok(None),
        client => client.map(Some),
    }
}

pub async fn list(global: &Global) -> Result<Vec<Listing>, Failure> {
    let Some(client) = connect(global).await? else {
        return Ok(Vec::new());
    };

    // The node also lists its built-in templates, which have no repository.
    let mut listings: Vec<Listing> = client.get(Url::new("/api/v1/app-templates")).await?;
    listings.retain(|listing| !listing.repository.is_empty());
    Ok(listings)
}

fn notes(listing: &Listing) -> String {
    if let Some(problem) = &listing.problem {
        return format!("cannot be installed: {problem}");
    }

    let privileges = &listing.privileges;
    let notes = [
        (!privileges.is_empty()).then(|| format!("needs privileges: {}", privileges.join("; "))),
        listing.outdated.then(|| "outdated".to_owned()),
    ];
    Vec::from_iter(notes.into_iter().flatten()).join("; ")
}

fn shorten(summary: &str) -> String {
    match summary.char_indices().nth(MAX_PURPOSE_CHARACTERS) {
        Some((end, _)) => format!("{}...", summary[..end].trim_end()),
        None => summary.to_owned(),
    }
}

pub fn print_table(listings: &[Listing]) {
    let rows = listings.iter().map(|one| vec![one.name.clone(), shorten(&one.summary), notes(one)]);
    output::table(&["Name", "Purpose", "Notes"], "", rows);
}

pub async fn show(global: &Global, client: &Client, name: &str) -> Result<(), Failure> {
    let response: Value = client.get(fetched::url(name)).await?;
    if global.json {
        output::json(&response);
        return Ok(());
    }

    let details: Details = serde_json::from_value(response).map_err(|error| {
        Failure::new(codes::INVALID, format!("cannot read the node's description of {name}: {error}"))
            .next("use the same version of Stead as the node, or add --json")
    })?;
    print_details(details);
    Ok(())
}

fn print_details(details: Details) {
    let listing = details.listing;
    let line = |text: String| output::line(output::escape_line(&text));
    line(format!("{}: {}", listing.name, listing.summary));
    output::line("");

    let remarks = [(listing.outdated, "outdated"), (details.amd64_only, "only for amd64")];
    let remarks = Vec::from_iter(remarks.into_iter().filter_map(|(applies, text)| applies.then_some(text)));
    let mut fields = vec![
        ("Source", format!("repository {}; Stead has not tested it", listing.repository)),
        ("Manual", details.documentation.unwrap_or_default()),
        ("Notes", remarks.join(", ")),
        ("Images", details.images.join(", ")),
        ("Secrets", details.secrets.join(", ")),
    ];
    fields.extend(listing.privileges.iter().map(|privilege| ("Privilege", privilege.clone())));
    for (label, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
        line(format!("{label:<10} {value}"));
    }
    output::line("");

    if let Some(problem) = listing.problem {
        line(format!("It cannot be installed: {problem}"));
        return;
    }

    line(format!("stead app install {} --host HOST", listing.name));
    output::line("");
    let rows = details.settings.into_iter().map(|(key, one)| {
        let meaning = if one.required { "Required".to_owned() } else { one.help };
        vec![key, one.default, meaning]
    });
    output::table(&["Setting", "Default", "Meaning"], "", rows);
}
