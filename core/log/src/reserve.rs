//! Appends that may use the disk reserve: those that free a full disk, keep its data readable, or change access.

use crate::Append;
use crate::archive::{CHECKPOINTED, ROTATED};
use crate::purge;
use stead_event::Body;
use stead_runtime::Space;

/// Free space required to prune history: slightly more than the views need to apply an entry.
const PRUNE_BYTES: u64 = 9 << 20;
/// Free space required to delete. It is higher, so that deletes cannot lock out the prune that must follow.
const DELETE_BYTES: u64 = 12 << 20;
/// Free space required to sign in, change an account or back up. It is higher again, so that they cannot lock out deletes.
const ACCOUNT_BYTES: u64 = 14 << 20;
/// Owner of the events about users, sessions and tenants.
const ACCOUNT_OWNER: &str = "identity";
/// Owner of the extension event that prunes history.
const PRUNE_OWNER: &str = "names";
/// The bucket document that limits its history.
const HISTORY_DOCUMENT: &str = "stead-history";
/// Prefix of the bucket documents that are snapshots.
const SNAPSHOT_DOCUMENT: &str = "stead-snapshot/";
/// Prefix of the bucket documents that pin a folder.
const PIN_DOCUMENT: &str = "stead-snapshot/pin:";

/// The free space that a module's event requires, if it may use the reserve.
fn module_event(ext: &stead_event::body::Ext) -> Option<u64> {
    let envelope = ext.envelope()?;
    match (ext.owner.as_str(), envelope.kind.as_str()) {
        _ if envelope.deletes || matches!(envelope.subject.as_str(), "/trash" | "/trash/stores") => Some(DELETE_BYTES),
        // Without these, journaled data can be neither read nor backed up.
        ("databases" | "volumes", "attached" | "checkpointed" | "detached")
        // These help to recover from a full disk.
        | ("databases" | "volumes", "configured")
        // Members of 1d823f41 write this marker before a schedule.
        | ("backups" | "snapshots" | "volumes", "calendar-set")
        | ("backups", "kit-printed" | "target-set")
        | ("databases", "history-held")
        | ("snapshots", "scheduled" | "incident-set")
        | ("volumes", "snapshot-deleted")
        | ("streams", "deleted" | "retention-set" | "trimmed")
        // A restore from the trash.
        | ("models", "retention-enabled")
        | (_, "untrashed")
        // It accompanies a shorter retention.
        | (_, "retention-held") => Some(DELETE_BYTES),
        ("resources", "history-discarded" | "history-evicted") | (purge::MODULE, purge::KIND | CHECKPOINTED | ROTATED) => Some(PRUNE_BYTES),
        (ACCOUNT_OWNER, _) | ("backups", "job") => Some(ACCOUNT_BYTES),
        _ => None,
    }
}

/// Whether the append may use the reserve, and enough of it is left to apply it.
pub fn admits(append: &Append, space: &Space) -> bool {
    append.blocks.is_empty() && required_bytes(append).is_some_and(|bytes| space.has(bytes))
}

/// Whether all events are of the kinds that may use the reserve.
pub fn is_essential(append: &Append) -> bool {
    required_bytes(append).is_some()
}

/// Whether an event only changes a setting. A user can repeat such events without end, and they free nothing themselves.
pub fn changes_settings(body: &Body) -> bool {
    match body {
        Body::BucketConfigured(configured) => configured.name == HISTORY_DOCUMENT,
        Body::Ext(ext) => ext.envelope().is_some_and(|envelope| {
            let kinds = [
                "configured",
                "calendar-set",
                "scheduled",
                "retention-set",
                "retention-enabled",
                "untrashed",
            ];
            kinds.contains(&envelope.kind.as_str())
        }),
        _ => false,
    }
}

fn required_bytes(append: &Append) -> Option<u64> {
    append.events.iter().try_fold(0, |bytes: u64, event| match &event.body {
        Body::ObjectDeleted(_)
        | Body::BucketDeleted(_)
        | Body::KeyRevoked(_)
        | Body::UploadAborted(_)
        | Body::IpfsUnpinned(_)
        | Body::IpfsUnpublished(_) => Some(DELETE_BYTES),
        Body::BucketConfigured(configured)
            if configured.document.is_none() && configured.name.starts_with(SNAPSHOT_DOCUMENT) =>
        {
            Some(DELETE_BYTES)
        }
        Body::BucketConfigured(configured) if configured.name == HISTORY_DOCUMENT => Some(DELETE_BYTES),
        Body::BucketConfigured(configured) if configured.name.starts_with(PIN_DOCUMENT) => Some(DELETE_BYTES),
        Body::Ext(ext) if ext.owner == PRUNE_OWNER => Some(bytes.max(PRUNE_BYTES)),
        Body::Ext(ext) => module_event(ext),
        _ => None,
    })
}
