//! The declaration of a module that provides external stores.

use std::io;
use std::path::Path;
use std::sync::Arc;
use stead_event::Position;
use stead_objects::ReadContext;
use stead_objects::stores::Stores;

/// In a restored data directory: the log position of the backup.
pub const RESTORED_FILE: &str = "restored";

/// In a data directory whose log may have lost its last events, until the fencing tokens have been raised.
#[doc(hidden)]
pub const REWOUND_FILE: &str = ".rewound";

/// Creates the stores of a data directory, also when it is opened offline. Pass it to
/// [`Manifest::declare`](crate::Manifest::declare). The result must not keep the context.
pub struct AttachStores(pub fn(&ReadContext, &Path) -> Arc<dyn Stores>);

/// The log position at which this directory was restored from a backup, or 0. External storage that was configured by
/// then belongs to the original cluster, which may still be running.
pub fn restored_at(data: &Path) -> Position {
    let path = data.join(RESTORED_FILE);
    let text = std::fs::read_to_string(&path);
    let position = text.and_then(|text| text.trim().parse::<Position>().map_err(io::Error::other));
    position.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::error!(file = %path.display(), %error, "cannot read the restore position; this node may use the original cluster's external storage");
        }
        // A higher guess would remove this cluster's own stores and discard journal records.
        0
    })
}

/// In the data directory of a node that hosts backups: the mesh port that its friends know.
pub const MESH_PORT_FILE: &str = "mesh-port";
