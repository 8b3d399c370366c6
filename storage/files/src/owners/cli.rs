//! `stead owners`.

use super::api::{LIST_PATH, MAP_PATH, MapOwners, OwnersPath};
use super::list::UnknownOwners;
use super::map::OwnersMapped;
use clap::{ArgGroup, Subcommand};
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use stead_cli::client::{Needs, Url, find, json_request};
use stead_cli::output::{self, Align, Table};
use stead_cli::path::parse_path;
use stead_cli::{Global, progress};
use stead_module::{Failure, failure};

const MAP_EXAMPLES: &str = "Examples:
  stead owners map nas --user 1026=ana --group 100=family --dry-run
  stead owners map nas/Plans --user 1026=ana --user 1027=ben

It changes owners, groups and POSIX ACLs, and is safe to repeat. The mapped
owner's mode then binds other users, so they cannot change a file of mode 0644.";

#[derive(Subcommand)]
pub enum Command {
    /// Give files from another server to users and groups
    #[command(
        subcommand,
        after_help = "Examples:\n  stead owners list nas\n  stead owners map nas --user 1026=ana --group 100=family"
    )]
    Owners(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// List the ids that belong to no user or group
    #[command(after_help = "Example:\n  stead owners list nas/Plans")]
    List {
        /// BUCKET, BUCKET/FOLDER or BUCKET/KEY
        path: String,
    },
    /// Replace old ids with users and groups
    #[command(group = ArgGroup::new("change").args(["user", "group", "drop_windows_acls"]).required(true).multiple(true))]
    #[command(after_help = MAP_EXAMPLES)]
    Map {
        /// BUCKET, BUCKET/FOLDER or BUCKET/KEY
        path: String,
        /// An old user id and its user; may be repeated
        #[arg(long, value_name = "ID=NAME", value_parser = parse_pair)]
        user: Vec<(u32, String)>,
        /// An old group id and its group or user; may be repeated
        #[arg(long, value_name = "ID=NAME", value_parser = parse_pair)]
        group: Vec<(u32, String)>,
        /// Remove Windows ACLs that name another server's accounts
        #[arg(long)]
        drop_windows_acls: bool,
        /// Show how much would change, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

fn parse_pair(text: &str) -> Result<(u32, String), String> {
    let pair = text.split_once('=').filter(|(_, name)| !name.is_empty());
    let pair = pair.and_then(|(id, name)| Some((id.parse().ok()?, name.to_owned())));
    pair.ok_or_else(|| "expected a number and a name, such as 1026=ana".into())
}

fn unique(pairs: Vec<(u32, String)>) -> Result<BTreeMap<String, String>, Failure> {
    let mut names = BTreeMap::new();
    for (id, name) in pairs {
        if names.insert(id.to_string(), name).is_some() {
            return Err(Failure::usage(format!("the id {id} is given twice")));
        }
    }
    Ok(names)
}

async fn call<T: DeserializeOwned>(
    global: &Global,
    path: &'static str,
    body: &impl Serialize,
) -> Result<T, Failure> {
    let client = find(global, Needs::Node).await?;
    let bar = progress::count("checking", 0, global.json);
    let result =
        client.steps(json_request(Method::POST, Url::new(path), body)?, progress::follow(&bar)).await;
    bar.finish_and_clear();
    result
}

pub async fn run(global: &Global, Command::Owners(action): Command) -> Result<u8, Failure> {
    match action {
        Action::List { path } => {
            let place = parse_path(&path)?;
            let request = OwnersPath { bucket: place.bucket, key: place.key };
            output::report(global, call(global, LIST_PATH, &request).await?, print_list);
        }
        Action::Map { path, user, group, drop_windows_acls, dry_run } => {
            let place = parse_path(&path)?;
            let request = MapOwners {
                bucket: place.bucket,
                key: place.key,
                users: unique(user)?,
                groups: unique(group)?,
                drop_windows_acls,
                dry_run,
            };
            output::report(global, call(global, MAP_PATH, &request).await?, print_mapped);
        }
    }
    Ok(failure::OK)
}

fn print_list(list: UnknownOwners) {
    let columns = [
        ("Kind", Align::Left),
        ("Id", Align::Right),
        ("Files", Align::Right),
        ("Closed", Align::Right),
        ("Example", Align::Left),
    ];
    let mut table = Table::new(&columns).or("All owners and groups are known.");
    for (kind, rows) in [("user", list.users), ("group", list.groups)] {
        for row in rows {
            table.row([
                kind.into(),
                row.id.to_string(),
                row.files.to_string(),
                row.closed.to_string(),
                row.example,
            ]);
        }
    }
    table.print();

    print_windows_acls(list.foreign_windows_acls);
}

fn print_mapped(mapped: OwnersMapped) {
    let verb = if mapped.dry_run { "Would change" } else { "Changed" };
    let defaults = if mapped.defaults_changed { ", and the bucket's file defaults" } else { "" };
    output::line(format!("{verb} {}{defaults}", output::count(mapped.changed, "file")));

    print_windows_acls(mapped.foreign_windows_acls);
}

fn print_windows_acls(count: u64) {
    if count > 0 {
        output::line(format!(
            "Another server's accounts are in the Windows ACLs of {}, and match no user. The owner can replace \
             these ACLs over SMB, or `stead owners map --drop-windows-acls` removes them.",
            output::count(count, "file")
        ));
    }
}
