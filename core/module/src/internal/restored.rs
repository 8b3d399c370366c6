//! Reads the marker of a restored data directory.

use crate::Failure;
use crate::stores::RESTORED_FILE;
use std::io;
use std::path::Path;
use stead_event::Position;

/// Like [`restored_at`](crate::stores::restored_at), but a damaged marker is an error.
pub fn try_restored_at(data: &Path) -> Result<Position, Failure> {
    let path = data.join(RESTORED_FILE);
    let position = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        text => text.and_then(|text| text.trim().parse().map_err(io::Error::other)),
    };
    position.map_err(|error| {
        Failure::io(format_args!("cannot read {}", path.display()), &error)
            .next("write the log position of the restored backup into that file, or restore the backup again")
    })
}
