//! Detects segment files that were deleted or truncated while in use.

use super::Wal;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

impl Wal {
    /// The first segment in use whose file was deleted, replaced or truncated.
    pub fn lost_file(&self) -> Option<PathBuf> {
        let segments = self.state.lock().segments.clone();
        let lost = segments.into_iter().find(|segment| {
            let intact = match (segment.path.metadata(), segment.file.metadata()) {
                (Ok(named), Ok(open)) => named.ino() == open.ino() && named.len() >= segment.size,
                _ => false,
            };
            // A concurrent purge unlists a segment before it removes the file.
            let listed = || self.state.lock().segments.iter().any(|s| s.number == segment.number);
            !intact && listed()
        });
        lost.map(|segment| segment.path)
    }
}
