//! `log archive`, and `log checkpoint --state`.

use super::progress;
use crate::args::{Global, LogArchiveArgs};
use crate::client::{Client, Needs, Url, find, json_request};
use crate::failure::{self, Failure};
use crate::output::{self, count, size};
use crate::when;
use http::Method;
use stead_client::wire::{ArchiveLog, ArchivedLog, ArchivedRange, LogArchive, LogArchived};

const ROUTE: &str = "/api/v1/log/archive";

pub(super) async fn run(global: &Global, args: &LogArchiveArgs) -> Result<u8, Failure> {
    let store = args.store.as_ref().map(|name| format!("store:{name}"));
    let backup = args.backup.as_ref().map(|name| format!("backup:{name}"));
    let Some(to) = store.or(backup).or(args.drop.then(|| "drop".to_owned())) else {
        let archive = find(global, Needs::Read).await?.get(Url::new(ROUTE)).await?;
        output::report(global, archive, |archive| print(&archive));
        return Ok(failure::OK);
    };
    let age = args.older_than.as_deref().map(when::duration).transpose()?;
    let request = ArchiveLog {
        to: Some(to),
        older_than_secs: age.map(|age| age.as_secs()),
        keep_bytes: args.keep.map(|size| size.0),
        from_views: false,
        dry_run: args.dry_run,
    };
    output::report(global, send(global, &request).await?, |done| {
        let verb = match (args.dry_run, args.drop) {
            (true, true) => "Would drop",
            (true, false) => "Would archive",
            (false, true) => "Dropped",
            (false, false) => "Archived",
        };
        let segments = count(done.segments, "segment");
        output::line(format_args!("{verb} {segments} ({} on each node).", size(done.bytes)));
        for (tenant, last) in &done.through {
            let scope = if args.drop { ", also from the archive" } else { "" };
            output::line(format_args!("  {tenant}: up to position {last}{scope}"));
        }
        if done.waiting > 0 {
            let (segments, target) =
                (count(done.waiting, "segment"), args.backup.as_deref().unwrap_or_default());
            output::line(format_args!("{segments} can be archived only after the next backup to {target}."));
        }
        if !args.dry_run {
            print(&done.archive);
        }
    });
    Ok(failure::OK)
}

pub(super) async fn checkpoint(global: &Global, from_views: bool) -> Result<u8, Failure> {
    let done = send(global, &ArchiveLog { from_views, ..ArchiveLog::default() }).await?;
    output::report(global, done.archive, |archive| print(&archive));
    Ok(failure::OK)
}

async fn send(global: &Global, request: &ArchiveLog) -> Result<LogArchived, Failure> {
    let client = find(global, Needs::Node).await?;
    let bar = progress::count("replaying", 0, global.json);
    let request = json_request(Method::POST, Url::new(ROUTE), request)?;
    let done = client.steps(request, progress::follow(&bar)).await;
    bar.finish_and_clear();
    done
}

fn print(archive: &LogArchive) {
    let row = |log: &ArchivedLog| {
        let places = log.archived.iter().map(|range| match range.to.as_str() {
            "drop" => format!("{}-{} dropped", range.first, range.last),
            to => format!("{}-{} in {to}", range.first, range.last),
        });
        vec![
            log.tenant.clone(),
            format!("{}-{}", log.local_start, log.position),
            size(log.local_bytes),
            Vec::from_iter(places).join(", "),
        ]
    };
    output::table(&["LOG", "LOCAL", "SIZE", "EARLIER"], "no events", archive.logs.iter().map(row));
    match &archive.checkpoint {
        Some(checkpoint) => output::line(format_args!(
            "State checkpoint: {}, {}, signed by node {:.8}",
            checkpoint.at.parse().map(output::moment).unwrap_or_default(),
            size(checkpoint.bytes),
            checkpoint.node
        )),
        None => output::line("No state checkpoint yet."),
    }
}

/// Warns of the segments that only a backup target other than `own` has. No other backup includes them.
pub(super) async fn warn_of_segments_in_targets(client: &Client, own: Option<&str>) {
    let logs = match client.get::<LogArchive>(Url::new(ROUTE)).await {
        Ok(archive) => archive.logs,
        Err(failure) if failure.is(crate::codes::NOT_RUNNING) => return,
        Err(failure) => {
            return output::notice(format_args!(
                "warning: cannot check for archived parts of the log that the backup omits: {}",
                failure.message
            ));
        }
    };
    for ArchivedLog { tenant, archived, .. } in logs {
        for ArchivedRange { first, last, to } in archived {
            if let Some(target) = to.strip_prefix("backup:").filter(|target| Some(*target) != own) {
                output::notice(format_args!(
                    "warning: the backup does not include positions {first} to {last} of the log of {tenant}, which \
                     were archived to target {target}; a restore does not need them"
                ));
            }
        }
    }
}
