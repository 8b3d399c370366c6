//! The directories that blocks are kept in: listing, emptying and claiming them. The submodules manage the pool.

mod change;
mod copies;
mod manager;
mod member;
mod metrics;
mod recover;
mod register;
mod request;
mod scrub;
mod status;
mod worker;

pub(crate) use manager::Disks;
pub use recover::recover;
pub(crate) use worker::spawn;

use super::Ambient;
use super::opening::open_store;
use crate::config::Live;
use crate::directory::Directory;
use crate::directory::binding::{self, Binding};
use crate::state::NodeState;
use http::StatusCode;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::{BlockError, BlockStore, DirectoryState};
use stead_client::wire::{self, DiskState};
use stead_client::wire::{ChangeDisks, DiskPool};
use stead_module::Failure;
use stead_module::api::{ApiError, Progress};
use stead_module::codes;
use stead_module::text::count;
use stead_runtime::blocking;

/// All of them, the data directory's own first.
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

/// Makes a stopped node the owner of its external directories, and returns them.
pub async fn claim(data: &Path, registry: &stead_module::Registry) -> Result<Vec<PathBuf>, Failure> {
    let directory = Directory::open(data)?;
    let live = Live::load(data, registry, &[])?;
    let settings = live.initial();
    let mut binding = Binding::take_over(data, &settings.storage.blocks)?;
    let mut claimed = recover::claim(data)?;
    // The block store refuses the disks of unrelated nodes.
    open_store(data, settings, &Ambient::new(&directory, settings), true).await?;
    claimed.extend(binding.advance(directory.mirror(), false)?);
    binding::check(data, &settings.storage.blocks)?;
    Ok(claimed)
}

/// Adds, replaces or removes disks. The change continues if the client disconnects.
pub(super) async fn change(
    node: Arc<NodeState>,
    request: ChangeDisks,
    progress: Progress,
) -> Result<DiskPool, ApiError> {
    node.running()?;
    let is_removal = request.remove.is_some();
    let disks = node.disks.clone();
    let shutdown = node.read.tasks.shutdown_signal();
    let mut proceed = move |done, total| {
        progress(wire::Progress { done, total });
        !shutdown.is_set()
    };
    blocking(move || disks.change(&request, &mut proceed)).await?;
    // The pool cannot tell lost blocks from garbage, and the operator may be about to discard the old disk.
    let lost = crate::health::check_references(&node).await?.lost_live;
    if is_removal && lost > 0 {
        let message = format!("the disks were changed, but {} could not be rebuilt", count(lost, "object"));
        let next = "keep the old disks: mount them and run `stead disk add`, or run `stead scrub` to repair from backups";
        return Err(Failure::new(codes::BLOCK_DAMAGED, message).next(next).into());
    }
    Ok(blocking(move || node.disk_pool()).await)
}

/// Moves all blocks out of one.
pub(super) async fn empty(
    store: &BlockStore,
    path: &str,
    progress: Progress,
) -> Result<wire::EmptiedDisk, ApiError> {
    let (store, path) = (store.clone(), PathBuf::from(path));
    let is_offline = store
        .directories()
        .iter()
        .any(|dir| dir.path == path && matches!(dir.state, DirectoryState::Offline | DirectoryState::Failed));
    let next = match is_offline {
        true => "mount the disk and restart the node; if it is lost, remove it from storage.blocks",
        false => "`stead disk list` shows the block directories; use `stead disk remove` for an added disk",
    };
    let told = move |done, total| progress(wire::Progress { done, total });
    let emptying = move || {
        let emptied = store.empty_directory(&path, told)?;
        if emptied.stuck == 0 {
            binding::release(&path);
        }
        Ok(emptied)
    };
    match blocking(emptying).await {
        Ok(emptied) => {
            Ok(wire::EmptiedDisk { moved: emptied.moved, bytes: emptied.bytes, stuck: emptied.stuck })
        }
        Err(error @ BlockError::Directory { .. }) => {
            let refused = ApiError::new(StatusCode::NOT_FOUND, codes::SETTINGS, error.to_string());
            Err(refused.next(next))
        }
        Err(error) => Err(stead_objects::ObjectError::from(error).into()),
    }
}
