//! Appends that may use the disk reserve: those that free a full disk, keep its data readable, or change access.

use stead_event::Body;
use stead_log::Append;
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
/// Owners and kinds of module events that help to recover from a full disk, without deleting their subject.
const RECOVERY: [(&str, &str); 9] = [
    ("backups", "calendar-set"),
    ("backups", "kit-printed"),
    ("backups", "target-set"),
    ("databases", "configured"),
    ("snapshots", "calendar-set"),
    ("snapshots", "scheduled"),
    ("volumes", "calendar-set"),
    ("volumes", "configured"),
    ("volumes", "snapshot-deleted"),
];
const BACKUP_JOB: (&str, &str) = ("backups", "job");
/// Modules with journals, and the events without which their data can be neither read nor backed up.
const JOURNAL_OWNERS: [&str; 2] = ["databases", "volumes"];
const JOURNAL_KINDS: [&str; 3] = ["attached", "checkpointed", "detached"];
/// Prefix of the bucket documents that are snapshots.
const SNAPSHOT_DOCUMENT: &str = "stead-snapshot/";

/// Whether the append may use the reserve, and enough of it is left to apply it.
pub(crate) fn admits(append: &Append, space: &Space) -> bool {
    let required = append
        .events
        .iter()
        .try_fold(0, |bytes: u64, event| match &event.body {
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
            Body::Ext(ext) if ext.owner == PRUNE_OWNER => Some(bytes.max(PRUNE_BYTES)),
            Body::Ext(ext)
                if ext.envelope().is_some_and(|envelope| {
                    envelope.deletes
                        || RECOVERY.contains(&(&ext.owner, &envelope.kind))
                        || JOURNAL_OWNERS.contains(&&*ext.owner) && JOURNAL_KINDS.contains(&&*envelope.kind)
                }) =>
            {
                Some(DELETE_BYTES)
            }
            Body::Ext(ext) if ext.owner == ACCOUNT_OWNER => Some(ACCOUNT_BYTES),
            Body::Ext(ext)
                if ext
                    .envelope()
                    .is_some_and(|envelope| (&*ext.owner, &*envelope.kind) == BACKUP_JOB) =>
            {
                Some(ACCOUNT_BYTES)
            }
            _ => None,
        });
    append.blocks.is_empty() && required.is_some_and(|bytes| space.has(bytes))
}
