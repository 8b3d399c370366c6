//! `backup restore` and `backup promote`.

use crate::args::{BackupRestore, Global};
use crate::client::{Needs, Url, find, local_directory};
use crate::commands::service::directories::restore_as_root;
use crate::failure::Failure;
use crate::output::{self, count};
use crate::service::unit;
use serde_json::json;
use std::path::{Path, PathBuf};
use stead_backup::Snapshot;
use stead_backup_targets::cli::Report;
use stead_cli::confirm;
use stead_node::backup::check_separate;
use stead_node::restore::{self, Options, Restored};

pub async fn run(global: &Global, mut args: BackupRestore) -> Result<(), Failure> {
    match (args.only.take(), args.bucket.take()) {
        (Some(resource), _) => {
            args.source.restore_resource(global, args.snapshot, args.tenant, resource, args.name).await
        }
        (_, Some(bucket)) => {
            args.source.restore_bucket(global, args.snapshot, args.tenant, bucket, args.into).await
        }
        _ => cluster(global, &args).await,
    }
}

fn ask_whether_drill() -> Result<bool, Failure> {
    let question = "A drill runs and sends nothing until it is promoted.\n\
                    A replacement starts its apps, and calls the original's webhooks and alert receivers.\n\
                    Is this a [d]rill or a [r]eplacement?";
    match confirm::ask(question)?.as_str() {
        "d" | "drill" => Ok(true),
        "r" | "replacement" => Ok(false),
        _ => Err(confirm::cancelled()),
    }
}

async fn cluster(global: &Global, args: &BackupRestore) -> Result<(), Failure> {
    let (data, source) = (local_directory(global)?, &args.source);
    let repository = source.open().await?;
    if let Some(dir) = &source.dir {
        check_separate(&data, dir)?;
        args.disks.iter().try_for_each(|disk| check_separate(disk.as_ref(), dir))?;
    }
    let snapshot = tokio::task::block_in_place(|| {
        repository.snapshot(args.snapshot.map_or_else(|| repository.latest(), Ok)?).map_err(Failure::from)
    })?;
    let options = Options {
        allow_incomplete: args.allow_incomplete,
        drill: args.drill || !args.yes && confirm::is_interactive() && ask_whether_drill()?,
        disks: args.disks.iter().map(PathBuf::from).collect(),
        parity: args.parity,
    };

    let registry = crate::modules::registry()?;
    let progress = super::spinner("restoring", global);
    let restoring = restore::run(&repository, &snapshot, &data, &registry, &options, &progress);
    let restored = restore_as_root(&data, restoring).await?;
    drop(progress);

    report(global, &snapshot, restored, &data, &options);
    Ok(())
}

fn report(global: &Global, snapshot: &Snapshot, restored: Restored, data: &Path, options: &Options) {
    let report = Report::new(snapshot, restored.missing);
    if global.json {
        let mut value = json!(report);
        value["copied"] = json!(restored.copied);
        value["parity"] = json!(restored.parity);
        value["unprotected"] = json!(restored.is_unprotected);
        return output::json(&value);
    }

    report.print_copied("restored", restored.copied, global);
    if let Some(parity) = restored.parity.filter(|parity| *parity > 0) {
        let failures = count(parity.into(), "disk failure");
        output::line(format_args!(
            "the pool has parity {parity}, and survives {failures} once the node has started"
        ));
    }
    if restored.is_unprotected {
        output::notice(
            "warning: the original node had a disk pool, but the restored data is now unprotected against a \
             disk failure; start the node, and run `stead disk add --parity 1 DIR`",
        );
    }

    // The service's sandbox keeps it from other disks.
    let elsewhere = options.disks.iter().filter(|disk| !disk.starts_with(unit::DISKS_DIRECTORY));
    let writable = String::from_iter(elsewhere.map(|disk| format!(" --writable {}", disk.display())));
    output::line(format_args!(
        "start the new node with `stead up --data {0}`, or with `stead service install --data {0}{writable}`",
        data.display()
    ));
    if options.drill {
        output::line("it runs and sends nothing until `stead backup promote`");
    }
}

pub async fn promote(global: &Global) -> Result<(), Failure> {
    find(global, Needs::Node).await?.call(http::Method::POST, Url::new("/api/v1/backup/promote")).await?;
    output::report(global, json!({ "promoted": true }), |_| {
        output::line(
            "promoted; backups to each target stay paused until `stead backup target set NAME --resume`",
        );
    });
    Ok(())
}
