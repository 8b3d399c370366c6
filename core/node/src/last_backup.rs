//! Remembers the outcome of backups made through this node, and their directories.

use super::doctor;
use super::state::NodeState;
use crate::directory::write_private;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use stead_client::wire::{Check, LastBackup};
use stead_event::Timestamp;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::backup::BackupsSince;
use stead_module::resources::{Stage, View};
use stead_module::text::{count, moment, size};

const FILE: &str = "backup.json";

#[derive(Serialize, Deserialize)]
struct Record {
    last: LastBackup,
    last_success: Option<Timestamp>,
    /// Every path at which this node has had a backup directory.
    #[serde(default)]
    paths: BTreeSet<String>,
}

fn load(data: &Path) -> Option<Record> {
    crate::state_file::read_json(&data.join(FILE))
}

/// Whether the node in `data` has written a backup to one of `paths`.
pub(super) fn has_used(data: &Path, paths: &[String]) -> bool {
    load(data).is_some_and(|record| paths.iter().any(|path| record.paths.contains(path)))
}

/// Provides the backup directories of this node. It records only the time of the last backup to any of them.
pub(super) fn provide_directories(node: &NodeState) {
    let data = node.data.clone();
    let directories = move |time: Timestamp| -> Result<Vec<String>, Failure> {
        let record = load(&data).filter(|record| record.last.at >= time);
        Ok(record.map(|record| Vec::from_iter(record.paths)).unwrap_or_default())
    };
    node.registry.provide(crate::CORE, Arc::new(BackupsSince(Box::new(directories))));
}

pub(super) fn record(node: &NodeState, mut last: LastBackup) -> io::Result<()> {
    let previous = load(&node.data);
    let last_success = last.complete.then_some(last.at).or_else(|| previous.as_ref()?.last_success);
    let mut paths = previous.map(|record| record.paths).unwrap_or_default();
    paths.extend(std::mem::take(&mut last.paths));

    write_private(
        &node.read.mirror,
        &node.data.join(FILE),
        &serde_json::to_vec(&Record { last, last_success, paths })?,
    )
}

/// Also updates the metric.
pub(super) fn check(node: &NodeState) -> Check {
    let Some(Record { last, last_success, .. }) = load(&node.data) else {
        return doctor::ok("backup", "none recorded on this node; see `stead backup --help`");
    };
    node.read.metrics.set_last_backup(last_success.unwrap_or_default());
    let when = moment(last.at);
    let max_hours = node.live.now().backup.max_age_hours;
    if last.complete && max_hours > 0 && last.at.plus_secs(max_hours as i64 * 3600) < node.read.now() {
        return doctor::warn(
            "backup",
            format!("the last backup ({when}) is more than {max_hours} h old"),
            "run `stead backup create` on this node, or change backup.max_age_hours",
        );
    }
    if last.complete {
        return doctor::ok("backup", format!("last created {when}"));
    }
    let next = "repeat `stead backup create` on this node, and follow the next step that it prints";
    doctor::warn("backup", format!("the last backup ({when}) failed or is incomplete"), next)
}

/// Names the data that is newer than every backup. It is a note: a cluster without backups is not degraded.
pub(super) async fn coverage(node: &NodeState) -> Result<Check, ApiError> {
    const NAME: &str = "backup coverage";
    let targets =
        node.registry.declared::<stead_module::backup::LastBackup>().map(|(_, last)| last.0(&node.read));
    let last = targets.chain([load(&node.data).and_then(|record| record.last_success)]).flatten().max();
    let (mut uncovered, mut bytes) = (Vec::new(), 0);
    let tenants =
        Vec::from_iter(node.read.views.names()?.tenants()?.iter().map(|names| names.tenant().clone()));
    for tenant in tenants {
        let (context, prefix) = match tenant == node.read.tenant {
            true => (node.read.clone(), String::new()),
            false => (node.read.for_tenant(&tenant)?, format!("{tenant}:")),
        };
        let view = View::new(context, node.read.clone());
        for kind in node
            .registry
            .resource_kinds()
            .iter()
            .filter(|kind| kind.stage == Stage::Data && kind.part().is_none())
        {
            for item in view.list(kind).await? {
                if last.is_none() || item.created.map(|(_, at)| at) > last {
                    uncovered.push(format!("{prefix}{}/{}", kind.name, item.name));
                    bytes += item.bytes;
                }
            }
        }
    }
    let total = uncovered.len() as u64;
    if total == 0 {
        return Ok(doctor::ok(NAME, "no bucket, database or volume is newer than the last backup"));
    }
    let summary = format!("this node knows no backup of {} ({})", count(total, "resource"), size(bytes));
    let advice = "run `stead backup create`, with a directory or `--target NAME`; `stead backup target` schedules backups";
    Ok(Check {
        next: advice.to_owned(),
        ..doctor::ok(NAME, stead_module::health::with_names(summary, uncovered.into_iter().take(5), total))
    })
}
