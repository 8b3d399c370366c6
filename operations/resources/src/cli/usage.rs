//! `stead du`, and its summary in `stead status`.

use super::{TenantArg, size_or_dash};
use crate::usage::{DiskUsage, ResourceUsage};
use std::collections::BTreeMap;
use stead_cli::client::{Client, Url};
use stead_cli::output::{self, Align, Table};
use stead_cli::{Global, progress};
use stead_module::Failure;
use stead_module::bucket_history::{OVERVIEW_PATH, Overview};
use stead_module::resources::{Value, json, not_found};

fn purpose(name: &str) -> &'static str {
    match name {
        "log" => "the event log",
        "state" => "views and indexes",
        "raft" => "the write-ahead log",
        "journal" | "tenants" => "recent writes",
        "compute" => "containers and their logs",
        "inference" => "copies of language models",
        "search" => "the search index",
        "mirror" => "mirror trees",
        "friends" => "the backups of friends",
        "ballast" => "reserved for a full disk",
        _ => "files",
    }
}

fn print(usage: DiskUsage) {
    let numbers =
        ["SIZE", "LIVE", "SNAPSHOTS", "HISTORY", "TRASH", "ON DISK"].map(|name| (name, Align::Right));
    let mut table = Table::new(&[&[("RESOURCE", Align::Left)], &numbers[..]].concat());
    let (mut row, mut sums) = (
        |name: String, bytes: [u64; 6]| table.row([name].into_iter().chain(bytes.map(size_or_dash))),
        [0; 6],
    );
    let mut unfinished = Vec::new();
    for own in usage.resources {
        let bytes = [
            own.size_bytes,
            own.live_bytes,
            own.snapshot_bytes,
            own.history_bytes,
            own.trash_bytes,
            own.stored_bytes(),
        ];
        sums = std::array::from_fn(|index| sums[index] + bytes[index]);
        let name =
            if own.tenant == "main" { own.resource } else { format!("{}:{}", own.tenant, own.resource) };
        if own.uploads > 0 {
            let count = output::count(own.uploads, "unfinished upload");
            unfinished.push(format!("{name} has {count} ({}).", output::size(own.upload_bytes)));
        }
        row(name, bytes);
    }
    let files = usage.files.into_iter().map(|(name, bytes)| (format!("{name} ({})", purpose(&name)), bytes));
    for (name, bytes) in [("garbage (GC frees it)".to_owned(), usage.garbage_bytes)]
        .into_iter()
        .chain(files)
        .filter(|(_, bytes)| *bytes > 0)
    {
        row(name, [0, 0, 0, 0, 0, bytes]);
    }
    sums[5] = usage.total_bytes;
    row("total".to_owned(), sums);
    table.print();
    for line in unfinished {
        output::notice(line);
    }
    match usage.measured {
        Some(at) => output::notice(format_args!("Measured on this node at {}.", output::moment(at))),
        None => output::notice(
            "This is an estimate without history and garbage. The node is measuring; repeat the command, or add --exact.",
        ),
    }
}

pub async fn run(
    global: &Global,
    client: &Client,
    tenant: &TenantArg,
    only: Option<String>,
    exact: bool,
) -> Result<(), Failure> {
    let spinner = progress::spinner("measuring", global.json);
    let usage = client.get::<DiskUsage>(tenant.url("/api/v1/usage").with("exact", &exact.to_string())).await;
    spinner.finish_and_clear();
    let mut usage = usage?;
    if let Some(only) = only {
        usage.resources.retain(|own| own.resource == only || own.resource.split('/').next() == Some(&only));
        if usage.resources.is_empty() {
            return Err(not_found(format!("{only} is not the KIND or KIND/NAME of stored data"))
                .next("run `stead du`")
                .into());
        }
        (usage.garbage_bytes, usage.files) = Default::default();
        usage.total_bytes = usage.resources.iter().map(ResourceUsage::stored_bytes).sum();
    }
    // Only administrators may call this route, and the usage is still worth showing without it.
    let mut limits: Overview = client.get(tenant.url(OVERVIEW_PATH)).await.unwrap_or_default();
    limits.retain(|bucket, _| usage.resources.iter().any(|own| own.resource == format!("bucket/{bucket}")));
    output::report(global, usage, print);
    if !global.json {
        for (bucket, status) in limits {
            output::notice(format_args!("History limit of bucket/{bucket}: {status}."));
        }
    }
    Ok(())
}

/// The number and size of the resources of each kind, as text and as JSON. `None` if the node does not report them.
pub async fn summary(client: &Client) -> Option<(String, Value)> {
    let usage: DiskUsage = client.get(Url::new("/api/v1/usage").with("estimate", "true")).await.ok()?;
    let mut kinds = BTreeMap::<_, (u64, u64)>::new();
    for own in &usage.resources {
        let live = own.resource.split('/').next().filter(|_| own.exists).map(|kind| (kind, own.size_bytes));
        for (kind, bytes) in
            live.into_iter().chain((own.trash_bytes > 0).then_some(("trash", own.trash_bytes)))
        {
            let total = kinds.entry(kind).or_default();
            *total = (total.0 + 1, total.1 + bytes);
        }
    }
    let words = kinds.iter().map(|(kind, (number, bytes))| match *kind {
        "trash" => format!("{} in the trash", output::size(*bytes)),
        kind => format!(
            "{} in {}",
            output::size(*bytes),
            output::count(*number, if kind == "db" { "database" } else { kind })
        ),
    });
    Some((
        Vec::from_iter(words).join(", "),
        kinds
            .into_iter()
            .map(|(kind, (count, bytes))| (kind, json!({ "count": count, "bytes": bytes })))
            .collect(),
    ))
}
