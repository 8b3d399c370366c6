//! File system helpers.

use std::fs::File;
use std::io;
use std::path::Path;

/// Syncs a directory, so that names made or removed in it stay so.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
