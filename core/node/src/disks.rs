//! Lists and changes a node's disks. The submodules manage the pool.

mod change;
mod copies;
mod empty;
mod generations;
mod guard;
pub(crate) mod keys;
mod manager;
mod member;
mod metrics;
pub(crate) mod migrate;
mod recover;
mod register;
mod replicas;
mod request;
mod restore;
mod scrub;
mod status;
mod survey;
mod system_directory;
mod worker;

pub(crate) use empty::empty;
pub(crate) use manager::Disks;
pub use migrate::claim;
pub use recover::{Recovered, recover};
pub use register::has_register;
pub(crate) use replicas::repair_directory;
pub(crate) use request::DEFAULT_PARITY;
pub use restore::pool_directories;
pub(crate) use restore::{pool_directory, recorded_parity};
pub(crate) use worker::spawn;

use crate::state::NodeState;
use std::sync::Arc;
use stead_block::{BlockStore, DirectoryState};
use stead_client::wire::{self, DiskState};
use stead_client::wire::{ChangeDisks, DiskPool};
use stead_module::Failure;
use stead_module::api::{ApiError, Progress};
use stead_module::codes;
use stead_module::text::count;
use stead_runtime::blocking;

/// All block directories, the data directory's own first.
pub(super) fn list(store: &BlockStore) -> Vec<wire::Disk> {
    let disk = |dir: stead_block::Directory| wire::Disk {
        path: dir.path.display().to_string(),
        state: match dir.state {
            DirectoryState::InUse => DiskState::InUse,
            DirectoryState::Draining => DiskState::Leaving,
            DirectoryState::Offline => DiskState::Away,
            DirectoryState::Failed => DiskState::Failed,
        },
        packs: dir.packs,
        bytes: dir.bytes,
        free_bytes: dir.free,
        total_bytes: dir.total,
    };
    store.directories().into_iter().map(disk).collect()
}

/// Adds, replaces or removes disks. The change continues if the client disconnects.
pub(super) async fn change(
    node: Arc<NodeState>,
    request: ChangeDisks,
    progress: Progress,
) -> Result<DiskPool, ApiError> {
    node.running()?;
    let must_keep_objects = request.remove.is_some() && !request.force;
    let disks = node.disks.clone();
    let shutdown = node.read.tasks.shutdown_signal();
    let mut proceed = move |done, total| {
        progress(wire::Progress { done, total });
        !shutdown.is_set()
    };
    let runtime = tokio::runtime::Handle::current();
    let checked = node.clone();
    let check_references = move || -> Result<_, Failure> {
        let report = runtime.block_on(crate::health::removed::check_with_verified_peers(&checked));
        report.map_err(|error| ApiError::from(error).into())
    };
    blocking(move || disks.change(&request, &check_references, &mut proceed)).await?;

    // The pool cannot tell lost blocks from garbage, and the operator may be about to discard the old disk.
    let lost = crate::health::check_references(&node).await?.lost_live;
    if must_keep_objects && lost > 0 {
        let message = format!("the disks were changed, but {} could not be rebuilt", count(lost, "object"));
        let next = "keep the old disks: mount them and run `stead disk add`, or run `stead scrub` to repair from backups";
        return Err(Failure::new(codes::BLOCK_DAMAGED, message).next(next).into());
    }
    Ok(blocking(move || node.disk_pool()).await)
}
