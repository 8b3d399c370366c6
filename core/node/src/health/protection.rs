//! Health checks that compare the protection against disk failures with what was asked for.

use crate::doctor::{ok, warn};
use crate::state::NodeState;
use std::collections::BTreeSet;
use stead_client::wire::Check;
use stead_client::wire::{DiskPool, DiskRole, PoolDiskState};
use stead_module::ADVICE;
use stead_module::codes::{self, Code};
use stead_module::health::with_names;
use stead_module::text::count;
use stead_objects::bucket_redundancy;
use stead_view::ViewError;

const DISKS: &str = "disk protection";
const BUCKETS: &str = "bucket copies";
const EXAMPLES: usize = 3;

pub(super) fn checks(node: &NodeState, status: &DiskPool) -> Vec<(Code, Check)> {
    let Some(running) = node.running.as_ref().filter(|_| node.disks.pool().is_some()) else {
        return Vec::new();
    };
    let placement = running.raft.block_placement();
    // Every node that stores data owns all inner nodes of files.
    let inner_node = stead_event::cids::dag_pb(&[]);
    let nodes = placement.map_or(1, |placement| placement.owners(&inner_node).len().max(1));
    let advice = |check| (ADVICE.code, check);
    let has_pool = status.disks.iter().any(|disk| disk.role == DiskRole::Pool);
    let disks = has_pool.then(|| match status.parity {
        0 => advice(without_parity(status, nodes)),
        _ => (codes::REDUCED_REDUNDANCY, pool(status)),
    });
    // Copies on different nodes are on different disks. The `disk protection` check covers a degraded pool.
    let is_redundant = status.disks.iter().filter(|disk| disk.has_log).count() > 1;
    let copies = if nodes == 1 && is_redundant { usize::from(status.parity) + 1 } else { nodes };
    let buckets = match buckets(node, copies) {
        Ok(check) => check.map(advice),
        Err(error) => {
            let message = format!("cannot read the buckets: {error}");
            Some((codes::STATE_DAMAGED, warn(BUCKETS, message, "run `stead doctor` again")))
        }
    };
    disks.into_iter().chain(buckets).collect()
}

fn pool(status: &DiskPool) -> Check {
    let failures = count(status.parity.into(), "disk failure");
    let log_copies = status.disks.iter().filter(|disk| disk.has_log).count();
    let out_of_service = || status.disks.iter().filter(|disk| disk.problem.is_some());
    let faulty = out_of_service().count();
    let can_do_without = out_of_service().all(|disk| disk.can_lose);
    let problem = match status.survives {
        Some(survives) if survives >= status.parity => {
            return ok(DISKS, format!("all data survives {failures}"));
        }
        _ if log_copies <= status.parity.into() => {
            format!("the log is on {}", count(log_copies as u64, "physical disk"))
        }
        None => {
            return warn(
                DISKS,
                "the blocks are being checked or rebuilt",
                "`stead disk status` shows the progress",
            );
        }
        Some(_) if faulty > 0 && faulty <= status.parity.into() && can_do_without => {
            format!("{} out of service, but all data is readable", count(faulty as u64, "disk"))
        }
        // Such a disk still serves reads, so the other disks have not been checked on their own.
        Some(_)
            if faulty <= status.parity.into()
                && out_of_service().any(|disk| disk.state == PoolDiskState::Failed) =>
        {
            format!(
                "{} out of service; keep a failed disk connected until its blocks are rebuilt",
                count(faulty as u64, "disk")
            )
        }
        Some(_) => "some blocks are lost, or have too few copies or shards".to_owned(),
    };
    warn(
        DISKS,
        format!("the data would not survive {failures}: {problem}"),
        "see `stead disk status` and `stead logs`; replace a failed disk, free space, or add another physical disk with `stead disk add`",
    )
}

fn without_parity(status: &DiskPool, nodes: usize) -> Check {
    let devices: BTreeSet<_> =
        status.disks.iter().map(|disk| &disk.devices).filter(|set| !set.is_empty()).collect();
    if nodes > 1 || devices.len() <= 1 {
        return ok(DISKS, "off (parity 0): each block is on one disk of this node");
    }
    warn(
        DISKS,
        "parity 0 stores each block once, so one failed disk loses most large files",
        "run `stead disk add --parity 1`",
    )
}

fn buckets(node: &NodeState, copies: usize) -> Result<Option<Check>, ViewError> {
    let names = node.read.views.names()?;
    let mut short = Vec::new();
    for (bucket, _) in names.buckets()? {
        if bucket_redundancy(&names, &bucket)?.is_some_and(|keep| usize::from(keep.copies()) > copies) {
            short.push(bucket);
        }
    }
    let total = short.len() as u64;
    let summary = format!(
        "{} with fewer copies than configured (the nodes and disks provide {copies})",
        count(total, "bucket")
    );
    let next = "add nodes, add disks with `stead disk add` (--parity 2 for three copies), or lower `stead bucket set --copies`";
    Ok((total > 0).then(|| warn(BUCKETS, with_names(summary, short.into_iter().take(EXAMPLES), total), next)))
}
