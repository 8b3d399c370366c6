//! `backup create`, `verify`, `list` and `prune`.
//!
//! The command writes the backup itself, so the node needs no access to the backup disk and never waits for it.

mod restoring;
mod source;

use super::progress;
use crate::args::{BackupCommand, Global};
use crate::client::{Client, Needs, Url, find, local_directory};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output::{self, count, size};
use indicatif::ProgressFinish;
use serde_json::json;
use source::NodeSource;
use std::num::NonZeroUsize;
use std::path::Path;
use stead_backup::{Repository, Totals};
use stead_backup_targets::cli::{self, Report, Verified};
use stead_backup_targets::{only_target, or_only_target};
use stead_cli::calendar::RetentionArgs;
use stead_client::wire;
use stead_node::backup::{open_directory, paths_of, require_complete};
use stead_node::restore;
use stead_runtime::device;
use tokio::task::block_in_place;

pub(super) async fn run(global: &Global, mut command: BackupCommand) -> Result<u8, Failure> {
    if let BackupCommand::Create { dir: None, target, .. } = &mut command
        && target.is_none()
    {
        *target = Some(only_target(global).await?);
    }
    // The backup itself reports a node that is unreachable.
    if let BackupCommand::Create { target, .. } = &command
        && let Ok(client) = find(global, Needs::Node).await
    {
        warn_of_host_data(&client).await;
        super::log_archive::warn_of_segments_in_targets(&client, target.as_deref()).await;
    }
    match command {
        BackupCommand::Create { dir: Some(dir), new, .. } => create(global, &dir, new).await,
        BackupCommand::Create { target, .. } => cli::create(global, &target.unwrap_or_default()).await,
        BackupCommand::Verify { source, snapshot } => {
            report_verification(global, source.verify(global, snapshot).await?)
        }
        BackupCommand::Restore(args) => restoring::run(global, args).await,
        BackupCommand::RestoreFiles(args) => args.run(global).await,
        BackupCommand::Promote => restoring::promote(global).await,
        BackupCommand::List { source } => or_only_target(source, global).await?.list(global).await,
        BackupCommand::Targets(command) => cli::run(global, command).await,
        BackupCommand::Kits(command) => command.run(global).await,
        BackupCommand::Prune { dir, keep, retention } => prune(global, &dir, keep, &retention),
    }
    .map(|()| failure::OK)
}

async fn warn_of_host_data(client: &Client) {
    let risks = match super::workload_risks::fetch(client).await {
        Ok(risks) => risks.unwrap_or_default(),
        Err(failure) if failure.is(codes::NOT_RUNNING) => return,
        Err(failure) => {
            output::notice(format_args!(
                "warning: cannot check for host paths that the backup omits: {}",
                failure.message
            ));
            return;
        }
    };
    for risk in risks {
        for path in &risk.host_data {
            output::notice(format_args!(
                "warning: the backup does not include {path} on node {}, a host path of {}; `stead app install` imports it",
                risk.node, risk.workload
            ));
        }
    }
}

fn warn_of_shared_disk(backup: &Path, data: &Path, disks: &[wire::Disk]) {
    let backup_devices = device::physical(backup).unwrap_or_default();
    let is_shared =
        |path: &Path| device::physical(path).is_ok_and(|devices| !devices.is_disjoint(&backup_devices));
    // A failed disk may hang, and the mount point of an absent one is on another device.
    let mut online = disks.iter().filter(|disk| matches!(disk.state, wire::DiskState::InUse));
    if is_shared(data) || online.any(|disk| is_shared(Path::new(&disk.path))) {
        output::notice(
            "warning: the backup is on the same disk as the node's data; is the backup disk mounted?",
        );
    }
}

async fn create(global: &Global, dir: &Path, is_new: bool) -> Result<(), Failure> {
    let data = local_directory(global)?;
    let client = find(global, Needs::Node).await?;
    let clock = client.get::<wire::ClockStatus>(Url::new("/api/v1/clock")).await;
    let at = clock
        .map_err(|failure| failure.next("check that the node runs the same release as this command"))?
        .time;
    let repository = open_directory(dir, &data, is_new)?;
    let paths = paths_of(dir)?;
    if !global.json {
        // The backup itself reports a node that is unreachable.
        let status = client.get::<wire::Status>(Url::new("/api/v1/status")).await;
        let disks = status.map(|status| status.disks).unwrap_or_default();
        block_in_place(|| warn_of_shared_disk(dir, &data, &disks));
    }
    let created = restore::node_files(&data, &crate::modules::registry()?).and_then(|files| {
        let mut source = NodeSource::new(&client, &data);
        Ok(block_in_place(|| repository.create(&mut source, files, at, &spinner("copying", global)))?)
    });
    let complete = created.as_ref().is_ok_and(|created| created.snapshot.complete);
    let last = wire::LastBackup { at, complete, paths };
    if let Err(error) = client.put(Url::new("/api/v1/backup/last"), &last).await {
        tracing::warn!(error = error.message, "the node did not record the outcome of the backup");
    }
    let created = created?;
    let complete = require_complete(&created);
    Report::new(&created.snapshot, created.missing).print_copied("created", created.copied, global);
    complete
}

fn report_verification(global: &Global, verified: Verified) -> Result<(), Failure> {
    let checked = Totals { blocks: verified.blocks, bytes: verified.bytes };
    let reports = verified.snapshots;

    let failed = reports.iter().filter(|report| !report.complete).count() as u64;
    if global.json {
        output::json(&json!({ "ok": failed == 0, "checked": checked, "snapshots": reports }));
    } else {
        for report in &reports {
            report.print(if report.complete { "ok   " } else { "FAIL " });
        }
        output::line(format_args!("read {}, {}", count(checked.blocks, "block"), size(checked.bytes)));
    }
    if failed > 0 {
        let message = format!("{} failed verification", count(failed, "snapshot"));
        return Err(Failure::new(codes::BACKUP_DAMAGED, message).next(
            "check the backup disk, then run `stead backup create` to copy the damaged blocks again (for a \
             target, run `stead backup test` first); pruning removes old snapshots that stay damaged",
        ));
    }
    Ok(())
}

fn prune(global: &Global, dir: &Path, keep: NonZeroUsize, rules: &RetentionArgs) -> Result<(), Failure> {
    const COMPACT_PERCENT: u8 = 10;
    let retention = rules.over(None).unwrap_or_default().retention(keep.get());
    let pruned = Repository::open(dir)?.retain(retention, COMPACT_PERCENT)?;
    if global.json {
        output::json(&pruned);
    } else {
        let removed = count(pruned.removed.len() as u64, "snapshot");
        output::line(format_args!("removed {removed}, freed {}", size(pruned.freed_bytes)));
    }
    Ok(())
}

/// Shows progress until it is dropped.
fn spinner(action: &str, global: &Global) -> impl Fn(Totals) {
    let bar = progress::spinner(action, global.json).with_finish(ProgressFinish::AndClear);
    move |totals| bar.set_message(size(totals.bytes))
}
