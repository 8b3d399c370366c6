//! `config`: settings that all nodes share.

mod edit;
#[cfg(test)]
mod schema_tests;
mod show;

use super::input;
use crate::args::{ConfigApply, ConfigCommand, ConfigDiff, ConfigSet, Global};
use crate::client::{Client, Needs, Url, find, json_request, read};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use clap::ArgMatches;
use http::Method;
use similar::TextDiff;
use std::collections::BTreeMap;
use std::path::Path;
use stead_cli::{Mode, fetch_losses, review_losses};
use stead_client::wire;
use stead_module::loss::Proposal;
use stead_node::config::{DOCUMENT_BYTES, Schema};
use stead_resources::{set_setting, unset_setting};
use toml_edit::{DocumentMut, Value};

pub(super) async fn run(
    global: &Global,
    command: ConfigCommand,
    matches: &ArgMatches,
) -> Result<u8, Failure> {
    let client = find(global, Needs::Node);
    match command {
        ConfigCommand::Reference => reference(global),
        ConfigCommand::Show(args) => show::show(global, &client.await?, &args).await,
        ConfigCommand::History => show::history(global, &client.await?).await,
        ConfigCommand::Edit(args) => edit::edit(global, &client.await?, matches, &args.message).await,
        ConfigCommand::Apply(args) => apply(global, &client.await?, matches, &args).await,
        ConfigCommand::Set(args) => set(global, &client.await?, matches, &args).await,
        ConfigCommand::Unset(args) => {
            let client = client.await?;
            let (now, mut document) = editable(&client).await?;
            if !unset_setting(&mut document, &args.name) {
                let why = format!("{} is not set in the shared settings", args.name);
                return Err(Failure::new(codes::CONFIG, why)
                    .next("`stead config show --document` prints the shared settings"));
            }
            review_and_change(global, &client, matches, wanted(&now, document.to_string(), &args.message))
                .await
        }
        ConfigCommand::Diff(args) => diff(global, &client.await?, &args).await,
        ConfigCommand::Rollback(args) => {
            let client = client.await?;
            let now = current(&client).await?;
            let old = revision(&client, args.revision).await?;
            let message = format!("back to revision {}", args.revision);
            review_and_change(global, &client, matches, wanted(&now, old.document, &message)).await
        }
    }
}

fn schema() -> Result<Schema, Failure> {
    Schema::new(&crate::modules::registry()?)
}

fn reference(global: &Global) -> Result<u8, Failure> {
    let schema = schema()?;
    match global.json {
        true => output::json(&schema.settings().collect::<Vec<_>>()),
        false => output::print(&schema.reference()),
    }
    Ok(failure::OK)
}

/// The settings as they are now.
async fn current(client: &Client) -> Result<wire::Config, Failure> {
    client.get(Url::new("/api/v1/config")).await
}

/// One document that there was.
async fn revision(client: &Client, number: u64) -> Result<wire::ConfigRevision, Failure> {
    let url = Url::new("/api/v1/config/revisions").segment(&number.to_string());
    client.get(url).await
}

pub(crate) fn wanted(now: &wire::Config, document: String, message: &str) -> wire::SetConfig {
    wire::SetConfig { document, revision: now.revision, message: message.to_owned(), dry_run: false }
}

pub(super) async fn share(client: &Client, wanted: &wire::SetConfig) -> Result<wire::ConfigChanged, Failure> {
    let request = json_request(Method::PUT, Url::new("/api/v1/config"), wanted)?;
    read(client.send(request).await?).await
}

/// Names the data that a document makes unrecoverable, and then sets it unless this is a dry run.
async fn review_and_change(
    global: &Global,
    client: &Client,
    matches: &ArgMatches,
    mut wanted: wire::SetConfig,
) -> Result<u8, Failure> {
    let mode = Mode::of(matches);
    let preview = wire::SetConfig { dry_run: true, ..wanted.clone() };
    let changes = share(client, &preview).await?.changes;
    let changes_retention =
        changes.iter().any(|change| matches!(change.name.as_str(), "gc.retention_days" | "trash.keep_days"));
    match fetch_losses(client, matches, &proposals(changes)).await {
        // A witness cannot assess a change. For other settings, that needs no warning or question.
        Err(_) if !changes_retention => {}
        // Only `config apply` sets `dry_run` itself. Its dry run must keep working against a witness.
        Err(failure) if mode == Mode::DryRun && !wanted.dry_run => return Err(failure),
        losses => review_losses(global, mode, losses)?,
    }
    wanted.dry_run = mode == Mode::DryRun;
    change(global, client, wanted).await
}

/// One proposal for each section that changes.
fn proposals(changes: Vec<wire::SettingChange>) -> Vec<Proposal> {
    let mut sections = BTreeMap::<String, serde_json::Value>::new();
    for change in changes {
        if let Some((section, key)) = change.name.split_once('.') {
            let values = sections.entry(section.to_owned()).or_default();
            values[key] = change.to;
        }
    }
    Vec::from_iter(sections.into_iter().map(|(name, values)| Proposal::Define {
        kind: "settings".to_owned(),
        name,
        values,
    }))
}

/// Sets a document and tells what that changes.
pub(super) async fn change(global: &Global, client: &Client, wanted: wire::SetConfig) -> Result<u8, Failure> {
    let dry_run = wanted.dry_run;
    let changed = share(client, &wanted).await?;
    if global.json {
        output::json(&changed);
        return Ok(failure::OK);
    }
    show::changes(&changed.changes).print();
    if dry_run {
        output::line("nothing was changed (--dry-run)");
    } else {
        output::line(format_args!("revision {} is active", changed.revision));
    }
    if changed.changes.iter().any(|change| change.restart) {
        output::line("some changes require a restart of each node; `stead config show` lists them");
    }
    Ok(failure::OK)
}

/// A file's document.
fn document(path: &Path) -> Result<String, Failure> {
    input::bytes(path, DOCUMENT_BYTES)
        .and_then(crate::encoding::utf8)
        .map_err(|e| Failure::io(format_args!("cannot read {}", path.display()), &e))
}

async fn apply(
    global: &Global,
    client: &Client,
    matches: &ArgMatches,
    args: &ConfigApply,
) -> Result<u8, Failure> {
    let document = document(&args.file)?;
    let now = current(client).await?;
    let mut wanted = wanted(&now, document, &args.message);
    wanted.dry_run = args.dry_run;
    wanted.revision = args.over.unwrap_or(now.revision);
    review_and_change(global, client, matches, wanted).await
}

/// The shared document, to be changed without its comments being lost.
pub(super) async fn editable(client: &Client) -> Result<(wire::Config, DocumentMut), Failure> {
    let now = current(client).await?;
    let parsed = now.document.parse::<DocumentMut>();
    let document = parsed
        .map_err(|e| Failure::new(codes::CONFIG, format!("the shared settings are not valid TOML: {e}")))?;
    Ok((now, document))
}

async fn set(
    global: &Global,
    client: &Client,
    matches: &ArgMatches,
    args: &ConfigSet,
) -> Result<u8, Failure> {
    let (now, mut document) = editable(client).await?;
    let value: Value = args.value.parse().unwrap_or_else(|_| args.value.as_str().into());
    set_setting(&mut document, &args.name, value)?;
    review_and_change(global, client, matches, wanted(&now, document.to_string(), &args.message)).await
}

async fn diff(global: &Global, client: &Client, args: &ConfigDiff) -> Result<u8, Failure> {
    let to = match args.to {
        Some(number) => (format!("revision {number}"), revision(client, number).await?.document),
        None => {
            let now = current(client).await?;
            (format!("revision {}", now.revision), now.document)
        }
    };
    let (old, new) = match args.from.parse::<u64>() {
        Ok(number) => ((format!("revision {number}"), revision(client, number).await?.document), to),
        // Of a file: what applying it would change.
        Err(_) => (to, (args.from.clone(), document(Path::new(&args.from))?)),
    };
    let compared = TextDiff::from_lines(&old.1, &new.1);
    let text = compared.unified_diff().header(&old.0, &new.0).to_string();
    if global.json {
        output::json(&serde_json::json!({ "from": old.0, "to": new.0, "diff": text }));
    } else {
        output::print(&text);
    }
    Ok(if text.is_empty() { failure::OK } else { failure::FAILED })
}
