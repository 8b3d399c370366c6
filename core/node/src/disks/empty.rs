//! `stead disk empty`: the removal of a disk that is online.

use crate::state::NodeState;
use http::StatusCode;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::{Directory, DirectoryState};
use stead_client::wire::{ChangeDisks, EmptiedDisk};
use stead_module::api::{ApiError, Progress};
use stead_module::codes;
use stead_runtime::blocking;

/// Moves all blocks to the other disks and removes the disk from the pool. Unlike `disk remove`, it never gives up a
/// disk that is offline.
pub(crate) async fn empty(
    node: Arc<NodeState>,
    path: String,
    progress: Progress,
) -> Result<EmptiedDisk, ApiError> {
    let store = node.read.store.clone();
    let disks = node.disks.clone();
    let given = PathBuf::from(&path);
    let found = blocking(move || {
        let mut directories = store.directories();
        // These store nothing, so the block store does not list them.
        let system = directories.first()?.clone();
        let unused = disks.register.lock().system_directories.clone();
        directories.extend(unused.into_iter().map(|path| Directory { path, packs: 0, bytes: 0, ..system }));

        let position = |path: &Path| directories.iter().position(|directory| directory.path == path);
        let position = position(&given).or_else(|| position(&given.canonicalize().ok()?))?;
        Some((position, directories.swap_remove(position)))
    });

    let refuse = |reason: &str, next: &str| {
        ApiError::new(StatusCode::NOT_FOUND, codes::SETTINGS, format!("{path} {reason}")).next(next)
    };
    let list = "`stead disk list` shows the block directories";
    let directory = match found.await {
        None => return Err(refuse("is not a block directory of this node", list)),
        Some((0, _)) => return Err(refuse("is the primary block directory, which cannot be emptied", list)),
        Some((_, directory)) => directory,
    };
    if matches!(directory.state, DirectoryState::Offline | DirectoryState::Failed) {
        let next = "mount the disk; if it is lost, run `stead disk remove`";
        return Err(refuse("cannot be emptied, because its disk is offline", next));
    }

    let request =
        ChangeDisks { remove: Some(directory.path.display().to_string()), ..ChangeDisks::default() };
    super::change(node, request, progress).await.map_err(point_to_remove)?;
    Ok(EmptiedDisk { moved: directory.packs, bytes: directory.bytes, stuck: 0 })
}

/// The advice of a refused removal may name options that `disk empty` does not have.
fn point_to_remove(error: ApiError) -> ApiError {
    let advice = &error.body.next;
    if !["--force", "--parity"].iter().any(|option| advice.contains(option)) {
        return error;
    }

    let advice = format!("{advice} (an option of `stead disk remove`)");
    error.next(advice)
}
