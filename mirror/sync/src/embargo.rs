//! Keeps files and directories that are not world-readable out of the published tree.
//!
//! Projects such as Fedora distribute a release that way days before they announce it. The files wait outside the
//! stage, where rsync links to them, so they are downloaded only once.

use crate::store::{Store, create_public_dir, remove};
use std::os::unix::fs::MetadataExt;
use std::{fs, io};

/// Moves the private entries of a complete stage to [`Store::embargoed`].
pub fn withhold(store: &Store) -> io::Result<()> {
    let embargoed = store.embargoed();
    remove(&embargoed)?;
    // The operator chose to publish the root, whatever its mode.
    create_public_dir(&store.stage)?;
    let mut entries = walkdir::WalkDir::new(&store.stage).min_depth(1).into_iter();
    while let Some(entry) = entries.next().transpose()? {
        let is_dir = entry.file_type().is_dir();
        let public = if is_dir { 0o005 } else { 0o004 };
        if entry.metadata()?.mode() & public == public {
            continue;
        }
        if is_dir {
            entries.skip_current_dir();
        }
        let path = entry
            .path()
            .strip_prefix(&store.stage)
            .map_err(io::Error::other)?;
        tracing::info!(
            ?path,
            "withholding a path that the upstream has not made world-readable"
        );
        let target = embargoed.join(path);
        target.parent().map(fs::create_dir_all).transpose()?;
        fs::rename(entry.path(), target)?;
    }
    Ok(())
}
