//! The questions before the core's destructive commands.

use super::cluster::verify;
use super::ls::Pages;
use super::path::parse_path;
use crate::args::{Global, Rm};
use crate::client::{Needs, Url, find};
use crate::failure::Failure;
use crate::output::escape_line;
use crate::when;
use clap::{ArgMatches, FromArgMatches};
use serde_json::Value;
use stead_cli::confirm::{Confirmation, Description, argument};
use stead_cli::{Mode, Proposed};
use stead_client::wire;
use stead_module::loss::Proposal;

#[rustfmt::skip]
pub static COMMANDS: [Confirmation; 18] = [
    Confirmation::trashes("bucket delete", "bucket"),
    Confirmation::computed("rm", removal),
    Confirmation::assessed("bucket set", bucket_history),
    Confirmation::assessed("gc", collection),
    Confirmation::destroys("backup prune",
        "This permanently deletes the snapshots in {dir}. Only the newest {keep} stay, and those that a rule keeps."),
    Confirmation::destroys("backup promote",
        "This starts the cluster's apps, webhooks and alerts. The original cluster must not be running."),
    Confirmation::destroys("key revoke", "This permanently revokes access key {revoked_key}."),
    Confirmation::destroys("key rotate --abandon_lost_keys", "This gives up the data that the lost keys encrypt."),
    Confirmation::destroys("key rotate", "This permanently replaces the root access key."),
    Confirmation::destroys("log archive --drop",
        "This permanently deletes old segments of the log, also from its archive. Stored data and its history stay."),
    Confirmation::destroys("log checkpoint --from_views",
        "This gives up the events that only the lost checkpoint had. Try `stead scrub` and the other members' copies first."),
    Confirmation::self_assessed("config apply"),
    Confirmation::self_assessed("config edit"),
    Confirmation::self_assessed("config rollback"),
    Confirmation::self_assessed("config set"),
    Confirmation::self_assessed("config unset"),
    Confirmation::assessed("node remove", named_node),
    Confirmation::assessed("leave", own_node),
];

fn bucket_history<'a>(_: &'a Global, arguments: &'a ArgMatches) -> Proposed<'a> {
    let mut values = Value::Null;
    for (id, key) in [("history", "period"), ("history_size", "size")] {
        let limit = argument(arguments, id);
        if !limit.is_empty() {
            values["history"][key] = limit.into();
        }
    }
    let proposal = values.is_object().then(|| Proposal::Define {
        kind: "bucket".to_owned(),
        name: argument(arguments, "name"),
        values,
    });
    Box::pin(async move { Ok(proposal) })
}

fn collection<'a>(_: &'a Global, arguments: &'a ArgMatches) -> Proposed<'a> {
    Box::pin(async move {
        let retention_secs = match arguments.get_one::<String>("retention") {
            Some(text) => Some(when::duration(text)?.as_secs()),
            None => arguments.get_flag("free_now").then_some(0),
        };
        let bucket = arguments.get_one::<String>("bucket").cloned();
        // Without options, it discards only what the scheduled collection would.
        if retention_secs.is_none() && bucket.is_none() && Mode::of(arguments) != Mode::DryRun {
            return Ok(None);
        }
        Ok(Some(Proposal::Collect { retention_secs, bucket, free_now: arguments.get_flag("free_now") }))
    })
}

fn named_node<'a>(global: &'a Global, arguments: &'a ArgMatches) -> Proposed<'a> {
    Box::pin(async move {
        let client = find(global, Needs::Node).await?;
        let node = argument(arguments, "node");

        // The removal itself reports an unknown name.
        let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
        if let Ok(member) = super::cluster::named(&cluster, &node) {
            super::can_lose::warn_of_stops(&cluster, &member.id);
        }

        verify::before_assessment(global, &client, &node).await;
        Ok(Some(Proposal::RemoveNode { node }))
    })
}

fn own_node<'a>(global: &'a Global, _: &'a ArgMatches) -> Proposed<'a> {
    Box::pin(async move {
        let client = find(global, Needs::Node).await?;
        let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
        let Some(own) = cluster.nodes.iter().find(|node| node.this) else {
            return Ok(None);
        };

        super::can_lose::warn_of_stops(&cluster, &own.id);
        verify::before_assessment(global, &client, &own.id).await;
        Ok(Some(Proposal::RemoveNode { node: own.id.clone() }))
    })
}

/// Asks about versions, and about a prefix that matches more than the file or folder of that name.
fn removal<'a>(global: &'a Global, arguments: &'a ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let args = Rm::from_arg_matches(arguments).map_err(|error| Failure::usage(error.to_string()))?;
        let (client, paths) = (find(global, Needs::Node).await?, args.paths.join(", "));
        let mut lines =
            Vec::from_iter(args.version.map(|version| format!("This deletes version {version} of {paths}.")));
        let keys = if args.prefix { "that starts with" } else { "in" };
        lines.extend(
            args.versions.then(|| format!("This deletes every version of every key {keys} {paths}.")),
        );
        if lines.is_empty() && Mode::of(arguments) == Mode::DryRun {
            lines.push(format!("This deletes {paths}."));
        }
        for path in args.paths.iter().filter(|_| args.prefix) {
            let place = parse_path(path)?;
            if place.key.is_empty() || place.key.ends_with('/') {
                continue;
            }
            let page = match Pages::new(&client, &place, Some("/"), None).next().await {
                Err(failure) if failure.is(crate::codes::NO_SUCH_BUCKET) => None,
                page => page?,
            };
            let names = page.into_iter().flat_map(|page| {
                page.prefixes.into_iter().chain(page.items.into_iter().map(|object| object.key))
            });
            let others = Vec::from_iter(names.filter(|name| name.trim_end_matches('/') != place.key));
            if !others.is_empty() {
                lines.push(format!("Besides the file or folder {place}, --prefix deletes:"));
                lines.extend(others.iter().take(10).map(|name| format!("  {}", escape_line(name))));
                lines.extend((others.len() > 10).then(|| "  and more".to_owned()));
            }
        }
        Ok((!lines.is_empty()).then(|| lines.join("\n")))
    })
}
