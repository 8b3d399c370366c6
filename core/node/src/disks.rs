//! The directories that blocks are kept in: listing, emptying and claiming them.

use super::Ambient;
use super::opening::open_store;
use crate::config::Live;
use crate::directory::Directory;
use crate::directory::binding::{self, Binding};
use http::StatusCode;
use std::path::{Path, PathBuf};
use stead_block::{BlockError, BlockStore, DirectoryState};
use stead_client::wire::{self, DiskState};
use stead_module::Failure;
use stead_module::api::{ApiError, Progress};
use stead_module::codes;
use stead_runtime::blocking;

/// All of them, the data directory's own first.
pub(super) fn list(store: &BlockStore) -> Vec<wire::Disk> {
    let disk = |dir: stead_block::Directory| wire::Disk {
        path: dir.path.display().to_string(),
        state: match dir.state {
            DirectoryState::InUse => DiskState::InUse,
            DirectoryState::Leaving => DiskState::Leaving,
            DirectoryState::Away => DiskState::Away,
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
    let _directory = Directory::open(data)?;
    let live = Live::load(data, registry)?;
    let settings = live.begun();
    let mut binding = Binding::take_over(data, &settings.storage.blocks)?;
    // The block store refuses the disks of unrelated nodes.
    open_store(data, settings, &Ambient::new(data, settings), true).await?;
    let claimed = binding.advance(false)?;
    binding::check(data, &settings.storage.blocks)?;
    Ok(claimed)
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
        .any(|dir| dir.path == path && matches!(dir.state, DirectoryState::Away | DirectoryState::Failed));
    let next = match is_offline {
        true => "mount the disk and restart the node; if it is lost, remove it from storage.blocks",
        false => "`stead disk list` shows the block directories",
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
        Ok(emptied) => Ok(wire::EmptiedDisk {
            moved: emptied.moved,
            bytes: emptied.bytes,
            stuck: emptied.stuck,
        }),
        Err(error @ BlockError::Directory { .. }) => {
            let refused = ApiError::new(StatusCode::NOT_FOUND, codes::SETTINGS, error.to_string());
            Err(refused.next(next))
        }
        Err(error) => Err(stead_objects::ObjectError::from(error).into()),
    }
}
