//! Starts a new node from `log/` and `blocks/` alone, when the rest of a data directory is lost.

use super::{FOREIGN_ALLOWED, ROOT_FILE, SECRET_KEY};
use std::path::Path;
use std::{fs, io};

/// Whether `data` holds a log and blocks, but no node identity or consensus state.
pub(super) fn applies(data: &Path) -> bool {
    // A link may lead into a live node.
    let is_dir = |name| fs::symlink_metadata(data.join(name)).is_ok_and(|meta| meta.is_dir());
    let allowed = |name: &str| {
        ["log", "blocks", SECRET_KEY].contains(&name)
            || FOREIGN_ALLOWED.contains(&name)
            || name.starts_with('.')
            || name == ROOT_FILE && data.join(SECRET_KEY).exists()
    };
    ["log", "log/system", "blocks"].into_iter().all(is_dir)
        && fs::read_dir(data).is_ok_and(|mut entries| {
            entries.all(|entry| entry.is_ok_and(|entry| allowed(&entry.file_name().to_string_lossy())))
        })
}

/// Drops the old cluster's membership and consensus position. The caller holds the lock.
pub(super) fn prepare(data: &Path) -> io::Result<()> {
    tracing::warn!("starting a new cluster from log/ and blocks/; run `stead scrub` to list missing objects");
    if !data.join(SECRET_KEY).exists() {
        tracing::warn!("secret.key is missing: existing access keys and encrypted objects are unusable");
    }
    match fs::remove_file(data.join("log/applied")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::File::open(data.join("log"))?.sync_all(),
    }
}
