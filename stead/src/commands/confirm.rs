//! The questions before the core's destructive commands.

use super::ls::Pages;
use super::path::place;
use crate::args::{Global, Rm};
use crate::client::{Needs, Url, find};
use crate::failure::Failure;
use crate::output::{escape_line, size};
use clap::{ArgMatches, FromArgMatches};
use serde_json::Value;
use stead_cli::confirm::{Confirmation, Description, argument};

#[rustfmt::skip]
pub static COMMANDS: [Confirmation; 12] = [
    Confirmation::trashes("bucket delete", "bucket"),
    Confirmation::computed("rm", removal),
    Confirmation::computed("gc --free_now", free_now),
    Confirmation::destroys("gc --retention", "This permanently discards the history and trash older than {retention}."),
    Confirmation::destroys("backup prune",
        "This permanently deletes the snapshots in {dir}. Only the newest {keep} stay, and those that a rule keeps."),
    Confirmation::destroys("backup promote",
        "This starts the cluster's apps, webhooks and alerts. The original cluster must not be running."),
    Confirmation::destroys("key revoke", "This permanently revokes access key {revoked_key}."),
    Confirmation::destroys("key rotate --abandon_lost_keys", "This gives up the data that the lost keys encrypt."),
    Confirmation::destroys("key rotate", "This permanently replaces the root access key."),
    Confirmation::computed("config set", retention),
    Confirmation::destroys("node remove --force", "This removes node {node}; data that only it holds is lost."),
    Confirmation::destroys("leave --force", "This removes this node; data that only it holds is lost."),
];

fn retention<'a>(_: &'a Global, arguments: &'a ArgMatches) -> Description<'a> {
    let data = match argument(arguments, "name").as_str() {
        "trash.keep_days" => Some("entries in the trash"),
        "gc.retention_days" => Some("object history"),
        _ => None,
    };
    let days = argument(arguments, "value");
    Box::pin(async move {
        Ok(data.map(|data| format!("This permanently discards any {data} older than {days} days.")))
    })
}

fn free_now<'a>(global: &'a Global, _: &'a ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let client = find(global, Needs::Node).await?;
        // A full disk must not keep the command from running.
        let usage: Value = client.get(Url::new("/api/v1/usage")).await.unwrap_or_default();
        let mut text = "This permanently discards the trash and all history, in every tenant.".to_owned();
        for row in usage["resources"].as_array().into_iter().flatten() {
            let [tenant, resource] = ["tenant", "resource"].map(|key| row[key].as_str().unwrap_or_default());
            for part in ["history", "trash"]
                .into_iter()
                .filter(|_| !resource.starts_with("log/"))
            {
                if let Some(bytes @ 1..) = row[format!("{part}_bytes")].as_u64() {
                    text += &format!(
                        "\n  {tenant}:{resource}: up to {} of {part} on this node",
                        size(bytes)
                    );
                }
            }
        }
        Ok(Some(text))
    })
}

/// Asks about versions, and about a prefix that matches more than the file or folder of that name.
fn removal<'a>(global: &'a Global, arguments: &'a ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let args = Rm::from_arg_matches(arguments).map_err(|error| Failure::usage(error.to_string()))?;
        let (client, paths) = (find(global, Needs::Node).await?, args.paths.join(", "));
        let mut lines = Vec::from_iter(
            args.version
                .map(|version| format!("This deletes version {version} of {paths}.")),
        );
        lines.extend(
            args.versions
                .then(|| format!("This deletes every version of every key that starts with {paths}.")),
        );
        for path in args.paths.iter().filter(|_| args.recursive) {
            let place = place(path)?;
            if place.key.is_empty() || place.key.ends_with('/') {
                continue;
            }
            let page = match Pages::new(&client, &place, Some("/"), None).next().await {
                Err(failure) if failure.is(crate::codes::NO_SUCH_BUCKET) => None,
                page => page?,
            };
            let names = page.into_iter().flat_map(|page| {
                page.prefixes
                    .into_iter()
                    .chain(page.items.into_iter().map(|object| object.key))
            });
            let others = Vec::from_iter(names.filter(|name| name.trim_end_matches('/') != place.key));
            if !others.is_empty() {
                lines.push(format!(
                    "{place} is a prefix; write {place}/ for only that folder. This also deletes:"
                ));
                lines.extend(
                    others
                        .iter()
                        .take(10)
                        .map(|name| format!("  {}", escape_line(name))),
                );
                lines.extend((others.len() > 10).then(|| "  and more".to_owned()));
            }
        }
        Ok((!lines.is_empty()).then(|| lines.join("\n")))
    })
}
