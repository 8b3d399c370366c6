//! Health checks of disks, packs and referenced blocks.

use crate::doctor::{fail, ok, warn};
use crate::state::NodeState;
use stead_block::{BlockStore, DirectoryState, PackStore};
use stead_client::wire::{Availability, Check, DamagedBlock, ReferenceReport};
use stead_client::wire::{DiskPool, PoolDisk, PoolDiskState};
use stead_module::text::{count, size};

/// Names of the checks that report the cluster-wide reference check.
pub(super) const BLOCKS: &str = "blocks";
pub(super) const REDUNDANCY: &str = "redundancy";
/// Objects that a message names.
const EXAMPLES: usize = 3;
const REPAIR_PACKS: &str = "check the disk and upload any lost objects again; then run `stead scrub`, which rewrites \
                            damaged packs if there is free space. `stead gc` removes unreferenced damaged blocks";

/// Whether every configured block directory is usable. The `blocks` check reports the effect on data.
pub(super) fn disks(node: &NodeState, pool: &DiskPool) -> Check {
    if node.read.store.packs().is_none() {
        return backend(&node.read.store);
    }
    if let Err(error) = node.read.store.check_writable() {
        return fail(
            "disks",
            error.to_string(),
            "check the kernel log for disk errors, then restart the node",
        );
    }
    if node.disks.is_active() {
        return pool_disks(pool);
    }

    // There are several only in an offline check of a node that has not migrated `storage.blocks` yet.
    let directories = node.read.store.directories();
    match directories.iter().find(|directory| directory.state == DirectoryState::Offline) {
        Some(offline) => warn("disks", format!("{} is offline", offline.path.display()), "mount the disk"),
        None => ok("disks", format!("{0}/{0} block directories online", directories.len())),
    }
}

fn pool_disks(pool: &DiskPool) -> Check {
    let disks = &pool.disks;
    let problem = |disk: &PoolDisk| {
        let state = match disk.state {
            PoolDiskState::Online | PoolDiskState::Draining => return None,
            PoolDiskState::Offline => "is offline",
            PoolDiskState::Stalled => "is stalled",
            PoolDiskState::Failed => "has failed",
        };
        let cause = disk.problem.as_ref().map(|problem| format!(" ({problem})")).unwrap_or_default();
        Some(format!("{} {state}{cause}", disk.path))
    };
    let problems: Vec<_> = disks.iter().filter_map(problem).collect();
    match problems.is_empty() {
        true => ok("disks", format!("{0}/{0} disks online", disks.len())),
        false => {
            warn("disks", problems.join(", "), "mount the disk again, or run `stead disk replace OLD NEW`")
        }
    }
}

/// The health that a custom backend reports. It replaces the `disks` check.
fn backend(store: &BlockStore) -> Check {
    let name = store.properties().name;
    match store.check_writable() {
        Ok(()) => ok("backend", format!("{name}: writable, {} free", size(store.space().0))),
        Err(error) => fail("backend", format!("{name}: {error}"), "check the storage backend"),
    }
}

/// Reports open packs that were deleted or truncated, and unrepaired damage from the last scrub.
pub(super) fn packs(node: &NodeState) -> Option<Check> {
    let store = &node.read.store;
    let unlinked = store.packs().map(PackStore::unlinked_packs).unwrap_or_default();
    if let Some(first) = unlinked.first() {
        let files = count(unlinked.len() as u64, "pack file");
        let message = format!("{files} deleted or moved while in use, including {}", first.display());
        return Some(fail(
            "packs",
            message,
            "do not stop the node: run `stead scrub` to copy the blocks out of the open files",
        ));
    }
    let corrupt = store.packs().map(PackStore::check_packs).unwrap_or_default();
    if let Some(first) = corrupt.first() {
        let files = count(corrupt.len() as u64, "pack file");
        let message = format!("{files} truncated or overwritten while in use, including {}", first.display());
        return Some(warn("packs", message, REPAIR_PACKS));
    }
    let is_unrepaired = |block: &&DamagedBlock| match block.cid.as_ref().and_then(|cid| cid.parse().ok()) {
        Some(cid) => store.is_damaged(&cid).unwrap_or(true),
        None => store.packs().is_none_or(|packs| packs.has_pack(block.pack)),
    };
    let scrub = node.scrubs.last().map(|last| last.result).unwrap_or_default();
    let damaged = scrub.damaged.iter().filter(is_unrepaired).count() as u64;
    if damaged > 0 {
        let message = format!("{} from the last scrub not repaired", count(damaged, "damaged block"));
        return Some(warn("packs", message, REPAIR_PACKS));
    }
    None
}

/// Whether every referenced block exists.
pub(super) fn blocks(node: &NodeState) -> Check {
    let Some(report) = node.findings.references() else {
        return match &*node.findings.latest.borrow() {
            Some(Err(error)) => {
                let verdict = if node.running.is_some() { warn } else { fail };
                verdict(
                    BLOCKS,
                    format!("the reference check failed: {error}"),
                    "fix the cause and run `stead doctor`",
                )
            }
            _ => warn(
                BLOCKS,
                "the reference check has not finished",
                "run `stead doctor` to wait for its result",
            ),
        };
    };
    if report.lost > 0 {
        let message = format!("blocks are lost: {}", examples(&report, Availability::Lost, report.lost));
        return match report.lost_live {
            0 => warn(
                BLOCKS,
                message,
                "no current object is lost; run `stead scrub` for the list. Lost history expires with gc.retention_days",
            ),
            _ => fail(
                BLOCKS,
                message,
                "reattach the missing packs or disk, or run `stead scrub`, which fetches lost blocks from backup targets and \
                 lists the rest; then upload the objects again. For a removed node's disk, run `stead disk import DIR`",
            ),
        };
    }
    if report.unverified > 0 {
        let names = examples(&report, Availability::Unverified, report.unverified);
        return match node.running {
            Some(_) => warn(
                BLOCKS,
                format!("blocks were not found on the reachable nodes: {names}"),
                "bring the offline nodes back; they may store these blocks",
            ),
            None => fail(
                BLOCKS,
                format!("blocks that belong on this node are missing: {names}"),
                "start the node so that it can fetch them from its peers, then run `stead scrub`",
            ),
        };
    }
    let stat = node.read.store.stat();
    let skipped = match report.skipped {
        0 => String::new(),
        skipped => format!(", {skipped} not fully checked"),
    };
    let scrub = node.scrubs.last().map_or("no scrub recorded".to_owned(), |last| {
        format!("last scrub {}", last.at.to_datetime().date())
    });
    let (blocks, checked) = (count(stat.blocks, "block"), count(report.total - report.skipped, "reference"));
    ok(BLOCKS, format!("{blocks}, {}; {checked} found at the last check{skipped}; {scrub}", size(stat.bytes)))
}

/// Whether all data has the replicas and shards that its policy requires, as far as the cluster's size allows.
pub(super) fn redundancy(node: &NodeState) -> Option<Check> {
    // Without a report, or with missing data, `blocks` describes the problem.
    let report = node.findings.references()?;
    if report.degraded == 0 {
        // The reference check cannot see the replicas inside a redundant backend.
        return (report.is_ok() && !node.read.store.properties().redundant)
            .then(|| ok(REDUNDANCY, "the last check found no missing replica or shard"));
    }
    let names = examples(&report, Availability::Degraded, report.degraded);
    let next = "bring offline nodes and disks back; running nodes repair replicas automatically";
    Some(warn(REDUNDANCY, format!("redundancy is reduced: {names}"), next))
}

fn examples(report: &ReferenceReport, state: Availability, total: u64) -> String {
    let affected = report.affected.iter().filter(|object| object.state == state);
    let names = affected.take(EXAMPLES).map(ToString::to_string);
    stead_module::health::with_names(count(total, "object"), names, total)
}
