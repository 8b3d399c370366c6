//! The declaration of a module that provides external stores.

use crate::Failure;
use std::io;
use std::path::Path;
use std::sync::Arc;
use stead_event::Position;
use stead_objects::ReadContext;
use stead_objects::stores::Stores;

/// In a restored data directory: the log position of the backup.
pub const RESTORED_FILE: &str = "restored";

/// In a data directory whose log may have lost its last events, until the fencing tokens have been raised.
pub const REWOUND_FILE: &str = ".rewound";

/// Creates the stores of a data directory, also when it is opened offline. Pass it to
/// [`Manifest::declare`](crate::Manifest::declare). The result must not keep the context.
pub struct AttachStores(pub fn(&ReadContext, &Path) -> Arc<dyn Stores>);

/// The log position at which this directory was restored from a backup, or 0. External storage that was configured by
/// then belongs to the original cluster, which may still be running.
pub fn restored_at(data: &Path) -> Position {
    try_restored_at(data).unwrap_or_else(|failure| {
        // The node has checked the file at startup. A higher guess would discard its own stores and journal records.
        tracing::error!(error = failure.message, "assuming that this directory was not restored");
        0
    })
}

/// Like [`restored_at`], but a damaged marker is an error.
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

/// In the data directory of a node that hosts backups: the mesh port that its friends know.
pub const MESH_PORT_FILE: &str = "mesh-port";
