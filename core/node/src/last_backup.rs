//! Remembers the outcome of backups made through this node, for the health check and the metrics.

use super::doctor;
use super::state::NodeState;
use crate::directory::write_private;
use serde::{Deserialize, Serialize};
use std::io;
use stead_client::wire::{Check, LastBackup};
use stead_event::Timestamp;
use stead_module::text::moment;

const FILE: &str = "backup.json";

#[derive(Serialize, Deserialize)]
struct Record {
    last: LastBackup,
    last_success: Option<Timestamp>,
}

fn load(node: &NodeState) -> Option<Record> {
    serde_json::from_slice(&std::fs::read(node.data.join(FILE)).ok()?).ok()
}

pub(super) fn record(node: &NodeState, last: LastBackup) -> io::Result<()> {
    let last_success = last
        .complete
        .then_some(last.at)
        .or_else(|| load(node)?.last_success);
    write_private(
        &node.data.join(FILE),
        &serde_json::to_vec(&Record { last, last_success })?,
    )
}

/// Also updates the metric.
pub(super) fn check(node: &NodeState) -> Check {
    let Some(Record { last, last_success }) = load(node) else {
        return doctor::ok("backup", "none recorded on this node; see `stead backup --help`");
    };
    node.read
        .metrics
        .set_last_backup(last_success.unwrap_or_default());
    let when = format!("{} UTC", moment(last.at));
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
    doctor::warn(
        "backup",
        format!("the last backup ({when}) failed or is incomplete"),
        next,
    )
}
